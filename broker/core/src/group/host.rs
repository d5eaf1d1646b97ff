//! Runs a coordinator: gives it the time, passes its commands on, and wakes the requests that wait.

use core::future::Future;
use core::pin::Pin;
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_core::Time;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep_until};

use super::classic::{Coordinator, NotReplicated, Output, ProposalId, Reply, Ticket};
use super::store::{Applied, Command, Entry, LogTime};
use crate::record::LeaderEpoch;
use crate::service::group::{
    CommitOffsets, GroupError, GroupName, JoinGroup, Joined, StillSubscribed, SyncGroup, Synced,
    TopicPartitions,
};

/// The log of one partition of the internal topic.
pub trait GroupLog: Send + Sync + 'static {
    /// Hands an entry over. When this future ends, the entry has its place in the order of the log. The
    /// [`Replicating`] that it returns ends with the outcome, after a bounded time. Only the leader of the entry's epoch
    /// may append it.
    fn replicate(&self, entry: Entry) -> impl Future<Output = Replicating> + Send;
}

/// An entry in flight.
pub type Replicating = Pin<Box<dyn Future<Output = Result<Applied, NotReplicated>> + Send>>;

/// The most commands that wait for their place in the log. While there are so many, requests are refused as
/// [`GroupError::Unavailable`].
const COMMANDS_MAX: usize = 1024;

/// A running [`Coordinator`]. Cheap to clone.
#[derive(Clone, Debug)]
pub struct GroupHost {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    started: Instant,
    /// There may be new commands or another deadline.
    changed: Notify,
}

#[derive(Debug)]
struct State {
    /// `None` after it has resigned.
    coordinator: Option<Coordinator>,
    waiting: HashMap<Ticket, oneshot::Sender<Reply>>,
    commands: VecDeque<(ProposalId, Command)>,
    last: u64,
}

impl GroupHost {
    /// Runs a coordinator until [`resign`](Self::resign). `start` makes it; it gets the time at which it starts.
    pub fn start(epoch: LeaderEpoch, log: impl GroupLog, start: impl FnOnce(Time) -> Coordinator) -> Self {
        let state = State {
            coordinator: Some(start(Time::ZERO)),
            waiting: HashMap::new(),
            commands: VecDeque::new(),
            last: 0,
        };
        let shared = Shared { state: Mutex::new(state), started: Instant::now(), changed: Notify::new() };
        let host = Self { shared: Arc::new(shared) };
        tokio::spawn(run(host.clone(), epoch, log));
        host
    }

    /// Ends the coordinator, because this broker does not lead the partition any more. Requests that wait are answered
    /// with [`GroupError::NotCoordinator`], and so are all further ones.
    pub fn resign(&self) {
        let mut state = self.lock();
        if let Some(coordinator) = state.coordinator.take() {
            for output in coordinator.resign() {
                state.take(output);
            }
        }
        state.commands.clear();
        drop(state);
        self.shared.changed.notify_one();
    }

    /// Uses the coordinator for something that is answered at once.
    ///
    /// # Errors
    /// [`GroupError::NotCoordinator`] after [`resign`](Self::resign).
    pub fn with<T>(&self, call: impl FnOnce(&mut Coordinator, Time) -> T) -> Result<T, GroupError> {
        self.lock().with(self.shared.started, call).inspect(|_| self.shared.changed.notify_one())
    }

    /// Handles a request to join a group; see [`Coordinator::join`].
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn join(&self, request: JoinGroup) -> Result<Joined, GroupError> {
        let reply = self.ask(|coordinator, now, ticket| coordinator.join(now, ticket, request)).await?;
        if let Reply::Joined(joined) = reply { joined } else { Err(GroupError::NotCoordinator) }
    }

    /// Handles a request for an assignment; see [`Coordinator::sync`].
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn sync(&self, request: SyncGroup) -> Result<Synced, GroupError> {
        let reply = self.ask(|coordinator, now, ticket| coordinator.sync(now, ticket, request)).await?;
        if let Reply::Synced(synced) = reply { synced } else { Err(GroupError::NotCoordinator) }
    }

    /// Commits offsets; see [`Coordinator::commit_offsets`].
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn commit_offsets(&self, request: CommitOffsets) -> Result<(), GroupError> {
        let reply =
            self.ask(|coordinator, now, ticket| coordinator.commit_offsets(now, ticket, request)).await?;
        if let Reply::Committed(committed) = reply { committed } else { Err(GroupError::NotCoordinator) }
    }

