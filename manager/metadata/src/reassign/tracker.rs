//! What a manager remembers from round to round: the brokers that are away, and the partitions that move. No I/O, and no
//! clock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use raft_core::{GroupId, LogIndex, NodeId};
use raft_net::monitoring::Progress;

use super::plan::{self, Move, Plan, Situation, Stuck, exchange};
use super::traffic::Traffic;
use crate::disks::{COPY_LIMIT, CRITICAL, DiskReport, Disks, NEARLY_FULL, UnfinishedCopy};
use crate::state::{BrokerId, Metadata};

/// The most time that counts between two rounds. If this process was suspended, it could not see who was there.
const MAX_STEP: Duration = Duration::from_secs(2);
/// A copy that has not grown for this long is stuck: the disk of its broker is full, or damaged.
const STUCK_AFTER: Duration = Duration::from_secs(300);
/// A broker with a stuck copy gets no further ones for this long.
const AVOIDED_FOR: Duration = Duration::from_secs(3600);
/// A broker without room for records is asked again after this time.
const FULL_FOR: Duration = Duration::from_secs(60);
/// A partition that could not move lets others go first for this long.
const POSTPONED_FOR: Duration = Duration::from_secs(60);
/// A new leading manager waits for this long at least before a broker counts as lost.
pub const SECOND_LOOK: Duration = Duration::from_secs(30);

/// Moves wait this long for a broker's first disk report.
const REPORT_WAIT: Duration = Duration::from_secs(10);

/// After a disk has passed a threshold, its replicas stay this long. The same cause may have filled the other disks,
/// whose reports are still on their way.
const RELIEF_WAIT: Duration = Duration::from_secs(5);

/// What replicas say about themselves. One that does not answer in time is missing.
pub type Answers = BTreeMap<(GroupId, BrokerId), Progress>;

/// Who leads the managers, as one of them knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leader {
    /// Perhaps this manager is cut off.
    Unknown,
    /// Another manager leads.
    Other,
    /// This manager leads, and may change the metadata.
    Me,
}

/// A replica that another broker gets.
#[derive(Clone, Debug)]
struct Copying {
    to: BrokerId,
    /// The broker that had the replica, if the partition can go back to it.
    before: Option<BrokerId>,
    /// Whether it was stuck on another broker, too.
    is_second: bool,
    /// The last entry that the copy had.
    last: LogIndex,
    /// The most bytes of a snapshot that the copy has received since that entry.
    received: u64,
    /// For how long neither has grown.
    quiet: Duration,
    /// Whether the disk of `to` is full, or about to be.
    is_full: bool,
    /// The broker that votes in the place of `to`, as the partition's leader reports.
    voter: Option<BrokerId>,
    /// Whether that broker still has the disk that votes.
    can_return: bool,
    /// The broker that the move replaces, if that broker was lost or draining and is back in service.
    recalled_by: Option<BrokerId>,
}

impl Copying {
    fn new(to: BrokerId) -> Self {
        Self {
            to,
            before: None,
            is_second: false,
            last: LogIndex::ZERO,
            received: 0,
            quiet: Duration::ZERO,
            is_full: false,
            voter: None,
            can_return: false,
            recalled_by: None,
        }
    }

    fn is_stuck(&self) -> bool {
        self.is_full || self.quiet >= STUCK_AFTER
    }
}

/// See the module's documentation. Each round calls [`Self::look`], [`Self::hear_disks`], [`Self::hear_traffic`],
/// [`Self::hear_leaders`], [`Self::hear`] and [`Self::plan`]. The leading manager then begins the moves for which
/// [`Self::may_begin`].
#[derive(Clone, Debug)]
pub struct MoveTracker {
    restore_after: Duration,
    /// Whether this manager led in the last round.
    leads: bool,
    away: BTreeMap<BrokerId, Duration>,
    moving: BTreeMap<GroupId, Copying>,
    /// The brokers that can take no copies, and for how long they get none.
    avoided: BTreeMap<BrokerId, Duration>,
    /// The partitions that could not move, and for how long others go first.
    postponed: BTreeMap<GroupId, Duration>,
    keep_leader: BTreeSet<GroupId>,
    led: BTreeSet<GroupId>,
    disks: Arc<Disks>,
    /// The live brokers that have not reported their disks, and for how long.
    unreported: BTreeMap<BrokerId, Duration>,
    /// The brokers whose full disks have just changed, and how long their replicas stay.
    just_filled: BTreeMap<BrokerId, Duration>,
    /// The lost and draining brokers.
    leaving: BTreeSet<BrokerId>,
    traffic: Arc<Traffic>,
}

