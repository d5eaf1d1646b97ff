//! The bounds and intervals of a node.

use std::time::Duration;

/// How often connected nodes ping each other.
pub(super) const PING_INTERVAL: Duration = Duration::from_millis(100);
/// A connected node that sends no ping for this long is silent.
pub(crate) const SILENCE: Duration = Duration::from_secs(1);
/// The upper limit to which [`SILENCE`] grows for a node that has been slow for a while.
pub(super) const MAX_SILENCE: Duration = Duration::from_secs(5);
/// If a flush makes no progress for longer than this, the node stops sending pings and appends. Its groups then
/// elect other leaders. The node waits longer if its disk and that of a peer are both slow.
pub(crate) const DISK_STALL: Duration = Duration::from_millis(500);
/// A flush that takes longer than this is reported to the operator.
pub(super) const DISK_HANG: Duration = Duration::from_secs(2);
/// How often to try requests again that found no leader.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// A forwarded command is sent again if the leader has not confirmed it for this long, and no confirmation is under way.
pub(super) const RESEND_AFTER: Duration = Duration::from_millis(500);
/// How long the proposals of a former leader wait for a new leader before they end as unknown.
pub(super) const LEADERLESS_WAIT: Duration = Duration::from_secs(1);
/// How long after a write the log notes on disk how far it is durable.
pub(super) const MARK_INTERVAL: Duration = Duration::from_millis(100);
/// How often the node reads about 1 MiB of old entries again, to find damage while other replicas still have these
/// entries. Once it has read all logs, it rests for a day.
pub(super) const SCRUB_INTERVAL: Duration = Duration::from_millis(500);
/// The most bytes of committed entries that a group applies in one turn.
pub(super) const APPLY_BYTES: u64 = 4 << 20;
/// The most bytes of entries that all groups apply and send in one pump.
pub(super) const PUMP_BYTES: u64 = 16 << 20;

/// Bounds of one node. A request beyond a bound is refused with [`crate::Refusal::Overloaded`] or
/// [`crate::Refusal::TooLarge`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The most pending requests, over all groups. One group may use half of what the others leave free, so that a
    /// group without a majority does not block them. Default 65,536.
    pub pending_requests: usize,
    /// The most bytes that wait for the disk. Beyond it, [`crate::NodeHandle`] holds commands and batches back,
    /// [`Node`](crate::sans_io::Node) refuses them, and appends of other leaders are dropped, because the leaders
    /// resend them. Default 64 MiB.
    pub unwritten_bytes: usize,
    /// The most reads of the log in flight, over all groups. At least 1. Default 4. While only state machines
    /// wait for reads, as after a crash, eight times as many run, with up to four times the bytes.
    pub log_reads: usize,
    /// The most bytes of entries that the reads in flight may return together. One read is always allowed, and each
    /// read may return one entry of any size. Default 8 MiB.
    pub log_read_bytes: u64,
    /// The most bytes of a command or batch, inclusive. Default 15 MiB, or what fits into an entry of the log
    /// ([`raft_wal::Options::max_entry_bytes`]) if that is less.
    pub command_bytes: usize,
    /// A group takes a snapshot once it has applied so many bytes of log since the last one, or as many as that snapshot
    /// has, if they are more. Default 16 MiB.
    pub snapshot_interval: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            pending_requests: 65_536,
            unwritten_bytes: 64 << 20,
            log_reads: 4,
            log_read_bytes: 8 << 20,
            command_bytes: 15 << 20,
            snapshot_interval: 16 << 20,
        }
    }
}
