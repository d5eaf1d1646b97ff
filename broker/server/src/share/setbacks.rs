//! Tells the operator of jobs that share groups have dropped, that have outlasted their locks, that retention is about
//! to delete, that hold their keys, or that wait behind a limit, in a paused group, or for a promotion.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_core::record::now_ms;
use broker_core::service::share::{PROMOTION_REMEDY, ReadingLimit};
use broker_core::share::{DropCount, Dropped};
use flotilla_ops::metrics::MetricsText;
use flotilla_ops::table::{count, printable};
use manager_metadata::finding::Finding;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long the status mentions dropped records.
const REMEMBERED: Duration = Duration::from_secs(3_600);
/// How long the status mentions workers that wait for a promotion, after their last heartbeat.
const EARLY_WORKERS_REMEMBERED: Duration = Duration::from_secs(20);
/// How often the log mentions those of one group.
const WARN_EVERY: Duration = Duration::from_secs(10);
/// How many groups the status names, and how much of each name.
const NAMED_GROUPS: usize = 3;
const NAME_CHARS: usize = 100;

/// The setbacks in the partitions that this broker leads.
#[derive(Default)]
pub(crate) struct Setbacks(Mutex<State>);

/// What has happened to records of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Setback {
    Dropped(Dropped),
    LockExpired,
}

/// Unfinished records that retention deletes soon.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Endangered {
    pub(super) group: String,
    pub(super) topic: String,
    pub(super) records: u64,
}

/// The records of a partition that a limit keeps from the workers.
pub(super) struct HeldBack {
    pub(super) group: String,
    pub(super) topic: String,
    pub(super) partition: u32,
    pub(super) records: u64,
    /// Whether one of the records would be delivered without that limit.
    pub(super) is_stalled: bool,
    pub(super) limit: ReadingLimit,
}

/// What the replicated state says, so that a restart does not erase it.
#[derive(Default)]
pub(super) struct Standing {
    pub(super) paused: BTreeSet<String>,
    /// The number of held records of each group that has any.
    pub(super) held: BTreeMap<String, u64>,
    /// By group and reason: the number of records, and a topic.
    dropped: BTreeMap<(String, Setback), (u64, String)>,
}

impl Standing {
    /// Adds the dropped records of a partition, if the last of them is recent.
    pub(super) fn add_drops(&mut self, group: &str, topic: &str, why: Dropped, drops: DropCount) {
        if now_ms().saturating_sub(drops.last_ms) < REMEMBERED.as_millis() as i64 {
            let entry = self.dropped.entry((group.to_owned(), Setback::Dropped(why)));
            entry.or_insert_with(|| (0, topic.to_owned())).0 += drops.records;
        }
    }
}

#[derive(Default)]
struct State {
    /// By the number of the group.
    recent: BTreeMap<(u64, Setback), Loss>,
    /// Since the broker has started.
    totals: BTreeMap<Setback, u64>,
    held_back: Vec<HeldBack>,
    standing: Standing,
    endangered: Vec<Endangered>,
    /// The groups whose workers wait for a promotion, with the time of their last heartbeat.
    early_workers: BTreeMap<String, Instant>,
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

/// What has happened to the records, and what to do.
fn advice(why: Setback) -> &'static str {
    match why {
        Setback::Dropped(Dropped::Archived) => {
            "the records were rejected or reached the delivery limit, and the group has no dead-letter topic. Set the \
             group's errors.deadletterqueue.topic.name and share.retry.backoff.ms"
        }
        Setback::Dropped(Dropped::Expired) => {
            "an expiry, retention.bytes or a trim deleted the records before a worker finished them. Run more \
             workers, or raise the limit: the queue's --expire-after, retention.bytes, or the retention.ms of a \
             topic that is no queue"
        }
        Setback::Dropped(Dropped::Compacted) => {
            "compaction removed the records before a worker finished them. If every record is a job, set the topic's \
             cleanup.policy to delete"
        }
        Setback::LockExpired => {
            "the workers stopped, or took longer than the lock duration, so the jobs may run twice. Renew the locks, set \
             the group's share.fetch.max.records, or raise its share.record.lock.duration.ms"
        }
    }
}

fn quoted(group: &str) -> String {
    format!("'{}'", printable(&group.chars().take(NAME_CHARS).collect::<String>()))
}

impl State {
    fn held_back(&self, is_stalled: bool) -> impl Iterator<Item = &HeldBack> {
        self.held_back.iter().filter(move |it| it.is_stalled == is_stalled)
    }

