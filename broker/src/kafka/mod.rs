//! Serves Kafka's protocol on a TCP port.
//!
//! This module knows the protocol, and nothing of Raft or of the cluster. Whatever needs the broker goes through the
//! traits of [`service`](crate::service). A request passes through these modules:
//!
//! - `server` accepts the client, `connection` reads its requests and writes the responses in the same order.
//! - `clients` and `pool` give each client its share of the connections and of the memory.
//! - `wire` decodes requests and encodes responses.
//! - `sasl` checks who a client is.
//! - `apis` answers them. It has one file for each API; its documentation says how to add one.
//! - `rights` decides what a user may do, and `throttle` slows it down.
//!
//! A request that breaks the protocol or one of the [`Limits`] closes its connection. The log names the client's address and
//! the reason.

pub(crate) mod acl;
mod answer_budget;
mod apis;
mod authenticate;
mod broker_id;
pub(crate) mod client_quota;
mod clients;
mod connection;
mod edge;
mod error_code;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fake;
#[cfg(any(test, feature = "fuzzing"))]
mod fake_groups;
pub(crate) mod gather;
mod limits;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod nonsense;
mod outside;
mod pace;
mod pool;
mod rights;
pub(crate) mod sasl;
mod server;
pub(crate) mod session;
#[cfg(test)]
mod tests;
mod throttle;
mod traffic;
mod wire;

pub use limits::Limits;
pub use outside::{Listeners, OutsideAddresses, OutsideAddressesError};
pub use sasl::token::{TokenRules, Tokens};
pub use server::Port;
