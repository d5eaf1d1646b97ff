//! The integration tests, as one program. A file in this folder runs only if it is listed here.

mod support;

mod administration;
mod bucket;
mod clients;
mod cluster;
mod commands;
mod compaction;
mod configs;
mod groups;
mod link;
mod queues;
mod records;
mod redrive;
mod scheduling;
mod transactions;
mod users;
