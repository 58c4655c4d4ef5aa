//! The three formats. Each test with a link is a fault that another registry has had.

use crate::{Parsed, Referenced};
use thalweg_proto::v1::SchemaFormat::{self, Avro, Json, Protobuf};

/// Parses a text in which `'` stands for `"`.
fn parse(format: SchemaFormat, text: &str) -> Result<Parsed, String> {
    let syntax = if format == Protobuf && !text.starts_with("syntax") { "syntax = 'proto3';" } else { "" };
    Parsed::new(format, &format!("{syntax}{text}").replace('\'', "\""), &[]).map_err(|error| error.message)
}

/// Checks that the reader can read the writer, or with `problem` that a reason has this text.
#[track_caller]
fn check(format: SchemaFormat, writer: &str, reader: &str, problem: &str) {
    let problems = parse(format, reader).unwrap().problems_reading(&parse(format, writer).unwrap()).unwrap();
    let is_right = if problem.is_empty() {
        problems.is_empty()
    } else {
        problems.iter().any(|one| one.contains(problem))
    };
    assert!(is_right, "{reader} reads {writer}: {problems:?}");
}

#[track_caller]
fn refused(format: SchemaFormat, text: &str, why: &str) {
    let error = parse(format, text).map(drop).unwrap_err();
    assert!(error.contains(why) && error.len() < 4_000, "{error}");
}

fn record(fields: &str) -> String {
    format!("{{'type': 'record', 'name': 'R', 'fields': [{fields}]}}")
}

/// <https://github.com/redpanda-data/redpanda/issues/16649>, <https://github.com/redpanda-data/redpanda/issues/4120>
#[test]
fn a_nullable_avro_field_needs_a_default() {
    check(
        Avro,
        &record(""),
        &record("{'name': 'a', 'type': ['null', 'int']}"),
        "a: the writer lacks this field",
    );
    check(Avro, &record(""), &record("{'name': 'a', 'type': ['null', 'int'], 'default': null}"), "");
    check(
        Avro,
        &record(""),
        &record("{'name': 'a', 'type': 'string', 'default': null}"),
        "default does not have its type",
    );
}

/// <https://github.com/Aiven-Open/karapace/issues/97>
#[test]
fn a_new_field_inside_an_avro_union_is_named() {
    let outer = |fields| {
        record(&format!(
            "{{'name': 'u', 'type': ['null', {{'type': 'record', 'name': 'I', 'fields': [{fields}]}}]}}"
        ))
    };
    check(Avro, &outer(""), &outer("{'name': 'b', 'type': 'int'}"), "u.b: the writer lacks this field");
}

/// <https://github.com/Apicurio/apicurio-registry/issues/2572>
#[test]
fn a_new_avro_symbol_needs_a_default_of_the_reader() {
    let of = |rest| format!("{{'type': 'enum', 'name': 'E', 'symbols': {rest}}}");
    check(Avro, &of("['A', 'B']"), &of("['A']"), "lacks the symbol B");
    check(Avro, &of("['A', 'B']"), &of("['A'], 'default': 'A'"), "");
}

#[test]
fn avro_follows_aliases_promotions_and_recursion() {
    let list = |name, aliases, kind| {
        format!(
            "{{'type': 'record', 'name': 'n.{name}', 'aliases': [{aliases}], 'fields': [{{'name': 'v', 'type': {kind}}}, {{'name': 'next', 'type': ['null', '{name}']}}]}}"
        )
    };
    let time = "{'type': 'long', 'logicalType': 'timestamp-millis'}";
    check(Avro, &list("Old", "", "'int'"), &list("New", "'Old'", time), "");
    check(
        Avro,
        &list("Old", "", "'int'"),
        &list("New", "'m.Old'", "'int'"),
        "record n.Old cannot be read as record n.New",
    );
    check(Avro, &list("Old", "", time), &list("Old", "", "'int'"), "v: long cannot be read as int");
    check(
        Avro,
        &record("{'name': 'a', 'type': 'bytes'}"),
        &record("{'name': 'b', 'aliases': ['a'], 'type': 'string'}"),
        "",
    );
}

