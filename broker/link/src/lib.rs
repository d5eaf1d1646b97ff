//! A link: a client of two clusters, which copies the *source* into the *destination* at the same offsets.
//!
//! It keeps no state. Each partition remembers how far it has come, and [`broker_core::link`] decides what is copied next. So a
//! link can be killed at any time, and two may run at once.
//!
//! | module | holds |
//! |---|---|
//! | `inventory`, `origin`, `diff` | the topics of both clusters, and how they relate |
//! | `topics`, `configs` | creates and alters the copies |
//! | `dispatch`, `worker`, `start` | copies the records: a few workers for each leader at the source |
//! | `requests`, `pacer`, `reader` | fetches records within the rate limit and the source's quota |
//! | `groups`, `acls` | copies the positions of groups, and ACLs |
//! | `cuts` | keeps the transactions of the copy whole |
//! | `problems` | stores what a running link cannot copy, for the status |
//! | `verify`, `report` | compares the clusters, and names each difference |
//! | `run`, `preview`, `status`, `promote`, `force`, `copy_back` | the commands |
//! | [`restore`] | a link whose source is a bucket |
//!
//! The large commands return boxed futures. An `async fn` is compiled in the crate that polls it, so the crate of the
//! command line would otherwise compile most of this crate, and do so again after each change to the server.
#![forbid(unsafe_code)]

mod acls;
mod configs;
mod copy_back;
mod cuts;
mod diff;
mod dispatch;
mod exposure;
mod filter;
mod force;
mod groups;
mod inventory;
mod link;
mod origin;
mod pacer;
mod preview;
mod problems;
mod promote;
mod reader;
mod report;
mod requests;
pub mod restore;
mod run;
mod start;
mod status;
mod topics;
mod unlink;
mod verify;
mod worker;

pub use copy_back::CopiedBack;
pub use filter::{Filter, Pattern};
pub use force::{ChosenSource, force_promote};
pub use link::{Error, LOOKUP_RETRY, Link, Notes};
pub use pacer::Pacer;
pub use preview::{Blocked, Preview};
pub use promote::Promotion;
pub use report::{Accept, Difference, Kind, Report};
pub use start::Start;
pub use status::{Status, TopicStatus, in_words, status, time_left, totals};
pub use verify::{Depth, Verification};
