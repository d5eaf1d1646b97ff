//! Divides a broker's memory and its open files among its parts.
//!
//! Each pool gets a fixed part of the memory, up to the size that a large machine needs. Brokers of one cluster may differ in all of
//! this, so nothing here may decide what a replicated entry does. `docs/reference/limits.md` has the same numbers as a
//! table.

use broker_core::partition::cleaner::Tuning;
use broker_gateway::HttpLimits;
use broker_kafka::Limits;
use flotilla_ops::memory::{self, Memory, Source};
use flotilla_ops::metrics::MetricsText;

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;
/// The descriptors that no client can take: those of open segments, and [`OTHER_FILES`]. A low limit reserves 5/16 instead.
const RESERVED_FILES: usize = 2_560;
/// The descriptors of direct writes, of other nodes, and of short calls to other brokers. A low limit needs 3/16 instead.
const OTHER_FILES: usize = 1_024;
/// The most segments that the log keeps open.
const SEGMENT_FILES_MAX: usize = 16_384;
/// From this `memory` setting on, the log's cache gets an eighth of the memory.
const LARGE_CACHE_FROM_BYTES: u64 = 8 << 30;
/// From this share of the memory on, the status has a notice.
const WARNING_PERCENT: u64 = 80;

/// What a broker may use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    memory: Memory,
    /// The limit on open files.
    files: usize,
}

impl Capacity {
    pub(crate) fn new(memory: Memory, open_files: u64) -> Self {
        Self { memory, files: usize::try_from(open_files).unwrap_or(usize::MAX).min(1 << 24) }
    }

    pub(crate) fn kafka(&self) -> Limits {
        let full = Limits::default();
        let reserved = RESERVED_FILES.min(self.files * 5 / 16);
        let of_others = reserved + self.http_files() + self.watch_files();
        Limits {
            connections: self.part(128 * KIB, self.files - of_others).max(1),
            // A batch of 15 MiB must fit, wherever its leader is.
            max_request_bytes: self.part(16, full.max_request_bytes).max(16 * MIB),
            max_elements: self.part(12 * KIB, full.max_elements),
            all_in_flight_bytes: self.part(8, full.all_in_flight_bytes),
            all_fetched_bytes: self.part(16, full.all_fetched_bytes),
            all_listed_bytes: self.part(32, full.all_listed_bytes),
            all_fetch_session_bytes: self.part(32, full.all_fetch_session_bytes),
            all_share_session_bytes: self.part(64, full.all_share_session_bytes),
            all_redirect_bytes: self.part(128, full.all_redirect_bytes),
            // No pool counts these two, and each connection can have both.
            in_flight_requests: self.part(32 * MIB, full.in_flight_requests).max(8),
            uncounted_bytes: self.part(32 * KIB, full.uncounted_bytes),
            // Each can take 64 MiB.
            decompressions: self.part(8 * 64 * MIB, usize::MAX).max(1),
            ..full
        }
    }

    pub(crate) fn http(&self) -> HttpLimits {
        HttpLimits {
            connections: self.part(512 * KIB, self.http_files()).max(16),
            watches: self.watch_files(),
            calls: (self.files / 64).clamp(8, 256),
            readers: self.part(256 * MIB, 8).max(2),
            body_bytes: self.part(32, 128 * MIB),
            listed_bytes: self.part(64, 128 * MIB),
            unsent_bytes: self.part(16, 256 * MIB),
        }
    }

    /// How many segments the log keeps open. Connections come first, because the log can reopen a segment at any time.
    pub(crate) fn segment_files(&self) -> usize {
        let connections = self.kafka().connections + self.http().connections + self.watch_files();
        let left = self.files.saturating_sub(connections + OTHER_FILES.min(self.files * 3 / 16));

        left.min(self.files / 8).min(SEGMENT_FILES_MAX)
    }

