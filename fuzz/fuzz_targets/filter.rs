//! Fuzzes the filter for records. The first line is the filter, and the rest a record's key and value.
#![no_main]

use libfuzzer_sys::fuzz_target;
use thalweg_filter::{Filter, Verdict};

fuzz_target!(|data: &[u8]| {
    let mut parts = data.splitn(2, |byte| *byte == b'\n');
    let (typed, record) = (String::from_utf8_lossy(parts.next().unwrap_or_default()), parts.next());
    if let Ok(filter) = typed.parse::<Filter>() {
        filter.judge((record, record), None, std::iter::empty);
    }
    if let Ok(filter) = format!("text:{typed}").parse::<Filter>()
        && !typed.contains(" AND ")
    {
        let verdict = filter.judge((None, Some(typed.as_bytes())), None, std::iter::empty);
        assert_eq!(verdict, Verdict::Match, "a text is found in itself");
    }
});
