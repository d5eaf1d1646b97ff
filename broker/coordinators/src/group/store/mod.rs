//! The replicated part of a coordinator: committed offsets, and the members of each group.
//!
//! [`GroupStore`] is a deterministic state machine. It uses no clock, no random numbers and no I/O. It does not know who
//! is alive, and does not judge requests: the coordinator on the leader does that before it sends a command.
//!
//! The whole state can be serialized for a snapshot. Equal states give equal bytes.

mod clock;
mod command;
mod consumers;
mod generation;
mod layouts;
mod offset_table;
mod parts;
mod pending;
mod share_uses;
mod snapshot;
#[cfg(test)]
mod tests;
mod transactions;

use core::time::Duration;
use std::collections::BTreeMap;
use std::io;

use broker_core::record::LeaderEpoch;
use broker_core::service::group::{CommittedOffset, GroupName, GroupOffsets, TopicOffsets, TopicPartitions};
use manager_metadata::{PartitionId, TopicId};
use raft_net::log_machine::CannotApply;
use serde::{Deserialize, Serialize};

use self::clock::Rewind;
use self::layouts::StoredLayout;
use self::offset_table::{Expiry, OffsetTable};
use self::parts::Partial;
use self::pending::PendingOffsets;
use crate::coordinator::{LogTime, Store, newer_version};

pub use clock::CLOCK_SKEW_MAX;
pub use command::{Applied, Command, Entry};
pub use consumers::{ClassicProtocol, Consumers, MemberSubscription, StoredConsumer};
pub use generation::{Membership, StoredGeneration, StoredMember};
pub use layouts::{PartitionEpoch, TopicLayout};
pub use parts::Part;

/// The size at which a store refuses to grow, in bytes, until [`Command::Resize`]: room for about half a million offsets.
pub const STORE_BYTES_MAX: u64 = 64 << 20;

// What these take besides their texts, in bytes, roughly. When the store is full, all replicas must refuse the same
// commands. So these are constants: another compiler may lay the types out differently.
const GROUP_BYTES: usize = 168;
const MEMBER_BYTES: usize = 192;
const TOPIC_BYTES: usize = 56;
const OFFSET_BYTES: usize = 72;

/// All groups of one coordinator, as the log has them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStore {
    groups: BTreeMap<GroupName, StoredGroup>,
    /// The latest stamp of an entry, since the last rewind.
    now: LogTime,
    bytes: u64,
    bytes_max: u64,
    /// The steps back that no clock has undone, the latest one last. `None` until [`Command::FollowClock`]. A snapshot
    /// has them behind the other fields, and only if they are `Some`.
    #[serde(skip)]
    rewinds: Option<Vec<Rewind>>,
    /// `None` until the first command of a transaction.
    #[serde(skip)]
    pending: Option<PendingOffsets>,
    /// Set if the last entry was a part of a command, and not its last one.
    #[serde(skip)]
    partial: Option<Partial>,
    #[serde(skip)]
    share_uses: BTreeMap<GroupName, LogTime>,
    /// Not part of `bytes`, because the cluster's partitions limit its size.
    #[serde(skip)]
    layouts: BTreeMap<TopicId, StoredLayout>,
}

/// A group and its offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct StoredGroup {
    generation: StoredGeneration,
    /// When the generation was stored.
    since: LogTime,
    offsets: OffsetTable,
    /// The members, if the group uses the consumer protocol. Then `generation` has its epoch, and no members.
    #[serde(skip)]
    consumers: Option<Consumers>,
    /// See [`Command::MarkTransactional`].
    #[serde(skip)]
    is_transactional: bool,
}

impl StoredGroup {
    fn bytes(&self, name: &GroupName) -> u64 {
        let members = self.generation.bytes() + self.consumers.as_ref().map_or(0, Consumers::bytes);
        (GROUP_BYTES + name.as_str().len()) as u64 + members + self.offsets.bytes()
    }

    fn has_members(&self) -> bool {
        self.generation.membership.is_some() || self.consumers.as_ref().is_some_and(|it| !it.is_empty())
    }