    /// Deletes committed offsets; see [`Coordinator::delete_offsets`].
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn delete_offsets(
        &self,
        group: GroupName,
        topics: Vec<TopicPartitions>,
    ) -> Result<StillSubscribed, GroupError> {
        let reply =
            self.ask(|coordinator, _, ticket| coordinator.delete_offsets(ticket, group, topics)).await?;
        if let Reply::OffsetsDeleted(deleted) = reply { deleted } else { Err(GroupError::NotCoordinator) }
    }

    /// Deletes a group; see [`Coordinator::delete_group`].
    ///
    /// # Errors
    /// See [`GroupError`].
    pub async fn delete_group(&self, group: GroupName) -> Result<(), GroupError> {
        let reply = self.ask(|coordinator, _, ticket| coordinator.delete_group(ticket, group)).await?;
        if let Reply::GroupDeleted(deleted) = reply { deleted } else { Err(GroupError::NotCoordinator) }
    }

    /// Calls the coordinator with a new ticket, and waits for the reply.
    async fn ask(&self, call: impl FnOnce(&mut Coordinator, Time, Ticket)) -> Result<Reply, GroupError> {
        let (answer, reply) = oneshot::channel();
        {
            let mut state = self.lock();
            if state.commands.len() >= COMMANDS_MAX {
                return Err(GroupError::Unavailable);
            }
            state.last += 1;
            let ticket = Ticket(state.last);
            state.waiting.insert(ticket, answer);
            state.with(self.shared.started, |coordinator, now| call(coordinator, now, ticket))?;
        }
        self.shared.changed.notify_one();
        reply.await.map_err(|_| GroupError::NotCoordinator)
    }

    fn next_command(&self) -> Option<(ProposalId, Command)> {
        self.lock().commands.pop_front()
    }

    /// `None` after the coordinator has resigned.
    fn next_deadline(&self) -> Option<Option<Time>> {
        self.lock().coordinator.as_ref().map(Coordinator::next_deadline)
    }

