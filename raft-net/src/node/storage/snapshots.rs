//! The states of a group: how far to drop the log, and how a state gets to another replica.
//!
//! ```text
//! leader                              follower
//! its log starts after the entries
//! that the follower needs
//!                  -- offer -->       begins a file
//!            <-- StateRequest --      asks for the next part, again and again
//!                  -- StateReply -->
//!                                     replaces its log by the state, and gives it to the state machine
//!                  -- appends -->     the log after the state
//! ```
//!
//! A group keeps two states, and its log starts after the older one. So a replica survives the loss of a state file, and
//! a follower that was away for a moment needs no state.
//!
//! If readers need the log ([`LogMachine::needs_from`](crate::LogMachine::needs_from)), the group keeps it, with the
//! states in it. The log can later start after any of them. If they need none of it, a disk that is nearly full gets all
//! of it back, and so does an application that asks for it. A [trimmed](super::trimming) log takes more states, and
//! on a disk that is nearly full it does not keep a second one.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{GroupId, LogId, LogIndex, NodeId, Snapshot, Time};
use raft_wal::{DiskRoom, Entry, EntryKind, Payload, StateFile, StateId, Wal};

use crate::frame::{FrameBody, StatePiece};
use crate::metrics::counters::count;
use crate::node::Node;
use crate::node::group::Group;
use crate::node::host::Host;
use crate::node::limits::RETRY_INTERVAL;
use crate::node::mutant::Mutant;
use crate::node::storage::load::Loaded;
use crate::node::storage::snapshot_state::{Incoming, Snapshots, Stage};
use crate::node::storage::state_work::{Finished, Kind, Purpose, Task};
use crate::outcome::{Outcome, UnknownReason};
use crate::recover::Recovery;

/// How long to wait for a part of a state before asking again, unless the part may still be under way.
const RETRY: Duration = Duration::from_millis(300);
/// How often to ask for a part before giving up. The leader then offers a state again.
const ATTEMPTS: u32 = 10;
/// How long a machine on disk keeps a state after a request for a part of it. A part takes 8 s on the slowest link.
const FETCH_RETENTION: Duration = Duration::from_secs(30);
/// How long a disk that is nearly full waits after a state that was too large for it.
const TOO_LARGE_PAUSE: Duration = Duration::from_secs(30);
/// On a disk that is nearly full, a group takes only a state of at most so many bytes.
const SMALL_STATE_BYTES: u64 = 1024 * 1024;
/// There it takes one only to give back at least so many bytes of log.
const WORTH_DROPPING_BYTES: u64 = 64 * 1024;

impl Node {
    /// See [`NodeHandle::incoming_snapshots`](crate::NodeHandle::incoming_snapshots).
    pub fn incoming_snapshots(&self) -> BTreeMap<GroupId, u64> {
        self.groups
            .values()
            .filter_map(|group| Some((group.id, group.snapshots.incoming.as_ref()?.offset)))
            .collect()
    }
}

impl Group {
    pub(crate) fn state_purpose(&self, kind: Kind) -> Purpose {
        Purpose { group: self.id, instance: self.instance, kind }
    }

