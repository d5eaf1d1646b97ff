//! Finds the share groups that no client has used for `group.share.expiration.ms`. No I/O, no clock.
//!
//! A worker over HTTP is no member, so only the leaders of its partitions know of it. In each *round*, the coordinator therefore
//! asks all brokers for their [`RecentUses`](super::RecentUses), and keeps the last use of each group in its own log. So the idle
//! time survives restarts, and the metadata changes only when a group expires.
//!
//! Whatever is unknown keeps a group: a broker that does not answer, a partition without a leader, a group that is new to the
//! store.

use core::mem::take;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use broker_core::service::group::GroupName;
use broker_core::service::share::ShareProgress;
use raft_core::{NodeId, Time};

use super::uses::UseReport;
use crate::coordinator::LogTime;

/// The most changes in one command, which then has less than 2 MiB. The next round has the rest.
const NOTES_MAX: usize = 5_000;

/// What a coordinator knows about the use of its share groups, for one epoch.
#[derive(Debug)]
pub struct Expiry {
    /// How long a group must stay overdue, by a clock that does not jump. Workers show up within this time.
    grace: Duration,
    /// The time of each broker's last report, by its own clock.
    reported_at: BTreeMap<NodeId, LogTime>,
    /// The brokers that have answered in this round.
    answered: BTreeSet<NodeId>,
    /// The uses that the store may not have yet.
    heard: BTreeMap<GroupName, LogTime>,
    overdue_since: BTreeMap<GroupName, Time>,
}

/// What a round finds.
#[derive(Clone, Copy, Debug)]
pub struct Round<'a> {
    /// The monotonic clock.
    pub now: Time,
    /// The wall clock.
    pub wall: LogTime,
    /// `group.share.expiration.ms`
    pub expiration: Duration,
    /// The groups of this coordinator that can expire. None while expiry is off.
    pub groups: &'a BTreeSet<GroupName>,
    /// See [`GroupStore::share_uses`](crate::group::GroupStore::share_uses).
    pub stored: &'a BTreeMap<GroupName, LogTime>,
}

/// What to do at the end of a round.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Due {
    /// For [`note_share_uses`](crate::group::GroupCoordinator::note_share_uses). If that fails, the next round has them again.
    pub notes: Vec<(GroupName, Option<LogTime>)>,
    /// The groups to delete, if they have no members and are [at rest](Expiry::is_at_rest).
    pub expired: Vec<GroupName>,
}

impl Expiry {
    /// Knows nothing yet, so each broker reports all that it remembers.
    pub fn new(grace: Duration) -> Self {
        let (reported_at, answered, heard, overdue_since) = Default::default();
        Self { grace, reported_at, answered, heard, overdue_since }
    }

    /// The [`UseQuestion::since`](super::UseQuestion::since) for a broker.
    pub fn since(&self, broker: NodeId) -> LogTime {
        self.reported_at.get(&broker).copied().unwrap_or_default()
    }

    /// Takes the complete report of a broker.
    pub fn hear(&mut self, broker: NodeId, wall: LogTime, report: UseReport) {
        self.reported_at.insert(broker, report.at);
        self.answered.insert(broker);
        for (group, age) in report.ages {
            self.note(GroupName::new(group), wall.before(age));
        }
    }

    /// Takes a use that the coordinator has found itself.
    pub fn note(&mut self, group: GroupName, used_at: LogTime) {
        let last = self.heard.entry(group).or_default();
        *last = used_at.max(*last);
    }

    /// Ends a round. `brokers_of` gives the brokers that can serve a group.
    pub fn end_round(
        &mut self,
        round: Round<'_>,
        brokers_of: impl Fn(&GroupName) -> BTreeSet<NodeId>,
    ) -> Due {
        let Round { now, wall, expiration, groups, stored } = round;
        let (answered, heard, overdue_since) =
            (take(&mut self.answered), take(&mut self.heard), take(&mut self.overdue_since));
        let mut due = Due::default();
        for group in groups {
            let last = stored.get(group).copied();
            let news =
                if last.is_some() { heard.get(group).map(|used_at| wall.min(*used_at)) } else { Some(wall) };
            if let Some(used_at) = news.filter(|_| news > last) {
                self.heard.insert(group.clone(), used_at);
                due.notes.push((group.clone(), news));
            } else if last.is_some_and(|last| wall.since(last) >= expiration) {
                let since = overdue_since.get(group).copied().unwrap_or(now);
                self.overdue_since.insert(group.clone(), since);
                if now >= since.after(self.grace) && brokers_of(group).is_subset(&answered) {
                    due.expired.push(group.clone());
                }
            }
        }
        due.notes.extend(
            stored.keys().filter(|group| !groups.contains(*group)).map(|group| (group.clone(), None)),
        );
        due.notes.truncate(NOTES_MAX);
        due
    }

    /// Whether a group has neither locks nor waiting dead letters in a partition.
    pub fn is_at_rest(progress: &ShareProgress) -> bool {
        progress.locked == 0 && progress.archiving == 0
    }
}

