//! Finds how many bytes the copies may have in flight without delaying clients.
//!
//! A copy that takes too much builds a queue, on a link or before a disk. The copy's own appends pass all these queues:
//! the read from this node's disk, both links, and the write to the learner's disk. So each learner has a *window* of
//! unacknowledged bytes. The window grows with each append that is acknowledged in time, and shrinks with each late
//! one.
//!
//! A window suits this job better than a rate. If a disk stalls, the copy stops at once, and builds no queue. And the
//! copy continues with the next acknowledgement, so a stall costs little more than its own time.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use raft_core::{GroupId, LogIndex, NodeId, Time};

use crate::node::peer::copy_budget::CopyId;

const MIN_WINDOW: u64 = 8 << 10;
/// How much longer than the shortest append an append may always take.
const TOLERANCE: Duration = Duration::from_millis(15);
/// The same on a node without clients. A short queue keeps the link full.
const IDLE_TOLERANCE: Duration = Duration::from_millis(200);
/// An append adds this fraction of its bytes to the window if it is in time, and takes the next fraction if it is late.
/// So the window is steady if a fifth of the bytes are late.
const GROWTH_DIVISOR: u64 = 8;
const SHRINK_DIVISOR: u64 = 2;
/// If all appends are late for this long, the copies are not the cause, and the learner's path is measured again.
const RELEARN_AFTER: Duration = Duration::from_secs(10);
/// A client's entry counts for this long.
const RECENT: Duration = Duration::from_secs(2);
/// An append without an acknowledgement after this time is lost. After this time without appends, a window starts over.
const FORGET_AFTER: Duration = Duration::from_secs(30);
/// The usual time of a commit is a mean over about so many commits.
const MEMORY: u32 = 256;

#[derive(Default)]
pub(crate) struct Yielding {
    windows: BTreeMap<NodeId, Window>,
    /// Measured while there are no copies.
    commits: CommitTimes,
    has_clients_until: Time,
}

/// An append of a copy.
#[derive(Clone, Copy)]
pub(super) struct Sent {
    pub(super) last: LogIndex,
    pub(super) bytes: u64,
    /// When the copy began to read the entries.
    pub(super) began: Time,
}

impl Yielding {
    /// How many bytes the next append to this learner may have. Two such appends fill the window.
    pub(super) fn room(&self, now: Time, learner: NodeId) -> Option<u64> {
        self.room_at(learner).filter(|at| *at <= now)?;

        Some(self.windows.get(&learner).map_or(MIN_WINDOW, |window| window.bytes) / 2)
    }

    /// From when this learner's window has room. `None` if its copies wait for an acknowledgement.
    pub(super) fn room_at(&self, learner: NodeId) -> Option<Time> {
        let Some(window) = self.windows.get(&learner) else { return Some(Time::ZERO) };

        (window.in_flight() < window.bytes).then_some(window.resume_at)
    }

    pub(super) fn sent(&mut self, (group, learner): CopyId, sent: Sent) {
        let window = self.windows.entry(learner).or_insert_with(|| Window::new(sent.began));
        window.used_at = sent.began;

        // If entries are sent again, their first append was lost.
        let appends = window.appends.entry(group).or_default();
        appends.truncate(appends.partition_point(|earlier| earlier.last < sent.last));
        appends.push_back(sent);
    }

    /// A member has all entries up to the index that `matched` returns.
    pub(crate) fn acknowledged(
        &mut self,
        now: Time,
        (group, learner): CopyId,
        matched: impl FnOnce() -> Option<LogIndex>,
    ) {
        let Some(window) = self.windows.get_mut(&learner) else { return };
        if !window.appends.contains_key(&group) {
            return;
        }

        let matched = matched();
        let is_used = window.in_flight() >= window.bytes / 2;
        let commits = (now < self.has_clients_until).then_some(self.commits);
        while let Some(sent) = window.take_acknowledged(group, matched) {
            window.adapt(now, sent, is_used, commits);
        }
    }

