//! Applies the log and the snapshots of a coordinator of groups.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| broker_coordinators::fuzz::groups(input));
