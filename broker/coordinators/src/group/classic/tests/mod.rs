//! Each rule of the classic protocol, in virtual time and with a log in memory.

mod joining;
mod offsets;
mod presence;
mod random;
mod static_members;
mod syncing;
mod takeover;

use core::time::Duration;

use broker_core::record::LeaderEpoch;
use broker_core::service::group::*;
use bytes::Bytes;
use raft_core::Time;
use uuid::Uuid;

use crate::coordinator::{Coordinator, LogTime, NotReplicated, Store, Ticket};
use crate::group::store::{Command, Entry};
use crate::group::{Reply, Settings};

use crate::group::tests::broker::*;
