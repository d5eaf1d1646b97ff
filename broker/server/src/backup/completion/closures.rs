//! Which brokers are stopping, which partitions refuse writes, and which partitions were backed up before they lost
//! their majority.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use broker_coordinators::calls::BackupScope;
use manager_metadata::{Metadata, Partition, Topic, TopicKind};
use raft_core::{GroupId, LogIndex, NodeId};

/// An announced stop or a closure ends after this time, in case that its broker hangs or has crashed.
pub(super) const LAPSES_AFTER: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct Closures {
    stops: BTreeMap<NodeId, Stop>,
    /// The live brokers that are not stopping, as of the last check.
    staying: BTreeSet<NodeId>,
    /// Every broker that has been live since this process started.
    met: BTreeSet<NodeId>,
    closed: Vec<Closure>,
    /// The scopes of the stops that have completed the backup.
    finished: Vec<BackupScope>,
}

#[derive(Debug)]
struct Stop {
    until: Instant,
    has_exited: bool,
}

#[derive(Debug)]
struct Closure {
    caller: NodeId,
    scope: BackupScope,
    until: Instant,
}

pub(super) fn has_majority(partition: &Partition, brokers: &BTreeSet<NodeId>) -> bool {
    let replicas = partition.replicas.as_slice().iter();
    replicas.filter(|broker| brokers.contains(broker)).count() >= partition.replicas.majority()
}

/// Whether the backup contains the records of this topic, or the offsets in it.
fn is_in_backup(metadata: &Metadata, topic: &Topic) -> bool {
    metadata.is_backed_up(topic) || matches!(topic.kind, TopicKind::ConsumerOffsets)
}

fn contains(scope: &BackupScope, topic: &Topic, partition: &Partition) -> bool {
    match scope {
        BackupScope::Stop { live, staying, .. } => {
            has_majority(partition, live) && !has_majority(partition, staying)
        }
        BackupScope::Topic(id) => topic.id == *id,
    }
}

fn all_partitions(metadata: &Metadata) -> impl Iterator<Item = (&Topic, &Partition)> {
    let topics = metadata.topics().filter(|topic| is_in_backup(metadata, topic));
    topics.flat_map(|topic| topic.partitions.iter().map(move |partition| (&**topic, partition)))
}

pub(super) fn partitions_of<'a>(scope: &BackupScope, metadata: &'a Metadata) -> Vec<&'a Partition> {
    match scope {
        BackupScope::Stop { .. } => {
            let selected = all_partitions(metadata).filter(|(topic, it)| contains(scope, topic, it));
            selected.map(|(_, partition)| partition).collect()
        }
        BackupScope::Topic(id) => {
            let topic = metadata.topic_by_id(*id).filter(|topic| metadata.is_backed_up(topic));
            topic.into_iter().flat_map(|topic| &topic.partitions).collect()
        }
    }
}

impl Closures {
    pub(super) fn note_stop(&mut self, broker: NodeId, now: Instant) {
        self.stops.insert(broker, Stop { until: now + LAPSES_AFTER, has_exited: false });
    }

    /// Whether a broker may restart at any moment, which only frequent calls of [`note_live`](Self::note_live) can
    /// notice.
    pub(super) fn expects_restart(&self) -> bool {
        !self.stops.is_empty()
    }

    /// Whether a broker has not been live yet. It may form a majority for a moment, and then crash.
    pub(super) fn expects_start(&self, metadata: &Metadata) -> bool {
        let mut brokers = metadata.brokers().map(|broker| broker.replica.node);
        self.met.is_empty() || brokers.any(|broker| !self.met.contains(&broker))
    }

    /// Takes the live brokers, including this broker. Returns those that stay.
    pub(super) fn note_live(&mut self, live: &BTreeSet<NodeId>, now: Instant) -> BTreeSet<NodeId> {
        self.met.extend(live);
        self.closed.retain(|closure| now < closure.until);
        self.stops.retain(|broker, stop| {
            let has_restarted = stop.has_exited && live.contains(broker);
            stop.has_exited |= !live.contains(broker);
            now < stop.until && !has_restarted
        });

        // A partition whose majority is back accepts writes again, and its backup is no longer known to be complete.
        let present: BTreeSet<_> = live.iter().copied().filter(|it| !self.stops.contains_key(it)).collect();
        for scope in self.closed.iter_mut().map(|closure| &mut closure.scope).chain(&mut self.finished) {
            if let BackupScope::Stop { staying, .. } = scope {
                staying.extend(present.difference(&self.staying));
            }
        }
        self.finished.retain(
            |scope| matches!(scope, BackupScope::Stop { live, staying, .. } if !live.is_subset(staying)),
        );

        self.staying.clone_from(&present);
        present
    }

    pub(super) fn close(&mut self, caller: NodeId, scope: &BackupScope, now: Instant) {
        self.reopen(caller, scope);
        self.closed.push(Closure { caller, scope: scope.clone(), until: now + LAPSES_AFTER });
    }

    pub(super) fn reopen(&mut self, caller: NodeId, scope: &BackupScope) {
        self.closed.retain(|closure| closure.caller != caller || closure.scope != *scope);
    }

    pub(super) fn finish(&mut self, scope: BackupScope) {
        self.finished.push(scope);
    }

    /// Whether no partition is closed. Unlike [`is_closed`](Self::is_closed), this needs no metadata.
    pub(crate) fn is_empty(&self) -> bool {
        self.closed.is_empty()
    }

    /// Whether a partition must refuse the writes of clients.
    pub(crate) fn is_closed(&self, metadata: &Metadata, group: GroupId) -> bool {
        let Some(((topic, _), partition)) = metadata.partition_of(group).zip(metadata.partition(group))
        else {
            return false;
        };
        is_in_backup(metadata, topic) && self.closed.iter().any(|it| contains(&it.scope, topic, partition))
    }

    /// Whether a stopping broker is completing the backup.
    pub(crate) fn is_closed_for_stop(&self) -> bool {
        let mut scopes = self.closed.iter().map(|closure| &closure.scope);
        scopes.any(|scope| matches!(scope, BackupScope::Stop { .. }) && !self.finished.contains(scope))
    }

    /// Whether another stop has completed the backup of all partitions in this scope.
    pub(super) fn has_finished(&self, scope: &BackupScope, metadata: &Metadata) -> bool {
        all_partitions(metadata).all(|(topic, it)| !contains(scope, topic, it) || self.is_finished(topic, it))
    }

    /// Whether another stop has written a catalog that is at least this new.
    pub(super) fn has_finished_catalog(&self, index: LogIndex) -> bool {
        self.finished
            .iter()
            .any(|it| matches!(it, BackupScope::Stop { changed_at, .. } if *changed_at >= index))
    }

    /// A partition of this broker that may have accepted writes, and has lost its majority without a complete backup.
    pub(super) fn stranded(
        &self,
        metadata: &Metadata,
        me: NodeId,
        live: &BTreeSet<NodeId>,
    ) -> Option<GroupId> {
        let mut own = all_partitions(metadata).filter(|(_, partition)| partition.replicas.contains(me));
        let found = own.find(|(topic, partition)| {
            has_majority(partition, &self.met)
                && !has_majority(partition, live)
                && !self.is_finished(topic, partition)
        });
        found.map(|(_, partition)| partition.group)
    }

    fn is_finished(&self, topic: &Topic, partition: &Partition) -> bool {
        self.finished.iter().any(|scope| contains(scope, topic, partition))
    }
}

#[cfg(test)]
mod tests;
