//! Backs up what this broker leads, and reads tiered records. The decisions are in [`broker_bucket`].
//!
//! `uploads` runs the jobs of each partition. `states` finds the marker and writes the state files, whose `content` comes from the
//! metadata. `backups` is what they share, and `report` what the operator sees.

pub(crate) mod backups;
mod content;
pub(crate) mod report;
pub(crate) mod states;
pub(crate) mod uploads;