impl MoveTracker {
    /// Remembers nothing yet. A broker is lost once it is away for `restore_after`.
    pub fn new(restore_after: Duration) -> Self {
        Self {
            restore_after,
            leads: false,
            away: BTreeMap::new(),
            moving: BTreeMap::new(),
            avoided: BTreeMap::new(),
            postponed: BTreeMap::new(),
            keep_leader: BTreeSet::new(),
            led: BTreeSet::new(),
            disks: Arc::default(),
            unreported: BTreeMap::new(),
            just_filled: BTreeMap::new(),
            leaving: BTreeSet::new(),
            traffic: Arc::default(),
        }
    }

    /// Begins a round. `live` are the brokers that are connected with their registered disks, and `elapsed` is the time since
    /// the last round.
    pub fn look(
        &mut self,
        leader: Leader,
        metadata: &Metadata,
        live: &BTreeSet<BrokerId>,
        elapsed: Duration,
    ) {
        let leads = leader == Leader::Me;
        if leads && !self.leads {
            // Perhaps only the connections of this manager were cut, and the former leader saw these brokers.
            let most = self.restore_after.saturating_sub(SECOND_LOOK);
            self.away.values_mut().for_each(|time| *time = most.min(*time));
        }
        self.leads = leads;
        if !leads {
            self.moving.clear();
            self.avoided.clear();
            self.postponed.clear();
            self.keep_leader.clear();
        }
        if leader == Leader::Unknown {
            self.away.clear();
            return;
        }
        observe(&mut self.away, metadata, live, elapsed);
        let is_wanted = |group, broker| {
            metadata.partition(group).is_some_and(|partition| partition.replicas.contains(broker))
        };
        self.moving.retain(|group, copying| is_wanted(*group, copying.to));
        self.recall(metadata);

        let step = elapsed.min(MAX_STEP);
        // A broker that restarts may have more room.
        self.avoided.retain(|broker, rest| goes_on(rest, step) && !self.away.contains_key(broker));
        self.postponed.retain(|_, rest| goes_on(rest, step));
    }

    /// Marks the moves from a broker that is no longer lost or draining. Nothing records why a move began, so only this
    /// moment tells such a move from one that balancing would begin again.
    fn recall(&mut self, metadata: &Metadata) {
        let mut leaving = plan::leaving(metadata, &self.away, self.restore_after);
        // A broker is back only once it is live. Before that, its demotion may only have delayed its replacement.
        leaving.extend(self.leaving.iter().filter(|broker| self.away.contains_key(broker)));

        for (group, copying) in &mut self.moving {
            let recorded = metadata.transition(*group).and_then(|transition| transition.removing().next());
            let Some(from) = recorded.or(copying.before) else { continue };
            let was_leaving = copying.recalled_by.is_some() || self.leaving.contains(&from);
            copying.recalled_by = Some(from).filter(|_| was_leaving && !leaving.contains(&from));
        }
        self.leaving = leaving;
    }

    /// The moves whose reason is gone, each as the move back to its voter. A copy that is nearly complete continues.
    fn needless_moves(&self, metadata: &Metadata) -> impl Iterator<Item = Move> {
        self.moving.iter().filter_map(|(&group, copying)| {
            let partition = metadata.partition(group)?;
            let voter = copying.voter.filter(|_| copying.can_return && !copying.is_stuck())?;

            let is_needless = copying.recalled_by.is_some() || self.leaving.contains(&copying.to);
            let can_keep = !self.leaving.contains(&voter)
                && !self.away.contains_key(&voter)
                && !self.disks.exceeds(voter, NEARLY_FULL);
            let is_nearly_complete =
                self.disks.missing(partition, copying.to) < self.disks.size(partition) / 10;
            if !is_needless || !can_keep || is_nearly_complete {
                return None;
            }

            let replicas = exchange(&partition.replicas, copying.to, voter)?;
            Some(Move { group, epoch: partition.epoch, from: copying.to, to: voter, replicas })
        })
    }

