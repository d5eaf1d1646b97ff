//! How slowly bytes may cross a connection, and when a reader reports a frame that is still arriving.

use std::time::Duration;

/// Bytes per second. A transfer that is slower counts as stuck, so a peer that trickles bytes holds neither memory nor leadership
/// for long. This is a quarter of the 1 Mbit/s that the manual demands for each connection.
pub(crate) const SLOWEST_RATE: u64 = 32 << 10;

/// How often a driver calls [`Node::receiving`](crate::sans_io::Node::receiving) while a frame is incomplete.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_millis(50);

/// How long so many bytes take at [`SLOWEST_RATE`].
pub(crate) fn longest_time(bytes: usize) -> Duration {
    Duration::from_micros((bytes as u64).saturating_mul(1_000_000) / SLOWEST_RATE)
}
