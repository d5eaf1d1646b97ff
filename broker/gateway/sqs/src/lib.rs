//! The job queues in the protocols of Amazon SQS, so that job frameworks use them unchanged.
//!
//! This is a second entrance to the queues of [`broker_gateway`], on the same port. It keeps no state, so any broker
//! accepts any request.
//!
//! - `endpoint`: takes a request through all steps. `recognition` tells it from those of the HTTP API, and `metrics`
//!   counts it.
//! - `wire`: the JSON protocol, and the older protocol with forms and XML.
//! - `signature`: who sends a request.
//! - `actions`: finds the function of an action. Each function gets a `call`, and may fail with an `error`.
//! - `messages`: the actions that send, receive and delete messages.
#![forbid(unsafe_code)]

mod actions;
mod call;
mod endpoint;
mod error;
mod messages;
mod metrics;
mod queues;
mod recognition;
mod signature;
mod wire;

pub use self::endpoint::{EMULATOR_HOSTS, Endpoint};
pub use self::queues::declared::{DeclaredQueue, QueueList};
pub use self::queues::initial::InitialQueues;
pub use self::queues::move_tasks::run_move_tasks;
#[cfg(any(test, feature = "testing"))]
pub use self::wire::fuzz;
