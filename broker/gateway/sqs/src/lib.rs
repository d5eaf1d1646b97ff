//! The job queues in the protocols of Amazon SQS, so that job frameworks use them unchanged.
//!
//! This is a second entrance to the queues of [`broker_gateway`], on the same port. It keeps no state, so any broker
//! accepts any request.
//!
//! - `endpoint`: recognizes a request of SQS, and takes it through all steps.
//! - `wire`: the JSON protocol, and the older protocol with forms and XML.
//! - `signature`: who sends a request.
//! - `actions`: finds the function of an action. Each function gets a `call`, and may fail with an `error`.
#![forbid(unsafe_code)]

mod actions;
mod call;
mod endpoint;
mod error;
mod signature;
mod wire;

pub use self::endpoint::in_front_of;
