//! Copies small batches together before they are sent.
//!
//! One write to a socket takes at most 64 slices, so 1 MiB of one-record batches would need up to 240 system calls.

use bytes::Bytes;

/// A batch below this size is cheaper to copy than to send as a slice of its own.
const SMALL_BYTES: usize = 4 * 1024;
/// The largest size of a copy. Finding the last batch of a response parses all batches of the last copy.
const RUN_BYTES: usize = 32 * 1024;

/// Returns the same bytes in fewer slices. Neighbouring small batches are copied into one slice, and no batch is split.
pub fn join_small(batches: Vec<Bytes>) -> Vec<Bytes> {
    if batches.len() < 2 {
        return batches;
    }

    let mut runs = Vec::new();
    let mut rest = &batches[..];
    while let Some(first) = rest.first() {
        let mut bytes = 0;
        let small = rest.iter().take_while(|batch| {
            bytes += batch.len();
            batch.len() < SMALL_BYTES && bytes <= RUN_BYTES
        });

        let (run, later) = rest.split_at(small.count().max(1));
        runs.push(if run.len() == 1 { first.clone() } else { run.concat().into() });
        rest = later;
    }
    runs
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batches(sizes: &[usize]) -> Vec<Bytes> {
        sizes.iter().enumerate().map(|(nth, size)| vec![nth as u8; *size].into()).collect()
    }

    #[test]
    fn a_megabyte_of_small_batches_fits_into_one_write() {
        let batches = batches(&[128; 8_192]);
        let runs = join_small(batches.clone());

        assert_eq!(runs.len(), 32);
        assert!(runs.concat() == batches.concat());
    }

    #[test]
    fn large_batches_keep_their_order_and_are_not_copied() {
        let batches = batches(&[100, 200, 4_096, 300, 50_000, 4_095, 1]);
        let runs = join_small(batches.clone());

        assert_eq!(runs.iter().map(Bytes::len).collect::<Vec<_>>(), [300, 4_096, 300, 50_000, 4_096]);
        assert!(runs.concat() == batches.concat());
        assert_eq!(runs[3].as_ptr(), batches[4].as_ptr());
    }
}
