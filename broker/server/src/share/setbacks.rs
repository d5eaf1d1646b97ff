//! Tells the operator of jobs that share groups have dropped, or that wait behind too many delayed ones.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use broker_core::share::Dropped;
use flotilla_ops::metrics::MetricsText;
use flotilla_ops::table::{count, printable};
use tokio::time::Instant;

/// How long the status mentions dropped records.
const REMEMBERED: Duration = Duration::from_secs(3_600);
/// How often the log mentions those of one group.
const WARN_EVERY: Duration = Duration::from_secs(10);
/// How many groups the status names, and how much of each name.
const NAMED_GROUPS: usize = 3;
const NAME_CHARS: usize = 100;

/// The setbacks in the partitions that this broker leads.
#[derive(Default)]
pub(crate) struct Setbacks(Mutex<State>);

#[derive(Default)]
struct State {
    /// By the number of the group.
    recent: BTreeMap<(u64, Dropped), Loss>,
    /// Since the broker has started, by [`Dropped`].
    totals: [u64; 2],
    held_back: Option<String>,
}

struct Loss {
    group: String,
    /// The topic of the last records.
    topic: String,
    records: u64,
    at: Instant,
    /// How many of the records the log has mentioned, and when.
    logged: (u64, Instant),
}

/// What has happened to dropped records, and what to do.
fn advice(why: Dropped) -> &'static str {
    match why {
        Dropped::Archived => {
            "they were rejected or ran out of deliveries, and the group has no dead-letter topic. Set its \
             errors.deadletterqueue.topic.name and share.retry.backoff.ms"
        }
        Dropped::Expired => {
            "they were deleted while they were delayed. Raise the topic's retention.ms or retention.bytes"
        }
    }
}

fn quoted(group: &str) -> String {
    format!("'{}'", printable(&group.chars().take(NAME_CHARS).collect::<String>()))
}

impl Loss {
    fn log(&mut self, why: Dropped) {
        let (records, group, topic) = (self.records - self.logged.0, &self.group, &self.topic);
        tracing::warn!(?group, %topic, records, why = advice(why), "drop records of a share group");
        self.logged = (self.records, Instant::now());
    }
}

impl Setbacks {
    /// Counts dropped records. `names` gives the group and the topic.
    pub(super) fn dropped(
        &self,
        number: u64,
        why: Dropped,
        records: u64,
        names: impl FnOnce() -> (String, String),
    ) {
        let ((group, topic), at, mut state) = (names(), Instant::now(), self.lock());
        state.totals[why as usize] += records;
        let loss = Loss { group, topic: String::new(), records: 0, at, logged: (0, at) };
        let loss = state.recent.entry((number, why)).or_insert(loss);
        (loss.topic, loss.records, loss.at) = (topic, loss.records + records, at);
        if loss.logged.0 == 0 {
            loss.log(why);
        }
    }

    /// Logs the records that have come since the last line, and forgets old ones. `held_back` is a group and a partition in which
    /// a record that is due waits at the bound.
    pub(super) fn review(&self, held_back: Option<(&str, String)>) {
        let mut state = self.lock();
        state.recent.retain(|(_, why), loss| {
            if loss.records > loss.logged.0 && loss.logged.1.elapsed() >= WARN_EVERY {
                loss.log(*why);
            }
            loss.at.elapsed() < REMEMBERED
        });
        state.held_back = held_back.map(|(group, partition)| {
            format!(
                "holds back records that are due, because share group {} has share.partition.max.delayed.records in \
                 {partition}: repair its workers, raise that config, or give far times a topic of their own",
                quoted(group)
            )
        });
    }

    /// Each text continues "broker 1 ".
    pub(crate) fn notices(&self) -> Vec<String> {
        let state = self.lock();
        let dropped = state.recent.iter().take(NAMED_GROUPS).map(|((_, why), loss)| {
            let (records, group, topic) = (count(loss.records, "record"), quoted(&loss.group), &loss.topic);
            format!(
                "has dropped {records} of share group {group}, the last in topic '{topic}': {}",
                advice(*why)
            )
        });
        let others = state.recent.len().saturating_sub(NAMED_GROUPS);
        let others = (others > 0)
            .then(|| format!("has dropped records of {}: see its log", count(others, "more share group")));
        dropped.chain(others).chain(state.held_back.clone()).collect()
    }

    pub(crate) fn add_metrics(&self, page: &mut MetricsText) {
        let [archived, expired] = self.lock().totals;
        page.counters(
            ("flotilla_share_dropped_records_total", "reason"),
            "Records that share groups have given up without a dead letter: archived, or expired by retention while they were delayed.",
            [("archived", archived), ("expired", expired)],
        );
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn dropped_records_are_a_notice_for_an_hour() {
        let setbacks = Setbacks::default();
        let names = || ("a\nb".to_owned(), "jobs".to_owned());
        setbacks.dropped(7, Dropped::Archived, 2, names);
        advance(REMEMBERED / 2).await;
        setbacks.dropped(7, Dropped::Archived, 3, names);
        advance(REMEMBERED / 2).await;
        setbacks.review(None);
        let [notice] = &setbacks.notices()[..] else { panic!("{:?}", setbacks.notices()) };
        assert!(
            notice.starts_with("has dropped 5 records of share group 'a?b', the last in topic 'jobs'"),
            "{notice}"
        );
        advance(REMEMBERED / 2).await;
        setbacks.review(None);
        assert_eq!((setbacks.notices().len(), setbacks.lock().totals), (0, [5, 0]));
    }
}
