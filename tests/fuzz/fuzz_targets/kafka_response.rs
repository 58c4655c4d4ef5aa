//! Fuzzes the decoders of the responses that a mirror gets from its source.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    thalweg_kafka::source::check_response(&bytes::Bytes::copy_from_slice(data));
});
