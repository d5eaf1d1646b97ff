//! The soft part of a transaction coordinator: it passes requests to the store, and sees to it that every transaction ends.
//!
//! It exists only on the leader, and does no I/O. It learns the state of a transaction only from the outcomes of its commands.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use broker_core::record::LeaderEpoch;
use broker_core::service::ProducerIdentity;
use broker_core::service::transaction::{Marker, TransactionError, TransactionalId, Txn, TxnProducer};
use raft_core::{GroupId, Time};

use super::join::Join;
use super::pause::Pause;
use super::progress::{Due, Tracker};
use super::store::{Applied, Command, Granted, Refusal, TransactionStore};
use crate::coordinator::{self, Coordinator, NotReplicated, ProposalId, Ticket};

/// How long a request waits for the markers of the last transaction, before it gets [`TransactionError::Concurrent`].
const WAIT_MAX: Duration = Duration::from_secs(1);
/// How long [`Command::Completed`] waits for another command, with which it can share a write.
const COMPLETED_LINGER: Duration = Duration::from_millis(20);
/// The most ids in one command. With the longest ids, it still fits into an entry.
const IDS_PER_COMMAND: usize = 512;

type Output = coordinator::Output<Reply, Command>;

/// The limits of transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The longest `transaction.timeout.ms`: Kafka's `transaction.max.timeout.ms`.
    pub timeout_max: Duration,
}

impl Default for Settings {
    /// An hour, which is the default timeout of Flink's sink.
    fn default() -> Self {
        Self { timeout_max: Duration::from_secs(3600) }
    }
}

/// A request to the coordinator. A `spare` is an unused producer id: see [`Refusal::NeedsProducerId`].
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the fields of the store's commands")]
pub enum Request {
    /// See [`Command::Init`]. The reply waits until the last transaction has ended in all its participants.
    Init { id: TransactionalId, timeout: Duration, expected: Option<ProducerIdentity>, spare: Option<i64> },
    /// See [`Command::Add`]. The command waits for the same.
    Add(Join),
    /// See [`Command::End`].
    End { producer: TxnProducer, commit: bool, spare: Option<i64> },
    /// The host asks for markers to deliver, and waits until there are some. One such request may wait at a time.
    Markers,
    /// Delays commits for a [cut](super::cut), until [`TransactionCoordinator::resume`] or for at most a second. The
    /// reply comes once the earlier commits have all their markers, or cannot get them in time.
    Pause,
}

/// The answer to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The verdict of the store, or why there is none.
    Result(Result<Granted, Refusal>),
    /// To [`Request::Markers`]. Try each once, and report it to [`TransactionCoordinator::marked`] after a bounded time.
    Markers(Vec<Delivery>),
}

/// A marker, and the participants that lack it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The transactional id.
    pub id: TransactionalId,
    /// The marker.
    pub marker: Marker,
    /// Their Raft groups.
    pub participants: Vec<GroupId>,
}

/// What a request does once the last transaction has completed.
#[derive(Debug)]
enum Parked {
    Propose(Command),
    Answer(Granted),
}

/// A command in flight.
#[derive(Debug)]
struct Purpose {
    ids: Vec<TransactionalId>,
    ticket: Option<Ticket>,
    is_init: bool,
    /// Whether its outcome may reveal a commit.
    may_commit: bool,
}

/// Coordinates the transactional ids of one partition of the internal topic, as long as this broker leads it.
#[derive(Debug, Default)]
pub struct TransactionCoordinator {
    settings: Settings,
    tracker: Tracker,
    parked: BTreeMap<TransactionalId, VecDeque<(Ticket, Parked)>>,
    /// When each parked request gives up, the earliest first. Some are no longer parked.
    parked_deadlines: VecDeque<(Time, TransactionalId, Ticket)>,
    /// The transactions for the next [`Command::Completed`], and when that is due.
    completed: Option<(Time, Vec<(TransactionalId, Txn)>)>,
    deliveries: Vec<Delivery>,
    /// The [`Request::Markers`] that waits.
    marker_request: Option<Ticket>,
    pause: Option<Pause>,
    /// How many commits it has proposed.
    commits: u64,
    in_flight: BTreeMap<ProposalId, Purpose>,
    last_proposal: u64,
    outputs: VecDeque<Output>,
}

impl Coordinator for TransactionCoordinator {
    type Store = TransactionStore;
    type Settings = Settings;
    type Request = Request;
    type Reply = Reply;

    /// Asks the store about its transactions through the log, which brings this leader's wall clock to their timeouts.
    fn load(settings: Settings, _: LeaderEpoch, _: Time, store: &TransactionStore) -> Self {
        let mut coordinator = Self { settings, ..Self::default() };
        coordinator.inspect(&store.active().cloned().collect::<Vec<_>>());
        coordinator
    }

