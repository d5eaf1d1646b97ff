//! What a restore needs beside the records: the state files, the heads and the timelines. See
//! `docs/internals/formats/bucket.md`.
//!
//! Each broker regularly writes a [`BrokerState`], and one broker also writes a [`Catalog`].

mod content;
mod cut;
mod expiry;
mod files;
mod heads;
mod job_files;
mod lineage;
mod moves;
mod timelines;

pub use content::{
    BrokerState, Catalog, CatalogTopic, Committed, Configs, CoordinatorEntry, PartitionEntry, Quota,
    SeenTicks,
};
pub use cut::{CatalogCut, StoredCut};
pub(crate) use expiry::CLOCK_SLACK_MS;
pub use expiry::Keep;
pub(crate) use files::{Stamp, StateFile, Writer};
pub(crate) use heads::Head;
pub(crate) use job_files::JobFiles;
pub use job_files::StoredQueue;
pub use lineage::Inheritance;
pub(crate) use lineage::Lineage;
pub use timelines::Timeline;