#[test]
fn avro_is_printed_like_java_prints_it() {
    let text = "{'z': 1, 'aliases': ['o.P'], 'fields': [{'default': 'wrong', 'order': 'ascending', 'type': {'type': 'int'}, 'name': 'a'},
        {'name': 'b', 'type': {'size': 2, 'type': 'fixed', 'name': 'F', 'namespace': ''}}, {'name': 'c', 'type': 'n.R'}], 'name': 'n.R', 'type': 'record'}";
    let printed = "{'type':'record','name':'R','namespace':'n','fields':[{'name':'a','type':'int','default':'wrong'},\
        {'name':'b','type':{'type':'fixed','name':'F','namespace':'','size':2}},{'name':'c','type':'R'}],'z':1,'aliases':['o.P']}";
    assert_eq!(parse(Avro, text).unwrap().text(), printed.replace('\'', "\""));
}

#[test]
fn protobuf_is_compared_by_number() {
    for (writer, reader, problem) in [
        ("int32 a = 1; string b = 2;", "bool x = 1; bytes y = 2; M c = 3;", ""),
        ("int32 a = 1;", "sint32 a = 1;", "M.a: int32 cannot be read as sint32"),
        ("optional int32 a = 1;", "repeated int32 a = 1;", "M.a: the writer's number is optional"),
        ("map<string, int32> a = 1;", "map<string, int64> b = 1;", ""),
        ("map<string, int32> a = 1;", "map<string, string> a = 1;", "M.a.value"),
        ("int32 a = 1;", "oneof o { int32 a = 1; int32 b = 2; }", ""),
        (
            "int32 a = 1; int32 b = 2;",
            "oneof o { int32 a = 1; int32 b = 2; }",
            "M.o: this oneof joins the fields a and b",
        ),
        (
            "oneof o { int32 a = 1; int32 b = 2; }",
            "oneof o { int32 a = 1; }",
            "M.b: the reader's oneof o lacks",
        ),
        ("repeated int32 a = 1;", "int32 a = 1;", "M.a: the writer has a list"),
        ("message N {}", "", "M.N: the reader lacks this message"),
        ("message N { int32 a = 1; } N n = 1;", "message N { float a = 1; } N n = 1;", "M.N.a"),
    ] {
        check(Protobuf, &format!("message M {{ {writer} }}"), &format!("message M {{ {reader} }}"), problem);
    }
    check(Protobuf, "package a;", "package b;", "package");
    check(
        Protobuf,
        "syntax = 'proto2'; message M {}",
        "syntax = 'proto2'; message M { required int32 a = 1; }",
        "M.a",
    );
}

#[test]
fn a_protobuf_descriptor_is_the_same_after_it_was_printed() {
    let text = r#"syntax = "proto2"; package p;
        import "google/protobuf/descriptor.proto"; import public "confluent/meta.proto";
        option java_package = "a\"ü\n"; option optimize_for = CODE_SIZE;
        message M {
          option (confluent.message_meta) = { doc: "d" params: [{key: "b" value: "2"}] tags: ["x", "y"] };
          message First {} map<int32, E> by_id = 1; message Second { reserved 2, 5 to max; reserved "old"; }
          required bytes data = 2 [default = "\001\"z", json_name = "DATA", (weight) = -1.5];
          optional string text = 3 [default = "a\\b"]; optional double limit = 4 [default = -inf];
          repeated group Item = 5 { optional E kind = 1 [default = B]; }
          oneof choice { M next = 7; sint64 end = 6 [deprecated = true]; }
          repeated int32 numbers = 8 [packed = true]; extensions 100 to 199;
        }
        enum E { option allow_alias = true; B = 1; A = 0; ALSO_A = 0 [deprecated = true]; reserved -3 to -1; }
        extend google.protobuf.FieldOptions { optional float weight = 50000; }
        service S { rpc Call(stream M) returns (M.First) { option deprecated = true; } }"#;
    let parsed = Parsed::new(Protobuf, text, &[]).unwrap();
    let again = Parsed::new(Protobuf, &parsed.descriptor().unwrap(), &[]).unwrap();
    assert_eq!(again.descriptor(), parsed.descriptor(), "{}", again.text());
    assert_eq!(Parsed::new(Protobuf, &parsed.forms.normal, &[]).unwrap().forms.normal, again.forms.normal);
}

