//! The check of values, and its messages.

use super::{check, quoted, verdict};
use crate::data::Formats::{Checked, Ignored};

#[test]
fn numbers_are_compared_with_all_their_digits() {
    check(&[
        ("{'maximum': 9007199254740992}", "9007199254740992.0", "9007199254740993"),
        ("{'exclusiveMinimum': 0}", "1e-400", "-0.0"),
        ("{'minimum': -0.1}", "-1e-1", "-0.10000000000000000001"),
        ("{'type': 'integer'}", "1e400", "1.00000000000000000001"),
        (
            "{'const': [12345678901234567890123]}",
            "[1.2345678901234567890123e22]",
            "[12345678901234567890124]",
        ),
        ("{'multipleOf': 0.05}", "19.95", "19.99"),
        ("{'multipleOf': 1024}", "1e999999999", "1e9"),
        ("{'multipleOf': 3}", "0", "1e999999999"),
        (
            "{'uniqueItems': true}",
            "[1e30, 1000000000000000000000000000001]",
            "[{'a': 1, 'b': 2}, {'b': 2, 'a': 1.0}]",
        ),
    ]);
}

#[test]
fn a_schema_validates_although_its_metaschema_refuses_it() {
    check(&[
        ("{'description': null, 'examples': {}, 'type': ['null', 'null']}", "null", "1"),
        (
            "{'$schema': 'http://json-schema.org/draft-04/schema', 'required': [], 'type': 'object'}",
            "{}",
            "1",
        ),
        ("{'minimum': 1, 'exclusiveMinimum': true}", "2", "1"),
        ("{LATEST, 'items': [true], 'additionalItems': false}", "[1]", "[1, 2]"),
    ]);
}

#[test]
fn each_keyword_counts() {
    check(&[
        ("{'prefixItems': [{'type': 'number'}], 'items': false}", "[1]", "['north']"),
        ("{'additionalItems': false, 'maxItems': 1}", "[1]", "[1, 2]"),
        ("{'maxLength': 1}", "'😀'", "'ab'"),
        ("{'oneOf': [{'minimum': 1}, {'maximum': 2}]}", "3", "2"),
        ("{'if': {'minimum': 1}, 'then': {'const': 2}, 'else': {'not': {'const': 0}}}", "2", "0"),
        ("{'contains': {'const': 1}, 'maxContains': 1}", "[1, 2]", "[1, 1]"),
        ("{'propertyNames': {'maxLength': 1}}", "{'a': 1}", "{'ab': 1}"),
        ("{'dependencies': {'a': ['b']}}", "{'b': 1}", "{'a': 1}"),
        ("{'dependentSchemas': {'a': false}}", "{'b': 1}", "{'a': 1}"),
        ("{'patternProperties': {'^x': true}, 'additionalProperties': false}", "{'xa': 1}", "{'ax': 1}"),
        ("{'contains': {'const': 1}, 'prefixItems': [true], 'unevaluatedItems': false}", "[2, 1]", "[1, 2]"),
        (
            "{'anyOf': [true, {'properties': {'a': true, 'b': false}}], 'properties': {'b': true}, 'unevaluatedProperties': false}",
            "{'a': 1}",
            "{'a': 1, 'b': 1}",
        ),
    ]);
}

