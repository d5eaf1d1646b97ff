//! Backs up what this broker leads, and reads tiered records. The logic is in [`broker_bucket`], and this module is its host.
//!
//! `uploads` hosts the uploader of each partition. `states` hosts the publisher, whose `content` comes from the metadata, and whose
//! `checkpoint` is on the disk. `backups` is what they share, and `report` is what the operator sees. `completion`
//! brings the backup up to date before a stop or a deletion.

pub(crate) mod backups;
pub(crate) mod checkpoint;
pub(crate) mod cold_copy;
pub(crate) mod completion;
mod content;
pub(crate) mod report;
pub(crate) mod states;
pub(crate) mod uploads;
