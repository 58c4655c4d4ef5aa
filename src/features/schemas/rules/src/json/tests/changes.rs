//! Compatibility.

use super::parsed;
use crate::compare::Budget;
use crate::meaning::ReaderIs;

fn reads(reader: &str, writer: &str) -> bool {
    parsed(reader).problems_reading(&parsed(writer)).unwrap().is_empty()
}

#[test]
fn annotations_are_compatible_also_beside_another_change() {
    let schema = "{LATEST, NOTE 'unevaluatedProperties': false, 'unevaluatedItems': {NOTE 'type': 'null'},
        'properties': {'a': {NOTE 'maxLength': 5}}, 'oneOf': [{NOTE 'properties': {'b': {NOTE 'const': 1}}}, {'minItems': 1}],
        'if': {NOTE 'required': ['a']}, 'then': {'properties': {'c': {NOTE '$ref': '#'}}}, 'contains': {NOTE 'minimum': 1}}";
    let bare = schema.replace("NOTE", "");
    let annotated =
        schema.replace("NOTE", "'description': 'd', 'format': 'date', 'default': 1, 'x-owner': {},");
    for changed in [annotated.replace("'maxLength'", "'minLength': 0, 'maxLength'"), annotated] {
        assert!(reads(&changed, &bare) && reads(&bare, &changed), "{changed}");
    }
}

#[test]
fn a_looser_schema_reads_a_stricter_one_and_not_the_reverse() {
    let with_base = "{LATEST, '$ref': '#/$defs/base', 'unevaluatedProperties': false, '$defs': {'base': {'properties': {X}}}}";
    for (schema, looser, stricter) in [
        ("{'maximum': X}", "9007199254740993", "9007199254740992"),
        ("{'multipleOf': X}", "1e-12", "1.000000000001"),
        ("{'enum': [X]}", "1.0, 1e30, 1000000000000000000000000000001", "1, 1e30"),
        ("{'properties': {X}, 'unevaluatedProperties': false}", "'a': {'type': 'string'}", ""),
        (with_base, "'a': {}", ""),
        (with_base, "'a': {'type': 'number'}", "'a': {'type': 'integer'}"),
        ("{'anyOf': [{'prefixItems': [X]}], 'unevaluatedItems': false}", "{}, {}", "{}"),
        (
            "{'properties': {'a': {}}, 'additionalProperties': false, 'patternProperties': {X}}",
            "",
            "'^(?!b)': false",
        ),
    ] {
        let looser = schema.replace('X', looser);
        let stricter = schema.replace('X', stricter);
        assert!(reads(&looser, &stricter) && !reads(&stricter, &looser), "{looser}");
    }
}

#[test]
fn another_scale_or_time_unit_is_a_misreading() {
    let schema =
        "{'properties': {'at': {'oneOf': [{'type': 'null'}, {'title': 'io.debezium.time.Timestamp'}]},
        'price': {'title': 'org.apache.kafka.connect.data.Decimal', 'connect.parameters': {'scale': '2'}}}}";
    let misread = |reader: &str, writer: &str| {
        let found = parsed(reader).misreadings(&parsed(writer), ReaderIs::Next, &mut Budget::default());
        Vec::from_iter(found.unwrap().into_iter().map(|one| one.description))
    };
    for (from, to, field) in [("'2'", "'4'", "price: "), (".Timestamp", ".MicroTimestamp", "at: ")] {
        let found = misread(&schema.replace(from, to), schema);
        assert!(found.len() == 1 && found[0].starts_with(field), "{found:?}");
    }
    let dates = ["{'title': 'io.debezium.time.Date'}", "{'title': 'org.apache.kafka.connect.data.Date'}"];
    assert!(misread(dates[0], dates[1]).is_empty());

    let field = |annotation: &str| format!("{{'properties': {{'v': {{{annotation}}}}}}}");
    for (writer, reader, example) in [
        ("'contentEncoding': 'base64'", "'contentEncoding': 'base16'", "one of the contentEncoding base16"),
        ("'connect.type': 'int64'", "'connect.type': 'int8'", "129 is read as -127"),
        ("'connect.type': 'float64'", "'connect.type': 'float32'", "16777217 is read as 16777216"),
        ("'connect.type': 'int64'", "'title': 'io.debezium.time.Timestamp'", "a plain 1000"),
    ] {
        let found = misread(&field(reader), &field(writer)).concat();
        assert!(found.starts_with("v: ") && found.contains(example), "{found}");
    }
    assert!(misread(&field("'connect.type': 'int64'"), &field("'connect.type': 'int32'")).is_empty());
}
