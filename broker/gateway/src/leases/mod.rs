//! The job queue: workers lease messages of a share group, and acknowledge each by its receipt.
//! `docs/job-http.md` is the guide, and `docs/internals/formats/leases.md` describes what the leaders get.
//!
//! A worker is no member of the group, and has no share session, because its requests may reach any broker. Each visit to the
//! leaders draws a random owner for its locks, and the receipt carries all that a leader needs to find a lock again.
//!
//! - `lease`, `acks`: the endpoints. `leased` writes their responses.
//! - `registering`: knows which groups read a topic, and sets their isolation level.
//! - `taking`: waits for messages and locks them, for these endpoints and for those of SQS.
//! - `acquiring`: takes locks from the leaders. `acquired` picks their messages from the batches.
//! - `waiting`: waits for a message without taking a lock.
//! - `settling`: sends acknowledgements to the leaders. `acknowledgements` keeps their outcomes.
//! - `stepping`: acknowledges and takes locks with one request.
//! - `coalescing`: lets workers share these requests.

mod acknowledgements;
pub(super) mod acks;
mod acquired;
mod acquiring;
pub(super) mod coalescing;
pub(super) mod lease;
mod leased;
mod receipt;
mod registering;
mod settling;
mod stepping;
mod taking;
mod waiting;

pub use self::acknowledgements::{AcknowledgeType, Outcome, Outcomes};
pub use self::acquired::Job;
pub use self::receipt::Receipt;
pub use self::taking::{LeaseRequest, Taken};
