//! Transactional producers of both protocols. Some process an input, and commit its offset with their records.
//!
//! A producer sends one request at a time, and repeats it until it has an answer or gives the transaction up. It may
//! die or freeze at any point. Then a new instance takes its transactional id, and the old one goes on until it is
//! fenced. When the faults end, all of them vanish and leave their transactions to the coordinator.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker_coordinators::group::Request as GroupRequest;
use broker_core::service::ProducerIdentity;
use broker_core::service::group::{
    ClientInfo, CommitOffsets, Generation, JoinGroup, JoinLevel, Joined, MemberId, Protocol as Assignor,
    ProtocolName, ProtocolType, SyncGroup, TopicOffsets,
};
use broker_core::service::transaction::{Protocol, TransactionError, TxnProducer};
use bytes::Bytes;
use raft_core::GroupId;
use uuid::Uuid;

use super::Cluster;
use super::tasks::{Call, Place};
use super::txn_host::Sender;
use super::txn_requests::{Answer, Request};
use crate::full::app::txn_offsets::Input;
use crate::full::app::{txn_partition, txn_store};
use crate::full::marks::Mark;
use crate::full::plan::{Micros, OFFSETS, PARTITIONS};
use crate::invariant::Checked;

const MS: Micros = 1_000;
/// What each transactional id reads.
const INPUTS: [Input; 5] = [Input::Free, Input::Free, Input::Owned, Input::Assigned, Input::Assigned];

#[derive(Clone, Debug)]
enum Step {
    Init,
    JoinGroup,
    SyncGroup(Box<Joined>),
    FetchOffset,
    Add(GroupId),
    /// With the number of the write.
    Write(GroupId, usize),
    End {
        commit: bool,
    },
}

/// One instance of a transactional id.
struct Producer {
    id: usize,
    instance: u64,
    protocol: Protocol,
    timeout: Duration,
    identity: Option<ProducerIdentity>,
    /// The sequence after the last acknowledged batch. So a batch that is given up leaves its sequence to the next one.
    sequences: BTreeMap<GroupId, i32>,
    /// Its place in the group, while it takes the input for its own.
    member: Option<(Generation, MemberId)>,
    /// The next record of its input, if it knows.
    position: Option<i64>,
    transaction: usize,
    /// What it will do, the request in flight first.
    steps: VecDeque<Step>,
}

fn offsets(input: Input, member: Option<(Generation, MemberId)>, topics: Vec<TopicOffsets>) -> CommitOffsets {
    let (generation, member) = member.unzip();
    CommitOffsets { group: input.group(), generation, member, instance: None, retention: None, topics }
}

impl Cluster {
    pub(super) fn start_producers(&mut self) {
        (0..INPUTS.len()).for_each(|id| self.start_instance(id, 100 * MS));
        self.after(Place::Client, 0, Self::keep_resetting);
    }

    fn start_instance(&mut self, id: usize, delay: Micros) {
        let (instance, rng) =
            (self.transactions.instances.entry(id).or_default(), &mut self.transactions.rng);
        *instance += 1;
        let me = Producer {
            id,
            instance: *instance,
            protocol: if rng.chance(500) { Protocol::V1 } else { Protocol::V2 },
            timeout: Duration::from_millis(rng.between(200, 2_500)),
            identity: None,
            sequences: BTreeMap::new(),
            member: None,
            position: None,
            transaction: 0,
            steps: [Step::Init].into(),
        };
        self.after(Place::Client, delay, |it| it.take_step(me));
    }

    /// Starts the next instance, unless there is one.
    fn replace(&mut self, me: &Producer) {
        if self.transactions.instances[&me.id] == me.instance {
            let longest = if self.transactions.rng.chance(150) { 1_000 * MS } else { 10 * MS };
            let delay = self.transactions.rng.below(longest);
            self.start_instance(me.id, delay);
        }
    }

    /// An operator commits offsets without a transaction, until the faults end.
    fn keep_resetting(&mut self) -> Checked {
        if self.healing.is_some() {
            return Ok(());
        }
        let (host, pause) = (self.route(OFFSETS), self.transactions.rng.below(300 * MS));
        self.after(Place::Client, pause, Self::keep_resetting);
        let request = offsets(Input::Free, None, vec![Input::Free.commit(-(pause as i64), None)]);
        self.soon(self.place(host), move |it| {
            it.commit_in_group(host, GroupRequest::CommitOffsets(request), Box::new(|_, _| Ok(())))
        });
        Ok(())
    }