    /// Describes one partition of each group that is stalled, or of each group that is not.
    fn describe_held_back(&self, is_stalled: bool) -> Vec<Finding> {
        let mut seen = BTreeSet::new();
        let texts = self.held_back(is_stalled).filter(|it| seen.insert(it.group.as_str())).map(|held| {
            let HeldBack { group, topic, partition, records, limit, .. } = held;
            let due = match limit {
                ReadingLimit::Blocked | ReadingLimit::Locks => "",
                _ if is_stalled => ", at least one of them due",
                _ => ", and will hold back new jobs even if they are due",
            };

            let text = format!(
                "holds back {} in partition {partition} of '{topic}'{due}, because share group {} has reached {}: \
                 {}",
                count(records, "job"),
                quoted(group),
                limit.name(),
                limit.remedy()
            );
            Finding::of_group(group, text).and_topic(topic)
        });
        first_of(texts, |others| format!("holds back jobs of {others}: see flotilla queue list"))
    }
}

impl Loss {
    fn log(&mut self, why: Setback) {
        let (records, group, topic) = (self.records - self.logged.0, &self.group, &self.topic);
        let what = match why {
            Setback::Dropped(_) => "drop records of a share group",
            Setback::LockExpired => "expire locks of a share group",
        };
        tracing::warn!(?group, %topic, records, why = advice(why), "{what}");
        self.logged = (self.records, Instant::now());
    }
}

impl Setbacks {
    /// Counts records. `names` gives the group and the topic.
    pub(super) fn note(
        &self,
        number: u64,
        why: Setback,
        records: u64,
        names: impl FnOnce() -> (String, String),
    ) {
        let (group, topic) = names();
        let at = Instant::now();
        let mut state = self.0.lock();

        *state.totals.entry(why).or_default() += records;
        let loss = Loss { group, topic: String::new(), records: 0, at, logged: (0, at) };
        let loss = state.recent.entry((number, why)).or_insert(loss);
        loss.topic = topic;
        loss.records += records;
        loss.at = at;
        if loss.logged.0 == 0 {
            loss.log(why);
        }
    }

    /// Logs the records that have come since the last line, and forgets old ones. Replaces the held-back records.
    pub(super) fn review(&self, held_back: Vec<HeldBack>) {
        let mut state = self.0.lock();
        state.recent.retain(|(_, why), loss| {
            if loss.records > loss.logged.0 && loss.logged.1.elapsed() >= WARN_EVERY {
                loss.log(*why);
            }
            loss.at.elapsed() < REMEMBERED
        });
        state.early_workers.retain(|_, seen| seen.elapsed() < EARLY_WORKERS_REMEMBERED);
        state.held_back = held_back;
    }

    pub(super) fn note_early_workers(&self, group: &str) {
        self.0.lock().early_workers.insert(group.to_owned(), Instant::now());
    }

    /// Ends the notices of deleted groups, once the log has all their records.
    pub(super) fn forget_deleted(&self, exists: impl Fn(u64) -> bool) {
        self.0.lock().recent.retain(|(number, _), loss| exists(*number) || loss.records > loss.logged.0);
    }

    /// Replaces the list of records that retention deletes soon.
    pub(super) fn set_endangered(&self, endangered: Vec<Endangered>) {
        self.0.lock().endangered = endangered;
    }

    pub(super) fn set_standing(&self, standing: Standing) {
        self.0.lock().standing = standing;
    }

    /// The stalled groups, and those with held keys. Each text continues "broker 1 ".
    pub(crate) fn problems(&self) -> Vec<Finding> {
        let state = self.0.lock();
        let held = state.standing.held.iter().map(|(group, records)| {
            let name = quoted(group);
            let text = format!(
                "holds {} of share group {name} after a failure, so later jobs with the same key do not run. List the \
                 failed jobs with `flotilla queue jobs {name} --state held`, and then run `flotilla queue retry` or \
                 `flotilla queue discard`",
                count(records, "key"),
            );
            Finding::of_group(group, text)
        });

        let held = first_of(held, |others| format!("holds keys of {others}: see flotilla queue list"));
        [state.describe_held_back(true), held].concat()
    }

