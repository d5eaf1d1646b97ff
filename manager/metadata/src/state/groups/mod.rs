//! Share groups (KIP-932), and the configs of groups of any kind. From feature level 9 on.
//!
//! The leader of every partition needs to know which share groups exist, and where each begins to read. How far a group has
//! come is in the partition's own log, and its members are known only to its coordinator.

mod change;
mod configs;
mod share;
mod store;

pub use change::{GroupChange, GroupRefused, OffsetReset};
pub use configs::{GroupConfigs, GroupSettings};
pub(super) use share::Subscription;
pub use share::{ShareGroup, ShareStart, StartAt};
pub(super) use store::Groups;

pub use super::configs::AutoOffsetReset;

/// The longest name of a group, in bytes.
pub const MAX_GROUP_NAME_BYTES: usize = 255;

/// The most share groups that read one topic, below feature level 10.
pub(super) const MAX_READERS_BELOW_LEVEL_10: usize = 100;

pub(super) fn is_valid_name(name: &str) -> bool {
    (1..=MAX_GROUP_NAME_BYTES).contains(&name.len())
}
