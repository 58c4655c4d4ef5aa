//! Fuzzes the scanner that overwrites the authority in HTTP/2 frames. Its result must not depend on how the bytes arrive.
#![no_main]

#[path = "../../../src/base/runtime/src/server/authority/scan.rs"]
mod scan;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let (mut whole, mut pieces) = (data.to_vec(), data.to_vec());
    scan::Scanner::default().scan(&mut whole);
    let mut scanner = scan::Scanner::default();
    pieces.chunks_mut(1).for_each(|byte| scanner.scan(byte));
    assert_eq!(whole, pieces);
});
