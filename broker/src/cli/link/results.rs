//! Prints the results of a dry run, a comparison and a promotion.

use std::collections::BTreeSet;
use std::io::{Write, stdout};

use broker_link::{Blocked, Depth, Difference, Preview, Promotion, Report, Verification};
use flotilla_ops::note;
use flotilla_ops::table::{Table, count, printable};
use serde_json::{Value, json};

use crate::cli::failure::Failure;

/// How many values of `--accept` a hint lists.
const SUGGESTED: usize = 10;

pub(super) fn show_preview(preview: &Preview, as_json: bool) -> Result<(), Failure> {
    let Preview { topics, groups, acls, blocked, users, quotas, transactional_ids, warnings } = preview;
    if as_json {
        let topics = topics.iter().map(|(name, partitions, records)| json!({"topic": name, "partitions": partitions, "records": records}));
        let blocked = blocked.iter().map(|Blocked { partition: (topic, number), cause, start }| {
            json!({"topic": topic, "partition": number, "start": start, "cause": cause.to_string()})
        });
        let shown = json!({
            "topics": topics.collect::<Value>(), "groups": groups, "acls": acls, "blocked": blocked.collect::<Value>(),
            "users": users, "quotas": quotas, "transactional-ids": transactional_ids, "warnings": warnings,
        });
        return Ok(writeln!(stdout(), "{shown}")?);
    }

    let mut table = Table::new(["TOPIC", "PARTITIONS", "RECORDS"]);
    for (name, partitions, records) in topics {
        table.row([name.clone(), partitions.to_string(), records.to_string()]);
    }
    writeln!(
        stdout(),
        "{table}A link would copy {}, the offsets of {}, and {}.",
        count(topics.len(), "topic"),
        count(groups.len(), "group"),
        count(acls, "ACL")
    )?;
    warn(warnings);
    Ok(())
}

pub(super) fn show_verification(result: &Verification, depth: Depth, as_json: bool) -> Result<(), Failure> {
    let Verification { topics, records, groups, report } = result;
    let fields = json!({"equal": report.differences.is_empty(), "topics": topics, "records": records, "groups": groups});

    let what = if depth == Depth::Full { count(records, "record") } else { "the offsets".to_owned() };
    let compared = format!(
        "{what} of {}, and the positions of {}",
        count(topics.len(), "topic"),
        count(groups.len(), "group")
    );
    let summary = match report.differences.len() {
        0 => format!("No difference in {compared}."),
        accepted => format!("Compared {compared}. Accepted {}.", count(accepted, "difference")),
    };
    finish(report, as_json.then_some(fields), &summary, "the clusters differ")
}

pub(super) fn show_promotion(Promotion { topics, report }: &Promotion, as_json: bool) -> Result<(), Failure> {
    let summary = match topics.len() {
        0 => "No linked topic is left to promote.".to_owned(),
        promoted => format!(
            "Promoted {}. Producers can now write to the destination cluster.",
            count(promoted, "topic")
        ),
    };
    let refusal = match topics.len() {
        0 => "nothing was promoted, because the copy is not complete",
        _ => "the topics were promoted, but the copy may not be complete",
    };
    finish(report, as_json.then(|| json!({"promoted": topics})), &summary, refusal)
}

/// Prints the report, and then the `summary` or the `refusal`. With `fields`, it prints these and the report as JSON.
pub(super) fn finish(
    report: &Report,
    fields: Option<Value>,
    summary: &str,
    refusal: &str,
) -> Result<(), Failure> {
    let accepted =
        report.differences.iter().filter(|difference| difference.is_accepted).map(|it| it.text.clone());
    let warnings: Vec<String> = accepted.chain(report.warnings.iter().cloned()).collect();

    let printed = if let Some(mut fields) = fields {
        fields["differences"] = report.differences.iter().map(difference_json).collect();
        fields["warnings"] = json!(warnings);
        writeln!(stdout(), "{fields}")
    } else {
        warn(&warnings);
        if report.is_accepted() { writeln!(stdout(), "{summary}") } else { Ok(()) }
    };
    if report.is_accepted() {
        return Ok(printed?);
    }

    let lines: String =
        report.open().map(|difference| format!("\n  {}", printable(&difference.text))).collect();
    Err(Failure::new(format!("{refusal}:{lines}")).hint(accept_hint(report)))
}

fn accept_hint(report: &Report) -> String {
    let values: BTreeSet<_> = report.open().map(Difference::accept).collect();
    let mut flags: Vec<String> = values
        .iter()
        .take(SUGGESTED)
        .map(|value| format!("--accept {}", quoted(&value.to_string())))
        .collect();
    if values.len() > SUGGESTED {
        flags.push("...".to_owned());
    }
    format!(
        "fix the causes, and run the command again. To accept a difference, add its flag: {}",
        flags.join(" ")
    )
}

/// The text as one word for a shell.
fn quoted(text: &str) -> String {
    let is_plain = text.chars().all(|it| it.is_ascii_alphanumeric() || "-_.:".contains(it));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

fn difference_json(difference: &Difference) -> Value {
    json!({
        "kind": difference.kind.name(), "name": difference.name, "accept": difference.accept().to_string(),
        "accepted": difference.is_accepted, "text": difference.text,
    })
}

fn warn(warnings: &[String]) {
    warnings.iter().for_each(|warning| note!("Warning: {}", printable(warning)));
}
