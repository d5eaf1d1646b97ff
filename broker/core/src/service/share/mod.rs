//! Share groups (KIP-932): the members of a group share each partition, and acknowledge its records one by one.

mod progress;

pub use progress::{SHARE_PROGRESS_TAG, ShareProgress};
