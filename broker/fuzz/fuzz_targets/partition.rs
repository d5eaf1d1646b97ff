//! Applies the log and the snapshots of a partition.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| broker_core::testing::fuzz::partition(input));