    /// Takes the latest reports of the partitions' traffic.
    pub fn hear_traffic(&mut self, reported: impl Iterator<Item = (GroupId, u64)>, elapsed: Duration) {
        Arc::make_mut(&mut self.traffic).hear(reported, elapsed.min(MAX_STEP));
    }

    /// Notes who really leads the busy partitions.
    pub fn hear_leaders(&mut self, metadata: &Metadata, leader_of: impl Fn(GroupId) -> Option<BrokerId>) {
        Arc::make_mut(&mut self.traffic).hear_leaders(metadata, leader_of);
    }

    /// The traffic of the busiest partitions.
    pub fn traffic(&self) -> &Arc<Traffic> {
        &self.traffic
    }

    /// The lost and draining brokers.
    pub fn leaving(&self) -> &BTreeSet<BrokerId> {
        &self.leaving
    }

    /// Takes the latest disk reports. They also name the unfinished moves, including those that a former leading manager began.
    pub fn hear_disks(
        &mut self,
        metadata: &Metadata,
        mut received: BTreeMap<BrokerId, DiskReport>,
        elapsed: Duration,
    ) {
        self.adopt(metadata, received.values().flat_map(|report| &report.copies));

        let mut reports = BTreeMap::new();
        let mut unreported = BTreeMap::new();
        for broker in metadata.brokers().map(|it| it.id()).filter(|id| !self.away.contains_key(id)) {
            // A report that is late must not make a full disk look unlimited.
            if let Some(report) =
                received.remove(&broker).or_else(|| self.disks.reports().get(&broker).cloned())
            {
                reports.insert(broker, report);
            } else {
                let waited = self.unreported.get(&broker).copied().unwrap_or_default();
                unreported.insert(broker, waited + elapsed.min(MAX_STEP));
            }
        }

        self.just_filled
            .retain(|broker, rest| goes_on(rest, elapsed.min(MAX_STEP)) && reports.contains_key(broker));
        for (broker, report) in &reports {
            let has_passed =
                |threshold| report.usage.exceeds(threshold) && !self.disks.exceeds(*broker, threshold);
            if self.disks.reports().contains_key(broker)
                && [NEARLY_FULL, COPY_LIMIT, CRITICAL].into_iter().any(has_passed)
            {
                self.just_filled.entry(*broker).or_insert(RELIEF_WAIT);
            }

            // A report can omit a replica that has moved away before the files are deleted.
            let is_deleted = |(group, _): &(GroupId, u64)| {
                report.listed(*group).is_none()
                    && metadata.partition(*group).is_none_or(|it| !it.replicas.contains(*broker))
            };
            let earlier = self.disks.reports().get(broker).filter(|_| report.usage.exceeds(NEARLY_FULL));
            if earlier.is_some_and(|earlier| earlier.sizes.iter().any(is_deleted)) {
                self.just_filled.entry(*broker).or_insert(RELIEF_WAIT);
            }
        }

        self.disks = Arc::new(Disks::new(reports));
        self.unreported = unreported;
    }