    /// Does what is due: loads, takes, offers and fetches states, and drops the log before them.
    ///
    /// `interval` is the number of log bytes between two states. On a nearly full disk, a state is written only in
    /// order to free space.
    pub(crate) fn care_for_states(
        &mut self,
        host: &mut Host,
        now: Time,
        wal: &Wal,
        interval: u64,
        room: DiskRoom,
    ) {
        self.confirm_checkpoint(host, now);
        if self.core.fault().is_some() {
            return;
        }

        self.load_state(host, wal);
        if room == DiskRoom::Enough {
            self.capture_at_segment_end(host, now, wal);
            self.write_captured(host);
            if self.snapshots.taking.is_none() && self.lacks_spare_state(wal) {
                // Request the spare state only once, because the machine may fail to write it.
                self.snapshots.is_requested = true;
                self.snapshots.spared = self.snapshots.newest;
            }
            self.take_state(host, now, wal, self.state_interval(interval), u64::MAX);
        } else {
            self.snapshots.captured.clear();
        }

        let has_full_follower =
            || self.is_leader() && self.core.peers().any(|peer| host.full.contains(&peer));
        let needs_room = room == DiskRoom::Low || (room == DiskRoom::Enough && has_full_follower());
        if std::mem::take(&mut self.snapshots.is_discard_requested) && room != DiskRoom::Full {
            let most = if room == DiskRoom::Enough { u64::MAX } else { SMALL_STATE_BYTES };
            self.drop_unneeded_log(host, now, wal, 0, most);
        } else if needs_room && self.applier.unneeded() == self.core.log().last_index() {
            self.drop_unneeded_log(host, now, wal, WORTH_DROPPING_BYTES, SMALL_STATE_BYTES);
        }

        if self.snapshots.is_log_too_long || self.applier.unneeded() > self.snapshots.unneeded {
            self.drop_log(host, now, wal, room);
        }

        if !self.snapshots.wanted.is_empty() {
            self.offer_states(host, now, wal);
        }

        self.snapshots.interrupted.take_if(|it| {
            it.term != self.core.hard_state().term
                || it.last.index <= self.core.commit()
                || room != DiskRoom::Enough
        });

        if self.snapshots.next_deadline().is_some_and(|at| at <= now) {
            self.ask_for_state(host, now, wal, room);
        }
    }

    /// Work on a state has ended.
    pub(crate) fn state_done(&mut self, host: &mut Host, now: Time, kind: Kind, result: Finished) {
        match (kind, result) {
            (_, Finished::Loaded(loaded)) => self.state_loaded(host, now, loaded),
            (Kind::Take, Finished::Written(state, bytes)) => self.state_taken(host, state, bytes),
            (Kind::Take, Finished::NotTaken(why)) => self.state_not_taken(now, why),
            (Kind::Work, Finished::Ran(runner, ran)) => self.worker_ran(host, now, runner, ran),
            (Kind::Work, Finished::Queried(runner, answers)) => self.queries_ran(host, runner, answers),
            (Kind::Work, Finished::Captured(runner, file, capture)) => {
                self.state_captured(host, now, runner, file, capture);
            }
            (Kind::Receive, Finished::Written(state, _)) => self.state_received(host, now, state),
            (Kind::Receive, Finished::Received(writer)) => {
                if let Some(incoming) = &mut self.snapshots.incoming
                    && matches!(incoming.stage, Stage::Writing)
                {
                    incoming.stage = Stage::Waiting(writer);
                    incoming.ask_at = Some(now);
                }
            }
            (Kind::Send(to), Finished::Piece { last, offset, piece }) => {
                if piece == StatePiece::Missing {
                    self.offer_another(to, last);
                }

                let bytes = match &piece {
                    StatePiece::Next(content) | StatePiece::Last(content) => content.len(),
                    _ => 0,
                };
                // If the piece does not fit into the queue, the peer asks again. Do not wait for a half-empty queue,
                // because other groups may keep it busy for a long time.
                if host.peers.get(&to).is_some_and(|peer| peer.has_much_room() || peer.room().1 >= bytes) {
                    host.send(self.id, to, FrameBody::StateReply { last, offset, piece });
                }
            }
            (kind, _) => unreachable!("{kind:?} has another result"),
        }
    }

    // Loading.

    /// Gives the machine a state, if it needs one.
    fn load_state(&mut self, host: &mut Host, wal: &Wal) {
        if let Some(machine) = self.applier.take_to_load() {
            let lasts = wal.states(self.id).unwrap_or_default();
            let states = lasts.into_iter().filter_map(|last| wal.state(self.id, last)).collect();
            let log_start = self.core.log().before();
            let kind = if self.applier.has_worker() { Kind::Work } else { Kind::Load };
            let may_replay = host.has(Mutant::DropsUnappliedEntries);
            let has_first_state = !self.given.is_other;

            let task = Task::Load { machine, states, log_start, may_replay, has_first_state };
            host.states.request(self.state_purpose(kind), task);
        }
    }