    /// This node has committed a client's entry.
    pub(crate) fn committed(&mut self, now: Time, began: Time) {
        self.serves_client(now);
        if self.windows.is_empty() {
            self.commits.add(now.since(began));
        }
    }

    /// This node takes part in the commit of a client's entry.
    pub(crate) fn serves_client(&mut self, now: Time) {
        self.has_clients_until = now.after(RECENT);
    }

    /// Forgets the appends that will not be acknowledged, and the windows that are no longer used.
    pub(super) fn forget(&mut self, now: Time, expects_answer: impl Fn(CopyId) -> bool) {
        self.windows.retain(|learner, window| {
            window.appends.retain(|group, appends| {
                appends.retain(|sent| now.since(sent.began) < FORGET_AFTER);
                !appends.is_empty() && expects_answer((*group, *learner))
            });

            now.since(window.used_at) < FORGET_AFTER
        });
    }
}

/// The appends of all copies to one learner.
struct Window {
    bytes: u64,
    appends: BTreeMap<GroupId, VecDeque<Sent>>,
    /// The time of the fastest append, which has presumably met no queue.
    shortest: Duration,
    /// When an append was last in time, and the time of the fastest append since then.
    in_time_at: Time,
    shortest_late: Duration,
    /// If even the smallest window is too large, the copies pause until this time.
    resume_at: Time,
    used_at: Time,
}

impl Window {
    fn new(now: Time) -> Self {
        Self {
            bytes: MIN_WINDOW,
            appends: BTreeMap::new(),
            shortest: Duration::MAX,
            in_time_at: now,
            shortest_late: Duration::MAX,
            resume_at: Time::ZERO,
            used_at: now,
        }
    }

    fn in_flight(&self) -> u64 {
        self.appends.values().flatten().map(|sent| sent.bytes).sum()
    }

    fn take_acknowledged(&mut self, group: GroupId, matched: Option<LogIndex>) -> Option<Sent> {
        let appends = self.appends.get_mut(&group)?;
        appends.front().filter(|sent| Some(sent.last) <= matched)?;
        appends.pop_front()
    }

    /// An append was acknowledged. The window grows only if it `is_used`. `commits` is `None` on a node without
    /// clients.
    fn adapt(&mut self, now: Time, sent: Sent, is_used: bool, commits: Option<CommitTimes>) {
        let took = now.since(sent.began);
        self.shortest = self.shortest.min(took);

        // An append may wait for the flush before its own, and may take as long as commits take without copies.
        let limit = match commits {
            Some(commits) => (self.shortest + self.shortest.max(TOLERANCE)).max(commits.limit()),
            None => self.shortest + self.shortest.max(IDLE_TOLERANCE),
        };
        if took > limit {
            return self.shrink(now, sent, took - limit);
        }

        self.in_time_at = now;
        self.shortest_late = Duration::MAX;
        if is_used {
            self.bytes += if commits.is_some() { sent.bytes / GROWTH_DIVISOR } else { sent.bytes };
        }
    }

    fn shrink(&mut self, now: Time, sent: Sent, excess: Duration) {
        if self.bytes == MIN_WINDOW {
            self.resume_at = now.after(excess);
        }
        self.bytes = self.bytes.saturating_sub(sent.bytes / SHRINK_DIVISOR).max(MIN_WINDOW);

        self.shortest_late = self.shortest_late.min(now.since(sent.began));
        if now.since(self.in_time_at) >= RELEARN_AFTER {
            self.shortest = std::mem::replace(&mut self.shortest_late, Duration::MAX);
            self.in_time_at = now;
        }
    }
}

/// Moving averages of the time that commits take.
#[derive(Clone, Copy, Default)]
struct CommitTimes {
    mean: Duration,
    /// The mean difference from the mean.
    deviation: Duration,
    count: u32,
}

impl CommitTimes {
    /// The first values count more.
    fn add(&mut self, took: Duration) {
        self.count = MEMORY.min(self.count + 1);
        let approach = |average: Duration, value: Duration| (average * (self.count - 1) + value) / self.count;

        self.mean = approach(self.mean, took);
        self.deviation = approach(self.deviation, took.abs_diff(self.mean));
    }

