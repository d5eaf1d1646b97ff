//! What a feature adds to the snapshot of a partition.

use std::ops::Range;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::record::Offset;

/// The replicated state of one feature. A partition has none until that feature's first command.
pub(crate) trait Section: Serialize + DeserializeOwned {
    /// Names it in a snapshot. If its encoding changes, it gets a new tag.
    const TAG: u8;

    /// Whether a partition with these offsets can have this state.
    fn fits(&self, offsets: &Range<Offset>) -> bool;
}
