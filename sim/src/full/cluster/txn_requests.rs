//! The requests of transactional producers, and what an answer means to a client. This stands for Kafka's protocol.

use std::time::Duration;

use broker_coordinators::group::GroupCoordinator;
use broker_coordinators::group::{Reply, Request as GroupRequest};
use broker_coordinators::transaction::Join;
use broker_core::partition::{self, BatchRefusal};
use broker_core::service::ProducerIdentity;
use broker_core::service::group::{
    CommitOffsets, GroupError, GroupName, JoinGroup, Joined, Leaving, SyncGroup,
};
use broker_core::service::transaction::TransactionError;
use bytes::Bytes;
use raft_core::GroupId;
use uuid::Uuid;

use super::Cluster;
use super::tasks::Then;
use super::txn_host::Sender;
use crate::full::app::txn_offsets::Input;
use crate::full::marks::Mark;
use crate::full::plan::{COORDINATOR, OFFSETS};
use crate::invariant::Checked;

#[derive(Clone)]
pub(super) enum Request {
    /// The timeout of transactions, and the identity that the producer has.
    Init(Duration, Option<ProducerIdentity>),
    JoinGroup(JoinGroup),
    SyncGroup(SyncGroup),
    FetchOffset(Input),
    Add(GroupId),
    Produce(GroupId, Bytes),
    CommitOffsets(CommitOffsets),
    End {
        commit: bool,
    },
}

impl Request {
    /// The group whose leader serves it.
    pub(super) fn group(&self) -> GroupId {
        match self {
            Self::Init(..) | Self::Add(_) | Self::End { .. } => COORDINATOR,
            Self::JoinGroup(_) | Self::SyncGroup(_) | Self::FetchOffset(_) | Self::CommitOffsets(_) => {
                OFFSETS
            }
            Self::Produce(group, _) => *group,
        }
    }
}

#[derive(Debug)]
pub(super) enum Answer {
    Done,
    Identity(ProducerIdentity),
    Joined(Box<Joined>),
    Position(i64),
    /// The outcome is unknown, or the error may pass.
    Again,
    /// The group has gone on without this member.
    NoMember,
    /// The producer needs a new epoch for its sequences.
    OutOfSequence,
    Refused(TransactionError),
}

impl From<TransactionError> for Answer {
    fn from(error: TransactionError) -> Self {
        use TransactionError::{Concurrent, Loading, NotCoordinator, Unavailable};
        if matches!(error, NotCoordinator | Loading | Unavailable | Concurrent) {
            Self::Again
        } else {
            Self::Refused(error)
        }
    }
}

/// Responds with the answer that a result means.
fn answering<T>(respond: Then<Answer>, answer: impl FnOnce(&mut Cluster, T) -> Answer + 'static) -> Then<T> {
    Box::new(|it, result| {
        let answer = answer(it, result);
        respond(it, answer)
    })
}

fn of_identity(_: &mut Cluster, result: Result<ProducerIdentity, TransactionError>) -> Answer {
    result.map_or_else(Answer::from, Answer::Identity)
}

fn of_batch(cluster: &mut Cluster, result: Result<Option<partition::Answer>, TransactionError>) -> Answer {
    use partition::Answer::{Appended, Refused};
    match result {
        Ok(Some(Appended { .. })) => Answer::Done,
        Ok(Some(Refused(BatchRefusal::StaleProducerEpoch { .. }))) => {
            Answer::Refused(TransactionError::Fenced)
        }
        Ok(Some(Refused(BatchRefusal::OutOfOrderSequence { .. }))) => Answer::OutOfSequence,
        Ok(Some(Refused(BatchRefusal::OutsideTransaction))) => {
            cluster.summary.marks.hit(Mark::AbortedBatchRepeated);
            Answer::OutOfSequence
        }
        Ok(_) => Answer::Again,
        Err(error) => error.into(),
    }
}

fn of_offsets(_: &mut Cluster, result: Result<(), GroupError>) -> Answer {
    match result {
        Ok(()) => Answer::Done,
        Err(GroupError::Transaction(error)) => error.into(),
        Err(GroupError::UnknownMember | GroupError::IllegalGeneration | GroupError::StaleMemberEpoch) => {
            Answer::NoMember
        }
        Err(_) => Answer::Again,
    }
}

impl Cluster {
    /// The members of a group lose their places without knowing it. A rebalance would wait seconds for them.
    fn remove_members(&mut self, host: usize, group: &GroupName) -> Checked {
        self.use_driver::<GroupCoordinator>(host, |driver, now| {
            let members = driver.coordinator().describe(group).into_iter().flat_map(|group| group.members);
            let leaving: Vec<_> =
                members.map(|it| Leaving { member: Some(it.member), instance: None, reason: None }).collect();
            driver.coordinator().leave(now, group, &leaving);
        })
    }

    /// A request arrives at a host.
    pub(super) fn serve(
        &mut self,
        host: usize,
        sender: Sender,
        request: Request,
        respond: Then<Answer>,
    ) -> Checked {
        if sender.is_lost() {
            return Ok(());
        }
        let producer = sender.producer.clone();
        let in_group = |it: &mut Self, request, respond: Then<Answer>| {
            it.pass_on::<GroupCoordinator>(host, request, |it, reply| match reply {
                Ok(Reply::Joined(Ok(joined))) => respond(it, Answer::Joined(Box::new(joined))),
                Ok(Reply::Synced(Ok(synced))) if !synced.assignment.is_empty() => respond(it, Answer::Done),
                _ => respond(it, Answer::Again),
            })
        };
        match request {
            Request::Init(timeout, expected) => {
                self.init_producer(host, (producer.id, timeout, expected), answering(respond, of_identity))
            }
            Request::JoinGroup(mut join) => {
                // The broker draws it, so a repeated request has another one.
                join.random = Uuid::from_u128(self.transactions.rng.any().into());
                self.remove_members(host, &join.group)?;
                in_group(self, GroupRequest::Join(join), respond)
            }
            Request::SyncGroup(sync) => in_group(self, GroupRequest::Sync(sync), respond),
            // Only members ask with `require_stable`. The others rely on InitProducerId, as all did before KIP-447.
            Request::FetchOffset(input) => self.read_current::<GroupCoordinator, _>(
                host,
                move |store| input.fetch(store),
                answering(respond, move |it, fetched| match fetched {
                    Some((_, true)) if input == Input::Assigned => {
                        it.summary.marks.hit(Mark::OffsetUnstable);
                        Answer::Again
                    }
                    Some((position, _)) => Answer::Position(position),
                    None => Answer::Again,
                }),
            ),
            Request::Add(group) => {
                let then = answering(respond, |_, added: Result<(), TransactionError>| {
                    added.map_or_else(Answer::from, |()| Answer::Done)
                });
                self.add_to_txn(host, Join { producer, participants: vec![group] }, then)
            }
            Request::Produce(group, batch) => {
                self.produce((host, group), sender, batch, answering(respond, of_batch))
            }
            Request::CommitOffsets(request) => {
                self.commit_txn_offsets(host, sender, request, answering(respond, of_offsets))
            }
            Request::End { commit } => self.end_txn(host, producer, commit, answering(respond, of_identity)),
        }
    }
}
