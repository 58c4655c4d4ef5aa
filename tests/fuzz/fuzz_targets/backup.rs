//! Fuzzes the decoders of restore points, behind their checksums, and of the names of their objects.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| thalweg_backup_format::decode_all(&bytes::Bytes::copy_from_slice(data)));
