//! A coordinator in virtual time and with a log in memory, and the requests of classic members.

use core::time::Duration;
use std::collections::BTreeMap;

use broker_core::record::LeaderEpoch;
use broker_core::service::group::*;
use bytes::Bytes;
use raft_core::Time;
use uuid::Uuid;

use crate::coordinator::{Coordinator, LogTime, NotReplicated, Output, ProposalId, Store, Ticket};
use crate::group::store::{Applied, Command, Entry, GroupStore};
use crate::group::{GroupCoordinator, Reply, Settings};

pub(crate) const SESSION: Duration = Duration::from_secs(10);
pub(crate) const REBALANCE: Duration = Duration::from_secs(60);

pub(crate) fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// What happens to the commands that are held back when the coordinator gets no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// They are not committed.
    Lost,
    /// They are committed all the same.
    Committed,
    /// The next leader appends them, just before it is replaced itself.
    Late,
}

/// A coordinator with its log, which commits at once unless the test holds it.
pub(crate) struct Broker {
    pub(crate) now: Time,
    pub(crate) epoch: i32,
    pub(crate) settings: Settings,
    pub(crate) coordinator: GroupCoordinator,
    pub(crate) store: GroupStore,
    pub(crate) replies: BTreeMap<Ticket, Reply>,
    pub(crate) last: u64,
    pub(crate) is_held: bool,
    pub(crate) held: Vec<(ProposalId, Command)>,
    pub(crate) late: Vec<(i32, Command)>,
}

impl Broker {
    /// A coordinator without groups. It does not delay the first rebalance.
    pub(crate) fn new() -> Self {
        Self::with(Settings::dev())
    }

    pub(crate) fn with(settings: Settings) -> Self {
        Self {
            now: Time::ZERO,
            epoch: 1,
            coordinator: GroupCoordinator::load(
                settings.clone(),
                epoch(1),
                Time::ZERO,
                &GroupStore::default(),
            ),
            settings,
            store: GroupStore::default(),
            replies: BTreeMap::new(),
            last: 0,
            is_held: false,
            held: Vec::new(),
            late: Vec::new(),
        }
    }

    pub(crate) fn ticket(&mut self) -> Ticket {
        self.last += 1;
        Ticket(self.last)
    }

    /// Does what the coordinator wants.
    pub(crate) fn run(&mut self) {
        while let Some(output) = self.coordinator.next_output() {
            match output {
                Output::Answer { ticket, reply } => self.take_reply(ticket, reply),
                Output::Replicate { proposal, command } if self.is_held => {
                    self.held.push((proposal, command))
                }
                Output::Replicate { proposal, command } => self.commit(proposal, command),
            }
        }
        self.coordinator.check_invariants();
        self.store.check_invariants();
    }

    pub(crate) fn take_reply(&mut self, ticket: Ticket, reply: Reply) {
        assert_eq!(self.replies.insert(ticket, reply), None, "one answer for each ticket");
    }

    pub(crate) fn commit(&mut self, proposal: ProposalId, command: Command) {
        let applied = self.apply(self.epoch, command);
        self.coordinator.replicated(self.now, proposal, Ok(applied));
    }

    /// The leader of the current epoch appends a command that the coordinator of another epoch may have sent.
    pub(crate) fn apply(&mut self, sent_in: i32, command: Command) -> Applied {
        let at = LogTime::from_millis(self.now.as_micros() / 1000);
        let entry = Entry { epoch: epoch(sent_in), at, command };
        let entry = Entry::from_bytes(&entry.to_bytes()).expect("decodes");
        self.store.apply(epoch(self.epoch), entry)
    }

    /// Commits what the test has held back, and holds nothing more.
    pub(crate) fn release(&mut self) {
        self.is_held = false;
        for (proposal, command) in core::mem::take(&mut self.held) {
            self.commit(proposal, command);
        }
        self.run();
    }

    /// Fails what the test has held back, and holds nothing more.
    pub(crate) fn fail(&mut self, why: NotReplicated, fate: Fate) {
        self.is_held = false;
        for (proposal, command) in core::mem::take(&mut self.held) {
            if fate == Fate::Committed {
                self.apply(self.epoch, command);
            }
            self.coordinator.replicated(self.now, proposal, Err(why));
        }
        self.run();
    }

    /// Lets time pass.
    pub(crate) fn pass(&mut self, time: Duration) {
        let end = self.now.after(time);
        while let Some(due) = self.coordinator.next_deadline().filter(|due| *due <= end) {
            self.now = self.now.max(due);
            self.coordinator.tick(self.now);
            self.run();
        }
        self.now = end;
    }

    /// Another broker becomes the coordinator.
    pub(crate) fn take_over(&mut self, fate: Fate) {
        self.is_held = false;
        for (sent_in, command) in core::mem::take(&mut self.late) {
            self.apply(sent_in, command);
        }
        for (_, command) in core::mem::take(&mut self.held) {
            match fate {
                Fate::Lost => {}
                Fate::Committed => drop(self.apply(self.epoch, command)),
                Fate::Late => self.late.push((self.epoch, command)),
            }
        }
        self.epoch += 1;
        let (settings, epoch) = (self.settings.clone(), epoch(self.epoch));
        let next = GroupCoordinator::load(settings, epoch, self.now, &self.store);
        for output in core::mem::replace(&mut self.coordinator, next).resign() {
            match output {
                Output::Answer { ticket, reply } => self.take_reply(ticket, reply),
                Output::Replicate { .. } => panic!("it no longer leads"),
            }
        }
        self.run();
    }