    /// Compares the checkpoint of a machine on disk with the log, as soon as that is possible. The machine may be ahead after a
    /// crash, because entries are applied before they are durable on this disk.
    fn confirm_checkpoint(&mut self, host: &mut Host, now: Time) {
        let Some(last) = self.snapshots.unconfirmed.filter(|_| self.core.fault().is_none()) else { return };

        let log = self.core.log();
        let commit = self.core.commit();
        if log.contains(last) {
            self.snapshots.unconfirmed = None;
        } else if commit >= last.index || log.term_at(commit) > Some(last.term) {
            let why = format!(
                "the state on disk has applied entry {last}, which the group has lost: remove the state, and let the node \
                 rejoin with an empty data directory"
            );
            self.machine_failed(host, now, why);
        }
    }

    /// Takes the machine back after loading, and answers the requests that waited for it.
    fn state_loaded(&mut self, host: &mut Host, now: Time, loaded: Loaded) {
        let Loaded { machine, last, bytes, version, damaged } = loaded;
        if self.core.fault().is_some() {
            self.applier.give_back(machine);
            return self.applier.fenced();
        }

        let log = self.core.log();
        let is_on_disk = self.applier.is_on_disk();
        let last = match last {
            Ok(last) if log.contains(last) || is_on_disk && last.index >= log.before().index => last,
            // The log was replaced by a later state meanwhile.
            Ok(_) => return self.applier.give_back(machine),
            Err(why) => {
                self.applier.give_back(machine);
                return self.machine_failed(
                    host,
                    now,
                    format!("cannot load a snapshot, so this replica stops: {why}"),
                );
            }
        };

        if is_on_disk {
            tracing::info!(group = %self.id, %last, "the state machine continues from its checkpoint");
            self.snapshots.unconfirmed = Some(last);
            // A marker would end before the checkpoint.
            self.snapshots.with_content = Some(last).filter(|last| last.index == self.snapshots.newest);
        } else {
            tracing::info!(group = %self.id, %last, "the state machine continues from a snapshot");
        }

        self.note_state_bytes(bytes);
        self.snapshots.damaged.extend(damaged);
        self.versions.admitted = self.versions.admitted.max(version);
        self.applier.loaded(machine, last.index, self.core.soft_state());
        self.confirm_checkpoint(host, now);
        host.unpublished.insert(self.id);

        for (ticket, request) in host.requests.commands_to(self.id) {
            if let Some(response) = self.applier.answer(request) {
                host.end(ticket, Outcome::Done(response));
            }
        }
        for ticket in self.waiting.ready_reads(last.index) {
            self.answer_query(host, ticket);
        }
    }

    // Dropping the log.

    /// Drops the log before the second newest intact state, or less if a follower or a reader still needs some of it.
    fn drop_log(&mut self, host: &mut Host, now: Time, wal: &Wal, room: DiskRoom) {
        if !self.applier.is_ready() {
            return; // Only the machine knows what readers need.
        }

        let mut states = wal.states(self.id).unwrap_or_default();
        // The machine may have begun before a damaged state, and still need the entries that it includes.
        states.retain(|state| !self.snapshots.damaged.contains(state));
        self.snapshots.kept = states.len() as u64;

        // A trimmed log on a nearly full disk keeps no spare state, because it may never get a later one.
        if room == DiskRoom::Enough || self.trimmed.is_none() {
            states.pop();
        }

        let unneeded = self.applier.unneeded();
        self.snapshots.unneeded = unneeded;
        states.retain(|state| state.index <= unneeded);

        // A machine on disk may be an older copy of itself, and still need the entries before a marker.
        let needed = if host.has(Mutant::DropsUnappliedEntries) { unneeded } else { self.applier.applied() };
        self.snapshots.fetched.retain(|_, (_, until)| now < *until);
        let fetched = self.snapshots.fetched.values().map(|(last, _)| *last);
        let limit = fetched.fold(self.compaction_limit(host, now).min(needed), LogIndex::min);
        self.snapshots.is_log_too_long = states.last().is_some_and(|state| state.index > limit);

        let start = states.into_iter().rfind(|state| state.index <= limit);
        if let Some(start) = start.filter(|start| start.index > self.core.log().before().index) {
            self.start_log_after(host, start);
        }
    }