#[test]
fn a_json_reader_must_allow_all_that_the_writer_allows() {
    let closed = |properties| {
        format!("{{'type': 'object', 'additionalProperties': false, 'properties': {{{properties}}}}}")
    };
    check(Json, &closed(""), &closed("'a': {'type': 'string'}"), "");
    check(Json, &closed("'a': {}"), &closed(""), "a: the reader's object is closed");
    check(
        Json,
        &closed("'a': {'$ref': '#'}, 'b': {'type': 'number'}"),
        &closed("'a': {'$ref': '#'}, 'b': {'type': 'integer'}"),
        "b: the reader does not allow the type number",
    );
    for (writer, reader, problem) in [
        (
            "{'properties': {}}",
            "{'properties': {'a': {'type': 'string'}}}",
            "\"additionalProperties\": false",
        ),
        ("{'properties': {'a': {'type': 'string'}}}", "{'type': 'object'}", ""),
        ("{'type': 'object'}", "{'required': ['a']}", "a: only the reader requires"),
        ("{'type': ['null', 'integer']}", "{'anyOf': [{'type': 'number'}, {'const': null}]}", ""),
        ("{'type': 'number', 'minimum': 0}", "{'exclusiveMinimum': 0}", "minimum"),
        ("{'type': 'number', 'multipleOf': 0.3}", "{'multipleOf': 0.1}", ""),
        ("{'enum': [1, 2]}", "{'type': 'integer', 'enum': [2, 3]}", "the value 1"),
        ("{'items': {'maxLength': 5}}", "{'items': {'maxLength': 4}}", "[]: the reader's \"maxLength\""),
        (
            "{'if': {'required': ['a']}, 'then': {'required': ['b']}}",
            "{'if': {'required': ['a']}, 'then': {'required': ['c']}}",
            "\"if\"",
        ),
    ] {
        check(Json, writer, reader, problem);
        check(Json, reader, reader, "");
    }
}