    /// See [`raft_net::NodeBuilder::queue_bytes`].
    pub(crate) fn node_queue_bytes(&self) -> usize {
        self.part(32, 64 * MIB)
    }

    /// The same options with a cache that fits. A busy broker always fills the cache, and the heap can take twice as much. So
    /// a large cache needs the setting: a detected size may be that of a laptop, or of a machine with several brokers.
    pub(crate) fn log(&self, options: raft_wal::Options) -> raft_wal::Options {
        let is_large = self.memory.source == Source::Setting && self.memory.bytes >= LARGE_CACHE_FROM_BYTES;
        let tail_cache_bytes = if is_large {
            self.memory.bytes / 8
        } else {
            options.tail_cache_bytes.min(self.part(32, usize::MAX) as u64)
        };

        raft_wal::Options { tail_cache_bytes, ..options }
    }

    /// The most keys in the cleaner's offset map. A hash table can only be halved.
    pub(crate) fn cleaner_keys(&self) -> usize {
        const FULL_BYTES: usize = 100 * MIB;
        Tuning::default().map_keys / FULL_BYTES.div_ceil(self.part(32, FULL_BYTES)).next_power_of_two()
    }

    /// The size of an object in the bucket. Two are in memory at a time.
    pub(crate) fn object_bytes(&self) -> usize {
        self.part(64, 32 * MIB)
    }

    /// The size of the cache for reads from the bucket.
    pub(crate) fn chunk_cache_bytes(&self) -> usize {
        self.part(32, 128 * MIB)
    }

    /// The memory for the delayed records of share groups, in all replicas.
    pub(crate) fn delay_bytes(&self) -> u64 {
        self.part(4, usize::MAX) as u64
    }

    /// Logs what counts.
    pub(crate) fn announce(&self) {
        let (Memory { bytes, source }, available) = (self.memory, Memory::detect());
        tracing::info!(
            memory_mib = bytes >> 20,
            memory_from = %source,
            open_files = self.files,
            kafka_connections = self.kafka().connections,
            http_connections = self.http().connections,
            "serve: limits"
        );
        if bytes.max(memory::MIN_BYTES) > available.bytes {
            tracing::warn!(
                "this broker is sized for {} MiB of memory, but {} is {} MiB, so the broker may be killed under load",
                bytes.max(memory::MIN_BYTES) >> 20,
                available.source,
                available.bytes >> 20
            );
        }
    }

    pub(crate) fn add_metrics(&self, page: &mut MetricsText) {
        page.gauge(
            "flotilla_memory_limit_bytes",
            "Memory from which this broker sizes its pools: the `memory` setting, or else the cgroup's limit or the \
             machine's memory.",
            self.memory.bytes,
        );
    }

    /// What the status says if this process has `resident` bytes. Partitions and groups take what they need, beside the pools.
    pub(crate) fn notice(&self, resident: u64) -> Option<String> {
        (resident >= self.memory.bytes / 100 * WARNING_PERCENT).then(|| {
            let (used, limit) = (resident >> 20, self.memory.bytes >> 20);
            format!(
                "uses {used} MiB of its {limit} MiB of memory ({}): give the broker more memory, or add brokers",
                self.memory.source
            )
        })
    }

    /// The memory divided by `divisor`, but at most `full`.
    fn part(&self, divisor: usize, full: usize) -> usize {
        let memory = self.memory.bytes.max(memory::MIN_BYTES);
        usize::try_from(memory / divisor as u64).unwrap_or(usize::MAX).min(full)
    }

    fn http_files(&self) -> usize {
        self.files / 6
    }

