//! Serves Kafka's protocol on a TCP port.
//!
//! This crate knows the protocol, and nothing of Raft or of the cluster. Whatever needs the broker goes through the
//! traits of [`service`](broker_core::service). A request passes through these modules:
//!
//! - `server` accepts the client on a `listener`, `connection` reads its requests and writes the responses in the
//!   same order. `local` serves the broker's own gateway without a connection.
//! - `clients` and `pool` give each client its share of the connections and of the memory.
//! - `wire` decodes requests and encodes responses.
//! - `sasl` checks who a client is.
//! - `apis` answers them. It has one file for each API; its documentation says how to add one.
//! - `authorizer` decides what a user may do, and `throttle` slows it down.
//!
//! A request that breaks the protocol or one of the [`Limits`] closes its connection. The log names the client's address and
//! the reason.
#![forbid(unsafe_code)]

pub mod access_keys;
mod apis;
mod authenticate;
mod authorizer;
mod broker_id;
mod busy_clients;
pub mod client_quota;
mod clients;
mod connection;
mod context;
pub mod dead_letters;
mod error_code;
pub mod gather;
mod late;
mod limits;
pub mod listener;
mod local;
mod need;
mod network_configs;
mod offsets_readers;
mod pace;
mod pool;
mod principal;
mod refusals;
mod request_metrics;
mod response_budget;
pub mod sasl;
mod sending;
mod server;
pub mod session;
mod share_session;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod throttle;
mod traffic;
pub mod wire;

pub use apis::alter_user_scram_credentials::set_password;
pub use apis::configs::of_new_topic;
pub use broker_core::protocol::acl;
pub use limits::Limits;
pub use local::{LocalPort, LocalResponse};
pub use principal::Principal;
pub use sasl::token::{FetchKeys, TokenRules, Tokens};
pub use server::Port;
pub use traffic::{MAX_TOPIC_SERIES, OTHER_TOPICS};
