//! Decodes a request of a Kafka client.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| broker_kafka::testing::fuzz::request(input));
