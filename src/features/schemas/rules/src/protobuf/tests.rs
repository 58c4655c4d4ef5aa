//! The files that `protoc` or Confluent's registry accepts, and their identity.

use super::{Linked, compare, descriptor};
use crate::Referenced;
use crate::compare::Budget;
use crate::parsed::Forms;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_types::FileDescriptorProto;

fn parse_with(text: &str, files: &[(&str, &str)]) -> Result<(Linked, Forms), String> {
    let referenced =
        Vec::from_iter(files.iter().map(|(name, text)| Referenced { name, text, ..Default::default() }));
    super::parse(text, &referenced).map_err(|error| error.message)
}

#[track_caller]
fn parse(text: &str) -> (Linked, Forms) {
    parse_with(text, &[]).unwrap()
}

/// A schema as Kafka Connect writes it for a DECIMAL column.
fn of_connect(scale: u32) -> String {
    format!(
        "syntax = 'proto3'; import 'confluent/type/decimal.proto'; message Row {{ confluent.type.Decimal price = 1
        [(confluent.field_meta) = {{ params: [{{ key: 'scale', value: '{scale}' }}] }}]; }}"
    )
}

#[test]
fn unusual_files_are_the_same_as_their_descriptors() {
    for (text, printed) in [
        (of_connect(2).as_str(), "import \"confluent/meta.proto\";"),
        ("syntax = 'proto3'; message M { optional int32 id = 1; optional int32 _id = 2; }", "int32 _id = 2;"),
        ("syntax = 'proto3'; message M { int32 op = 1; int32 __op = 2 [json_name = 'a #1']; }", "\"a #1\"]"),
        ("message M { optional int32 userId = 1; optional int32 user_id = 2; }", "int32 user_id = 2;"),
        ("message M { reserved 'a, b', '_id'; }", "reserved \"_id\";"),
        ("enum E { UNKNOWN = 0; } enum F { UNKNOWN = 1; }", "UNKNOWN = 1;"),
        ("message M { extensions 1, 5 [verification = UNVERIFIED]; }", "extensions 5;"),
        (
            "/* see a/*.proto */ message M { optional double a = 1 [default = 100000000000000000000]; }",
            "1e20",
        ),
        ("import 'google/type/date.proto'; import 'google/type/date.proto';", "date.proto"),
        (
            "import 'google/protobuf/descriptor.proto'; option (least) = -inf;
            extend google.protobuf.FileOptions { optional double least = 50000; }",
            "(least) = -inf",
        ),
    ] {
        let (linked, forms) = parse(text);
        assert_eq!(forms.exact.matches(printed).count(), 1, "{}", forms.exact);
        assert_eq!(forms.warnings, [""; 0]);
        assert_eq!(parse(&descriptor(&linked)).1.exact, forms.exact);
    }
}

#[test]
fn a_descriptor_has_the_declared_names() {
    let (linked, _) = parse("syntax = 'proto3'; message M { int32 id = 1; int32 _id = 2; }");
    let file = FileDescriptorProto::decode(&STANDARD.decode(descriptor(&linked)).unwrap()[..]).unwrap();
    let field = &file.message_type[0].field[1];
    assert_eq!([field.name(), field.json_name()], ["_id", "Id"]);
}

#[test]
fn what_a_descriptor_cannot_hold_still_counts_for_the_identity() {
    for text in ["option (scalapb.options) = { a: -1e-5 b: 'VALUE' };", "option (VALUE) = -nan;"] {
        let (_, forms) = parse(text);
        assert_eq!(parse(&format!("// note\n{}", text.replace('{', "{\n"))).1.exact, forms.exact);
        assert_ne!(parse(&text.replace("VALUE", "other")).1.normal, forms.normal);
        assert_eq!(parse(&forms.normal).1.normal, forms.normal);
    }
    let (_, forms) = parse("enum E { option allow_alias = true; A = 0; B = 0 [(label) = 'b']; }");
    assert!(forms.warnings[0].contains("'label' is not defined"), "{:?}", forms.warnings);
}

