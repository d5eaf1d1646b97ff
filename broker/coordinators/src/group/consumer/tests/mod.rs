//! Each rule of the consumer protocol, in virtual time and with a log in memory.

mod limits;
mod migration;
mod offsets;
mod rebalancing;
mod replication;
mod static_members;
mod subscriptions;

use core::time::Duration;
use std::sync::Arc;

use broker_core::service::group::*;
use manager_metadata::{PartitionId, TopicId, TopicName};
use uuid::Uuid;

use crate::coordinator::{Coordinator, NotReplicated, Store, Ticket};
use crate::group::tests::broker::*;
use crate::group::{FixedView, GroupStore, KnownTopic, Reply, Request, Settings};

/// Longer than the pause between two runs of the assignor.
const A_MOMENT: Duration = Duration::from_millis(250);

fn topic(name: &str) -> GroupTopic {
    let id = name.bytes().fold(0, |id, byte| id << 8 | u128::from(byte));
    GroupTopic { id: TopicId::new(Uuid::from_u128(id)), name: TopicName::new(name).expect("a name") }
}

fn partitions(name: &str, numbers: impl IntoIterator<Item = u32>) -> PartitionSet {
    numbers.into_iter().map(|number| (topic(name).id, PartitionId::new(number))).collect()
}

fn lines(numbers: impl IntoIterator<Item = u32>) -> PartitionSet {
    partitions("lines", numbers)
}

/// A client that uses what it is told at once.
#[derive(Clone, Debug)]
struct Consumer {
    id: &'static str,
    epoch: Generation,
    owned: PartitionSet,
    interval: Duration,
}

impl Consumer {
    /// A heartbeat that says nothing.
    fn silent(&self) -> ConsumerHeartbeat {
        ConsumerHeartbeat {
            presence: Presence::Stays(self.epoch),
            rebalance_timeout: None,
            topics: None,
            owned: None,
            ..joining(self.id)
        }
    }

    fn reporting(&self) -> ConsumerHeartbeat {
        ConsumerHeartbeat { owned: Some(self.owned.clone()), ..self.silent() }
    }

    /// What a client sends after an error.
    fn full(&self) -> ConsumerHeartbeat {
        ConsumerHeartbeat {
            presence: Presence::Stays(self.epoch),
            owned: Some(self.owned.clone()),
            ..joining(self.id)
        }
    }

    fn leaving(&self) -> ConsumerHeartbeat {
        ConsumerHeartbeat { presence: Presence::Leaves, ..self.silent() }
    }

    fn take(&mut self, place: ConsumerHeartbeatResponse) {
        (self.epoch, self.interval) = (place.epoch, place.interval);
        self.owned = place.assignment.unwrap_or_else(|| self.owned.clone());
    }
}

/// The first heartbeat of a member that reads `lines`.
fn joining(id: &str) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        group: group(),
        member: MemberId::new(id),
        instance: None,
        presence: Presence::Joins,
        client: ClientInfo::default(),
        viewer: None,
        rack: None,
        rebalance_timeout: Some(REBALANCE),
        topics: names(&["lines"]),
        pattern: None,
        assignor: None,
        owned: Some(PartitionSet::new()),
    }
}

fn names(topics: &[&str]) -> Option<std::collections::BTreeSet<String>> {
    Some(topics.iter().map(|name| (*name).to_owned()).collect())
}

/// A coordinator, and the metadata that its broker has.
struct Cluster {
    broker: Broker,
    view: FixedView,
}

impl Cluster {
    /// Has the topic `lines` with four partitions.
    fn new() -> Self {
        Self::with(Settings::dev())
    }

    fn with(settings: Settings) -> Self {
        let mut cluster = Self { broker: Broker::with(settings), view: FixedView::default() };
        cluster.set_topic("lines", 4);
        cluster
    }

    /// Creates a topic, changes it, or deletes it if it has no partitions.
    fn set_topic(&mut self, name: &str, partitions: u32) {
        self.view.topics.retain(|known| known.topic != topic(name));
        self.view.topics.extend((partitions > 0).then(|| KnownTopic { topic: topic(name), partitions }));
        self.view.version += 1;
    }

