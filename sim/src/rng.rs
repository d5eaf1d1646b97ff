//! Repeatable randomness, with one stream for each purpose: a draw for the network does not change when a process crashes.

pub use raft_net::simulation::Rng;
pub(crate) use raft_net::simulation::mix;

/// The purpose of a stream. Each purpose has its own numbers under the same seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    /// The sizes and times of the world, and its classes of faults.
    Plan,
    /// Latencies, and the frames that arrive late.
    Network,
    /// The faults: when, and on which node.
    Nemesis,
    /// The requests of clients.
    Workload,
    /// The order of events with the same time.
    Ties,
    /// The randomness of the processes themselves: boot numbers and election jitter.
    Process,
    /// What consumers and their coordinators do.
    Consumers,
    /// What operators want of the members of groups, and when they and the leaders look at them.
    Members,
    /// What happens to the brokers of a cluster whose managers move partitions, and when the managers look at them.
    Moves,
    /// The policy of compacted partitions, and what their cleaners and readers do.
    Cleaners,
    /// What transactional producers and their brokers do, and the fate of their messages.
    Transactions,
    /// When brokers take cuts and which leaders fail meanwhile, or what happens to a standby.
    Cuts,
    /// The configs of share groups, and what their workers, leaders and operator do.
    Shares,
    /// The latencies and losses of the disk of one host, from 0.
    Disk(u64),
    /// The latencies of the reads of one host, from 0.
    Reads(u64),
    /// The order in which a disk finishes the requests of one flush.
    Lanes,
    /// The sizes of objects, the faults of the store, and what uploaders and restores do.
    Uploaders,
    /// The delays of share groups, and the wall clocks of their leaders.
    Delays,
    /// Whether share groups store locks and are ordered, and how sessions end.
    Order,
    /// Which features of level 14 share groups use, and what their operator does with them.
    Holds,
    /// The deadlines and pauses of workers that behave like clients of SQS.
    Receipts,
    /// The rates and the limits on running jobs of share groups, and whether workers ask for followers.
    Limits,
}

impl From<Stream> for u64 {
    fn from(stream: Stream) -> u64 {
        match stream {
            Stream::Plan => 1,
            Stream::Network => 2,
            Stream::Nemesis => 3,
            Stream::Workload => 4,
            Stream::Ties => 5,
            Stream::Process => 6,
            Stream::Consumers => 9,
            Stream::Members => 8,
            Stream::Moves => 10,
            Stream::Cleaners => 11,
            Stream::Transactions => 12,
            Stream::Cuts => 13,
            Stream::Shares => 14,
            Stream::Disk(host) => 16 + host,
            Stream::Lanes => 15,
            Stream::Delays => 1 << 33,
            Stream::Order => 1 << 34,
            Stream::Holds => 1 << 35,
            Stream::Receipts => 1 << 36,
            Stream::Limits => 1 << 40,
            Stream::Uploaders => 1 << 34,
            Stream::Reads(host) => 1 << 32 | host,
        }
    }
}

/// A 64-bit hash of bytes, the same on every machine. It does not resist an attacker.
pub(crate) fn hash_bytes(start: u64, bytes: &[u8]) -> u64 {
    let mut hash = start ^ (bytes.len() as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let (words, rest) = bytes.as_chunks::<8>();
    for word in words {
        hash = fold(hash, u64::from_le_bytes(*word));
    }
    let mut last = [0; 8];
    last[..rest.len()].copy_from_slice(rest);
    mix(fold(hash, u64::from_le_bytes(last)))
}

/// Adds a number to a running hash.
pub(crate) fn fold(hash: u64, value: u64) -> u64 {
    let product = u128::from(hash ^ value ^ 0xa076_1d64_78bd_642f) * 0xe703_7ed1_a0b4_28db;
    (product as u64) ^ ((product >> 64) as u64) ^ value.rotate_left(29)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_repeats_each_stream_and_streams_differ() {
        let draw = |seed, stream| {
            let mut rng = Rng::new(seed, stream);
            [rng.any(), rng.any(), rng.any()]
        };
        assert_eq!(draw(7, Stream::Network), draw(7, Stream::Network));
        assert_ne!(draw(7, Stream::Network), draw(7, Stream::Nemesis));
        assert_ne!(draw(7, Stream::Network), draw(8, Stream::Network));
        assert_ne!(draw(7, Stream::Disk(0)), draw(7, Stream::Disk(1)));
    }

    #[test]
    fn hashes_differ_by_content_and_length() {
        assert_ne!(hash_bytes(0, b""), hash_bytes(0, b"\0"));
        assert_ne!(hash_bytes(0, b"abcdefgh"), hash_bytes(0, b"abcdefgi"));
        assert_eq!(hash_bytes(3, b"abcdefghi"), hash_bytes(3, b"abcdefghi"));
    }
}
