//! Record batches of format version 2, as bytes.
//!
//! This module parses, checks and patches batches. On the way of Kafka's clients it copies no record and keeps none
//! decompressed. What a batch means to a partition, such as its place and its producer's sequence, is decided in
//! `partition`.
//!
//! - `header`: reads the 61 bytes before the records.
//! - `checked`: checks a batch from a client before it may enter a log.
//! - `rules`: what a topic demands of each record.
//! - `patch`: writes offset and leader epoch into a batch.
//! - `run`: splits bytes of a log into batches.
//! - `walk`: reads the records of an uncompressed batch.
//! - `scan`: visits the records of a batch in any codec.
//! - `lookup`: finds records by time.
//! - `content`: reads keys and values, for HTTP and for our client.
//! - `control`, `isolation`: the markers of transactions, and what consumers do with them.
//! - `excerpt`: cuts single records out of a batch, for share groups.
//! - `named`: the ids that senders give to jobs, and the identities that workers see.
//! - `decoded`, `rewrite`: read, filter and merge stored batches, for the cleaner.
//! - `chunk`: takes the committed records of another cluster, for links.

pub mod builder;
mod checked;
mod chunk;
mod compressed;
mod compression;
mod content;
mod control;
mod decoded;
mod error;
mod excerpt;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz;
pub(crate) mod header;
mod isolation;
mod job_size;
mod join;
mod lookup;
pub mod named;
pub mod partitioner;
mod patch;
mod position;
mod repack;
mod rewrite;
mod rules;
mod run;
mod scan;
pub mod timestamp;
mod walk;

pub use checked::CheckedBatch;
pub use checked::Validated;
pub use chunk::{CHUNK_BYTES, Chunk};
pub use compression::Compression;
pub use content::{Content, contents};
pub use control::ControlBatch;
pub use decoded::{DecodedBatch, StoredRecord};
pub use error::{BatchError, RecordError, rejection_reason};
pub(crate) use excerpt::encode_excerpt;
pub use excerpt::{excerpt, record_offsets};
pub use header::{BatchHeader, HEADER_BYTES, MAGIC};
pub use isolation::{Isolation, Visibility};
pub use job_size::OWN_HEADER_BYTES;
pub use join::join_small;
pub use lookup::{Located, first_at_or_after, newest};
pub use lookup::{first_from, newest_from};
pub use manager_metadata::clock::now_ms;
pub use patch::patch;
pub(crate) use patch::patch_epochs;
pub use position::{LeaderEpoch, Offset};
pub use repack::{Repacked, Repacker};
pub use rewrite::Rewriter;
pub use rules::RecordRules;
pub use run::{Batch, Batches};

/// The largest batch that a partition accepts by default, in bytes: that of Kafka's `max.message.bytes`.
pub const DEFAULT_MAX_BATCH_BYTES: usize = 1_048_588;

/// The largest batch that a topic can be set to accept, in bytes.
pub const MAX_BATCH_BYTES: usize = 15 << 20;
