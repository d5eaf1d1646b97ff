//! `group configs` and `group alter`: the configs of a group, under Kafka's names.

use std::collections::BTreeMap;
use std::io::Write;

use broker_server::group_view::configs::{
    ALTER_VERSION, DESCRIBE_VERSION, alter_request, describe_request, is_default,
};
use flotilla_ops::confirm::say_in_words;
use flotilla_ops::table::{Table, printable};
use kafka_protocol::ResponseError;
use serde_json::json;

use crate::cli::args::Bootstrap;
use crate::cli::connect::{check, connect};
use crate::cli::failure::Failure;

pub(super) fn show(name: &str, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let result = connect(at)?.call(&describe_request(name), DESCRIBE_VERSION)?.results.pop();
    let result = result.ok_or_else(|| Failure::new("the broker's response does not mention the group"))?;
    refusal("describe", name, result.error_code, result.error_message.as_deref())?;
    let mut configs: Vec<_> =
        result.configs.iter().map(|it| (it.name.as_str(), it.value.as_deref(), is_default(it))).collect();
    configs.sort_unstable();
    if at.json {
        let configs = configs
            .iter()
            .map(|(name, value, is_default)| json!({"name": name, "value": value, "default": is_default}));
        return Ok(writeln!(out, "{}", json!({"group": name, "configs": configs.collect::<Vec<_>>()}))?);
    }
    let mut table = Table::new(["CONFIG", "VALUE", "SOURCE"]).aligned_by_column();
    for (name, value, is_default) in configs {
        let value = value.filter(|value| !value.is_empty()).unwrap_or("-");
        table.row([name, value, if is_default { "default" } else { "set" }].map(str::to_owned));
    }
    Ok(write!(out, "{table}")?)
}

/// Makes all changes or, if the cluster refuses one, none.
pub(super) fn alter(
    name: &str,
    config: &[(String, String)],
    reset: &[String],
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let chosen = config.iter().map(|(name, value)| (name.as_str(), Some(value.clone())));
    let changes: Vec<_> = chosen.chain(reset.iter().map(|name| (name.as_str(), None))).collect();
    let result = connect(at)?.call(&alter_request(name, &changes), ALTER_VERSION)?.responses.pop();
    let result = result.ok_or_else(|| Failure::new("the broker's response does not mention the group"))?;
    refusal("alter", name, result.error_code, result.error_message.as_deref())?;
    say_in_words(config);
    if at.json {
        let chosen: BTreeMap<_, _> = config.iter().cloned().collect();
        return Ok(writeln!(out, "{}", json!({"group": name, "chosen": chosen, "reset": reset}))?);
    }
    let changes = changes.iter().map(|(name, value)| match value {
        Some(value) => format!("{name}={value}"),
        None => format!("{name} has its default"),
    });
    let changes = changes.collect::<Vec<_>>().join(", ");
    Ok(writeln!(out, "altered group {}: {}", printable(name), printable(&changes))?)
}

fn refusal(verb: &str, name: &str, code: i16, message: Option<&str>) -> Result<(), Failure> {
    let what = format!("cannot {verb} the configs of group '{name}'");
    match ResponseError::try_from_code(code) {
        Some(ResponseError::GroupAuthorizationFailed) => Err(Failure::new(format!(
            "{what}: this user has no right to do that"
        ))
        .hint(format!("an admin can give it: flotilla acl allow USER {verb}-configs --group '{name}'"))),
        _ => check(&what, code, message),
    }
}