    /// Plans to find its place in the input, or the next transaction.
    fn plan_steps(&mut self, me: &mut Producer) {
        let (rng, input) = (&mut self.transactions.rng, INPUTS[me.id]);
        let is_outside = input == Input::Assigned && me.member.is_none();
        if is_outside && rng.chance(700) {
            return me.steps.push_back(Step::JoinGroup);
        }
        if !is_outside && me.position.is_none() {
            return me.steps.push_back(Step::FetchOffset);
        }
        let mut register = self.transactions.register.borrow_mut();
        me.transaction = register.begin();
        let mut participants: Vec<_> =
            (0..rng.between(1, 2)).map(|_| PARTITIONS[rng.below(2) as usize]).collect();
        if !is_outside && (input != Input::Free || rng.chance(300)) {
            participants.insert(rng.between(0, participants.len() as u64) as usize, OFFSETS);
        }
        let mut added = BTreeSet::new();
        for group in participants {
            me.steps.extend((me.protocol == Protocol::V1 && added.insert(group)).then_some(Step::Add(group)));
            me.steps.push_back(Step::Write(group, register.write(me.transaction, group)));
        }
        me.steps.push_back(Step::End { commit: rng.chance(750) });
    }

    fn request_for(&mut self, me: &Producer, identity: ProducerIdentity) -> Request {
        let input = INPUTS[me.id];
        match me.steps[0] {
            Step::Init => Request::Init(me.timeout, me.identity),
            // It joins as a new member, and takes the place of the others.
            Step::JoinGroup => Request::JoinGroup(JoinGroup {
                group: input.group(),
                member: None,
                instance: None,
                client: ClientInfo::default(),
                session_timeout: Duration::from_secs(60),
                rebalance_timeout: Duration::ZERO,
                protocol_type: ProtocolType::new(ProtocolType::CONSUMER),
                protocols: vec![Assignor { name: ProtocolName::new("range"), metadata: Bytes::new() }],
                level: JoinLevel::Basic,
                reason: None,
                random: Uuid::nil(),
            }),
            // The leader takes the input itself.
            Step::SyncGroup(ref joined) => Request::SyncGroup(SyncGroup {
                group: input.group(),
                generation: Some(joined.generation),
                member: joined.member.clone(),
                instance: None,
                protocol_type: None,
                protocol: None,
                assignments: vec![(joined.leader.clone(), Bytes::from_static(b"input"))],
            }),
            Step::FetchOffset => Request::FetchOffset(input),
            Step::Add(group) => Request::Add(group),
            Step::Write(OFFSETS, write) => {
                let mut topics = vec![input.commit(me.position.unwrap_or(0) + 1, Some(write))];
                topics.extend((input == Input::Owned).then(|| Input::Free.commit(write as i64, Some(write))));
                Request::CommitOffsets(offsets(input, me.member.clone(), topics))
            }
            Step::Write(group, write) => {
                let sequence = me.sequences.get(&group).copied().unwrap_or(0);
                Request::Produce(group, txn_partition::batch(identity, sequence, write))
            }
            Step::End { commit } => {
                if commit {
                    self.transactions.register.borrow_mut().completed(me.transaction);
                }
                Request::End { commit }
            }
        }
    }

    /// Sends the next request.
    fn take_step(&mut self, mut me: Producer) -> Checked {
        if self.healing.is_some() {
            return Ok(());
        }
        if me.steps.is_empty() {
            self.plan_steps(&mut me);
        }
        let identity = me.identity.unwrap_or(ProducerIdentity { id: -1, epoch: -1 });
        let request = self.request_for(&me, identity);
        let producer = TxnProducer { id: txn_store::id(me.id), identity, protocol: me.protocol };
        let (host, waits) = (self.route(request.group()), Arc::new(AtomicBool::new(true)));
        let (name, group) = (format!("t{}.{}", me.id, me.instance), Some(request.group()));
        self.note(host, "call", group, me.id as u64, || {
            format!("{name} {:?} {identity:?} transaction {} {:?}", me.protocol, me.transaction, me.steps[0])
        });
        self.transactions.sent_at = self.now;
        let (habits, rng) = (&self.transactions.habits, &mut self.transactions.rng);
        let is_hasty = rng.chance(habits.haste);
        let patience = if is_hasty { rng.below(30 * MS) } else { habits.patience };
        let sender = Sender { producer, waits: waits.clone() };
        let serve = move |it: &mut Self, respond| it.serve(host, sender, request, respond);
        self.remote(Call::Request, (Place::Client, host), patience, serve, move |it, answer| {
            waits.store(false, Ordering::Relaxed);
            let answer = answer.unwrap_or(Answer::Again);
            it.note(host, "reply", group, me.id as u64, || format!("{name} {answer:?}"));
            it.take_answer(me, answer, is_hasty)
        });
        Ok(())
    }

