//! The positions of consumer groups and share groups.
//!
//! - `read`: all chosen groups of a cluster, and why some may be missing.
//! - `copy`: sets positions in the destination, without harm to a group that has moved.
//! - `follow`: the loop of a running link, which never lets a position or a deletion overtake the records.
//! - `queues`: the configs and the settled jobs of share groups.
//! - `marks`: records what a forced promotion must warn of.

mod copy;
mod follow;
mod marks;
mod queues;
mod read;

use std::collections::BTreeMap;

use broker_client::TopicPartition;
pub(crate) use copy::{Copier, Destination, has_moved, is_from_link, set_positions};
pub(crate) use queues::{Queue, configs_warning, is_denied, repeats_warning};
pub(crate) use read::{Group, Groups};
use uuid::Uuid;

/// An offset for each partition.
pub(crate) type Ends = BTreeMap<TopicPartition, i64>;

/// The offset before which each copy may delete its records, by the id of its topic and its number.
pub(crate) type LogStarts = BTreeMap<(Uuid, i32), i64>;