    fn adopt<'a>(&mut self, metadata: &Metadata, copies: impl Iterator<Item = &'a UnfinishedCopy>) {
        self.moving.values_mut().for_each(|copying| copying.voter = None);

        for &UnfinishedCopy { group, from, to, can_return } in copies {
            let replicas = metadata.partition(group).map(|partition| &partition.replicas);
            let is_current =
                replicas.is_some_and(|replicas| replicas.contains(to) && !replicas.contains(from));
            if self.leads && is_current && !self.away.contains_key(&to) {
                let copying = self.moving.entry(group).or_insert_with(|| Copying::new(to));
                copying.voter = metadata.broker(from).map(|_| from);
                copying.can_return = can_return;
            }
        }
    }

    /// The disks of the live brokers.
    pub fn disks(&self) -> &Arc<Disks> {
        &self.disks
    }

    /// How long a broker is away before it is lost.
    pub fn restore_after(&self) -> Duration {
        self.restore_after
    }

    /// The brokers that are away, and for how long.
    pub fn away(&self) -> &BTreeMap<BrokerId, Duration> {
        &self.away
    }

    /// Whether this manager led in the last round.
    pub fn leads(&self) -> bool {
        self.leads
    }

    /// Goes on with the moves that the former leading manager has begun.
    pub fn resume(&mut self, moving: impl IntoIterator<Item = (GroupId, BrokerId)>) {
        self.moving.extend(moving.into_iter().map(|(group, to)| (group, Copying::new(to))));
    }

    /// The partitions that move, each with the broker that gets the copy. Some may be stuck.
    pub fn moving(&self) -> BTreeMap<GroupId, BrokerId> {
        self.moving.iter().map(|(group, copying)| (*group, copying.to)).collect()
    }

    /// What the new replicas of [`Self::moving`] say. Forgets the moves whose new replica has a vote now. Returns those that
    /// are stuck since this round. A copy is not stuck while its partition has no leader, or while it waits for a rate
    /// limit.
    pub fn hear(
        &mut self,
        said: &Answers,
        elapsed: Duration,
        is_led: impl Fn(GroupId) -> bool,
    ) -> Vec<(GroupId, BrokerId)> {
        let waiting: BTreeSet<_> = self.disks.reports().values().flat_map(|report| &report.waiting).collect();
        let mut stuck = Vec::new();
        self.moving.retain(|group, copying| {
            let progress = said.get(&(*group, copying.to));
            let last = progress.map_or(LogIndex::ZERO, |progress| progress.last);
            let was_stuck = copying.is_stuck();
            let mut incoming =
                self.disks.reports().get(&copying.to).into_iter().flat_map(|report| &report.incoming);
            let received = incoming.find(|(of, _)| of == group).map_or(0, |(_, bytes)| *bytes);

            if last > copying.last || received > copying.received || self.away.contains_key(&copying.to) {
                copying.quiet = Duration::ZERO;
            } else if is_led(*group) && !waiting.contains(group) {
                copying.quiet += elapsed.min(MAX_STEP);
            }
            copying.received = if last > copying.last { 0 } else { received.max(copying.received) };
            copying.last = last.max(copying.last);
            copying.is_full =
                progress.is_some_and(|it| !it.has_room) || self.disks.exceeds(copying.to, CRITICAL);

            let votes = progress.is_some_and(|progress| progress.votes);
            if votes {
                self.avoided.remove(&copying.to);
            } else if copying.is_stuck() && !was_stuck {
                // The reports of a full broker show when it has space again.
                let is_watched = copying.is_full && self.disks.reports().contains_key(&copying.to);
                self.avoided.insert(copying.to, if is_watched { FULL_FOR } else { AVOIDED_FOR });
                stuck.push((*group, copying.to));
            }
            !votes
        });
        stuck
    }

    /// Finds the partitions that have a leader, although the metadata does not tell why: a majority of their brokers is away,
    /// or a copy is stuck. Their last move has not ended: other brokers still hold all records. So they can move again.
    pub fn has_leaders(&mut self, metadata: &Metadata, is_led: impl Fn(GroupId) -> bool) {
        self.led.clear();
        let is_stuck = |group| self.moving.get(&group).is_some_and(Copying::is_stuck);
        if self.away.is_empty() && !self.moving.values().any(Copying::is_stuck) {
            return;
        }
        for partition in metadata.topics().flat_map(|topic| &topic.partitions) {
            let brokers = partition.replicas.as_slice().iter();
            let live = brokers.filter(|broker| !self.away.contains_key(broker)).count();
            let is_in_doubt = live < partition.replicas.majority() || is_stuck(partition.group);
            if is_in_doubt && is_led(partition.group) {
                self.led.insert(partition.group);
            }
        }
    }

    /// Plans the next moves.
    pub fn plan(&mut self, metadata: &Metadata) -> Plan {
        let copies = self.moving.iter().filter(|(_, copying)| !self.away.contains_key(&copying.to));
        let (stuck, growing): (Vec<_>, Vec<_>) = copies.partition(|(_, copying)| copying.is_stuck());
        let moving: BTreeMap<_, _> =
            growing.into_iter().map(|(group, copying)| (*group, copying.to)).collect();
        let stuck = stuck.into_iter().map(|(group, copying)| {
            let Copying { to, before, is_second, is_full, voter, .. } = *copying;
            (*group, Stuck { on: to, before, may_go_on: !is_second, cancel_to: voter.filter(|_| is_full) })
        });

        // A broker that is about to get its replicas back only looks empty.
        let recalling = self.moving.values().filter_map(|copying| copying.recalled_by);
        let situation = Situation {
            metadata,
            disks: &self.disks,
            traffic: &self.traffic,
            away: &self.away,
            moving: &moving,
            stuck: &stuck.collect(),
            avoided: &self.avoided.keys().copied().chain(recalling).collect(),
            postponed: &self.postponed.keys().copied().collect(),
            keep_leader: &self.keep_leader,
            led: &self.led,
            restore_after: self.restore_after,
        };
        let mut plan = situation.plan();
        plan.pinned = situation.blocked_by_pins(&plan);
        plan.cancellations.extend(self.needless_moves(metadata));

        plan.moves.retain(|next| !self.just_filled.contains_key(&next.from));
        if self.unreported.values().any(|waited| *waited < REPORT_WAIT) {
            plan.moves.clear();
        }
        if plan.moves.is_empty() && moving.is_empty() {
            self.postponed.clear();
        }
        if plan.orders.is_empty() {
            self.keep_leader.clear();
        }
        plan
    }

    /// Whether a partition may move now: a majority of its replicas says that it has a vote, or others lead it. The metadata
    /// tells which brokers should have one, not which have it already. If not, others get their turn first. A broker without
    /// room for records gets no copy.
    pub fn may_begin(&mut self, next: &Move, said: &Answers) -> bool {
        if said.get(&(GroupId::ROOT, next.to)).is_some_and(|progress| !progress.has_room) {
            self.avoided.insert(next.to, FULL_FOR);
            return false;
        }
        let replicas = said.range((next.group, NodeId::new(0))..=(next.group, NodeId::new(u64::MAX)));
        let votes = replicas.filter(|(_, progress)| progress.votes).count();
        let may_begin = votes >= next.replicas.majority() || self.led.contains(&next.group);
        if !may_begin {
            self.postponed.insert(next.group, POSTPONED_FOR);
        }
        may_begin
    }

    /// The metadata has taken a move, or has refused it.
    pub fn ended(&mut self, next: &Move, is_taken: bool) {
        if is_taken {
            let is_second = self
                .moving
                .get(&next.group)
                .is_some_and(|earlier| earlier.to == next.from && earlier.is_stuck());
            let before = Some(next.from).filter(|_| !is_second);
            self.moving.insert(next.group, Copying { before, is_second, ..Copying::new(next.to) });
        } else {
            self.postponed.insert(next.group, POSTPONED_FOR);
        }
    }

    /// A partition has got another preferred leader.
    pub fn reordered(&mut self, group: GroupId) {
        Arc::make_mut(&mut self.traffic).rest(group);
    }

    /// A partition could not get another preferred leader. Others get their turn first.
    pub fn keeps_leader(&mut self, group: GroupId) {
        self.keep_leader.insert(group);
    }
}

