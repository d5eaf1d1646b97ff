//! Work that is tried without end, and has waited for so long that an operator should know.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use broker_core::service::transaction::TransactionalId;
use flotilla_ops::metrics::MetricsText;
use manager_metadata::Metadata;
use manager_metadata::finding::{Finding, Subject};
use parking_lot::{Mutex, MutexGuard};
use raft_core::GroupId;
use raft_net::NodeHandle;
use tokio::time::Instant;

/// Work is overdue once its attempts have failed for this long. An election takes much less.
const OVERDUE_AFTER: Duration = Duration::from_secs(10);
/// Without an attempt for this long, the work has passed to another leader.
const ABANDONED_AFTER: Duration = Duration::from_secs(20);
/// How often the log mentions each kind.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// The work of this broker that waits.
pub(crate) struct Overdue {
    /// By transactional id.
    pub(crate) markers: Waiting<TransactionalId>,
    /// By partition and number of the share group.
    pub(crate) letters: Waiting<(GroupId, u64)>,
    /// The partitions whose share groups wait for a config check with the managers.
    pub(crate) config_checks: Waiting<GroupId>,
}

impl Default for Overdue {
    fn default() -> Self {
        Self {
            markers: Waiting::new("markers: not written yet", "transaction markers"),
            letters: Waiting::new("dead letters: not written yet", "dead letters"),
            config_checks: Waiting::new("group configs: not confirmed yet", "share group decisions"),
        }
    }
}

impl Overdue {
    /// A text for each kind of overdue work. It continues "broker 1 ".
    pub(crate) fn problems(&self) -> impl Iterator<Item = Finding> {
        let texts = [self.markers.problem(), self.letters.problem(), self.config_checks.problem()];
        // A cause quotes errors, which may name further topics.
        texts.into_iter().flatten().map(|text| Finding::of(Subject::Any, text))
    }

    pub(crate) fn add_metrics(&self, page: &mut MetricsText) {
        let counts = [
            ("markers", self.markers.count()),
            ("dead_letters", self.letters.count()),
            ("group_configs", self.config_checks.count()),
        ];
        page.labelled_gauges(
            "flotilla_overdue",
            "Work that has been pending for 10 seconds or more: transactions with unwritten markers, and share-partitions \
             with unwritten dead letters or unconfirmed group configs.",
            counts.map(|(work, count)| ([("work", work)], count)),
        );
    }
}

/// One kind of work.
pub(crate) struct Waiting<K> {
    message: &'static str,
    what: &'static str,
    state: Mutex<State<K>>,
}

struct State<K> {
    waits: HashMap<K, Wait>,
    warned_at: Option<Instant>,
}

struct Wait {
    since: Instant,
    tried_at: Instant,
    /// `None` until it is overdue.
    why: Option<String>,
}

impl<K: Eq + Hash> Waiting<K> {
    fn new(message: &'static str, what: &'static str) -> Self {
        Self { message, what, state: Mutex::new(State { waits: HashMap::new(), warned_at: None }) }
    }

    /// An attempt has failed. `why` says what the work waits for, and what to do.
    pub(crate) fn failed(&self, key: K, why: impl FnOnce() -> String) {
        let now = Instant::now();
        let mut state = self.state.lock();
        let State { waits, warned_at } = &mut *state;
        let wait = waits.entry(key).or_insert(Wait { since: now, tried_at: now, why: None });
        wait.tried_at = now;
        if now - wait.since >= OVERDUE_AFTER {
            let why = wait.why.insert(why());
            if warned_at.is_none_or(|at| now - at >= WARN_EVERY) {
                *warned_at = Some(now);
                tracing::warn!(seconds = (now - wait.since).as_secs(), why, "{}", self.message);
            }
        }
    }

    /// An attempt has succeeded.
    pub(crate) fn done(&self, key: &K) {
        self.state.lock().waits.remove(key);
    }

    fn problem(&self) -> Option<String> {
        let state = self.current();
        let overdue = state.waits.values().filter_map(|wait| Some((wait.since, wait.why.as_ref()?)));
        let (since, why) = overdue.min()?;
        Some(format!("has {} that have waited for {} s: {why}", self.what, since.elapsed().as_secs()))
    }

    fn count(&self) -> u64 {
        self.current().waits.values().filter(|wait| wait.why.is_some()).count() as u64
    }

    fn current(&self) -> MutexGuard<'_, State<K>> {
        let mut state = self.state.lock();
        state.waits.retain(|_, wait| wait.tried_at.elapsed() < ABANDONED_AFTER);
        state
    }
}

/// Names a partition and its last known leader, as in "partition 0 of 'orders' on broker 2".
pub(crate) fn describe_partition(metadata: &Metadata, handle: &NodeHandle, group: GroupId) -> String {
    let partition = match metadata.partition_of(group) {
        Some((topic, number)) => format!("partition {} of '{}'", number.as_u32(), topic.name),
        None => format!("the partition with Raft group {group}"),
    };
    match (handle.leader(group), metadata.partition(group)) {
        (Some((_, leader)), _) => format!("{partition} on broker {leader}"),
        (None, Some(known)) => {
            let brokers: Vec<_> = known.replicas.as_slice().iter().map(ToString::to_string).collect();
            format!("{partition}, which has no leader among brokers {}", brokers.join(", "))
        }
        (None, None) => partition,
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn work_is_a_problem_while_its_attempts_have_failed_for_long() {
        let waiting = Waiting::new("late", "parcels");
        let fail = |key: u8| waiting.failed(key, || format!("door {key} is shut"));
        fail(1);
        advance(OVERDUE_AFTER / 2).await;
        [1, 2].into_iter().for_each(fail);
        assert_eq!(waiting.problem(), None);
        advance(OVERDUE_AFTER).await;
        [1, 2, 3].into_iter().for_each(fail);
        assert_eq!(
            waiting.problem().as_deref(),
            Some("has parcels that have waited for 15 s: door 1 is shut")
        );
        waiting.done(&1);
        assert_eq!(waiting.count(), 1);
        advance(ABANDONED_AFTER).await;
        assert_eq!((waiting.problem(), waiting.count()), (None, 0));
    }
}
