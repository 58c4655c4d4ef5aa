//! Fuzzes the filter for records. The first line is the filter, and the rest a record's key and value.
#![no_main]

use libfuzzer_sys::fuzz_target;
use thalweg_filter::Filter;

fuzz_target!(|data: &[u8]| {
    let mut parts = data.splitn(2, |byte| *byte == b'\n');
    let (typed, record) = (String::from_utf8_lossy(parts.next().unwrap_or_default()), parts.next());
    if let Ok(filter) = typed.parse::<Filter>() {
        filter.matches(record, record, std::iter::empty);
    }
    if let Ok(filter) = format!("text:{typed}").parse::<Filter>()
        && !typed.contains(" AND ")
    {
        assert!(filter.matches(None, Some(typed.as_bytes()), std::iter::empty), "a text is found in itself");
    }
});