    async fn until(&self, deadline: Option<Time>) {
        match deadline {
            Some(deadline) => sleep_until(self.shared.started + deadline.since(Time::ZERO)).await,
            None => core::future::pending().await,
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.shared.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn with<T>(
        &mut self,
        started: Instant,
        call: impl FnOnce(&mut Coordinator, Time) -> T,
    ) -> Result<T, GroupError> {
        let Some(mut coordinator) = self.coordinator.take() else {
            self.waiting.clear();
            return Err(GroupError::NotCoordinator);
        };
        let now = Time::from_micros(u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX));
        let result = call(&mut coordinator, now);
        while let Some(output) = coordinator.next_output() {
            self.take(output);
        }
        self.coordinator = Some(coordinator);
        Ok(result)
    }

    fn take(&mut self, output: Output) {
        match output {
            Output::Replicate { proposal, command } => self.commands.push_back((proposal, command)),
            Output::Answer { ticket, reply } => {
                if let Some(answer) = self.waiting.remove(&ticket) {
                    // The client may have closed its connection.
                    let _ = answer.send(reply);
                }
            }
        }
    }
}

/// Passes commands on and reports their outcomes, both in the order of the log, and does what is due.
async fn run(host: GroupHost, epoch: LeaderEpoch, log: impl GroupLog) {
    let mut in_flight: VecDeque<(ProposalId, Replicating)> = VecDeque::new();
    loop {
        while let Some((proposal, command)) = host.next_command() {
            let entry = Entry { epoch, at: LogTime::now(), command };
            in_flight.push_back((proposal, log.replicate(entry).await));
        }
        let Some(deadline) = host.next_deadline() else { return };
        tokio::select! {
            () = host.shared.changed.notified() => {}
            (proposal, result) = first(&mut in_flight) => {
                in_flight.pop_front();
                let _ = host.with(|coordinator, now| coordinator.replicated(now, proposal, result));
            }
            () = host.until(deadline) => {
                let _ = host.with(|coordinator, now| coordinator.tick(now));
            }
        }
    }
}

/// Waits for the outcome of the oldest entry in flight. Can be dropped and called again.
async fn first(
    in_flight: &mut VecDeque<(ProposalId, Replicating)>,
) -> (ProposalId, Result<Applied, NotReplicated>) {
    match in_flight.front_mut() {
        Some((proposal, outcome)) => (*proposal, outcome.await),
        None => core::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use uuid::Uuid;

    use super::*;
    use crate::group::classic::Settings;
    use crate::group::store::GroupStore;
    use crate::service::group::{
        ClientInfo, GroupState, JoinLevel, Protocol, ProtocolName, ProtocolType, TopicOffsets,
    };

    /// Commits each entry after a second, or fails.
    struct SlowLog {
        store: Mutex<GroupStore>,
        outcome: Result<(), NotReplicated>,
    }

    impl GroupLog for SlowLog {
        async fn replicate(&self, entry: Entry) -> Replicating {
            let applied = self.store.lock().expect("no test panics in it").apply(epoch(), entry);
            let outcome = self.outcome.map(|()| applied);
            Box::pin(async move {
                tokio::time::sleep(Duration::from_secs(1)).await;
                outcome
            })
        }
    }

    fn epoch() -> LeaderEpoch {
        LeaderEpoch::from_wire(4).expect("not negative")
    }

    fn start(outcome: Result<(), NotReplicated>) -> GroupHost {
        let log = SlowLog { store: Mutex::default(), outcome };
        GroupHost::start(epoch(), log, |now| Coordinator::new(Settings::dev(), epoch(), now, []))
    }

    fn group() -> GroupName {
        GroupName::new("g")
    }

    fn consumer() -> JoinGroup {
        JoinGroup {
            group: group(),
            member: None,
            instance: None,
            client: ClientInfo::default(),
            session_timeout: Duration::from_secs(10),
            rebalance_timeout: Duration::from_secs(60),
            protocol_type: ProtocolType::new(ProtocolType::CONSUMER),
            protocols: vec![Protocol { name: ProtocolName::new("range"), metadata: "".into() }],
            level: JoinLevel::Basic,
            reason: None,
            random: Uuid::new_v4(),
        }
    }

    fn commit() -> CommitOffsets {
        use crate::service::group::{CommittedOffset, GroupTopic};
        let topic = GroupTopic {
            id: manager_metadata::TopicId::random(),
            name: manager_metadata::TopicName::new("lines").expect("a good name"),
        };
        let offset = CommittedOffset {
            offset: crate::record::Offset::ZERO,
            leader_epoch: None,
            metadata: String::new(),
        };
        let topics =
            vec![TopicOffsets { topic, partitions: vec![(manager_metadata::PartitionId::new(0), offset)] }];
        CommitOffsets {
            group: group(),
            generation: None,
            member: None,
            instance: None,
            retention: None,
            topics,
        }
    }

    fn state(host: &GroupHost) -> Option<GroupState> {
        let described = host.with(|coordinator, _| coordinator.describe(&group())).expect("it coordinates");
        described.map(|described| described.state)
    }

    #[tokio::test(start_paused = true)]
    async fn sessions_end_without_any_request() {
        let host = start(Ok(()));
        host.join(consumer()).await.expect("joins");
        tokio::time::sleep(Duration::from_secs(9)).await;
        assert_eq!(state(&host), Some(GroupState::CompletingRebalance));
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(state(&host), Some(GroupState::Empty));
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_ends_with_the_outcome_of_its_entry() {
        let begun = Instant::now();
        assert_eq!(start(Ok(())).commit_offsets(commit()).await, Ok(()));
        assert_eq!(begun.elapsed(), Duration::from_secs(1));
        let failed = start(Err(NotReplicated::TimedOut)).commit_offsets(commit()).await;
        assert_eq!(failed, Err(GroupError::Unavailable));
    }

    #[tokio::test(start_paused = true)]
    async fn a_log_that_takes_nothing_cannot_fill_the_memory() {
        struct StuckLog;
        impl GroupLog for StuckLog {
            async fn replicate(&self, _: Entry) -> Replicating {
                std::future::pending().await
            }
        }
        let host =
            GroupHost::start(epoch(), StuckLog, |now| Coordinator::new(Settings::dev(), epoch(), now, []));
        // The log holds one more, which it does not take.
        for _ in 0..=COMMANDS_MAX {
            let waits = tokio::time::timeout(Duration::from_secs(1), host.commit_offsets(commit())).await;
            assert!(waits.is_err(), "{waits:?}");
        }
        assert_eq!(host.commit_offsets(commit()).await, Err(GroupError::Unavailable));
    }

    #[tokio::test(start_paused = true)]
    async fn after_it_has_resigned_no_request_waits() {
        let host = start(Ok(()));
        let waiting = tokio::spawn({
            let host = host.clone();
            async move { host.commit_offsets(commit()).await }
        });
        tokio::time::sleep(Duration::from_millis(500)).await;
        host.resign();
        assert_eq!(waiting.await.expect("no panic"), Err(GroupError::NotCoordinator));
        assert_eq!(host.join(consumer()).await, Err(GroupError::NotCoordinator));
        assert_eq!(host.with(|_, _| ()), Err(GroupError::NotCoordinator));
    }
}
