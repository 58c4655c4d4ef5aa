//! Schemas that releases up to 0.10 have stored.

use super::{Codec, quoted};
use crate::Referenced;
use crate::data::{Formats, Steps};
use crate::revision::Revision;

/// Whether the value fits in the first revision, and in the current one.
fn fits(schema: &str, value: &str) -> [bool; 2] {
    let tuple = [Referenced { name: "tuple", text: r#"{"prefixItems": [false]}"#, ..Default::default() }];
    [Revision::First, Revision::Current].map(|revision| {
        let codec = Codec::of(&quoted(schema), &tuple, revision).unwrap();
        codec.check(quoted(value).as_bytes(), Formats::Ignored, &mut Steps::default()).is_ok()
    })
}

#[test]
fn a_stored_schema_keeps_its_meaning_where_the_specification_does_not_decide() {
    for (schema, value) in [
        ("{'prefixItems': [false]}", "[1]"),
        ("{'unevaluatedProperties': false}", "{'a': 1}"),
        ("{'dependentRequired': {'a': ['b']}}", "{'a': 1}"),
        ("{'contains': {}, 'minContains': 2}", "[1]"),
        ("{'items': {'$recursiveRef': '#', 'type': 'null'}}", "[1]"),
        ("{'$schema': 'https://json-schema.org/draft/2020-12', 'prefixItems': [false]}", "[1]"),
        ("{'$schema': 'http://json-schema.org/draft-07/schema#', '$ref': 'tuple'}", "[1]"),
        (r"{'pattern': '\\<a\\>\\s\\W'}", "'a é'"),
        (r"{'pattern': '[\\p{Punct}]'}", "'¿'"),
        ("{'pattern': 'a++a'}", "'aa'"),
        ("{'pattern': 'a{ 2 }'}", "'aa'"),
        ("{'pattern': '[[:^alpha:]]'}", "'1'"),
    ] {
        assert_eq!(fits(schema, value), [true, false], "{schema}");
    }
}

#[test]
fn a_stored_schema_follows_the_specification() {
    for (schema, value) in [
        ("{LATEST, '$ref': 'tuple'}", "[1]"),
        ("{'$schema': 'http://json-schema.org/schema#', 'prefixItems': [false]}", "[1]"),
        ("{'type': 'array', 'items': {'$recursiveRef': '#'}}", "[1]"),
        ("{'multipleOf': 0.05}", "0.03"),
        ("{'pattern': '.'}", r"'\r'"),
    ] {
        assert_eq!(fits(schema, value), [false; 2], "{schema}");
    }
}

#[test]
fn a_record_can_have_127_levels() {
    let nested = |levels| format!("{}1{}", "[".repeat(levels), "]".repeat(levels));
    assert_eq!(fits("{}", &nested(127)), [true; 2]);
    assert_eq!(fits("{}", &nested(128)), [false; 2]);
}

#[test]
fn a_stored_pattern_still_takes_long_texts() {
    let text = format!(r"'{}\nax'", "a".repeat(20_000));
    for pattern in ["(?m)a.*x$", r"a.*\\Bx", r"\\p{L}+x"] {
        assert!(fits(&format!("{{'pattern': '{pattern}'}}"), &text)[0], "{pattern}");
    }
}