    fn handle(&mut self, now: Time, ticket: Ticket, request: Request) {
        if let Some(pause) = self.pause.as_mut().filter(|pause| pause.delays(&request)) {
            return pause.delayed.push((ticket, request));
        }

        let timeout_max = self.settings.timeout_max;
        match request {
            Request::Init { id, .. } if !id.is_valid() => self.refuse(ticket, TransactionError::InvalidId),
            Request::Add(Join { producer, .. }) | Request::End { producer, .. }
                if !producer.id.is_valid() =>
            {
                self.refuse(ticket, TransactionError::InvalidId);
            }
            Request::Init { timeout, .. } if timeout.is_zero() || timeout > timeout_max => {
                self.refuse(ticket, TransactionError::InvalidTimeout);
            }
            Request::Init { id, timeout, expected, spare } => {
                self.propose(
                    Command::Init { id, timeout, expected, spare, evict_after: timeout_max },
                    Some(ticket),
                );
            }
            Request::Add(Join { producer, participants }) => {
                self.after_markers(
                    now,
                    producer.id.clone(),
                    ticket,
                    Parked::Propose(Command::Add { producer, participants }),
                );
            }
            Request::End { producer, commit, spare } => {
                self.propose(Command::End { producer, commit, spare }, Some(ticket))
            }
            Request::Pause => {
                let pause = self.pause.get_or_insert_with(|| Pause::new(now));
                pause.cuts += 1;
                pause.waiting.push(ticket);
                self.check_pause(now);
            }
            Request::Markers => {
                if let Some(replaced) = self.marker_request.replace(ticket) {
                    self.outputs
                        .push_back(Output::Answer { ticket: replaced, reply: Reply::Markers(Vec::new()) });
                }
                self.tick(now);
            }
        }
    }

    fn tick(&mut self, now: Time) {
        let mut unknown = Vec::new();
        while let Some((id, due)) = self.tracker.pop_due(now) {
            match due {
                Due::Inspect => unknown.push(id),
                Due::TimeOut(txn) => self.propose(Command::TimeOut(id, txn), None),
                Due::Mark(marker, participants) => {
                    self.deliveries.push(Delivery { id, marker, participants })
                }
            }
        }
        self.inspect(&unknown);
        if self.completed.as_ref().is_some_and(|(due, _)| *due <= now) {
            self.flush_completed();
        }
        self.give_up(now);
        self.check_pause(now);
        if let Some(ticket) = self.marker_request.take_if(|_| !self.deliveries.is_empty()) {
            let reply = Reply::Markers(std::mem::take(&mut self.deliveries));
            self.outputs.push_back(Output::Answer { ticket, reply });
        }
    }

    fn replicated(&mut self, now: Time, proposal: ProposalId, result: Result<Applied, NotReplicated>) {
        let Some(Purpose { mut ids, ticket, is_init, .. }) = self.in_flight.remove(&proposal) else { return };
        let result = match result {
            Ok(Applied::Done { result, progress }) => {
                for (id, progress) in ids.iter().zip(progress) {
                    if let Some(txn) = self.tracker.learn(now, id, progress) {
                        self.complete(now, id.clone(), txn);
                    }
                }
                result
            }
            // Both errors make a client ask again, and neither lets it conclude that its transaction has failed.
            unknown => {
                ids.iter().for_each(|id| self.tracker.doubt(now, id));
                let has_moved = matches!(unknown, Ok(Applied::Stale) | Err(NotReplicated::NotLeader));
                Err(if has_moved { TransactionError::NotCoordinator } else { TransactionError::Unavailable }
                    .into())
            }
        };
        match (ticket, result, ids.pop()) {
            // Otherwise the new instance could read offsets that its predecessor's commit is about to replace.
            (Some(ticket), Ok(granted), Some(id)) if is_init => {
                self.after_markers(now, id, ticket, Parked::Answer(granted))
            }
            (Some(ticket), ..) => {
                self.outputs.push_back(Output::Answer { ticket, reply: Reply::Result(result) })
            }
            (None, ..) => {}
        }
        self.tick(now);
    }

    fn resign(mut self) -> impl Iterator<Item = Output> {
        self.outputs.retain(|output| matches!(output, Output::Answer { .. }));
        let parked = self.parked.values().flatten().map(|(ticket, _)| *ticket);
        let waiting = self
            .in_flight
            .values()
            .filter_map(|purpose| purpose.ticket)
            .chain(parked)
            .chain(self.pause.iter().flat_map(Pause::tickets))
            .chain(self.marker_request);
        for ticket in waiting.collect::<Vec<_>>() {
            self.refuse(ticket, TransactionError::NotCoordinator);
        }
        self.outputs.into_iter()
    }

    fn next_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn next_deadline(&self) -> Option<Time> {
        let (parked, completed) =
            (self.parked_deadlines.front().map(|it| it.0), self.completed.as_ref().map(|it| it.0));
        let paused = self.pause.as_ref().map(|pause| pause.until);
        [self.tracker.next_deadline(), parked, completed, paused].into_iter().flatten().min()
    }
}

impl TransactionCoordinator {
    /// The limits that it works by.
    pub fn settings(&self) -> Settings {
        self.settings
    }

    /// Takes the result of a [`Delivery`]: the participants that have committed the marker, or were deleted.
    pub fn marked(&mut self, now: Time, id: TransactionalId, txn: Txn, confirmed: &[GroupId]) {
        if self.tracker.marked(now, &id, txn, confirmed) {
            self.complete(now, id, txn);
        }
        self.check_pause(now);
    }