    /// The last entry that the log may drop. Entries are not kept for a follower with a full disk: it accepts no
    /// records, so it would never reach the entry that deletes its old records. Replacing its log with a snapshot frees
    /// space instead.
    fn compaction_limit(&self, host: &Host, now: Time) -> LogIndex {
        let limit = self.core.compaction_limit(now);
        if !self.core.peers().any(|peer| host.full.contains(&peer)) {
            return limit;
        }

        let with_room = self.core.peers().filter(|peer| !host.full.contains(peer));
        let matched = with_room.filter_map(|peer| self.core.matched(peer));
        limit.max(matched.fold(self.core.commit(), LogIndex::min))
    }

    /// Drops the whole log if its readers no longer need any of it, which leaves the group with a single state. Normal
    /// compaction would wait for two more states, and therefore for records that a full disk refuses.
    ///
    /// The log is kept if it has fewer than `least` bytes, or if its state would exceed `most` bytes.
    fn drop_unneeded_log(&mut self, host: &mut Host, now: Time, wal: &Wal, least: u64, most: u64) {
        let Snapshots { newest, applied_bytes, .. } = self.snapshots;
        let start = self.core.log().before().index;
        let last = self.core.log().last_id();
        let is_unneeded = self.applier.unneeded() >= last.index && self.applier.applied() == last.index;
        let is_short = start == last.index || (start >= newest && applied_bytes < least);
        if !is_unneeded || is_short {
            return;
        }

        if wal.states(self.id).is_some_and(|states| states.last() == Some(&last)) {
            if !self.snapshots.damaged.contains(&last) && self.compaction_limit(host, now) >= last.index {
                self.start_log_after(host, last);
            }
        } else if newest < last.index {
            // Request the state only once, because the machine may fail to write it.
            let before = std::mem::replace(&mut self.snapshots.requested_for_room, last.index);
            self.snapshots.is_requested |= before < last.index;
            self.take_state(host, now, wal, u64::MAX, most);
        }
    }

    /// Drops the entries that a state includes.
    pub(crate) fn start_log_after(&mut self, host: &mut Host, state: LogId) {
        host.batch.start_after(self.id, state);
        self.snapshots.passed_on.clear();
        self.core.compacted(state.index);
        host.unpublished.insert(self.id);
    }

    // Sending.

    /// Offers the oldest state to followers that lack entries before the start of the log. So they get all entries that
    /// this log still has.
    fn offer_states(&mut self, host: &mut Host, now: Time, wal: &Wal) {
        let start = self.core.log().before().index;
        let has_content =
            |state: &LogId| !self.applier.is_on_disk() || self.snapshots.with_content == Some(*state);
        let is_usable = |state: &LogId| {
            state.index >= start && has_content(state) && !self.snapshots.damaged.contains(state)
        };
        let oldest = wal.states(self.id).unwrap_or_default().into_iter().find(is_usable);

        let wanted = std::mem::take(&mut self.snapshots.wanted);
        let Some(last) = oldest else {
            let has_failed = self.snapshots.failure.is_some() && self.snapshots.taking.is_none();
            // Choose successors in round-robin order, so that each voter gets a turn even if several fail.
            let next = self.core.membership().voters().voters().iter().map(|voter| voter.node);
            let next = next.filter(|node| self.is_fit_to_lead(host, *node));
            let next = next.min_by_key(|node| (*node < host.id, *node));

            if has_failed
                && next.is_some()
                && wanted.into_iter().any(|peer| self.leave_to_next_leader(now, peer, next))
            {
                return self.drain(host, now, Vec::new());
            }
            return self.renew_state(host, now);
        };

        for peer in wanted {
            let skips_needed_entries = last.index > start.max(self.applier.unneeded());
            if skips_needed_entries && self.leave_to_next_leader(now, peer, None) {
                continue;
            }

            let Some(membership) = self.core.membership_at(last.index).cloned() else { continue };
            match self.core.offer_snapshot(peer, Snapshot { last, membership }) {
                Ok(()) => tracing::debug!(group = %self.id, %peer, %last, "offer a snapshot"),
                Err(why) => tracing::debug!(group = %self.id, %peer, %last, %why, "cannot offer a snapshot"),
            }
        }

        self.drain(host, now, Vec::new());
    }

