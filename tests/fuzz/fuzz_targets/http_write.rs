//! Fuzzes a write of the HTTP API. The first line is its query, and the rest its body.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let mut parts = data.splitn(2, |byte| *byte == b'\n');
    let (query, body) = (String::from_utf8_lossy(parts.next().unwrap_or_default()), parts.next().unwrap_or_default());
    thalweg_http::check_write(&query, body);
    for input in ["input=json", "input=values", "input=array", "copy_header=*"] {
        thalweg_http::check_write(input, body);
    }
    assert!(thalweg_http::check_write("", body), "any bytes are a value");
});
