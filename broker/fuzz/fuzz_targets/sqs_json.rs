//! Sends anything in place of the JSON of an SQS request.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| broker_gateway_sqs::fuzz::sqs_json(input));
