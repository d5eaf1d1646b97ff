//! Sends anything in place of a form of SQS's older protocol.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| broker_gateway_sqs::fuzz::sqs_form(input));
