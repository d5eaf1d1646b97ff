//! The model of a group: replicas with the smallest correct host, the steps between states, and the search itself. This tree is
//! built once for each build of the core.

mod checks;
mod image;
mod logs;
mod replica;
mod search;
mod steps;
mod trace;
mod twins;

pub(crate) use search::run;

use super::{invariants, raft_core};
use crate::check::{found, hash, input, scope, state};
