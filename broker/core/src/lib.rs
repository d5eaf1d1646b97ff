//! The logic of a broker, without sockets and without Kafka's wire format. The simulator runs it unchanged.
//!
//! Each module uses only those before it:
//!
//! - [`record`]: record batches as bytes.
//! - [`service`]: the traits through which the protocol reaches a broker. Start here.
//! - [`participant`]: the rules by which partitions and groups take part in transactions.
//! - [`partition`]: the state machine of a partition, and its reader.
#![forbid(unsafe_code)]

pub mod participant;
pub mod partition;
pub mod record;
pub mod service;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
