//! JSON Schema. In all texts, `'` stands for `"`.

mod changes;
mod references;
mod revisions;
mod values;

use super::Codec;
use crate::data::{Formats, Steps};
use crate::revision::Revision;
use crate::{Parsed, Referenced};
use thalweg_proto::v1::SchemaFormat;

const LATEST: &str = "'$schema': 'https://json-schema.org/draft/2020-12/schema'";

fn quoted(text: &str) -> String {
    text.replace("LATEST", LATEST).replace('\'', "\"")
}

fn parsed(schema: &str) -> Parsed {
    Parsed::new(SchemaFormat::Json, &quoted(schema), &[]).unwrap()
}

fn verdict(schema: &str, referenced: &[Referenced<'_>], formats: Formats, value: &str) -> Result<(), String> {
    let codec = Codec::of(&quoted(schema), referenced, Revision::Current).unwrap();
    codec
        .check(quoted(value).as_bytes(), formats, &mut Steps::at_most(500_000))
        .map_err(|fault| fault.to_string())
}

/// Each case has a schema that may be registered, a value that fits it, and one that does not.
#[track_caller]
fn check(cases: &[(&str, &str, &str)]) {
    for (schema, valid, invalid) in cases {
        assert!(parsed(schema).forms.broken_rule.is_none(), "{schema}");
        assert_eq!(verdict(schema, &[], Formats::Ignored, valid), Ok(()), "{schema}");
        let why = verdict(schema, &[], Formats::Ignored, invalid).expect_err(schema);
        assert!(!why.contains("not JSON"), "{why}");
    }
}

#[test]
fn likely_mistakes_get_a_warning() {
    for (schema, warning) in [
        ("{'name': {'type': 'string'}}", "accepts every value"),
        ("{'definitions': {'A': {'type': 'string'}}}", "accepts every value"),
        ("{'properties': {'a': {'typ': 'string'}}}", "accepts every value"),
        (
            "{'$schema': 'http://json-schema.org/draft-04/schema#', 'type': 'number', 'const': 1}",
            "'const' is ignored",
        ),
        ("{'items': {'$ref': '#', 'minItems': 1}}", "'minItems' beside '$ref' is ignored"),
        (r"{'pattern': '\\X'}", "means just X"),
        ("{'prefixItems': [false]}", "'prefixItems' counts here"),
        ("{'type': 'string', 'nullable': true}", "'nullable' is ignored"),
        ("{'type': 'null', '$defs': {'a': {'$ref': '#/b'}}}", "does not use: the $ref #/b leads nowhere"),
    ] {
        let warnings = parsed(schema).forms.warnings;
        assert!(warnings.len() == 1 && warnings[0].contains(&quoted(warning)), "{schema}: {warnings:?}");
    }
    assert_eq!(parsed("{'items': {'$ref': '#', 'title': 'a'}, '$defs': {}}").forms.warnings, [""; 0]);
}

#[test]
fn a_faulty_pattern_is_refused_in_a_new_schema_and_affects_only_its_field_in_a_stored_one() {
    let schema = "{'properties': {'a': {'pattern': '('}}}";
    assert!(parsed(schema).forms.broken_rule.unwrap().message.contains("the pattern ( is not valid"));
    assert_eq!(verdict(schema, &[], Formats::Ignored, "{'b': ''}"), Ok(()));
    assert!(
        verdict(schema, &[], Formats::Ignored, "{'a': ''}").unwrap_err().contains("field a: the pattern")
    );
}

#[test]
fn the_normal_form_keeps_all_digits() {
    let schema = "{'z': 0, 'z': 1.50, // a\r 'enum': [1e2, -0, 12345678901234567890123, 0.10000000000000000001, 1e-400]}";
    let normal = "{'enum':[100.0,-0.0,12345678901234567890123,0.10000000000000000001,1e-400],'z':1.5}";
    assert_eq!(parsed(schema).forms.normal, quoted(normal));
}
