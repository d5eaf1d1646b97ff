//! What the controller reports of lost brokers and of the replicas that it moves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use manager_metadata::disks::Disks;
use manager_metadata::reassign::advice::Advice;
use manager_metadata::reassign::progress::MoveProgress;
use manager_metadata::reassign::traffic::Traffic;
use manager_metadata::{BrokerId, TopicName};
use serde::Serialize;

use super::reorders::Reorders;

/// What a manager sees of lost and draining brokers, and what the leading one does about them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ReassignmentReport {
    /// The brokers that are away, with the seconds since they left or since this manager has known a leader.
    pub away: BTreeMap<u64, u64>,
    /// A broker that is away for this many seconds loses its replicas.
    pub after_seconds: u64,
    /// How many partitions are being copied to another broker. `None` if another manager leads.
    pub moving: Option<usize>,
    /// The moves that come next.
    pub next: Vec<NextMove>,
    /// What an operator has to do.
    pub advice: Vec<Advice>,
    /// The disks of the live brokers.
    #[serde(skip)]
    pub disks: Arc<Disks>,
    /// The traffic of the busiest partitions.
    #[serde(skip)]
    pub traffic: Arc<Traffic>,
    /// Why partitions have got other preferred leaders.
    #[serde(skip)]
    pub reorders: Arc<Reorders>,
    /// `None` while no partition moves.
    #[serde(skip)]
    pub progress: Option<MoveProgress>,
    /// The topics whose pins prevent a move.
    #[serde(skip)]
    pub pinned: BTreeSet<TopicName>,
    /// The brokers that only this manager cannot reach, each with the brokers that reach it and lack no leader.
    #[serde(skip)]
    pub cut_off: BTreeMap<BrokerId, BTreeSet<BrokerId>>,
}

/// A move that is planned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NextMove {
    /// The group of the partition, as `NUMBER.INCARNATION`.
    pub group: String,
    /// The broker that loses its replica.
    pub from: u64,
    /// The broker that gets one.
    pub to: u64,
}
