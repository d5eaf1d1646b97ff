//! `flotilla link status`

use std::io::{Write, stdout};
use std::time::{Duration, Instant};

use broker_core::link::LinkTotals;
use broker_link::{Filter, Status, TopicStatus};
use flotilla_ops::note;
use flotilla_ops::table::{Table, count, printable};
use manager_metadata::configs::table::LINK_PROBLEMS;
use serde_json::{Value, json};

use super::destination;
use crate::cli::args::Bootstrap;
use crate::cli::failure::Failure;

/// From this lag on, the command looks twice, to tell the time left.
const BEHIND_MS: u64 = 3_000;
const SECOND_LOOK: Duration = Duration::from_secs(1);

pub(super) async fn show(filter: &Filter, at: &Bootstrap) -> Result<(), Failure> {
    let destination = destination(at);
    let mut status = broker_link::status(&destination, filter).await?;
    let first = broker_link::totals(&status.topics);
    let begun = Instant::now();

    let mut time_left = None;
    let is_behind = first.lag_records > 0 && first.lag_ms >= Some(BEHIND_MS);
    if is_behind {
        tokio::time::sleep(SECOND_LOOK).await;
        status = broker_link::status(&destination, filter).await?;
        time_left = broker_link::time_left(&first, &broker_link::totals(&status.topics), begun.elapsed());
    }

    let Status { topics, problems, .. } = status;
    if at.json {
        let topics: Value = topics.iter().map(topic_json).collect();
        let texts: Vec<_> = problems.iter().map(|(_, text)| text).collect();
        writeln!(
            stdout(),
            "{}",
            json!({"topics": topics, "seconds-left": time_left.map(|left| left.as_secs()), "problems": texts})
        )?;
    } else if topics.is_empty() {
        note!("{}", at.none("linked topics"));
    } else {
        write!(stdout(), "{}", table(&topics))?;
        if is_behind {
            writeln!(stdout(), "{}", broker_link::in_words(&broker_link::totals(&topics), time_left))?;
        }
        if let Some(age_ms) = topics.iter().map(|topic| topic.cut_age_ms).max().filter(|age_ms| *age_ms > 0) {
            let seconds = age_ms.div_ceil(1_000);
            writeln!(
                stdout(),
                "The newest cut is {seconds} s old. A forced promotion leaves out later transactions."
            )?;
        }
        for topic in &topics {
            for (number, cause) in topic.stops() {
                writeln!(stdout(), "{}/{number} has stopped: {cause}.", topic.name)?;
            }
        }
    }
    for (_, problem) in problems.iter().filter(|_| !at.json) {
        writeln!(stdout(), "The link has reported: {}.", printable(problem))?;
    }

    match (topics.iter().flat_map(TopicStatus::stops).count(), problems.first()) {
        (0, None) => Ok(()),
        (0, Some((topic, _))) => Err(Failure::new(format!("the link has reported {}", count(problems.len(), "problem"))).hint(
            format!(
                "a running link withdraws a problem once it is solved. If the link will not run again, clear the problem \
                 with: flotilla topic alter {topic} --reset {}",
                LINK_PROBLEMS.name
            ),
        )),
        (stopped, _) => Err(Failure::new(format!("the link has stopped in {}", count(stopped, "partition")))),
    }
}

fn totals(topic: &TopicStatus) -> LinkTotals {
    broker_link::totals(std::slice::from_ref(topic))
}

fn table(topics: &[TopicStatus]) -> Table {
    let mut table = Table::new(["TOPIC", "PARTITIONS", "RECORDS", "LAG", "LAG SECONDS", "MISSED"]);
    for topic in topics {
        let LinkTotals { records, lag_records, lag_ms, missed_records, .. } = totals(topic);
        table.row([
            topic.name.clone(),
            topic.partitions.len().to_string(),
            records.to_string(),
            lag_records.to_string(),
            lag_ms.map_or("-".to_owned(), |lag| (lag / 1_000).to_string()),
            missed_records.to_string(),
        ]);
    }
    table
}

fn topic_json(topic: &TopicStatus) -> Value {
    let LinkTotals { records, lag_records, lag_ms, missed_records, .. } = totals(topic);
    let stopped: Value =
        topic.stops().map(|(number, cause)| json!({"partition": number, "cause": cause})).collect();
    json!({
        "topic": topic.name, "source": topic.source, "partitions": topic.partitions.len(), "records": records,
        "lag": lag_records, "lag-ms": lag_ms, "cut-age-ms": topic.cut_age_ms,
        "missed": missed_records, "stopped": stopped,
    })
}
