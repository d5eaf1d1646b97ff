//! Prints the result of a copy back.

use broker_link::CopiedBack;
use flotilla_ops::table::{Table, count};
use serde_json::{Value, json};

use super::results::finish;
use crate::cli::failure::Failure;

pub(super) fn show(result: &CopiedBack, is_dry_run: bool, as_json: bool) -> Result<(), Failure> {
    let CopiedBack { topics, groups, report } = result;
    let listed = topics.iter().map(|(name, records)| json!({"topic": name, "records": records}));
    let fields = json!({"topics": listed.collect::<Value>(), "groups": groups});

    let mut table = Table::new(["TOPIC", "RECORDS"]);
    for (name, records) in topics {
        table.row([name.clone(), records.to_string()]);
    }
    let what = format!(
        "{} and the offsets of {}",
        count(topics.values().sum::<u64>(), "record"),
        count(groups.len(), "group")
    );
    let summary = match is_dry_run {
        true => format!("{table}The command would copy back {what}."),
        false => format!(
            "{table}Copied back {what}. The source cluster has every record, and clients can switch back to it."
        ),
    };
    finish(report, as_json.then_some(fields), &summary, "the copy back to the source cluster is not complete")
}