    /// Calls `with` with the expiry rule for this group's offsets (KIP-211). In an empty group, all offsets may expire.
    /// A group of consumers keeps the offsets of its subscribed topics. If the topics are unknown, all offsets are
    /// kept.
    fn expiring<T>(&self, now: LogTime, retention: Duration, with: impl FnOnce(&Expiry<'_>) -> T) -> T {
        let subscribed = match &self.consumers {
            Some(consumers) => consumers.subscribed_topics(),
            None if self.has_members() => self.generation.subscribed_topics(),
            None => Some([].into()),
        };
        let is_subscribed = |topic: &str| subscribed.as_ref().is_none_or(|topics| topics.contains(topic));
        let idle_since = if self.has_members() { LogTime::default() } else { self.since };

        with(&Expiry { now, idle_since, retention, is_subscribed: &is_subscribed })
    }

    fn is_unused(&self) -> bool {
        !self.has_members() && self.offsets.is_empty()
    }
}

impl Default for GroupStore {
    fn default() -> Self {
        Self::new(STORE_BYTES_MAX)
    }
}

impl Store for GroupStore {
    type Command = Command;
    type Applied = Applied;

    fn apply(&mut self, epoch: LeaderEpoch, entry: Entry) -> Applied {
        if entry.epoch != epoch {
            return Applied::Stale;
        }

        if entry.command == Command::FollowClock {
            self.rewinds.get_or_insert_default();
        }
        self.set_time(entry.at);

        let partial = self.partial.take();
        match entry.command {
            Command::Part(part) => match self.take_part(partial, epoch, part) {
                Ok(command) => self.apply(epoch, Entry { epoch, at: entry.at, command }),
                Err(answer) => answer,
            },
            Command::Resize(bytes_max) => {
                self.bytes_max = bytes_max;
                Applied::Done
            }
            Command::NoteShareUses(uses) => self.note_share_uses(uses),
            Command::ForgetMarkers(count) => self.forget_markers(count),
            Command::FollowClock => Applied::Done,
            Command::FollowTopics(layouts) => self.follow_topics(&layouts),
            Command::StoreGeneration { group, generation } => self.store_generation(group, generation),
            Command::CommitOffsets { group, retention, topics } => {
                self.commit_offsets(group, retention, topics)
            }
            Command::CommitTxnOffsets { group, begin, topics } => {
                self.commit_txn_offsets(group, begin, topics)
            }
            Command::ChangeMembers { group, epoch, members } => self.change_members(group, epoch, members),
            Command::EndTxn(marker) => self.end_txn(marker),
            Command::MarkTransactional(group) => {
                self.change(&group, |stored| stored.is_transactional = true);
                Applied::Done
            }
            Command::DeleteOffsets { group, topics } => {
                self.supersede(
                    &group,
                    topics.iter().flat_map(|it| it.partitions.iter().map(|number| (it.topic.id, *number))),
                );
                self.change(&group, |stored| stored.offsets.delete(&topics))
            }
            Command::DeleteGroup { group } => match self.groups.remove(&group) {
                Some(stored) => {
                    self.bytes -= stored.bytes(&group);
                    self.supersede_if(&group, |_, _| true);
                    Applied::Done
                }
                None => Applied::NotFound,
            },
            Command::ForgetTopics { topics } => {
                self.layouts.retain(|topic, _| !topics.contains(topic));
                for (name, stored) in &mut self.groups {
                    self.bytes -= stored.bytes(name);
                    topics.iter().for_each(|topic| stored.offsets.forget_topic(*topic));
                    self.bytes += stored.bytes(name);
                    if let Some(pending) = &mut self.pending {
                        pending.supersede(name, |topic, _| topics.contains(&topic));
                    }
                }
                Applied::Done
            }
            Command::Expire { groups, retention } => self.expire(entry.at, groups, retention),
        }
    }

    fn snapshot(&self, out: impl io::Write) -> io::Result<()> {
        self.write(out).map_err(io::Error::other)
    }

