//! The settings of a durable replica.

use core::time::Duration;

use crate::options::{Options, OptionsError};

/// Timeouts and limits of a [`DurableReplica`](super::DurableReplica). Begin with the default, and change single fields.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// The options of the core. [`Options::max_append_bytes`] also limits the part of a snapshot in one packet.
    pub options: Options,
    /// The replica takes a snapshot when it has applied this many entries since the last snapshot, and those
    /// entries are at least half as large as that snapshot. A state on disk is flushed instead, whatever its size. At
    /// least 1. Default 10,000.
    pub snapshot_interval: u64,
    /// The replica also takes a snapshot when it has applied this many bytes since the last snapshot, or as many bytes as that
    /// snapshot has, if they are more. [`StateMachine::command_bytes`](super::StateMachine::command_bytes) gives the size of a
    /// command. At least 1. Default 64 MiB.
    pub snapshot_bytes: u64,
    /// Every replica keeps this many entries before the latest snapshot in memory, within the two limits below. A peer
    /// that has missed fewer entries then needs no snapshot. Raise this for frequent snapshots. Default 0.
    pub min_retained_entries: u64,
    /// The most entries before the latest snapshot that a leader keeps in memory for slow peers. A peer that lags
    /// further receives a snapshot. The limit applies only if the entries are larger than the snapshot, and not while a
    /// peer fetches a snapshot. Default 100,000.
    pub max_retained_entries: u64,
    /// The same limit in bytes. If the latest snapshot is larger, its size is the limit. Default 64 MiB.
    pub max_retained_bytes: u64,
    /// A leader refuses proposals with [`ProposeError::Full`](crate::ProposeError::Full) while this many bytes of its proposals are
    /// not applied yet. At least 1. By default, only [`Options::max_uncommitted_entries`] limits proposals.
    pub max_pending_bytes: u64,
    /// After this time, a proposal that is still undecided ends as unknown, and a read is refused. Above zero. Default
    /// 10 s.
    pub request_timeout: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            options: Options::default(),
            snapshot_interval: 10_000,
            snapshot_bytes: 64 << 20,
            min_retained_entries: 0,
            max_retained_entries: 100_000,
            max_retained_bytes: 64 << 20,
            max_pending_bytes: u64::MAX,
            request_timeout: Duration::from_secs(10),
        }
    }
}

impl From<Options> for Settings {
    fn from(options: Options) -> Self {
        Self { options, ..Self::default() }
    }
}

impl Settings {
    pub(super) fn chunk_bytes(&self) -> usize {
        self.options.max_append_bytes.try_into().unwrap_or(usize::MAX)
    }

    pub(super) fn validate(&self) -> Result<(), OptionsError> {
        if [self.snapshot_interval, self.snapshot_bytes, self.max_pending_bytes].contains(&0)
            || self.request_timeout.is_zero()
        {
            return Err(OptionsError::ZeroLimit);
        }
        self.options.validate()
    }
}