#[cfg(test)]
mod tests {
    use broker_core::record::LeaderEpoch;
    use raft_core::GroupId;

    use super::*;
    use crate::coordinator::Store;
    use crate::group::GroupStore;
    use crate::group::store::{Command, Entry};
    use crate::share::{RecentUses, UseQuestion};

    const GRACE: Duration = Duration::from_secs(10);
    const EXPIRATION: Duration = Duration::from_secs(100);
    const LEADER: NodeId = NodeId::new(2);

    /// A coordinator with the group `g`, and the leader of its partition. A round takes a second.
    struct World {
        expiry: Expiry,
        store: GroupStore,
        uses: RecentUses,
        groups: BTreeSet<GroupName>,
        now: Time,
        wall: LogTime,
        is_cut: bool,
        has_log: bool,
    }

    impl World {
        fn new() -> Self {
            Self {
                expiry: Expiry::new(GRACE),
                store: GroupStore::default(),
                uses: RecentUses::default(),
                groups: [GroupName::new("g")].into(),
                now: Time::ZERO,
                wall: LogTime::from_millis(1 << 40),
                is_cut: false,
                has_log: true,
            }
        }

        /// The clock of the leader is a day behind.
        fn leaders_clock(&self) -> LogTime {
            self.wall.before(Duration::from_secs(86_400))
        }

        fn work(&mut self) {
            self.uses.note("g", self.leaders_clock());
        }

        /// Runs up to `most` rounds. Returns the one in which the group expires.
        fn run(&mut self, most: u32) -> Option<u32> {
            (1..=most).find(|_| !self.round().is_empty())
        }

        fn round(&mut self) -> Vec<GroupName> {
            let second = Duration::from_secs(1);
            (self.now, self.wall) = (self.now.after(second), self.wall.after(second));
            if !self.is_cut {
                let question = UseQuestion {
                    coordinator: GroupId::ROOT,
                    since: self.expiry.since(LEADER),
                    after: String::new(),
                };
                self.expiry.hear(
                    LEADER,
                    self.wall,
                    self.uses.report(&question, self.leaders_clock(), |_| true),
                );
            }
            let (now, wall, groups, stored) = (self.now, self.wall, &self.groups, self.store.share_uses());
            let due = self
                .expiry
                .end_round(Round { now, wall, expiration: EXPIRATION, groups, stored }, |_| [LEADER].into());
            if self.has_log {
                let epoch = LeaderEpoch::default();
                self.store
                    .apply(epoch, Entry { epoch, at: wall, command: Command::NoteShareUses(due.notes) });
            }
            due.expired
        }

        fn elect(&mut self) {
            let mut snapshot = Vec::new();
            self.store.snapshot(&mut snapshot).unwrap();
            (self.store, self.expiry) = (GroupStore::restore(&snapshot).unwrap(), Expiry::new(GRACE));
        }
    }

    #[test]
    fn the_idle_time_counts_from_the_last_use_through_elections_and_restarts() {
        let mut world = World::new();
        for _ in 0..3 {
            assert_eq!(world.run(90), None);
            world.work();
        }
        assert_eq!(world.run(30), None);
        world.elect();
        assert_eq!(world.run(30), None);
        world.elect();
        world.uses = RecentUses::default();
        assert_eq!(world.run(100), Some(50));
    }

    #[test]
    fn a_group_stays_while_a_broker_is_silent_or_its_use_cannot_be_stored() {
        let mut world = World::new();
        world.is_cut = true;
        assert_eq!(world.run(300), None);
        world.work();
        (world.is_cut, world.has_log) = (false, false);
        assert_eq!(world.run(50), None);
        world.has_log = true;
        assert_eq!(world.run(100), Some(60));
    }

    #[test]
    fn a_jump_of_the_clock_does_not_expire_a_group_that_is_in_use() {
        let mut world = World::new();
        for _ in 0..3 {
            world.work();
            world.wall = world.wall.after(10 * EXPIRATION);
            assert_eq!(world.run(9), None);
        }
    }

    #[test]
    fn the_store_forgets_a_group_that_is_gone_and_all_while_expiry_is_off() {
        let mut world = World::new();
        world.run(90);
        let groups = take(&mut world.groups);
        assert_eq!((world.run(300), world.store.share_uses().len()), (None, 0));
        world.groups = groups;
        assert_eq!(world.run(300), Some(111));
    }

    #[test]
    fn a_long_report_comes_in_parts() {
        let (mut uses, now) = (RecentUses::default(), LogTime::from_millis(1));
        (0..600).for_each(|group| uses.note(&group.to_string(), now));
        let ask = |after: &str| {
            let question = UseQuestion { coordinator: GroupId::ROOT, since: now, after: after.to_owned() };
            uses.report(&question, now, |group| group != "7")
        };
        let reports = std::iter::successors(Some(ask("")), |last| last.continues_after().map(ask));
        assert_eq!(reports.map(|report| report.ages.len()).collect::<Vec<_>>(), [256, 256, 87]);
    }
}