    /// Takes a new state, because another program has deleted the newest one. The log repeats its report until then.
    pub(crate) fn replace_deleted_state(&mut self, host: &mut Host, now: Time, last: LogId) {
        if self.snapshots.damaged.insert(last) {
            tracing::error!(group = %self.id, %last, "another program has deleted a snapshot: taking a new one");
        }
        self.renew_state(host, now);
    }

    /// Requests a new state because this replica has no usable one. If the newest state is damaged, the new state must
    /// end at a later entry, so the leader of an idle group appends an empty entry. The core keeps asking until it has
    /// a state to offer.
    fn renew_state(&mut self, host: &mut Host, now: Time) {
        self.request_state(now);

        if self.snapshots.damaged.contains(&self.core.log().last_id())
            && let Ok(proposed) = self.core.propose(1)
        {
            let id = LogId::new(proposed.term, proposed.last);
            self.drain(host, now, vec![Entry { id, kind: EntryKind::Noop, payload: Payload::default() }]);
        }
    }

    /// Transfers leadership, because another voter probably has the state that this replica cannot read or write. This
    /// is tried only once per follower, so that the follower gets a later state if no voter has the right one.
    fn leave_to_next_leader(&mut self, now: Time, follower: NodeId, next: Option<NodeId>) -> bool {
        let may_have_it = |node: NodeId| node != follower && !self.unfit.contains_key(&node);
        self.core.transferring_to().is_some()
            || self.is_leader()
                && self.others().any(may_have_it)
                && self.snapshots.passed_on.insert(follower)
                && self.core.transfer_leadership(now, next).is_ok()
    }

    /// A state that was offered to a follower cannot be read.
    fn offer_another(&mut self, to: NodeId, damaged: LogId) {
        self.snapshots.damaged.insert(damaged);
        self.snapshots.is_requested = true;
        self.snapshots.wanted.insert(to);
    }

    /// Reads a part of a state for another replica.
    pub(crate) fn send_state(
        &mut self,
        host: &mut Host,
        now: Time,
        wal: &Wal,
        to: NodeId,
        (last, offset): (LogId, u64),
    ) {
        match wal.state(self.id, last) {
            Some(state) => {
                // The core keeps only the states that a leader offers, not one that fills a hole in another log.
                // Markers would soon replace that state, because their interval does not grow with its size.
                if self.applier.is_on_disk() {
                    self.snapshots.fetched.insert(to, (last.index, now.after(FETCH_RETENTION)));
                }

                host.states.request(self.state_purpose(Kind::Send(to)), Task::Send { state, offset });
            }
            None => {
                let piece = StatePiece::Missing;
                host.send(self.id, to, FrameBody::StateReply { last, offset, piece });
            }
        }
    }

    // Receiving.

