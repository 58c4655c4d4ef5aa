//! Fuzzes the messages of PLAIN, OAUTHBEARER and SCRAM. The first line is a client's first message, and the rest its
//! second.
#![no_main]

use libfuzzer_sys::fuzz_target;
use thalweg_kafka::check_sasl;

fuzz_target!(|data: &[u8]| {
    let text = String::from_utf8_lossy(data);
    let (first, second) = text.split_once('\n').unwrap_or((&text, ""));
    if check_sasl(first, second) {
        assert!(second.contains(&"0".repeat(32)), "the final message has the server's nonce");
    }
});
