//! Consumer groups and share groups, in one form for all three types.
//!
//! - `describe`: the state and the members of a group. `list`: all groups, with their lag.
//! - `committed`: reads and writes a group's offsets. [`share`] has the requests of share groups.
//! - `positions`: the same with leader epochs, metadata and the errors of single partitions.
//! - `queue_state`: reads and installs which jobs a share group has settled.
//! - `lag`: how far a group is behind. `reset`: lets it continue elsewhere.
//! - [`configs`]: its configs. `membership`: joins a group of the classic protocol.

mod committed;
pub mod configs;
mod describe;
mod lag;
mod list;
mod membership;
mod positions;
mod queue_state;
mod recent_states;
mod reset;
pub mod share;

pub use committed::{Committed, GroupOffsets};
pub use describe::{GroupView, MemberView};
pub use lag::{GroupLag, PartitionLag, TopicLag};
pub use list::{Gap, GroupList, GroupSummary};
pub use membership::{Membership, Standing};
pub use positions::{Position, Positions};
pub use queue_state::ReportedState;
pub(crate) use recent_states::RecentStates;
pub use reset::{Move, Reset, ResetError};
