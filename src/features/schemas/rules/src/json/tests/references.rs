//! `$ref`, `$id` and their dynamic forms.

use super::{check, quoted, verdict};
use crate::Referenced;
use crate::data::Formats::Ignored;
use crate::json::{imports, parse};
use thalweg_proto::v1::SchemaReference;

const NUMBER: &str = r#"{"type": "number"}"#;
const STRING: &str = r#"{"type": "string"}"#;

fn named<'a>(name: &'a str, text: &'a str) -> Referenced<'a> {
    Referenced { name, text, ..Default::default() }
}

#[test]
fn references_follow_the_specification() {
    check(&[
        (
            "{'$id': 'http://x/a/root', 'items': {'$id': '../b/', 'items': {'$ref': 'v'}},
              '$defs': {'a': {'$id': 'v', 'const': 1}, 'b': {'$id': '/b/v', 'const': 2}}}",
            "[[2]]",
            "[[1]]",
        ),
        ("{'$ref': 'urn:a:b#n', 'default': {'$id': 'urn:a:b'}, '$defs': {'a': {'$id': 'urn:a:b', 'not': {'$anchor': 'n', 'const': 1}}}}", "1", "2"),
        ("{'$ref': 'https://json-schema.org/draft/2020-12/schema'}", "{'items': {}}", "{'items': {'type': 1}}"),
        (
            "{LATEST, '$ref': 'list', '$defs': {'own': {'$dynamicAnchor': 'T', 'type': 'number'},
              'list': {'$id': 'list', 'items': {'$dynamicRef': '#T'}, '$defs': {'any': {'$dynamicAnchor': 'T'}}}}}",
            "[1]",
            "['a']",
        ),
        (
            "{'$recursiveAnchor': true, 'maxItems': 1, 'allOf': [{'$id': 't', '$recursiveAnchor': true, 'items': {'$recursiveRef': '#'}}]}",
            "[[1]]",
            "[[1, 2]]",
        ),
    ]);
}

#[test]
fn ids_that_break_the_specification_do_no_harm() {
    check(&[
        (
            "{'$id': 'my order', 'items': {'$id': '/items', 'not': {'$ref': '#/$defs/A<B>'}}, '$defs': {'A<B>': {'const': 1}}}",
            "[2]",
            "[1]",
        ),
        ("{'items': {'$ref': 'urn:a:B'}, '$defs': {'b': {'id': 'urn:a:B', 'const': 1}}}", "[1]", "[2]"),
    ]);
}

#[test]
fn addresses_that_end_alike_stay_apart() {
    let schema = "{'$id': 'http://x/order/v1.json', 'items': [{'$ref': '../customer/v1.json'}]}";
    assert!(verdict(schema, &[named("http://x/customer/v1.json", STRING)], Ignored, "[[]]").is_err());
    for other in ["./net/a.json", "../a.json"] {
        let schema = format!("{{'items': [{{'$ref': 'a.json'}}, {{'$ref': '{other}'}}]}}");
        assert_eq!(
            verdict(&schema, &[named(other, STRING), named("a.json", NUMBER)], Ignored, "[1, 'a']"),
            Ok(())
        );
    }
}

#[test]
fn each_document_has_its_own_names() {
    let references = [SchemaReference { name: "id.json".into(), subject: "net/id".into(), version: 1 }];
    let referenced = [
        named("id.json", NUMBER),
        Referenced { references: &references, ..named("net/host.json", r#"{"$ref": "id.json"}"#) },
        Referenced { version: ("net/id", 1), ..named("id.json", STRING) },
    ];
    let schema = "{'items': [{'$ref': 'id.json'}, {'$ref': 'net/host.json'}]}";
    assert_eq!(verdict(schema, &referenced, Ignored, "[1, 'a']"), Ok(()));
}

#[test]
fn only_a_stored_schema_may_rely_on_the_last_segment() {
    let schema = "{'$ref': 'net/a.json'}";
    let referenced = [named("a.json", NUMBER)];
    let (_, forms) = parse(&quoted(schema), &referenced).unwrap();
    assert!(forms.broken_rule.unwrap().message.contains("net/a.json is not known"));
    assert_eq!(verdict(schema, &referenced, Ignored, "1"), Ok(()));
}

#[test]
fn only_other_documents_are_imports() {
    let schema = "{'$id': 'http://x/own', 'examples': [{'$ref': 'data'}], 'items': [{'$ref': 'own#/items/1'},
        {'$ref': 'a#/b'}, {'$id': 'inner/', 'not': {'$ref': 'a'}}, {'$ref': 'http://json-schema.org/draft-07/schema#'}]}";
    assert_eq!(Vec::from_iter(imports(&quoted(schema)).unwrap()), ["a", "http://x/inner/a"]);
}