    fn watch_files(&self) -> usize {
        self.files / 16
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn capacity(mib: u64, files: u64) -> Capacity {
        Capacity::new(Memory { bytes: mib << 20, source: Source::Cgroup }, files)
    }

    /// The bytes of all pools.
    fn pools(capacity: &Capacity) -> usize {
        let (kafka, http) = (capacity.kafka(), capacity.http());
        let sessions =
            kafka.all_fetch_session_bytes + kafka.all_share_session_bytes + kafka.all_redirect_bytes;
        let port =
            kafka.all_in_flight_bytes + kafka.all_fetched_bytes + 3 * kafka.all_listed_bytes + sessions;
        let node =
            3 * capacity.node_queue_bytes() + capacity.log(Default::default()).tail_cache_bytes as usize;
        port + http.body_bytes + http.listed_bytes + http.unsent_bytes + node + 29 * capacity.cleaner_keys()
    }

    #[test]
    fn a_large_machine_has_the_full_sizes() {
        let large = capacity(16 << 10, 65_536);
        assert_eq!(
            Limits { connections: 65_536, decompressions: usize::MAX, ..large.kafka() },
            Limits::default()
        );
        assert_eq!(large.log(Default::default()), raft_wal::Options::default());
        assert_eq!((large.node_queue_bytes(), large.cleaner_keys()), (64 * MIB, Tuning::default().map_keys));
        assert_eq!((large.http().body_bytes, large.http().unsent_bytes), (128 * MIB, 256 * MIB));
    }

    #[test]
    fn the_pools_take_at_most_three_fifths_of_any_memory_and_the_largest_batch_fits() {
        for mib in [245, 256, 300, 512, 1000, 2048, 3200, 8192, 1 << 20] {
            let capacity = capacity(mib, 20_000);
            assert!(pools(&capacity) <= mib as usize * MIB * 3 / 5, "{mib} MiB: {}", pools(&capacity));
            assert!(capacity.kafka().max_request_bytes > broker_core::record::MAX_BATCH_BYTES);
        }
        assert_eq!(capacity(1, 20_000).kafka(), capacity(200, 20_000).kafka());
    }

    #[test]
    fn the_cache_of_the_log_gets_an_eighth_of_a_large_memory_setting() {
        let cache_mib = |mib: u64, source| {
            let capacity = Capacity::new(Memory { bytes: mib << 20, source }, 20_000);
            assert!(pools(&capacity) <= mib as usize * MIB * 3 / 5, "{mib} MiB: {}", pools(&capacity));
            capacity.log(Default::default()).tail_cache_bytes >> 20
        };

        assert_eq!(
            [512, 8191, 8192, 16_384].map(|mib| cache_mib(mib, Source::Setting)),
            [16, 64, 1024, 2048]
        );
        assert_eq!([Source::Machine, Source::Cgroup].map(|source| cache_mib(16_384, source)), [64, 64]);
    }

    #[test]
    fn the_log_keeps_as_many_segments_open_as_the_connections_leave() {
        let segments = |mib, files| capacity(mib, files).segment_files();

        assert_eq!(
            [1024, 20_000, 65_536, 131_072].map(|files| segments(8192, files)),
            [128, 1_536, 1_536, 16_384]
        );
        assert_eq!(segments(2048, 65_536), 8_192);
    }

    #[test]
    fn connections_follow_the_open_files_and_the_memory() {
        let connections =
            |mib, files| (capacity(mib, files).kafka().connections, capacity(mib, files).http().connections);
        assert_eq!(connections(8192, 1024), (470, 170));
        assert_eq!(connections(8192, 20_000), (12_857, 3_333));
        assert_eq!(connections(8192, 65_536), (47_958, 10_922));
        assert_eq!(connections(8192, u64::MAX), (65_536, 16_384));
        assert_eq!(connections(512, 65_536), (4_096, 1_024));
        assert_eq!(connections(8192, 0), (1, 16));
    }

    #[test]
    fn the_status_warns_from_four_fifths_of_the_memory_on() {
        let notice = |mib: u64| capacity(512, 1024).notice(mib << 20);
        assert_eq!(notice(400), None);
        assert!(
            notice(420).unwrap().starts_with("uses 420 MiB of its 512 MiB of memory (the cgroup's limit)")
        );
    }
}
