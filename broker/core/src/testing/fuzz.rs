//! Entry points for the fuzz targets in `broker/fuzz`. The tests below call them with random bytes.
//!
//! All lengths and CRCs are right, except where they are what is tested.

pub use crate::partition::fuzz::partition;
pub use crate::record::fuzz::{batch, rewrite};

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use crate::testing::edits::{edits, steps};

    // If one fails, it prints the bytes. Call the function with them in a test that tells the story.
    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(2_000) })]

        #[test]
        fn the_cleaner_can_meet_any_batch(choices in any::<[u8; 3]>(), edits in edits()) {
            super::rewrite(&[&choices, &edits[..]].concat());
        }

        #[test]
        fn a_batch_can_hold_anything(which in any::<u8>(), edits in edits()) {
            super::batch(&[&[which], &edits[..]].concat());
        }

        #[test]
        fn the_log_and_the_snapshot_of_a_partition_can_hold_anything(steps in steps()) {
            super::partition(&steps);
        }
    }
}