    /// Does what Kafka's clients and their applications do after an answer. A hasty one aborts while a write is under
    /// way.
    fn take_answer(&mut self, mut me: Producer, answer: Answer, is_hasty: bool) -> Checked {
        let Some(step) = me.steps.pop_front() else { return Ok(()) };
        let (marks, rng) = (&mut self.summary.marks, &mut self.transactions.rng);
        let told = |commit| self.transactions.register.borrow_mut().told(me.transaction, commit);
        let (abort, is_stuck) = (Step::End { commit: false }, matches!(answer, Answer::Again));
        // Most can go wrong while the markers of a commit are on their way.
        let is_ending = matches!(step, Step::End { commit: true });
        match (step, answer) {
            (Step::Init, Answer::Refused(_)) => {
                marks.hit(Mark::ProducerFenced);
                self.replace(&me);
                return Ok(());
            }
            (step, Answer::Identity(identity)) => {
                if let Step::End { commit } = step {
                    told(commit)?;
                    marks.hit_if(
                        commit,
                        if me.protocol == Protocol::V1 { Mark::CommittedInV1 } else { Mark::CommittedInV2 },
                    );
                    me.position = me.position.map(|position| position + i64::from(commit));
                } else {
                    me.position = None;
                }
                marks.hit_if(me.identity.is_some_and(|old| old.id != identity.id), Mark::ProducerIdReplaced);
                if me.identity.replace(identity) != Some(identity) {
                    me.sequences.clear();
                }
            }
            (_, Answer::Joined(joined)) => me.steps.push_back(Step::SyncGroup(joined)),
            (Step::SyncGroup(joined), Answer::Done) => {
                (me.member, me.position) = (Some((joined.generation, joined.member)), None)
            }
            (Step::JoinGroup | Step::SyncGroup(_), _) => {}
            (_, Answer::Position(position)) => me.position = Some(position),
            (Step::Write(group, _), Answer::Done) => {
                let sequence = me.sequences.entry(group).or_default();
                *sequence += txn_partition::records_at(*sequence);
            }
            (_, Answer::Done) => {}
            (Step::Add(_) | Step::Write(..), Answer::Again) if is_hasty => me.steps = [abort].into(),
            (step, Answer::Again) => me.steps.push_front(step),
            (_, Answer::NoMember) => {
                marks.hit(Mark::OldGenerationRefused);
                (me.member, me.position, me.steps) = (None, None, [abort].into());
            }
            // The application sends these records again.
            (Step::End { commit: true }, Answer::Refused(TransactionError::InvalidState)) => {
                told(false)?;
                me.steps = [abort].into();
            }
            // It asks for a new epoch, which it gets unless another instance has started (KIP-360).
            (Step::End { .. }, Answer::Refused(_)) => me.steps = [Step::Init].into(),
            (_, Answer::Refused(_)) => me.steps = [abort].into(),
            (_, Answer::OutOfSequence) => me.steps = [Step::Init].into(),
        }
        let mut pause =
            rng.below(if is_stuck { 50 * MS } else { 2 * MS }) + self.quiet_until.saturating_sub(self.now);
        if rng.chance(self.transactions.habits.mishaps * if is_ending { 10 } else { 1 }) {
            let (fate, frozen) = (rng.below(4), rng.tailed(0, 100 * MS));
            pause += frozen;
            if fate > 0 {
                self.replace(&me);
            }
            if fate == 1 {
                return Ok(());
            }
        }
        self.after(Place::Client, pause, |it| it.take_step(me));
        Ok(())
    }
}
