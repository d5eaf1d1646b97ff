//! Prints the result of a copy back.

use broker_link::CopiedBack;
use flotilla_ops::table::{Table, count};
use serde_json::{Value, json};

use super::results::finish;
use crate::cli::failure::Failure;

pub(super) fn show(result: &CopiedBack, is_dry_run: bool, as_json: bool) -> Result<(), Failure> {
    let CopiedBack { topics, deleted_keys, groups, report } = result;
    let listed = topics.iter().map(|(name, records)| json!({"topic": name, "records": records}));
    let deleted: u64 = deleted_keys.values().sum();
    let fields = json!({"topics": listed.collect::<Value>(), "groups": groups, "deleted": deleted});

    let mut table = Table::new(["TOPIC", "RECORDS"]);
    for (name, records) in topics {
        table.row([name.clone(), records.to_string()]);
    }
    let what = format!(
        "{} and the offsets of {}",
        count(topics.values().sum::<u64>(), "record"),
        count(groups.len(), "group")
    );

    let mut summary = table.to_string();
    for (name, keys) in deleted_keys {
        let verb = if is_dry_run { "The command would delete" } else { "Deleted" };
        let keys = count(keys, "key");
        summary +=
            &format!("{verb} {keys} of '{name}' at the source that the destination cluster has deleted.\n");
    }
    summary += &match report.differences.len() {
        _ if is_dry_run => format!("The command would copy back {what}."),
        0 => format!(
            "Copied back {what}.\nThe source cluster has every record of these topics, and clients can switch back."
        ),
        accepted => format!(
            "Copied back {what}.\nAccepted {}. Read the warnings before clients switch back to the source cluster.",
            count(accepted, "difference")
        ),
    };
    finish(report, as_json.then_some(fields), &summary, "the copy back to the source cluster is not complete")
}
