//! Fuzzes the filter for records. The first line is the filter, and the rest a record's key, value and header.
#![no_main]

use libfuzzer_sys::fuzz_target;
use thalweg_filter::{Filter, Verdict, is_plain_key};
use thalweg_types::batch::Header;

fuzz_target!(|data: &[u8]| {
    let mut parts = data.splitn(2, |byte| *byte == b'\n');
    let (typed, record) = (String::from_utf8_lossy(parts.next().unwrap_or_default()), parts.next());
    let headers = || [Header { key: b"h", value: record }].into_iter();
    if let Ok(filter) = typed.parse::<Filter>() {
        let verdict = filter.judge((record, record), None, headers);
        if let Some(early) = filter.judge_before_decoding((record, record), headers) {
            assert_eq!(
                early == Verdict::Miss,
                verdict == Verdict::Miss,
                "schemas that are not needed change nothing"
            );
        }
        if let Some(wanted) = filter.only_key()
            && record.is_none_or(|key| key != wanted && is_plain_key(key, headers()))
        {
            assert_eq!(verdict, Verdict::Miss, "a shared read may skip the other keys");
        }
    } else {
        assert!(Filter::strict(&typed).is_err(), "each strict filter is a filter");
    }
    if let Ok(filter) = format!("text:{typed}").parse::<Filter>()
        && !typed.contains(" AND ")
        && !typed.contains(" OR ")
        && !typed.trim_start().starts_with('"')
    {
        let verdict = filter.judge((None, Some(typed.as_bytes())), None, std::iter::empty);
        assert_eq!(verdict, Verdict::Match, "a text is found in itself");
    }
});