#[test]
fn mistakes_are_refused_with_their_reason() {
    let message_type = vec![Default::default()];
    let edition = FileDescriptorProto { syntax: Some("editions".into()), message_type, ..Default::default() };
    for (text, why) in [
        (STANDARD.encode(edition.encode_to_vec()).as_str(), "editions are not supported"),
        ("/* new */ edition = '2023';", "editions are not supported"),
        ("option (a) = 1; /* \n */ message M { optional N n = 1; }", "line 2:26: name 'N' is not defined"),
        ("syntax = 'proto3'; message M { int32 a = 1; int32 a = 2; }", "'a'"),
        ("enum E { A = 0; A = 1; }", "defined twice"),
        ("import 'default';", "import cycle"),
        ("message M {} /*/", "comment terminator"),
    ] {
        let error = parse_with(text, &[]).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn names_are_visible_through_a_chain_of_public_imports() {
    let text = "import 'a'; message M { optional C c = 1; }";
    let files = |second| [("a", "import public 'b';"), ("b", second), ("c", "option (x) = 1; message C {}")];
    let (_, forms) = parse_with(text, &files("import public 'c';")).unwrap();
    assert_eq!(forms.exact.matches("import").count(), 1);
    assert!(parse_with(text, &files("import 'c';")).unwrap_err().contains("not defined"));
}

#[test]
fn a_copy_of_confluents_options_is_used_instead_of_ours() {
    let copy = super::known_files::source("confluent/meta.proto").unwrap();
    let text = of_connect(2) + "import 'meta.proto';";
    let (_, forms) = parse_with(&text, &[("meta.proto", &copy)]).unwrap();
    assert!(!forms.exact.contains("confluent/meta.proto"), "{}", forms.exact);
}

#[test]
fn files_with_only_a_public_import_are_compared_by_its_messages() {
    let [old, new] = ["message M { optional int32 a = 1; }", "message M { optional string a = 1; }"]
        .map(|text| parse_with("import public 'a';", &[("a", text)]).unwrap().0);
    assert!(!compare(&new, &old, &mut Budget::default()).unwrap().is_empty());
}

/// A file that declares these extensions of a message of options.
fn extending(options: &str, fields: &str) -> String {
    format!("import 'google/protobuf/descriptor.proto'; extend google.protobuf.{options} {{ {fields} }}")
}

#[test]
fn a_used_option_with_the_number_of_another_type_is_refused() {
    for (options, usage) in [
        ("FileOptions", "option (b) = 'x';"),
        ("FieldOptions", "message M { optional int32 f = 1 [(.p.b) = 'x']; }"),
        ("EnumValueOptions", "enum E { option allow_alias = true; A = 0; B = 0 [(p.b) = 'x']; }"),
    ] {
        let first = extending(options, "optional int32 a = 1000;");
        let later = "package p;".to_owned() + &extending(options, "optional string b = 1000;");
        for start in
            [later.replace('{', "{ optional int32 a = 1000;"), "package p; import 'a'; import 'b';".into()]
        {
            let files = [("a", first.as_str()), ("b", later.as_str())];
            assert!(parse_with(&start, &files).is_ok());
            let error = parse_with(&(start + usage), &files).unwrap_err();
            assert!(error.contains("'p.b' have different types, but the same number 1000"), "{error}");
        }
    }
}

#[test]
fn other_options_that_the_library_cannot_hold_are_refused() {
    let start = extending("FileOptions", "optional M m = 1000;");
    for (text, why) in [
        (
            format!(
                "{start} option (m) = {{ [b]: 1 }}; message M {{ extensions 1; }}
                extend M {{ optional int32 a = 1; repeated int32 b = 1; }}"
            ),
            "same number 1 in M",
        ),
        (
            format!(
                "{start} option (m) = {{ e {{}} }};
                message M {{ repeated E e = 1; message E {{ option map_entry = true; }} }}"
            ),
            "'M.E' has the option map_entry",
        ),
        (
            "package google.protobuf; option a = 1; message FileOptions { optional int32 a = 1; }".into(),
            "java_package",
        ),
    ] {
        let error = parse_with(&text, &[]).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn options_can_share_a_number_if_the_library_can_hold_them() {
    let start = extending("FileOptions", "optional A a = 1000; optional B b = 1000; optional bool c = 1000;")
        + "message A { optional int32 f = 1; } message B { optional string f = 1; }";
    assert_eq!(parse(&format!("{start} option (a).f = 1;")).1.warnings, [""; 0]);
    assert!(parse(&format!("{start} option (b).f = 'x';")).1.warnings[0].contains("the same number"));
}
