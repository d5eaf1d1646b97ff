//! A link: a client of two clusters, which copies the *source* into the cluster *here* at the same offsets.
//!
//! It keeps no state. Each partition remembers how far it has come, and [`broker_core::link`] decides what is copied next. So a
//! link can be killed at any time, and two may run at once.
//!
//! | module | holds |
//! |---|---|
//! | `survey` | the topics of both clusters, and how they relate |
//! | `topics`, `configs` | creates and alters the topics here |
//! | `dispatch`, `worker`, `requests` | copies the records: a few workers for each leader at the source |
//! | `groups`, `acls` | copies group offsets and ACLs |
//! | `run`, `preview`, `status`, `promote` | the commands |
//! | [`restore`] | a link whose source is a bucket |
#![forbid(unsafe_code)]

mod acls;
mod configs;
mod dispatch;
mod filter;
mod groups;
mod link;
mod preview;
mod promote;
mod requests;
pub mod restore;
mod run;
mod status;
mod survey;
mod topics;
mod worker;

pub use filter::{Filter, Pattern};
pub use link::{Error, Link, Notes};
pub use preview::Preview;
pub use promote::{Promotion, force_promote};
pub use status::{TopicStatus, in_words, status, time_left, totals};
