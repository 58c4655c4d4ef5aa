//! The changes of one message that misread values, and those that do not.

use super::misreadings;
use crate::compare::Budget;
use crate::meaning::ReaderIs;

/// The misreadings between two versions of the message `M`, in one text.
fn between(syntax: &str, writer: &str, reader: &str) -> String {
    let [writer, reader] = [writer, reader].map(|body| {
        let text = format!("syntax = '{syntax}'; package p; message M {{ {body} }}");
        crate::protobuf::parse(&text, &[]).unwrap().0
    });
    let found = misreadings(&reader, &writer, ReaderIs::Next, &mut Budget::default()).unwrap();
    Vec::from_iter(found.0.into_iter().map(|one| one.description)).join("\n")
}

#[track_caller]
fn assert_misreads(syntax: &str, writer: &str, reader: &str, example: &str) {
    let found = between(syntax, writer, reader);
    assert!(found.starts_with("M.a") && found.contains(example), "{reader} reads {writer}: {found}");
}

#[test]
fn a_type_must_keep_all_values() {
    for (writer, reader, example) in [
        ("int64", "int32", "5000000000 is read as 705032704"),
        ("int64", "bool", "2 is read as true"),
        ("int32", "uint64", "-1 is read as 18446744073709551615"),
        ("uint32", "int32", "3000000000 is read as -1294967296"),
        ("sint64", "sint32", "5000000000 is read as 705032704"),
        ("sfixed32", "fixed32", "-1 is read as 4294967295"),
        ("bytes", "string", "0xff"),
        ("optional int32", "int32", "\"not set\" is read as 0"),
        ("int32", "optional int32", "0 is read as \"not set\""),
        ("repeated string", "string", "[a, b] is read as b"),
        ("string", "repeated string", "\"\" is read as []"),
        ("int32", "repeated int32", "0 is read as []"),
        ("map<string, int64>", "map<string, int32>", "M.a.value: the writer has int64"),
        ("E", "bool", "SENT is read as true"),
        ("bool", "E", "true is read as SENT"),
    ] {
        let [writer, reader] =
            [writer, reader].map(|of| format!("enum E {{ NONE = 0; SENT = 1; }} {of} a = 1;"));
        assert_misreads("proto3", &writer, &reader, example);
    }
}

