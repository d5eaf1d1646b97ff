//! Where a partition would start under another `retention.bytes`.

use super::partition::{PartitionRead, PartitionView};
use crate::record::Offset;

/// The last offset from which on a partition has at least `bytes`, or its log start if it has fewer. Reads nothing.
pub fn start_keeping(partition: &dyn PartitionRead, view: &PartitionView, bytes: u64) -> Offset {
    let (mut enough, mut last) = (view.log_start.as_i64(), view.high_watermark.as_i64());
    while enough < last {
        let middle = last - (last - enough) / 2;
        if partition.bytes_from(Offset::new(middle)) >= bytes {
            enough = middle;
        } else {
            last = middle - 1;
        }
    }
    Offset::new(enough)
}
