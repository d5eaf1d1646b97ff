//! The integration tests, as one program. A file in this folder runs only if it is listed here.

mod cluster;
mod host;
mod hosts;
#[path = "../examples/backup_and_restore/nodes.rs"]
mod nodes;
mod script;

mod chaos;
mod conformance;
mod contract;
mod doubt;
mod durable;
mod figure2;
mod members;
mod membership;
mod operators;
mod properties;
mod range_ends;
mod readme;
mod regressions;
mod released;
mod robustness;
mod roles;
mod scenarios;
mod scripts;
mod sleep;
mod slow_links;
mod snapshot;
mod stretch;
mod thesis;
mod thesis_clients;
mod transfer;
