//! Reads an object of the bucket, as a consumer and as a restore.
#![no_main]

use broker_bucket::testing::{fixture, fuzz_object};

libfuzzer_sys::fuzz_target!(|edits: &[u8]| {
    let mut bytes = fixture().0;
    broker_core::testing::edits::edited(&mut bytes, edits);
    fuzz_object(bytes);
});