    /// Each text continues "broker 1 ".
    pub(crate) fn notices(&self) -> Vec<Finding> {
        let state = self.0.lock();

        // The replicated state is read only now and then, so this broker's memory has the latest drops.
        let mut dropped = state.standing.dropped.clone();
        for ((_, why), loss) in state.recent.iter().filter(|((_, why), _)| *why != Setback::LockExpired) {
            let known = dropped.entry((loss.group.clone(), *why)).or_default();
            *known = (known.0.max(loss.records), loss.topic.clone());
        }

        let dropped = dropped.iter().map(|((group, why), (records, topic))| {
            let records = count(records, "record");
            let name = quoted(group);
            let text = format!(
                "has dropped {records} of share group {name}, the last in topic '{topic}': {}",
                advice(*why)
            );
            Finding::of_group(group, text).and_topic(topic)
        });
        let endangered = state.endangered.iter().map(|Endangered { group, topic, records }| {
            let text = format!(
                "will soon delete {} of share group {}, because topic '{topic}' is near its retention limit. Run more \
                 workers, or raise the limit: the queue's --expire-after, retention.bytes, or the retention.ms of a \
                 topic that is no queue",
                count(records, "unfinished job"),
                quoted(group)
            );
            Finding::of_group(group, text).and_topic(topic)
        });

        let dropped =
            first_of(dropped, |others| format!("has dropped records of {others}: see the broker's log"));
        let endangered =
            first_of(endangered, |others| format!("will soon delete unfinished jobs of {others}"));
        let paused = state.standing.paused.iter().map(|group| {
            let name = quoted(group);
            let text = format!(
                "delivers no jobs of share group {name}, because the group is paused. To continue, run flotilla queue \
                 resume, or reset the group's share.delivery.paused"
            );
            Finding::of_group(group, text)
        });
        let paused = first_of(paused, |others| format!("has paused {others}"));

        let early = state.early_workers.keys().map(|group| {
            let text = format!(
                "has workers of share group {} that get no jobs, because {PROMOTION_REMEDY}",
                quoted(group)
            );
            Finding::of_group(group, text)
        });
        let early = first_of(early, |others| format!("has workers of {others} that wait for a promotion"));
        [dropped, endangered, state.describe_held_back(false), paused, early].concat()
    }

    pub(crate) fn add_metrics(&self, page: &mut MetricsText) {
        let state = self.0.lock();
        let total = |why| state.totals.get(&why).copied().unwrap_or(0);
        let reasons = [
            ("archived", Dropped::Archived),
            ("expired", Dropped::Expired),
            ("compacted", Dropped::Compacted),
        ];

        page.counters(
            ("flotilla_share_dropped_records_total", "reason"),
            "Unfinished records that share groups dropped without writing a dead letter, by reason: archived after a \
             failure, expired by age, size or a trim, or compacted.",
            reasons.map(|(name, why)| (name, total(Setback::Dropped(why)))),
        );
        page.counter(
            "flotilla_share_expired_locks_total",
            "Share group records whose lock expired before a worker acknowledged them, in the partitions that this \
             broker leads. Omits locks whose duration the worker has chosen, such as all locks of SQS.",
            total(Setback::LockExpired),
        );
        page.gauge(
            "flotilla_share_held_back_records",
            "Records that share groups do not deliver because they have reached a limit on delayed records, on \
             records in backoff, on blocked ranges or on locks, in the partitions that this broker leads.",
            state.held_back.iter().map(|it| it.records).sum::<u64>(),
        );
        page.gauge(
            "flotilla_share_endangered_records",
            "Unfinished records of share groups that have used up 80 % of their queue's expiry or of their topic's \
             retention, in the partitions that this broker leads.",
            state.endangered.iter().map(|it| it.records).sum::<u64>(),
        );
    }
}

/// The first notices about groups, and one that counts the others.
fn first_of(mut notices: impl Iterator<Item = Finding>, rest: impl FnOnce(String) -> String) -> Vec<Finding> {
    let mut first: Vec<_> = notices.by_ref().take(NAMED_GROUPS).collect();
    let others = notices.count();
    first.extend((others > 0).then(|| Finding::general(rest(count(others, "more share group")))));
    first
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_deleted_group_has_no_notice() {
        let setbacks = Setbacks::default();
        for number in [7, 8] {
            setbacks.note(number, Setback::Dropped(Dropped::Archived), 1, || {
                (number.to_string(), "jobs".to_owned())
            });
        }

        setbacks.forget_deleted(|number| number == 8);
        let [notice] = &setbacks.notices()[..] else { panic!("{:?}", setbacks.notices()) };
        assert!(notice.contains("share group '8'"), "{notice}");
    }

    #[tokio::test(start_paused = true)]
    async fn dropped_records_are_a_notice_for_an_hour() {
        let setbacks = Setbacks::default();
        let names = || ("a\nb".to_owned(), "jobs".to_owned());
        let archived = Setback::Dropped(Dropped::Archived);
        setbacks.note(7, archived, 2, names);
        setbacks.note(7, Setback::LockExpired, 9, names);
        advance(REMEMBERED / 2).await;
        setbacks.note(7, archived, 3, names);
        advance(REMEMBERED / 2).await;
        setbacks.review(Vec::new());
        let [notice] = &setbacks.notices()[..] else { panic!("{:?}", setbacks.notices()) };
        assert!(
            notice.starts_with("has dropped 5 records of share group 'a?b', the last in topic 'jobs'"),
            "{notice}"
        );
        advance(REMEMBERED / 2).await;
        setbacks.review(Vec::new());
        assert_eq!(setbacks.notices().len(), 0);
        assert_eq!(setbacks.0.lock().totals, [(archived, 5), (Setback::LockExpired, 9)].into());
    }
}