    fn restore(bytes: &[u8]) -> Result<Self, CannotApply> {
        let store = Self::read(bytes).map_err(|_| newer_version())?;
        if !store.is_sound() {
            return Err(CannotApply("the state of the groups is inconsistent".to_owned()));
        }
        Ok(store)
    }
}

impl GroupStore {
    /// An empty store that takes roughly `bytes_max` bytes of memory at most. All replicas must use the same number.
    pub fn new(bytes_max: u64) -> Self {
        Self {
            groups: BTreeMap::new(),
            now: LogTime::default(),
            bytes: 0,
            bytes_max,
            rewinds: None,
            pending: None,
            partial: None,
            share_uses: BTreeMap::new(),
            layouts: BTreeMap::new(),
        }
    }

    /// The size at which it refuses to grow, in bytes.
    pub fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// The size at which the store refuses further offsets, in bytes. The last quarter is reserved for generations,
    /// because a group cannot rebalance unless its next generation can be stored.
    pub fn offset_bytes_max(&self) -> u64 {
        self.bytes_max / 4 * 3
    }

    /// The last generation of each classic group, sorted by name: what a new coordinator starts with.
    pub fn generations(&self) -> impl Iterator<Item = (&GroupName, &StoredGeneration)> {
        let classic = self.groups.iter().filter(|(_, stored)| stored.consumers.is_none());
        classic.map(|(name, stored)| (name, &stored.generation))
    }

    /// The names of all groups, sorted.
    pub fn group_names(&self) -> impl Iterator<Item = &GroupName> {
        self.groups.keys()
    }

    /// All committed offsets of a group, sorted by topic id and partition. Empty if there is no such group.
    ///
    /// If a topic was deleted, its offsets stay until [`Command::ForgetTopics`]. Compare the ids with the metadata
    /// before you give them to a client.
    pub fn offsets(&self, group: &GroupName) -> Vec<TopicOffsets> {
        self.groups.get(group).map_or_else(Vec::new, |stored| stored.offsets.all())
    }

    /// The committed offsets of these partitions, in the same order. Partitions without one are missing.
    pub fn offsets_of(&self, group: &GroupName, topics: &[TopicPartitions]) -> Vec<TopicOffsets> {
        let committed =
            |topic: TopicId, partition| Some((partition, self.offset(group, topic, partition)?.clone()));
        let found = topics.iter().map(|TopicPartitions { topic, partitions }| TopicOffsets {
            topic: topic.clone(),
            partitions: partitions.iter().filter_map(|partition| committed(topic.id, *partition)).collect(),
        });
        found.collect()
    }

    /// What OffsetFetch needs: the offsets of these partitions, or of all, and which are unstable.
    pub fn fetch(&self, group: &GroupName, topics: Option<&[TopicPartitions]>) -> GroupOffsets {
        let committed = topics.map_or_else(|| self.offsets(group), |topics| self.offsets_of(group, topics));
        GroupOffsets { committed, unstable: self.unstable(group) }
    }

    /// The committed offset of one partition.
    pub fn offset(
        &self,
        group: &GroupName,
        topic: TopicId,
        partition: PartitionId,
    ) -> Option<&CommittedOffset> {
        self.groups.get(group)?.offsets.get(topic, partition)
    }

    /// The topics with committed offsets or a layout. A topic can come several times.
    pub fn topics(&self) -> impl Iterator<Item = TopicId> {
        self.groups.values().flat_map(|stored| stored.offsets.topics()).chain(self.followed_topics())
    }

    /// The groups that have no committed offset in any of these topics.
    pub fn groups_without_offsets(&self, topics: &[TopicId]) -> Vec<GroupName> {
        let unrelated =
            self.groups.iter().filter(|(_, it)| !it.offsets.topics().any(|id| topics.contains(&id)));
        unrelated.map(|(name, _)| name.clone()).collect()
    }

    /// The first `limit` groups that [`Command::Expire`] would change at `now`. Looks at all offsets.
    pub fn expirable(&self, now: LogTime, retention: Duration, limit: usize) -> Vec<GroupName> {
        let groups = self.groups.iter().filter(|(name, _)| !self.has_pending(name)).filter(|(_, stored)| {
            stored.is_unused() || stored.expiring(now, retention, |expiry| stored.offsets.has_expired(expiry))
        });
        groups.map(|(name, _)| name.clone()).take(limit).collect()
    }

