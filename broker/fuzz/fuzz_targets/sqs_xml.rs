//! Writes any text into a response of SQS's older protocol.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| broker_gateway_sqs::fuzz::sqs_xml(input));
