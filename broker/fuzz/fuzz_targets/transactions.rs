//! Applies the log and the snapshots of a transaction coordinator, and decodes its calls.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| broker_coordinators::fuzz::transactions(input));