#[test]
fn json_keeps_its_numbers_and_finds_its_references() {
    let text = "{ \"$ref\": \"https://example.com/money.json#/$defs/a%20b\", /* \" */ \"const\": [1.10, 12345678901234567890123, \"a // b\"] }";
    let referenced = [Referenced {
        name: "money.json",
        text: r#"{"$defs": {"a b": {"type": "string"}}}"#,
        ..Default::default()
    }];
    let parsed = Parsed::new(Json, text, &referenced).unwrap();
    assert!(parsed.text().ends_with(r#","const":[1.10,12345678901234567890123,"a // b"]}"#));
    assert_eq!(
        parsed.problems_reading(&parse(Json, "{'type': 'null'}").unwrap()).unwrap(),
        ["the reader does not allow the type null"]
    );
}

#[test]
fn nothing_is_fetched_or_read_from_a_disk() {
    refused(Json, "{'$ref': 'http://localhost:1/a.json'}", "add a reference");
    refused(
        Json,
        concat!("{'$ref': 'file://", env!("CARGO_MANIFEST_DIR"), "/Cargo.toml'}"),
        "add a reference",
    );
    refused(Protobuf, "import 'Cargo.toml';", "add a reference");
    refused(Avro, &record("{'name': 'a', 'type': 'Other'}"), "field a: the type Other is not known");
}

#[test]
fn deep_and_cyclic_schemas_are_refused() {
    let nested = |open: &str, inner: &str, close: &str, levels| {
        format!("{}{inner}{}", open.repeat(levels), close.repeat(levels))
    };
    refused(Avro, &nested("{'type': 'array', 'items': ", "'int'", "}", 100), "levels");
    refused(Avro, &nested("[", "", "]", 500_000), "levels");
    refused(Protobuf, &nested("message M {", "", "}", 50_000), "levels");
    refused(Protobuf, &format!("option (a) = {{ # '\n {} }};", nested("a {", "", "}", 50_000)), "comment");
    refused(Json, &nested("{'not': ", "{}", "}", 100), "levels");
    refused(Json, "{'anyOf': [{'$ref': '#'}]}", "back to itself");
    let chain = |link: &dyn Fn(usize) -> String| {
        format!(
            "{{'$ref': '#/$defs/0', '$defs': {{{} '10000': {{}}}}}}",
            String::from_iter((0..10_000).map(|n| format!("'{n}': {},", link(n + 1))))
        )
    };
    refused(Json, &chain(&|next| format!("{{'$ref': '#/$defs/{next}'}}")), "levels");
    let long = parse(Json, &chain(&|next| format!("{{'items': {{'$ref': '#/$defs/{next}'}}}}"))).unwrap();
    assert_eq!(long.problems_reading(&long).unwrap(), [""; 0]);
    let other = chain(&|next| format!("{{'minItems': 0, 'items': {{'$ref': '#/$defs/{next}'}}}}"));
    assert!(
        long.problems_reading(&parse(Json, &other).unwrap()).unwrap_err().message.contains("too complex")
    );
}

#[test]
fn a_comparison_with_too_many_steps_ends() {
    let branches = |order: &mut dyn Iterator<Item = usize>| {
        format!("{{'anyOf': [{}]}}", Vec::from_iter(order.map(|n| format!("{{'const': {n}}}"))).join(","))
    };
    let (reader, writer) = (
        parse(Json, &branches(&mut (0..20_000))).unwrap(),
        parse(Json, &branches(&mut (0..20_000).rev())).unwrap(),
    );
    assert_eq!(reader.problems_reading(&reader).unwrap(), [""; 0]);
    assert!(reader.problems_reading(&writer).unwrap_err().message.contains("too complex"));
}

#[test]
fn protobuf_that_would_overflow_the_stack_or_fill_the_memory_is_refused() {
    let custom = "import 'google/protobuf/descriptor.proto'; message R { R r = 1; int32 x = 2; } extend google.protobuf.FileOptions { R o = 50000; }";
    refused(Protobuf, &format!("{custom} option (o){}.x = 1;", ".r".repeat(100_000)), "16 parts");
    refused(Protobuf, &format!("package a{};", ".a".repeat(200_000)), "512 bytes");
    refused(Protobuf, &format!("message {} {{ int32 a = 1; }}", "M".repeat(600)), "512 bytes");
    refused(Protobuf, &format!("message M {{ {} }}", "reserved 1;".repeat(50_000)), "50000");
    let option = prost_types::UninterpretedOption {
        aggregate_value: Some("r{".repeat(100_000)),
        ..Default::default()
    };
    let options = Some(prost_types::FileOptions { uninterpreted_option: vec![option], ..Default::default() });
    let encoded =
        prost::Message::encode_to_vec(&prost_types::FileDescriptorProto { options, ..Default::default() });
    let encoded = base64::Engine::encode(&base64::engine::general_purpose::STANDARD, encoded);
    assert!(Parsed::new(Protobuf, &encoded, &[]).unwrap_err().message.contains("not interpreted"));
}

#[test]
fn the_place_of_a_map_among_nested_messages_counts() {
    let [before, after] =
        ["map<string, string> m = 1; message N {}", "message N {} map<string, string> m = 1;"]
            .map(|content| parse(Protobuf, &format!("message M {{ {content} }}")).unwrap().forms);
    assert!(before.exact != after.exact && before.normal != after.normal);
}

#[test]
fn a_json_change_is_not_hidden_by_recursion_patterns_or_unevaluated_properties() {
    let recursive = |kind| {
        format!(
            "{{'type': 'object', 'properties': {{'a': {{'anyOf': [{{'$ref': '#/$defs/A'}}, {{'type': 'object'}}]}}, 'b': {{'$ref': '#/$defs/B'}}}}, '$defs': {{
            'A': {{'type': 'object', 'properties': {{'p': {{'$ref': '#/$defs/B'}}, 'q': {{'type': '{kind}'}}}}}},
            'B': {{'type': 'object', 'properties': {{'r': {{'$ref': '#/$defs/A'}}}}}}}}}}"
        )
    };
    check(Json, &recursive("string"), &recursive("integer"), "b.r.q");
    let closed = |more| {
        format!("{{'properties': {{'a': {{'type': 'string'}}}}, 'additionalProperties': false{more}}}")
    };
    let with_pattern = closed(", 'patternProperties': {'^a': {'maxLength': 3}}");
    check(Json, &closed(""), &with_pattern, "a: the reader's \"maxLength\"");
    check(Json, &with_pattern, &with_pattern, "");
    let unevaluated = |properties| {
        format!("{{'allOf': [{{'properties': {{{properties}}}}}], 'unevaluatedProperties': false}}")
    };
    check(Json, &unevaluated("'a': {}"), &unevaluated(""), "unevaluatedProperties");
}
