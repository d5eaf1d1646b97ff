//! Sends anything in place of the messages of a login.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| broker_kafka::testing::fuzz::login(input));
