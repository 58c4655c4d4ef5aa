//! Fuzzes the parser of dead letters. Each line is a header: one byte that chooses its name, and its value.
#![no_main]

#[allow(dead_code, reason = "only the parser is fuzzed")]
#[path = "../../../src/features/queues/server/src/letter.rs"]
mod letter;

use libfuzzer_sys::fuzz_target;
use thalweg_types::queue::DEAD_LETTER_HEADER;
use thalweg_proto::v1;

const NAMES: [&str; 7] = ["topic", "group", "partition", "offset", "topic-id", "checksum", "omitted"];

fn header(line: &[u8]) -> Option<v1::Header> {
    let (choice, value) = line.split_first()?;
    let Some(name) = NAMES.get(usize::from(choice % 8)) else { return Some(v1::Header::new(value, None)) };
    let key = format!("{DEAD_LETTER_HEADER}{name}");
    Some(v1::Header::new(key.as_bytes(), Some(value.to_vec().into())))
}

fuzz_target!(|data: &[u8]| {
    let headers = data.split(|byte| *byte == b'\n').filter_map(header).collect();
    if let Some(letter) = letter::Letter::parse(v1::Record { headers, ..Default::default() }, "q") {
        assert!(letter.offset.is_none() || letter.partition.is_some());
    }
});