    /// A time that is still usual for a commit.
    fn limit(self) -> Duration {
        self.mean + self.deviation.max(TOLERANCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COPY: CopyId = (GroupId::new(1, 1), NodeId::new(2));

    /// One millisecond of a copy.
    struct Step {
        delivered: f64,
        queued: f64,
    }

    /// A minute of a copy through one queue. For each millisecond, `path` returns the bytes that the queue passes, and
    /// the milliseconds until their acknowledgement.
    fn copy(path: impl Fn(u64) -> (f64, u64)) -> Vec<Step> {
        let mut yielding = Yielding::default();
        let mut queue: VecDeque<(LogIndex, f64)> = VecDeque::new();
        let mut answers: VecDeque<(LogIndex, u64)> = VecDeque::new();
        let mut last = LogIndex::ZERO;

        let step = |millis: u64| {
            let now = Time::ZERO.after(Duration::from_millis(millis));
            yielding.serves_client(now);
            while let Some((matched, _)) = answers.front().copied().filter(|(_, at)| *at <= millis) {
                answers.pop_front();
                yielding.acknowledged(now, COPY, || Some(matched));
            }

            while let Some(bytes) = yielding.room(now, COPY.1) {
                last = last.next();
                yielding.sent(COPY, Sent { last, bytes, began: now });
                queue.push_back((last, bytes as f64));
            }

            let (capacity, latency) = path(millis);
            let mut delivered = 0.0;
            while let Some((index, left)) = queue.front_mut().filter(|_| delivered < capacity) {
                let part = left.min(capacity - delivered);
                delivered += part;
                *left -= part;
                if *left <= 0.0 {
                    answers.push_back((*index, millis + latency));
                    queue.pop_front();
                }
            }
            Step { delivered, queued: queue.iter().map(|(_, left)| left).sum() }
        };
        (0..60_000).map(step).collect()
    }

    fn mean_delivered(steps: &[Step]) -> f64 {
        steps.iter().map(|step| step.delivered).sum::<f64>() / steps.len() as f64
    }

    #[test]
    fn copies_take_most_of_the_spare_capacity_and_keep_the_queue_short() {
        for (spare, latency) in [(500.0, 2), (50_000.0, 2), (50_000.0, 30)] {
            let steps = copy(|_| (spare, latency));

            assert!(mean_delivered(&steps) > 0.7 * spare, "{} of {spare}", mean_delivered(&steps));
            assert!(steps.iter().all(|step| step.queued / spare < 25.0 + 2.0 * latency as f64));
        }
    }

    #[test]
    fn a_disk_that_stalls_half_of_the_time_is_used_in_the_other_half() {
        let steps = copy(|millis| (if millis % 400 < 200 { 4_000.0 } else { 0.0 }, 2));

        assert!(mean_delivered(&steps) > 0.8 * 2_000.0, "{}", mean_delivered(&steps));
        assert!(steps.iter().all(|step| step.queued / 4_000.0 < 30.0));
    }

    #[test]
    fn a_lasting_delay_with_another_cause_slows_the_copies_only_for_a_while() {
        let steps = copy(|millis| (1_000.0, if millis < 2_000 { 2 } else { 200 }));

        assert!(mean_delivered(&steps[5_000..10_000]) < 100.0);
        assert!(mean_delivered(&steps[40_000..]) > 700.0);
    }

    #[test]
    fn the_appends_of_a_group_that_this_node_no_longer_leads_leave_the_window() {
        let mut yielding = Yielding::default();
        yielding.sent(COPY, Sent { last: LogIndex::ZERO.next(), bytes: MIN_WINDOW, began: Time::ZERO });

        yielding.forget(Time::ZERO, |_| true);
        assert_eq!(yielding.room(Time::ZERO, COPY.1), None);

        yielding.forget(Time::ZERO, |_| false);
        assert_eq!(yielding.room(Time::ZERO, COPY.1), Some(MIN_WINDOW / 2));
    }
}
