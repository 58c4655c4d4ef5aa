//! Fuzzes the decoders of manifests, pages and bundles, behind their checksums.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| thalweg_object_store::decode_all(&bytes::Bytes::copy_from_slice(data)));
