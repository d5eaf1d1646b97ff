//! Entry points for the fuzz targets in `broker/fuzz`. The tests below call them with random bytes.

pub use crate::group::fuzz::groups;
pub use crate::transaction::fuzz::transactions;

#[cfg(test)]
mod tests {
    use broker_core::testing::edits::steps;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(2_000) })]

        #[test]
        fn the_log_and_the_snapshot_of_groups_can_hold_anything(steps in steps()) {
            super::groups(&steps);
        }

        #[test]
        fn the_log_the_snapshot_and_the_calls_of_transactions_can_hold_anything(steps in steps()) {
            super::transactions(&steps);
        }
    }
}
