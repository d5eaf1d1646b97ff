//! Groups of all three types in one form, as a Kafka client finds them. The HTTP pages and the command line both show it.
//!
//! Each type has its own request for its members, which knows no group of another type. This module builds these requests and
//! reads their responses. Its callers send them.

pub mod configs;
pub mod lag;
mod members;
pub mod share;

pub use members::{Describe, Described, GroupView, MemberView, listed_type};

/// A topic and the number of one of its partitions.
pub type Place = (String, i32);