    /// What a broker does before each request of a member.
    fn assign(&mut self) {
        let Broker { coordinator, now, .. } = &mut self.broker;
        coordinator.see(Arc::new(self.view.clone()));
        if let Some(job) = coordinator.begin_assignment(*now, &group()) {
            coordinator.end_assignment(*now, &job, Some(job.run(&self.view, true)));
        }
        self.broker.run();
    }

    /// Passes a heartbeat on, and does not run the assignor.
    fn start(&mut self, request: ConsumerHeartbeat) -> Ticket {
        let ticket = self.broker.ticket();
        self.broker.coordinator.handle(self.broker.now, ticket, Request::ConsumerHeartbeat(request));
        self.broker.run();
        ticket
    }

    fn placed(&mut self, ticket: Ticket) -> Result<Option<ConsumerHeartbeatResponse>, GroupError> {
        match self.broker.replies.remove(&ticket) {
            Some(Reply::Heartbeat(response)) => response,
            other => panic!("{ticket:?} has {other:?}"),
        }
    }

    /// A moment later, a heartbeat arrives.
    fn ask(&mut self, request: ConsumerHeartbeat) -> Result<Option<ConsumerHeartbeatResponse>, GroupError> {
        self.broker.pass(A_MOMENT);
        self.assign();
        let ticket = self.start(request);
        self.placed(ticket)
    }

    fn place(&mut self, request: ConsumerHeartbeat) -> ConsumerHeartbeatResponse {
        self.ask(request).expect("it is accepted").expect("the member stays")
    }

    fn join_with(&mut self, id: &'static str, request: ConsumerHeartbeat) -> Consumer {
        let ConsumerHeartbeatResponse { epoch, interval, assignment } =
            self.place(ConsumerHeartbeat { member: MemberId::new(id), ..request });
        Consumer { id, epoch, interval, owned: assignment.expect("a joining member gets its assignment") }
    }

    fn join(&mut self, id: &'static str) -> Consumer {
        self.join_with(id, joining(id))
    }

    fn beat(&mut self, member: &mut Consumer) {
        let place = self.place(member.reporting());
        member.take(place);
    }

    /// The members send heartbeats until the group is stable. No two of them ever use one partition.
    fn settle(&mut self, members: &mut [&mut Consumer]) {
        for at in (0..members.len()).cycle().take(4 * members.len()) {
            self.beat(members[at]);
            let owned: Vec<_> = members.iter().flat_map(|member| &member.owned).collect();
            assert_eq!(owned.len(), owned.iter().collect::<std::collections::BTreeSet<_>>().len());
        }
        assert_eq!(self.described().state, GroupState::Stable);
    }

    /// A member that has all of `lines`.
    fn alone(&mut self) -> Consumer {
        let mut ann = self.join("ann");
        self.settle(&mut [&mut ann]);
        assert_eq!(ann.owned, lines(0..4));
        ann
    }

    /// Ann was told to give up partitions 2 and 3, and has not reported that yet. Bob waits for them.
    fn revoking(&mut self) -> (Consumer, Consumer) {
        let (mut ann, mut bob) = (self.alone(), self.join("bob"));
        self.beat(&mut ann);
        self.beat(&mut bob);
        assert_eq!((&ann.owned, &bob.owned), (&lines(0..2), &lines([])));
        (ann, bob)
    }

    fn described(&self) -> ConsumerGroupDescription {
        self.broker.coordinator.describe_consumers(&group()).expect("a group of the consumer protocol")
    }

    fn member_ids(&self) -> Vec<String> {
        self.described().members.iter().map(|member| member.member.to_string()).collect()
    }

    /// Another broker takes over, and starts from a snapshot.
    fn take_over(&mut self, fate: Fate) {
        let restored = GroupStore::restore(&snapshot(&self.broker.store)).expect("its own snapshot");
        assert_eq!(restored, self.broker.store);
        self.broker.take_over(fate);
    }
}

fn snapshot(store: &GroupStore) -> Vec<u8> {
    let mut bytes = Vec::new();
    store.snapshot(&mut bytes).expect("a vector takes everything");
    bytes
}
