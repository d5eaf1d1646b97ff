//! The state files: what a restore needs beside the records. See `docs/formats/bucket.md`.
//!
//! Each broker writes a [`BrokerState`] now and then, and one of them a [`Catalog`].

mod content;
mod expiry;
mod files;

pub use content::{
    Acl, BrokerState, Catalog, CatalogTopic, Committed, Configs, CoordinatorEntry, PartitionEntry, Quota,
};
pub(crate) use files::StateFile;
pub use files::Writer;
