//! Finds the batches at which a link would stop, for a dry run.

use bytes::{Buf, Bytes};

use super::state::LinkStop;
use crate::record::{Batches, DecodedBatch, MAGIC, MAX_BATCH_BYTES, Offset};

/// In all of Kafka's formats, an entry begins with an offset and a length, and has its format version at this position.
const MAGIC_AT: usize = 16;
const LENGTH_END: usize = 12;

/// What one response to a Fetch contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scanned {
    /// The offset to fetch next.
    pub next: Offset,
    /// The last batch that a link cannot copy, and the offset after that batch.
    pub blocker: Option<(LinkStop, Offset)>,
}

/// Checks each whole batch of a response to a Fetch at `from`. Unlike a link, it continues after a batch that cannot be copied.
pub fn scan(mut response: Bytes, from: Offset) -> Scanned {
    let mut scanned = Scanned { next: from, blocker: None };

    while let Some(&magic) = response.get(MAGIC_AT) {
        let mut head = &response[..];
        let at = Offset::new(head.get_i64());
        let size = LENGTH_END.saturating_add(head.get_u32() as usize);
        if size > response.len() {
            break;
        }

        let (end, stop) = match Batches::new(response.split_to(size)).next() {
            // An old entry has the offset of its last record.
            _ if magic as i8 != MAGIC => (at.plus(1), Some(LinkStop::OldFormat { at })),
            Some(Ok(batch)) if size > MAX_BATCH_BYTES => {
                (batch.end_offset(), Some(LinkStop::TooLarge { at }))
            }
            Some(Ok(batch)) => {
                let is_readable = batch.header().record_count == 0 || DecodedBatch::new(&batch).is_ok();
                (batch.end_offset(), (!is_readable).then_some(LinkStop::Unreadable { at }))
            }
            _ => (at.plus(1), Some(LinkStop::Unreadable { at })),
        };
        if end > scanned.next {
            scanned = Scanned { next: end, blocker: stop.map(|stop| (stop, end)).or(scanned.blocker) };
        }
    }
    scanned
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::builder::{NewRecord, Sequence, encode};
    use crate::record::{LeaderEpoch, patch};

    #[test]
    fn a_scan_continues_after_old_entries_and_ends_before_a_batch_that_is_cut_off() {
        let old =
            |offset: i64| [&offset.to_be_bytes()[..], &14i32.to_be_bytes(), &[0; 4], &[1], &[0; 9]].concat();
        let new = |offset| {
            let batch = encode(Sequence { producer: -1, epoch: -1, first: -1 }, &[NewRecord::of("a")]);
            patch(batch, Offset::new(offset), LeaderEpoch::default()).unwrap().to_vec()
        };
        let response = [old(0), new(1), old(4), new(5), new(6)[..30].to_vec()].concat();

        let blocker = Some((LinkStop::OldFormat { at: Offset::new(4) }, Offset::new(5)));
        assert_eq!(scan(response.into(), Offset::ZERO), Scanned { next: Offset::new(6), blocker });
    }
}
