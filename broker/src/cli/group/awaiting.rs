//! The dead letters of a share group that await a redrive, for `group describe`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::{Client, Error};
use broker_queues::Queues;
use broker_queues::redrive::{Awaiting, LetterOwner};
use flotilla_ops::note;
use flotilla_ops::table::{count, printable};
use tokio::time::Instant;

use crate::cli::connect::{Wait, for_display, reason};

/// How long the command waits for the count. It then shows the number that it has found as a minimum.
const COUNT_WITHIN: Duration = Duration::from_secs(10);

/// The counts of a group's topics.
pub(super) struct AwaitingCounts {
    topics: BTreeMap<String, Awaiting>,
    /// Why a count is unknown.
    failure: Option<Error>,
}

impl AwaitingCounts {
    pub(super) fn find(client: &Client, group: &str, topics: BTreeSet<&str>) -> Self {
        let queues = Queues::new(for_display(client));
        let counts = match queues.dead_letter_topic_of(group).wait() {
            Ok(Some(letters)) => {
                let dead_letter_topic = letters.as_str();
                let owners: Vec<_> =
                    topics.iter().map(|topic| LetterOwner { group, topic, dead_letter_topic }).collect();
                queues.count_awaiting(&owners, Instant::now() + COUNT_WITHIN).wait()
            }
            Ok(None) => vec![Ok(Awaiting::NONE); topics.len()],
            Err(error) => vec![Err(error); topics.len()],
        };

        let failure = counts.iter().find_map(|count| count.clone().err());
        let counts = counts.into_iter().map(|count| count.unwrap_or(Awaiting::UNKNOWN));
        Self { topics: topics.into_iter().map(str::to_owned).zip(counts).collect(), failure }
    }

    pub(super) fn total(&self) -> Awaiting {
        self.topics.values().copied().sum()
    }

    pub(super) fn by_topic(&self) -> BTreeMap<&str, Option<u64>> {
        self.topics.iter().map(|(topic, count)| (topic.as_str(), count.known())).collect()
    }

    /// A line for each topic that has such letters.
    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        self.topics.iter().filter(|(_, it)| it.letters > 0).map(|(topic, it)| {
            let at_least = if it.is_complete { "" } else { "at least " };
            let verb = if it.letters == 1 { "awaits" } else { "await" };
            format!("{at_least}{} of {topic} {verb} a redrive", count(it.letters, "dead letter"))
        })
    }

    pub(super) fn hint(&self) {
        if self.total().letters > 0 {
            note!("Hint: `flotilla group redrive NAME --dry-run` lists the failed jobs");
        }

        let Some(failure) = &self.failure else { return };
        let why = failure.code().map_or_else(|| failure.to_string(), |code| reason(code, None));
        note!(
            "Hint: cannot count the dead letters that await a redrive: {}. Counting requires the permissions \
             describe-configs on the group, read on its dead-letter topic, and describe on the group NAME.redrive.TOPIC",
            printable(&why)
        );
    }
}
