//! The actions on messages. They produce, lease and acknowledge through the same code as our own HTTP API.
//!
//! - `send`, `receive`, `acknowledge`: the actions. `entries` has what their batches share.
//! - `outgoing`: checks a message, and makes its record. `incoming` makes a message of any record.
//! - `attributes`, `headers`, `handle`, `text`: the parts of a message.

mod acknowledge;
mod attributes;
mod entries;
mod handle;
mod headers;
mod incoming;
mod outgoing;
mod receive;
mod send;
mod text;

pub(crate) use self::acknowledge::{change_visibility, change_visibility_batch, delete, delete_batch};
pub(crate) use self::receive::receive;
pub(crate) use self::send::{send, send_batch};