    fn store_generation(&mut self, group: GroupName, generation: StoredGeneration) -> Applied {
        let before = self.groups.get(&group).map_or(0, |stored| stored.bytes(&group));
        let kept = self.groups.get(&group).map_or(0, |stored| stored.offsets.bytes());
        let empty = StoredGroup::default().bytes(&group);
        let after = empty + kept + generation.bytes();
        if after > before && self.all_bytes() + (after - before) > self.bytes_max {
            return Applied::Full;
        }

        self.bytes = self.bytes - before + after;
        let since = self.now;
        let stored = self.groups.entry(group).or_default();
        stored.generation = generation;
        stored.since = since;
        stored.consumers = None;
        Applied::Done
    }

    fn commit_offsets(
        &mut self,
        group: GroupName,
        retention: Option<Duration>,
        topics: Vec<TopicOffsets>,
    ) -> Applied {
        let growth = match self.groups.get(&group) {
            Some(stored) => stored.offsets.growth(&topics),
            None => StoredGroup::default().bytes(&group) + OffsetTable::default().growth(&topics),
        };
        if !self.has_room_for_offsets(growth) {
            return Applied::Full;
        }

        let at = self.now;
        self.create(&group);
        self.supersede(
            &group,
            topics.iter().flat_map(|it| it.partitions.iter().map(|(number, _)| (it.topic.id, *number))),
        );
        self.change(&group, |stored| stored.offsets.commit(topics, at, retention))
    }

    /// How much memory its groups and offsets take, in bytes, roughly.
    pub fn all_bytes(&self) -> u64 {
        self.bytes + self.pending.as_ref().map_or(0, PendingOffsets::bytes)
    }

    fn has_room_for_offsets(&self, growth: u64) -> bool {
        growth == 0 || self.all_bytes() + growth <= self.offset_bytes_max()
    }

    /// Creates a group, unless it exists.
    fn create(&mut self, group: &GroupName) {
        if !self.groups.contains_key(group) {
            self.bytes += StoredGroup::default().bytes(group);
            self.groups.insert(group.clone(), StoredGroup { since: self.now, ..StoredGroup::default() });
        }
    }

    /// Expires offsets by the clock of the leader that selected the groups. The store's time may be ahead of that
    /// clock.
    fn expire(&mut self, now: LogTime, groups: Vec<GroupName>, retention: Duration) -> Applied {
        let mut deleted = Vec::new();
        for name in groups {
            if self.has_pending(&name) {
                continue;
            }

            self.change(&name, |stored| {
                let mut offsets = core::mem::take(&mut stored.offsets);
                stored.expiring(now, retention, |expiry| offsets.expire(expiry));
                stored.offsets = offsets;
            });

            if self.groups.get(&name).is_some_and(StoredGroup::is_unused) {
                self.bytes -= self.groups.remove(&name).map_or(0, |stored| stored.bytes(&name));
                deleted.push(name);
            }
        }

        Applied::Expired { deleted }
    }

    /// Changes the offsets of a group, and keeps the size up to date.
    fn change(&mut self, group: &GroupName, change: impl FnOnce(&mut StoredGroup)) -> Applied {
        let Some(stored) = self.groups.get_mut(group) else { return Applied::NotFound };

        let before = stored.offsets.bytes();
        change(stored);
        self.bytes = self.bytes - before + stored.offsets.bytes();
        Applied::Done
    }

    /// Whether all sizes are right, and no topic is without offsets. Otherwise this is not the state of a coordinator.
    pub(crate) fn is_sound(&self) -> bool {
        let bytes = self.groups.iter().map(|(name, stored)| stored.bytes(name));
        self.groups.values().all(|stored| {
            stored.offsets.is_sound()
                && (stored.consumers.is_none() || stored.generation.membership.is_none())
        }) && self.bytes == bytes.sum::<u64>()
            && self.pending.as_ref().is_none_or(PendingOffsets::is_sound)
    }

    /// Checks that the state is sound.
    ///
    /// # Panics
    /// If it is not.
    #[cfg(test)]
    pub(crate) fn check_invariants(&self) {
        assert!(self.is_sound(), "{self:?}");
    }
}