#[test]
fn a_field_must_keep_its_number_and_a_name() {
    for (writer, reader, example) in [
        ("int64 a = 1; int64 b = 2;", "int64 b = 2; int64 a = 3;", "a value of a is read as not set"),
        ("int64 b = 1; int64 a = 2;", "int64 a = 1; int64 b = 2;", "a value of a is read as b"),
        ("int64 b = 1;", "int64 a = 1;", r#"to rename a field, add [json_name = "b"]"#),
        ("int64 b = 1;", "int64 a = 1 [json_name = 'c'];", "a value of b is read as a"),
        ("reserved 1 to 3;", "int64 a = 3;", "the number 3 is reserved"),
    ] {
        assert_misreads("proto3", writer, reader, example);
    }
}

#[test]
fn a_field_must_keep_its_default_values_and_its_repeated_keys() {
    let entries = "message AEntry { string key = 1; int32 value = 2; } repeated AEntry a = 1;";
    let map = "map<string, int32> a = 1;";
    assert_misreads("proto3", entries, map, "[a: 1, a: 2] is read as {a: 2}");
    assert_eq!(between("proto3", map, entries), "");
    assert_misreads("proto3", "int32 a = 1;", "oneof o { int32 a = 1; }", "0 is read as \"not set\"");
}

#[test]
fn an_enum_value_must_keep_its_number_and_a_name() {
    for (writer, reader, example) in [
        ("SENT = 1;", "LOST = 1; SENT = 2;", "SENT is read as LOST"),
        ("SENT = 1;", "SENT = 2;", "SENT is read as an unknown value"),
        ("SENT = 1;", "LOST = 1;", "SENT is read as LOST"),
        ("reserved 1;", "LOST = 1;", "a removed value is read as LOST"),
    ] {
        let [writer, reader] =
            [writer, reader].map(|values| format!("enum E {{ NONE = 0; {values} }} E a = 1;"));
        assert_misreads("proto3", &writer, &reader, example);
    }
}

#[test]
fn a_field_must_keep_its_default_and_its_unit() {
    let parameter =
        |key, value| format!("(confluent.field_meta).params = {{ key: '{key}' value: '{value}' }}");
    for (writer, reader, example) in [
        ("default = 5".to_owned(), "default = 7".to_owned(), "an omitted 5 is read as 7"),
        (parameter("scale", "2"), parameter("scale", "4"), "1e-2 is read as 1e-4"),
        (parameter("connect.name", "Time"), parameter("connect.name", "MicroTime"), "as the MicroTime 1000"),
        ("default = 0".to_owned(), parameter("connect.name", "io.debezium.time.Timestamp"), "a plain 1000"),
    ] {
        let [writer, reader] = [writer, reader].map(|option| format!("optional int64 a = 1 [{option}];"));
        assert_misreads("proto2", &writer, &reader, example);
    }
    let list = "repeated string a = 1;";
    assert_misreads("proto2", "optional string a = 1 [default = 'x'];", list, "\"x\" is read as []");
}

#[test]
fn a_closed_enum_must_have_each_value_of_the_writer() {
    let all = "enum E { OK = 0; FAILED = 1; }";
    for (writer, reader, example) in [
        ("optional E a = 1;", "optional E a = 1;", "FAILED is read as OK"),
        ("repeated E a = 1;", "repeated E a = 1;", "FAILED is dropped"),
        ("map<string, E> a = 1;", "map<string, E> a = 1;", "FAILED is dropped"),
        ("optional int32 a = 1;", "optional E a = 1;", "1 is read as OK"),
    ] {
        let writer = format!("{all} {writer}");
        assert_misreads("proto2", &writer, &format!("enum E {{ OK = 0; }} {reader}"), example);
    }
    assert_eq!(
        between("proto2", "enum E { OK = 0; } optional E a = 1;", &format!("{all} optional E a = 1;")),
        ""
    );
}

#[test]
fn an_extension_is_compared_like_a_field() {
    let with = |fields: &str| format!("extensions 10 to 20; extend M {{ {fields} }}");
    let cents = with("optional int64 cents = 10;");
    for (reader, example) in [
        ("optional sint64 cents = 10;", "the writer has int64 and the reader sint64"),
        ("optional int32 grams = 10;", "5000000000 is read as 705032704"),
        ("optional int64 grams = 10;", "a value of [p.M.cents] is read as [p.M.grams]"),
        ("optional int64 cents = 11;", "is read as not set"),
        ("optional int64 cents = 10 [default = 7];", "an omitted 0 is read as 7"),
    ] {
        let found = between("proto2", &cents, &with(reader));
        assert!(found.starts_with("M.[p.M.") && found.contains(example), "{reader}: {found}");
    }
    assert_misreads("proto2", &cents, "optional int64 a = 10;", "a value of [p.M.cents] is read as a");
    let more = with("optional int64 cents = 10; optional int32 grams = 11;");
    assert_eq!(between("proto2", &cents, &more), "");
    assert_eq!(between("proto2", &more, &cents), "");
}

#[test]
fn the_usual_changes_misread_nothing() {
    let with = |values| format!("enum E {{ {values} }} E a = 1;");
    for (writer, reader) in [
        ("int32 a = 1; uint32 b = 2; sint32 c = 3;", "int64 a = 1; int64 b = 2; sint64 c = 3;"),
        ("string a = 1; bool c = 3;", "bytes a = 1; int32 c = 3;"),
        ("optional string a = 1; M b = 2;", "repeated string a = 1; repeated M b = 2;"),
        ("int32 a = 1; int32 b = 2;", "int32 renamed = 1 [json_name = 'a']; reserved 2; M next = 3;"),
        ("int32 a_b = 1; int32 c_d = 2;", "int32 aB = 1; int32 renamed = 2 [json_name = 'cD'];"),
        ("optional float a = 1; M b = 2;", "oneof o { float a = 1; double c = 3; } optional M b = 2;"),
        ("int32 a = 1;", &with("NONE = 0;")),
        (&with("NONE = 0; SENT = 1;"), &with("NONE = 0; reserved 1; LOST = 2;")),
        (&with("NONE = 0;"), &with("option allow_alias = true; UNKNOWN = 0; NONE = 0;")),
    ] {
        assert_eq!(between("proto3", writer, reader), "", "{reader} reads {writer}");
    }
}
