//! What an operator can choose.

use core::time::Duration;

/// How long offsets are kept after the last member of their group has left. Kafka's default. Old clients may choose less.
pub const RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);

/// The shortest time that a group waits for a member.
const REBALANCE_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// Limits and times of a coordinator. All limits are inclusive. Those of a whole coordinator apply to each protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// How long a group without members waits for more of them after the first one has joined. Each new member makes it
    /// wait this long again, but no longer than the rebalance timeout. Zero starts each group at once, and then
    /// rebalances for each further member.
    pub initial_rebalance_delay: Duration,
    /// The shortest session timeout that a member may ask for.
    pub session_timeout_min: Duration,
    /// The longest session timeout that a member may ask for.
    pub session_timeout_max: Duration,
    /// The longest time that a group waits for a member when it rebalances. If a member asks for more, it gets this.
    pub rebalance_timeout_max: Duration,
    /// Members of a group that subscribe with a pattern.
    pub patterns_max: usize,
    /// Members of a group.
    pub members_max: usize,
    /// What the members of one group tell each other, in bytes, and separately the size of their assignment.
    pub group_bytes_max: usize,
    /// Groups of one coordinator. Further ones get no members, but their offsets can still be committed.
    pub groups_max: usize,
    /// The members of all groups, in bytes of memory. Applies to one coordinator.
    pub memory_max: usize,
    /// Texts in one commit, in bytes.
    pub commit_bytes_max: usize,
}

impl Default for Settings {
    /// Kafka's defaults, where it has a limit at all. Only the wait for the first members is shorter; Kafka's is 3 seconds.
    fn default() -> Self {
        Self {
            initial_rebalance_delay: Duration::from_millis(200),
            session_timeout_min: Duration::from_secs(6),
            session_timeout_max: Duration::from_secs(30 * 60),
            rebalance_timeout_max: Duration::from_millis(i32::MAX as u64),
            patterns_max: 1_000,
            members_max: 10_000,
            group_bytes_max: 3 << 20,
            groups_max: 100_000,
            memory_max: 64 << 20,
            commit_bytes_max: 4 << 20,
        }
    }
}

impl Settings {
    /// For one person at a terminal: a consumer gets its partitions at once.
    pub fn dev() -> Self {
        Self { initial_rebalance_delay: Duration::ZERO, ..Self::default() }
    }

    /// How long a group waits for a member that asks for `requested`.
    pub(super) fn rebalance_timeout(&self, requested: Duration) -> Duration {
        requested.min(self.rebalance_timeout_max).max(REBALANCE_TIMEOUT_MIN)
    }
}