#[test]
fn an_error_names_the_field_in_the_branch_that_the_writer_has_meant() {
    let schema = "{'properties': {'pet': {'anyOf': [{'type': 'null'}, {'$ref': '#/$defs/pet'}]}, 'pay': {'anyOf': [
        {'required': ['iban'], 'properties': {'iban': {'type': 'string'}}},
        {'required': ['card', 'year'], 'properties': {'card': {'type': 'string'}, 'year': {'minimum': 2000}}}]}},
      '$defs': {'pet': {'oneOf': [
        {'type': 'object', 'properties': {'kind': {'const': 'cat'}, 'home': {'required': ['room']}}},
        {'type': 'object', 'required': ['size'], 'properties': {'kind': {'enum': ['dog']}, 'size': {'type': 'integer'}}}]}}}";
    for (value, why) in [
        (
            "{'pet': {'kind': 'dog', 'home': {}, 'size': 1.5}}",
            "pet.size: expected integer, but it is of the type number",
        ),
        ("{'pet': {'kind': 'dog'}}", "pet.size: it is missing"),
        ("{'pet': {'kind': 'cat', 'size': 1, 'home': {}}}", "pet.home.room: it is missing"),
        ("{'pet': {'kind': 'cow'}}", "pet.kind: expected one of 'cat', 'dog'"),
        ("{'pet': 'cat'}", "pet: expected null or object, but it is of the type string"),
        ("{'pay': {'card': '1'}}", "pay.year: it is missing"),
        ("{'pay': {'card': '1', 'year': 27}}", "pay.year: it must be at least 2000"),
    ] {
        assert_eq!(verdict(schema, &[], Ignored, value), Err(format!("field {}", quoted(why))));
    }
}

#[test]
fn formats_are_checked_on_request() {
    for (format, valid, invalid) in [
        ("date-time", "'2024-02-29T12:00:00+01:00'", "'2026-02-29T12:00:00Z'"),
        ("email", "'ana@example.com'", "'ana'"),
        ("idn-email", "'zoë@bücher.example'", "'@bücher.example'"),
        ("iri", "'https://bücher.example/ü'", "'/ü'"),
        ("uri-template", "'/orders{/id}{?a,b*}'", "'/orders/{id'"),
        ("uuid", "7", "'7'"),
        ("regex", "'(?<!a)'", "'('"),
    ] {
        let schema = format!("{{'format': '{format}'}}");
        assert_eq!(verdict(&schema, &[], Ignored, invalid), Ok(()));
        assert_eq!(verdict(&schema, &[], Checked, valid), Ok(()));
        assert_eq!(
            verdict(&schema, &[], Checked, invalid),
            Err(format!("it does not have the format {format}"))
        );
    }
    assert_eq!(verdict("{'format': 'colour'}", &[], Checked, "''"), Ok(()));
}

#[test]
fn a_limit_refuses_the_value_also_within_not() {
    let text = format!("'{}!'", "a".repeat(50));
    let refused = verdict("{'not': {'pattern': '^(?=a)(a+)+$'}}", &[], Ignored, &text);
    assert!(refused.unwrap_err().contains("too many steps"));
    assert!(
        verdict("{'multipleOf': 7}", &[], Ignored, &"1".repeat(100_000)).unwrap_err().contains("too complex")
    );
}

/// A limit on the returns to earlier choices would stop neither: the first has one for each character, and each string of
/// the second is below any useful limit.
#[test]
fn the_limit_counts_what_look_arounds_read_and_all_strings_together() {
    let long = format!("['{}']", "a".repeat(20_000));
    let many = serde_json::json!(vec!["a".repeat(14); 1_000]).to_string();
    for (pattern, value) in [("(?=.*x)", long), ("^(a+)+(?=b)|a$", many)] {
        let refused = verdict(&format!("{{'items': {{'pattern': '{pattern}'}}}}"), &[], Ignored, &value);
        assert!(refused.unwrap_err().contains("too many steps"));
    }
}

#[test]
fn long_lists_and_trees_of_unions_take_few_steps() {
    let lists = serde_json::Value::from_iter((0..20_000).map(|number| [number]));
    assert_eq!(verdict("{'uniqueItems': true}", &[], Ignored, &lists.to_string()), Ok(()));
    let branch = |name| format!("{{'properties': {{'arg': {{'$ref': '#'}}, 'op': {{'const': '{name}'}}}}}}");
    let schema = format!("{{'oneOf': [{}, {}]}}", branch("abs"), branch("neg"));
    let tree = "{'op': 'neg', 'arg': ".repeat(40) + "{'op': 'abs'}" + &"}".repeat(40);
    assert_eq!(verdict(&schema, &[], Ignored, &tree), Ok(()));
}