    /// Whether an offered state shows that a recovery has forgotten this follower, and with it the end of its log.
    pub(crate) fn was_forgotten_before(&self, state: LogId) -> bool {
        let last = self.core.log().last_id();
        let has_whole_log = last != LogId::ZERO && !self.core.is_in_doubt();
        let skips_recovery = state.term.as_u64().saturating_sub(last.term.as_u64()) >= Recovery::TERMS;
        let is_member = self.core.membership().is_member(self.core.me());

        self.keeps_log_after_recovery && !is_member && has_whole_log && skips_recovery
    }

    /// Asks for the next part of the offered state, or gives up after too many attempts.
    fn ask_for_state(&mut self, host: &mut Host, now: Time, wal: &Wal, room: DiskRoom) {
        let purpose = self.state_purpose(Kind::Receive);
        let Some(incoming) = &mut self.snapshots.incoming else { return };

        // Replacing the log with a state frees space. Other replicas may already have dropped the entries that would
        // otherwise free it.
        let makes_room = !incoming.is_in_log && self.core.log().last_index() > self.core.log().before().index;
        let may_fit = room == DiskRoom::Low && now >= self.snapshots.too_large_until;
        if room != DiskRoom::Enough && !(makes_room && may_fit) {
            return self.wait_for_room(host, now);
        }

        if incoming.attempts > 0 && !host.is_reply_lost(now, incoming.from, incoming.reply_due) {
            incoming.ask_at = Some(now.after(RETRY_INTERVAL));
            return;
        }

        incoming.reply_due = now.after(RETRY);
        incoming.ask_at = Some(incoming.reply_due);

        if let Stage::Offered(membership) = &incoming.stage {
            if host.states.contains(purpose) {
                return; // An earlier state is still being written.
            }

            let why = match incoming.is_in_log {
                true => "the other replicas no longer have the lost entries: fetching a snapshot",
                false => "this replica is far behind: installing a snapshot",
            };
            tracing::info!(group = %self.id, from = %incoming.from, last = %incoming.last, "{why}");

            let id = StateId { last: incoming.last, membership: membership.clone() };
            let writer = match incoming.is_in_log {
                true => wal.state_writer(self.id, id),
                false => wal.received_state_writer(self.id, id),
            };
            if let Some(writer) = writer {
                incoming.stage = Stage::Waiting(writer);
            }
        }

        incoming.attempts += 1;
        if incoming.attempts > ATTEMPTS {
            self.snapshots.interrupted = self.abandon_state(host, now);
            return;
        }

        let from = incoming.from;
        let last = incoming.last;
        let offset = incoming.offset;
        host.send(self.id, from, FrameBody::StateRequest { last, offset });
    }

    /// Declines a state for lack of room. The leader repeats its offer in place of each heartbeat, and meanwhile this replica can
    /// still vote and campaign.
    fn wait_for_room(&mut self, host: &mut Host, now: Time) {
        let Some(Incoming { last, stage, .. }) = self.snapshots.incoming.take() else { return };
        if !matches!(stage, Stage::Offered(_)) {
            self.snapshots.too_large_until = now.after(TOO_LARGE_PAUSE);
        }

        if !std::mem::replace(&mut host.rooms.has_declined_state, true) {
            tracing::warn!(
                group = %self.id,
                "the disk has too little free space for a snapshot: replicas on this node that need a snapshot catch up once \
                 space is freed"
            );
        }

        self.core.snapshot_failed(last);
        self.drain(host, now, Vec::new());
    }

    /// Ends the transfer, and returns it.
    fn abandon_state(&mut self, host: &mut Host, now: Time) -> Option<Incoming> {
        let incoming = self.snapshots.incoming.take()?;
        tracing::warn!(group = %self.id, from = %incoming.from, last = %incoming.last, "the snapshot did not arrive");

        self.core.snapshot_failed(incoming.last);
        self.drain(host, now, Vec::new());
        Some(incoming)
    }

