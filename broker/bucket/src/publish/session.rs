//! A broker's permission to write one timeline in one bucket.

use std::sync::Arc;

use broker_core::partition::TimelineId;
use parking_lot::{Mutex, MutexGuard};
use raft_core::GroupId;

use super::peers::Peers;
use crate::folder::ClusterFolder;
use crate::moment::Moment;
use crate::state::{Head, Inheritance, Keep, SeenTicks};
use crate::store::StoreError;

/// The publisher opens a session once it has seen that no other history writes the timeline. Everything that a leader knows about
/// its objects holds only within one session.
#[derive(Debug)]
pub struct Session {
    folder: ClusterFolder,
    pub(super) marker: i64,
    state: Mutex<State>,
    peers: Mutex<Peers>,
}

#[derive(Debug)]
struct State {
    /// The last head that the store has confirmed.
    head: Head,
    seen: Arc<Seen>,
    /// With the time at which it was read.
    inheritance: Option<(Moment, Arc<Inheritance>)>,
    is_open: bool,
    has_met_other_history: bool,
}

/// The heads that a broker has listed or written in one session, up to one of its rounds.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    /// The tick of that round.
    pub(crate) tick: u64,
    pub(crate) ticks: SeenTicks,
}

impl Seen {
    fn after_round(&self, own: Head, listed: &[Head]) -> Arc<Self> {
        let mut ticks = self.ticks.clone();
        for head in listed.iter().chain([&own]) {
            let tick = ticks.entry(head.broker).or_default();
            *tick = head.tick.max(*tick);
        }
        Arc::new(Self { tick: own.tick, ticks })
    }
}

impl Session {
    pub(crate) fn new(folder: ClusterFolder, marker: i64, head: Head, listed: &[Head]) -> Self {
        let seen = Seen::default().after_round(head, listed);
        let state = State { head, seen, inheritance: None, is_open: true, has_met_other_history: false };
        Self { folder, marker, state: Mutex::new(state), peers: Mutex::new(Peers::new(head.period_ms)) }
    }

    /// The folder of the timeline.
    pub fn folder(&self) -> &ClusterFolder {
        &self.folder
    }

    /// Whether the broker may still write and delete.
    pub fn is_open(&self) -> bool {
        self.state.lock().is_open
    }

    /// Deletes old state files, and the objects of deleted topics. Returns the number of state files from the future.
    ///
    /// # Errors
    /// That of the store. The next call does the rest.
    pub async fn expire(
        &self,
        is_deleted: &(dyn Fn(GroupId) -> bool + Sync),
        keep: Keep,
        now: Moment,
    ) -> Result<usize, StoreError> {
        let inheritance = self.inheritance(now).await?;
        self.check().await?;
        self.folder.expire(is_deleted, &inheritance, keep, self.head().tick, now).await
    }

    /// Prunes the timelines that the cluster has left by a move to other disks, once that is due. Returns these
    /// timelines.
    ///
    /// # Errors
    /// That of the store. The next call does the rest.
    pub async fn prune_moved(&self, keep: Keep) -> Result<Vec<TimelineId>, StoreError> {
        let moved = self.folder.moved_from().await?;
        if !moved.is_empty() {
            self.check().await?;
            self.folder.prune_moved(&moved, keep).await?;
        }
        Ok(moved)
    }

    /// Which inherited objects the timeline owns. All partitions share one answer for the time of a round.
    ///
    /// # Errors
    /// That of the store.
    pub async fn inheritance(&self, now: Moment) -> Result<Arc<Inheritance>, StoreError> {
        let known = self.state.lock().inheritance.clone();
        if let Some((_, fresh)) = known.filter(|(read, _)| now.since(*read) < self.head().period_ms) {
            return Ok(fresh);
        }

        let inheritance = Arc::new(Inheritance::read(&self.folder).await?);
        // An older copy of the bucket may lack a timeline that shares the objects.
        if !inheritance.owned.is_empty() {
            self.check().await?;
        }
        self.state.lock().inheritance = Some((now, inheritance.clone()));
        Ok(inheritance)
    }

    /// Checks that the URL still leads to the bucket in which the session began. An empty mount point or an older copy of the
    /// bucket lacks the latest head.
    pub(crate) async fn check(&self) -> Result<(), StoreError> {
        loop {
            let head = self.head();
            let is_there = self.folder.has(&self.folder.head_key(&head)).await?;
            if is_there && self.is_open() {
                return Ok(());
            }
            // The publisher deletes a head two rounds later.
            if self.head() == head {
                return Err(StoreError::Unavailable(
                    "the bucket changed unexpectedly while this broker was using it".to_owned(),
                ));
            }
        }
    }

    pub(crate) fn seen(&self) -> Arc<Seen> {
        self.state.lock().seen.clone()
    }

    /// Whether these other live brokers are all known to use the same bucket. The caller supplies them, because the publisher
    /// notices no new broker while it waits for the store.
    pub(crate) fn is_shared(&self, live: &[u64], now: Moment) -> bool {
        let mut peers = self.peers();
        peers.note_live(live, now);
        peers.are_sharing(now) && self.is_open()
    }

    pub(super) fn peers(&self) -> MutexGuard<'_, Peers> {
        self.peers.lock()
    }

    /// Ends the session, because a partition's folder contains an object that this cluster has not written.
    pub(crate) fn meet_other_history(&self) {
        let mut state = self.state.lock();
        state.has_met_other_history = true;
        state.is_open = false;
    }

    pub(crate) fn has_met_other_history(&self) -> bool {
        self.state.lock().has_met_other_history
    }

    pub(super) fn head(&self) -> Head {
        self.state.lock().head
    }

    pub(super) fn advance(&self, head: Head, listed: &[Head]) {
        let mut state = self.state.lock();
        state.head = head;
        state.seen = state.seen.after_round(head, listed);
    }

    pub(super) fn close(&self) {
        self.state.lock().is_open = false;
    }
}
