//! What the broker of a participant does: it asks the coordinator before it takes records or offsets, and writes
//! markers.
//!
//! This mirrors `backend/participation.rs` and `replicas/markers.rs` of `broker-server`.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_coordinators::group::store::{Applied, Command as GroupCommand};
use broker_coordinators::group::{GroupCoordinator, GroupStore};
use broker_coordinators::group::{Reply, Request, Settings};
use broker_core::participant::Begin;
use broker_core::partition::{Answer, PartitionState, Step, UseTransactions};
use broker_core::service::Leadership;
use broker_core::service::group::{CommitOffsets, GroupError};
use broker_core::service::transaction::{Marker, Protocol, TransactionError, Txn, TxnProducer};
use bytes::Bytes;
use raft_core::GroupId;
use raft_net::Outcome;

use super::runtimes::{Hosted, Runtime};
use super::tasks::{Call, Then};
use super::{Cluster, What};
use crate::full::marks::Mark;
use crate::full::mutant::Mutant;
use crate::full::plan::{COORDINATOR, OFFSETS};
use crate::invariant::Checked;

/// The sender of one request.
#[derive(Clone)]
pub(super) struct Sender {
    pub(super) producer: TxnProducer,
    /// Whether it still waits for the answer.
    pub(super) waits: Rc<Cell<bool>>,
}

impl Sender {
    /// A request of V1 does not name its transaction, so one that is given up could count for the next (KAFKA-17754).
    /// The simulator loses it, on its way or while it waits for `Join`.
    pub(super) fn is_lost(&self) -> bool {
        self.producer.protocol == Protocol::V1 && !self.waits.get()
    }
}

impl Hosted for GroupCoordinator {
    const GROUP: GroupId = OFFSETS;

    fn settings() -> Settings {
        Settings {
            initial_rebalance_delay: Duration::ZERO,
            session_timeout_min: Duration::ZERO,
            ..Settings::default()
        }
    }

    fn runtimes(cluster: &mut Cluster) -> &mut BTreeMap<usize, Runtime<Self>> {
        &mut cluster.transactions.group_coordinators
    }

    fn tampers(cluster: &Cluster, command: &mut GroupCommand) -> Option<Applied> {
        cluster.tamper_with_members(command)
    }

    fn started(cluster: &mut Cluster, host: usize, epoch: broker_core::record::LeaderEpoch) -> Checked {
        cluster.start_expiry(host, epoch);
        Ok(())
    }
}

fn answer_in(outcome: Outcome) -> Option<Answer> {
    if let Outcome::Done(answer) = outcome { Answer::from_bytes(&answer) } else { None }
}

impl Cluster {
    /// The state of a partition, if this host leads it.
    fn led(&self, host: usize, group: GroupId) -> Option<Arc<PartitionState>> {
        let shared = self.replica(host, group)?.shared;
        let leads = !matches!(shared.view.borrow().leadership, Leadership::Elsewhere { .. });
        leads.then_some(shared.state)
    }

    /// Asks the coordinator whether this participant belongs to the producer's transaction.
    fn join_txn(
        &mut self,
        (host, group): (usize, GroupId),
        producer: TxnProducer,
        then: impl FnOnce(&mut Self, Result<Txn, TransactionError>) -> Checked + 'static,
    ) {
        let serve =
            move |it: &mut Self, coordinator, respond| it.join_here(coordinator, producer, group, respond);
        self.call_leader(Call::Join, (host, COORDINATOR), serve, |it, joined| {
            then(it, joined.unwrap_or(Err(TransactionError::Unavailable)))
        });
    }

    /// Prepares a partition for its first transaction. If that fails, the partition refuses the next step.
    fn use_transactions(
        &mut self,
        at: (usize, GroupId),
        state: &PartitionState,
        then: impl FnOnce(&mut Self) -> Checked + 'static,
    ) -> Checked {
        if state.markers().is_some() {
            return then(self);
        }
        let command = UseTransactions { closed_max: self.transactions.habits.closed_max }.to_bytes();
        self.ask_node(at, What::Submit, &command, |it, _| then(it))
    }