/// Takes a step from the rest of a time. Whether there is more.
fn goes_on(rest: &mut Duration, step: Duration) -> bool {
    *rest = rest.saturating_sub(step);
    !rest.is_zero()
}

/// The replicas that must answer before [`MoveTracker::may_begin`] can tell. All brokers follow the root group.
pub fn replicas_of(metadata: &Metadata, moves: &[Move]) -> Vec<(GroupId, BrokerId)> {
    let new = moves.iter().map(|next| (GroupId::ROOT, next.to));
    let replicas = moves.iter().filter_map(|next| Some((next.group, metadata.partition(next.group)?)));
    replicas
        .flat_map(|(group, partition)| partition.replicas.as_slice().iter().map(move |id| (group, *id)))
        .chain(new)
        .collect()
}

/// Notes which brokers are away, and for how long. A broker whose disk hangs is away even while it is connected.
fn observe(
    away: &mut BTreeMap<BrokerId, Duration>,
    metadata: &Metadata,
    live: &BTreeSet<BrokerId>,
    elapsed: Duration,
) {
    let is_away = |broker: &BrokerId| !live.contains(broker) || metadata.fitness(*broker).counts_as_away();

    away.retain(|broker, _| metadata.broker(*broker).is_some() && is_away(broker));
    away.values_mut().for_each(|time| *time = time.saturating_add(elapsed.min(MAX_STEP)));
    for broker in metadata.brokers().map(|broker| broker.id()).filter(is_away) {
        away.entry(broker).or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply_all, register};

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_broker_is_away_for_the_time_in_which_this_process_could_see_that() {
        let metadata = apply_all(&[register(1), register(2)]);
        let [one, two] = [1, 2].map(NodeId::new);
        let mut tracker = MoveTracker::new(seconds(300));
        let mut look = |live: &[NodeId], elapsed| {
            tracker.look(Leader::Other, &metadata, &live.iter().copied().collect(), elapsed);
            tracker.away().clone()
        };
        assert_eq!(look(&[one], seconds(1)), BTreeMap::from([(two, seconds(0))]));
        look(&[one], seconds(1));
        // The process was suspended for an hour. Broker 2 may have returned meanwhile.
        let away = BTreeMap::from([(one, seconds(0)), (two, seconds(1) + MAX_STEP)]);
        assert_eq!(look(&[], seconds(3600)), away);
        assert!(look(&[one, two], seconds(1)).is_empty());
    }

    #[test]
    fn a_copy_is_not_stuck_while_its_snapshot_grows() {
        let metadata = apply_all(&[register(1)]);
        let broker = NodeId::new(1);
        let group = GroupId::new(1, 1);
        let mut tracker = MoveTracker::new(seconds(300));
        tracker.moving.insert(group, Copying::new(broker));

        let stuck_at = (1..2_000).find(|second: &u64| {
            let space = raft_net::storage::Space { free: 1 << 40, total: 1 << 40 };
            let report =
                DiskReport::new(space, Vec::new(), Vec::new()).with_incoming([(group, 1_000.min(*second))]);
            tracker.hear_disks(&metadata, [(broker, report)].into(), seconds(1));
            !tracker.hear(&Answers::new(), seconds(1), |_| true).is_empty()
        });
        assert_eq!(stuck_at, Some(1_300));
    }

    #[test]
    fn a_new_leading_manager_looks_for_a_while_before_a_broker_counts_as_lost() {
        let metadata = apply_all(&[register(1)]);
        let (mut tracker, live) = (MoveTracker::new(seconds(300)), BTreeSet::new());
        let mut look = |leader| {
            tracker.look(leader, &metadata, &live, seconds(1));
            tracker.away().get(&NodeId::new(1)).copied()
        };
        let seen: Vec<_> = (0..=400).map(|_| look(Leader::Other)).collect();
        assert_eq!(seen.last(), Some(&Some(seconds(400))));
        assert_eq!(look(Leader::Me), Some(seconds(300) - SECOND_LOOK + seconds(1)));
        assert_eq!(look(Leader::Me), Some(seconds(300) - SECOND_LOOK + seconds(2)));
        // It is cut off, and cannot tell who is away.
        assert_eq!(look(Leader::Unknown), None);
        assert_eq!(look(Leader::Other), Some(seconds(0)));
    }
}