    /// How many commits it has proposed. `None` while a transaction may be committed in only some of its participants.
    pub fn settled_commits(&self) -> Option<u64> {
        let is_settled = self.tracker.is_settled() && !self.in_flight.values().any(|it| it.may_commit);
        is_settled.then_some(self.commits)
    }

    /// Ends one [`Request::Pause`]. Returns the [`settled_commits`](Self::settled_commits) from before that.
    pub fn resume(&mut self, now: Time) -> Option<u64> {
        let commits = self.settled_commits();
        if let Some(pause) = &mut self.pause {
            pause.cuts = pause.cuts.saturating_sub(1);
        }

        self.check_pause(now);
        commits
    }

    /// Answers the cuts that need not wait any longer, and ends the pause when that is due.
    fn check_pause(&mut self, now: Time) {
        let Some(mut pause) = self.pause.take() else { return };
        let is_over = pause.cuts == 0 || pause.until <= now;

        if !pause.waiting.is_empty()
            && (is_over || self.tracker.is_stuck() || self.settled_commits().is_some())
        {
            let answer = |ticket| Output::Answer { ticket, reply: Reply::Result(Ok(Granted::Nothing)) };
            self.outputs.extend(pause.waiting.drain(..).map(answer));
        }

        if is_over {
            pause.delayed.into_iter().for_each(|(ticket, request)| self.handle(now, ticket, request));
        } else {
            self.pause = Some(pause);
        }
    }

    /// Takes other limits for the requests from now on.
    pub fn configure(&mut self, settings: Settings) {
        self.settings = settings;
    }

    /// Gives the store another size on all replicas.
    pub fn resize(&mut self, bytes_max: u64) {
        self.propose(Command::Resize(bytes_max), None);
    }

    /// Forgets ids that have been idle for this long: see [`TransactionStore::has_expired`].
    pub fn expire(&mut self, idle: Duration) {
        self.propose(Command::Expire(idle), None);
    }

    fn complete(&mut self, now: Time, id: TransactionalId, txn: Txn) {
        let parked = self.parked.remove(&id).unwrap_or_default();
        self.completed.get_or_insert_with(|| (now.after(COMPLETED_LINGER), Vec::new())).1.push((id, txn));
        parked.into_iter().for_each(|(ticket, parked)| self.unpark(ticket, parked));
    }

    fn after_markers(&mut self, now: Time, id: TransactionalId, ticket: Ticket, parked: Parked) {
        if self.tracker.marking(&id).is_none() {
            return self.unpark(ticket, parked);
        }
        self.parked_deadlines.push_back((now.after(WAIT_MAX), id.clone(), ticket));
        self.parked.entry(id).or_default().push_back((ticket, parked));
    }

    fn unpark(&mut self, ticket: Ticket, parked: Parked) {
        match parked {
            Parked::Propose(command) => self.propose(command, Some(ticket)),
            Parked::Answer(granted) => {
                self.outputs.push_back(Output::Answer { ticket, reply: Reply::Result(Ok(granted)) })
            }
        }
    }

    /// Refuses the parked requests whose time is over.
    fn give_up(&mut self, now: Time) {
        while let Some((until, id, ticket)) = self.parked_deadlines.front().cloned() {
            if let Some(parked) =
                self.parked.get_mut(&id).filter(|it| it.front().is_some_and(|it| it.0 == ticket))
            {
                if until > now {
                    return;
                }
                parked.pop_front();
                if parked.is_empty() {
                    self.parked.remove(&id);
                }
                self.refuse(ticket, TransactionError::Concurrent);
            }
            self.parked_deadlines.pop_front();
        }
    }

    fn refuse(&mut self, ticket: Ticket, error: TransactionError) {
        self.outputs.push_back(Output::Answer { ticket, reply: Reply::Result(Err(error.into())) });
    }

    fn inspect(&mut self, ids: &[TransactionalId]) {
        ids.chunks(IDS_PER_COMMAND).for_each(|ids| self.propose(Command::Inspect(ids.to_vec()), None));
    }

    /// The store must know of completed transactions before it judges anything else.
    fn propose(&mut self, command: Command, ticket: Option<Ticket>) {
        self.flush_completed();
        self.last_proposal += 1;
        let proposal = ProposalId(self.last_proposal);
        let is_init = matches!(command, Command::Init { .. });
        let is_commit = matches!(command, Command::End { commit: true, .. });
        let may_commit = is_commit || matches!(command, Command::Inspect(_));
        self.commits += u64::from(is_commit);
        self.in_flight.insert(proposal, Purpose { ids: command.ids(), ticket, is_init, may_commit });
        self.outputs.push_back(Output::Replicate { proposal, command });
    }

    fn flush_completed(&mut self) {
        if let Some((_, txns)) = self.completed.take() {
            txns.chunks(IDS_PER_COMMAND)
                .for_each(|txns| self.propose(Command::Completed(txns.to_vec()), None));
        }
    }
}