    /// Produce. The answer is `None` if the partition has none.
    pub(super) fn produce(
        &mut self,
        at @ (host, group): (usize, GroupId),
        sender: Sender,
        batch: Bytes,
        then: Then<Result<Option<Answer>, TransactionError>>,
    ) -> Checked {
        let Some(state) = self.led(host, group) else { return then(self, Ok(None)) };
        let producer = sender.producer.clone();
        let append = move |it: &mut Self, then: Then<_>| match sender.is_lost() {
            true => Ok(()),
            false => it.ask_node(at, What::Propose, &batch, |it, outcome| then(it, Ok(answer_in(outcome)))),
        };
        if state.is_open(producer.identity) {
            return append(self, then);
        }
        let (identity, asked_at) = (producer.identity, state.markers().unwrap_or_default());
        self.join_txn(at, producer, move |it, joined| {
            let txn = match joined {
                Ok(txn) => txn,
                Err(TransactionError::Fenced | TransactionError::InvalidState)
                    if it.mutant == Some(Mutant::M119) =>
                {
                    Txn { producer: identity, number: u64::MAX }
                }
                Err(error) => return then(it, Err(error)),
            };
            let asked_at = state.markers().filter(|_| it.mutant == Some(Mutant::M121)).unwrap_or(asked_at);
            it.use_transactions(at, &state, move |it| {
                it.ask_node(
                    at,
                    What::Propose,
                    &Step::Begin(Begin { txn, asked_at }).to_bytes(),
                    |it, outcome| {
                        it.summary.marks.hit_if(
                            matches!(answer_in(outcome), Some(Answer::Refused(_))),
                            Mark::BeginRefused,
                        );
                        Ok(())
                    },
                )?;
                it.soon(it.place(host), move |it| append(it, then));
                Ok(())
            })
        });
        Ok(())
    }

    /// TxnOffsetCommit.
    pub(super) fn commit_txn_offsets(
        &mut self,
        host: usize,
        sender: Sender,
        mut request: CommitOffsets,
        then: Then<Result<(), GroupError>>,
    ) -> Checked {
        if let Err(error) = self.serving::<GroupCoordinator>(host) {
            return then(self, Err(error.into()));
        }
        let asked_at =
            self.read_local::<GroupCoordinator, _>(host, |store| store.markers()).unwrap_or_default();
        let is_current = |store: &GroupStore| {
            let mut stored =
                store.generations().filter_map(|(_, it)| Some((it.generation, it.membership.as_ref()?)));
            stored.any(|(generation, it)| {
                request.generation == Some(generation)
                    && it.members.iter().any(|it| request.member.as_ref() == Some(&it.id))
            })
        };
        if self.mutant == Some(Mutant::M138)
            && self.read_local::<GroupCoordinator, _>(host, is_current) == Some(true)
        {
            (request.generation, request.member) = (None, None);
        }
        self.join_txn((host, OFFSETS), sender.producer.clone(), move |it, joined| match joined {
            _ if sender.is_lost() => Ok(()),
            Ok(txn) => {
                it.commit_in_group(host, Request::CommitTxnOffsets(request, Begin { txn, asked_at }), then)
            }
            Err(error) => then(it, Err(GroupError::Transaction(error))),
        });
        Ok(())
    }

    /// Passes offsets or a marker to the group coordinator.
    pub(super) fn commit_in_group(
        &mut self,
        host: usize,
        request: Request,
        then: Then<Result<(), GroupError>>,
    ) -> Checked {
        self.pass_on::<GroupCoordinator>(host, request, |it, reply| match reply {
            Ok(Reply::Committed(committed)) => then(it, committed),
            _ => then(it, Err(GroupError::NotCoordinator)),
        })
    }

    /// Writes a marker. The answer is whether the participant has committed it.
    pub(super) fn mark(
        &mut self,
        host: usize,
        group: GroupId,
        mut marker: Marker,
        then: Then<bool>,
    ) -> Checked {
        self.note(host, "mark", Some(group), 0, || format!("{marker:?}"));
        if group == OFFSETS {
            return self.commit_in_group(
                host,
                Request::EndTxn(marker),
                Box::new(|it, ended| then(it, ended.is_ok())),
            );
        }
        let Some(state) = self.led(host, group) else { return then(self, false) };
        let open = state.open_transaction(marker.txn.producer.id);
        if let Some(next) = open.filter(|open| open.producer == marker.txn.producer && *open > marker.txn) {
            self.summary.marks.hit(Mark::MarkerLate);
            if self.mutant == Some(Mutant::M123) {
                marker.txn = next;
            }
        }
        self.use_transactions((host, group), &state, move |it| {
            let step = Step::End { marker, time_ms: (it.now / 1_000) as i64 }.to_bytes();
            it.ask_node((host, group), What::Propose, &step, |it, outcome| {
                then(it, matches!(answer_in(outcome), Some(Answer::Appended { .. } | Answer::Stepped)))
            })
        })
    }
}
