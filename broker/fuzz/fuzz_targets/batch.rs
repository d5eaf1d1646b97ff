//! Checks and reads a record batch.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| broker_core::testing::fuzz::batch(input));