    /// The next part of a state has arrived.
    pub(crate) fn take_piece(
        &mut self,
        host: &mut Host,
        now: Time,
        from: NodeId,
        (last, offset): (LogId, u64),
        piece: StatePiece,
    ) {
        let purpose = self.state_purpose(Kind::Receive);
        let Some(incoming) = &mut self.snapshots.incoming else { return };
        if (incoming.from, incoming.last, incoming.offset) != (from, last, offset) {
            return;
        }

        let (content, is_last) = match piece {
            StatePiece::Next(content) if !content.is_empty() => (content, false),
            StatePiece::Last(content) => (content, true),
            StatePiece::Next(_) | StatePiece::Missing => return drop(self.abandon_state(host, now)),
        };

        match std::mem::replace(&mut incoming.stage, Stage::Writing) {
            Stage::Waiting(writer) => {
                incoming.offset += content.len() as u64;
                incoming.attempts = 0;
                incoming.ask_at = None;
                host.states.request(purpose, Task::Receive { writer, content, is_last });
            }
            other => incoming.stage = other,
        }
    }

    /// Installs a received state once it is durable, unless the replica no longer needs it.
    fn state_received(&mut self, host: &mut Host, now: Time, state: StateFile) {
        let last = state.id().last;
        count(&host.counters.snapshots_received);

        match self.snapshots.incoming.take_if(|incoming| incoming.last == last) {
            Some(Incoming { is_in_log: true, .. }) => self.continue_from(host, state),
            Some(_) => {
                self.snapshots.received = Some(state);
                self.core.snapshot_installed(last);
                self.drain(host, now, Vec::new());
                self.snapshots.received = None;
            }
            None => {}
        }
    }

    // Entries that this replica has lost and another one has dropped.

    /// The state to offer to a replica that asks for entries which this log has dropped. A machine on disk may have
    /// only markers, in which case a state with content is requested.
    pub(crate) fn state_for_dropped(&mut self, now: Time) -> Option<LogId> {
        let start = self.core.log().before();
        if !self.applier.is_on_disk() {
            return Some(start);
        }

        let state = self.snapshots.with_content.filter(|state| state.index >= start.index);
        if state.is_none() {
            self.request_state(now);
        }
        state
    }

    /// The entries after `lost` are damaged here. `from` has a state instead, which ends with `last`.
    pub(crate) fn use_state_instead(&mut self, from: NodeId, last: LogId, lost: LogIndex) {
        self.snapshots.dropped_elsewhere = last.index;
        if self.applier.is_ready() && self.applier.applied() > lost {
            self.snapshots.is_requested = true; // The machine here has applied some of them.
        } else if self.snapshots.incoming.is_none()
            && self.includes(last)
            && let Some(membership) = self.core.membership_at(last.index).cloned()
        {
            let term = self.core.hard_state().term;
            self.snapshots.interrupted = None;
            self.snapshots.incoming = Some(Incoming::new(from, term, Snapshot { last, membership }, true));
        }
    }

    /// Whether the log has this entry, and knows that it is committed.
    fn includes(&self, last: LogId) -> bool {
        last.index <= self.core.commit() && self.core.log().contains(last)
    }

    /// Continues with a state in the middle of the log. The machine needs no entry before it.
    fn continue_from(&mut self, host: &mut Host, state: StateFile) {
        let last = state.id().last;
        if self.includes(last) && last.index > self.snapshots.newest {
            host.batch.keep_state(self.id, state);
            self.start_log_after(host, last);
            self.machine_is_behind(host);
            self.snapshots = Snapshots::new(last.index);
        }
    }

    /// A state has replaced the log.
    pub(crate) fn log_restarted(&mut self, host: &mut Host, state: StateFile) {
        host.batch.restart(self.id, state);
        self.machine_is_behind(host);
    }

    /// The machine needs a state. Another replica may have committed what this one had proposed, so the outcome of the
    /// requests that wait is unknown.
    fn machine_is_behind(&mut self, host: &mut Host) {
        self.applier.restart();
        for ticket in self.waiting.truncated(LogIndex::ZERO) {
            host.end(ticket, Outcome::Unknown(UnknownReason::LeaderChanged));
        }
    }
}