    pub(crate) fn start_join(&mut self, request: JoinGroup) -> Ticket {
        let ticket = self.ticket();
        self.coordinator.join(self.now, ticket, request);
        self.run();
        ticket
    }

    pub(crate) fn start_sync(&mut self, request: SyncGroup) -> Ticket {
        let ticket = self.ticket();
        self.coordinator.sync(self.now, ticket, request);
        self.run();
        ticket
    }

    pub(crate) fn start_commit(&mut self, request: CommitOffsets) -> Ticket {
        let ticket = self.ticket();
        self.coordinator.commit_offsets(self.now, ticket, request, None);
        self.run();
        ticket
    }

    pub(crate) fn is_waiting(&self, ticket: Ticket) -> bool {
        !self.replies.contains_key(&ticket)
    }

    pub(crate) fn joined(&mut self, ticket: Ticket) -> Result<Joined, GroupError> {
        match self.replies.remove(&ticket) {
            Some(Reply::Joined(joined)) => joined,
            other => panic!("{ticket:?} has {other:?}"),
        }
    }

    pub(crate) fn synced(&mut self, ticket: Ticket) -> Result<Bytes, GroupError> {
        match self.replies.remove(&ticket) {
            Some(Reply::Synced(synced)) => synced.map(|synced| synced.assignment),
            other => panic!("{ticket:?} has {other:?}"),
        }
    }

    pub(crate) fn committed(&mut self, ticket: Ticket) -> Result<(), GroupError> {
        match self.replies.remove(&ticket) {
            Some(Reply::Committed(committed)) => committed,
            other => panic!("{ticket:?} has {other:?}"),
        }
    }

    pub(crate) fn heartbeat(&mut self, member: &Joined) -> Result<(), GroupError> {
        let heartbeat = Heartbeat {
            group: group(),
            generation: Some(member.generation),
            member: member.member.clone(),
            instance: None,
        };
        self.coordinator.heartbeat(self.now, &heartbeat)
    }

    pub(crate) fn state(&self) -> GroupState {
        self.coordinator.describe(&group()).map_or(GroupState::Dead, |described| described.state)
    }

    /// A stable group of these clients, which join in this order. The first one is the leader. Each one's assignment is
    /// its own name.
    pub(crate) fn stable(&mut self, names: &[&str]) -> Vec<Joined> {
        let mut tickets: Vec<Ticket> = Vec::new();
        let mut members: Vec<Joined> = Vec::new();
        for name in names {
            tickets.push(self.start_join(client(name)));
            for member in &members {
                let name = member.member.as_str().split('-').next().expect("a name");
                let again = JoinGroup { member: Some(member.member.clone()), ..client(name) };
                tickets.push(self.start_join(again));
            }
            members = tickets.drain(..).map(|ticket| self.joined(ticket).expect("joins")).collect();
            members
                .sort_by_key(|joined| names.iter().position(|name| joined.member.as_str().starts_with(name)));
        }
        let leader = members.iter().find(|joined| joined.member == joined.leader).expect("a leader").clone();
        self.start_sync(SyncGroup { assignments: by_name(&leader), ..sync(&leader) });
        for member in &members {
            self.start_sync(sync(member));
        }
        assert_eq!(self.state(), GroupState::Stable);
        members
    }
}

pub(crate) fn epoch(number: i32) -> LeaderEpoch {
    LeaderEpoch::from_wire(number).expect("not negative")
}

pub(crate) fn group() -> GroupName {
    GroupName::new("g")
}

/// The request of a consumer that is new and can do without the round trip for an id.
pub(crate) fn client(name: &str) -> JoinGroup {
    JoinGroup {
        group: group(),
        member: None,
        instance: None,
        client: ClientInfo { id: name.to_owned(), host: "/127.0.0.1".to_owned() },
        session_timeout: SESSION,
        rebalance_timeout: REBALANCE,
        protocol_type: ProtocolType::new(ProtocolType::CONSUMER),
        protocols: protocols(&["range"]),
        level: JoinLevel::Basic,
        reason: None,
        random: Uuid::new_v4(),
    }
}

/// Protocols whose metadata is a subscription to the topic `lines`.
pub(crate) fn protocols(names: &[&str]) -> Vec<Protocol> {
    let metadata = Bytes::from_static(b"\0\0\0\0\0\x01\0\x05lines\xff\xff\xff\xff");
    names.iter().map(|name| Protocol { name: ProtocolName::new(*name), metadata: metadata.clone() }).collect()
}

pub(crate) fn again(member: &Joined, request: JoinGroup) -> JoinGroup {
    JoinGroup { member: Some(member.member.clone()), ..request }
}

pub(crate) fn sync(member: &Joined) -> SyncGroup {
    SyncGroup {
        group: group(),
        generation: Some(member.generation),
        member: member.member.clone(),
        instance: None,
        protocol_type: None,
        protocol: None,
        assignments: Vec::new(),
    }
}

/// Assigns to each member its own id.
pub(crate) fn by_name(leader: &Joined) -> Vec<(MemberId, Bytes)> {
    let own_id = |member: &Subscription| {
        (member.member.clone(), Bytes::copy_from_slice(member.member.as_str().as_bytes()))
    };
    leader.members.iter().map(own_id).collect()
}
