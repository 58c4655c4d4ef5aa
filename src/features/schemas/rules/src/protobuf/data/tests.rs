//! Records in Protobuf keep their values on the way to JSON and back.

use super::Codec;
use crate::Referenced;
use crate::data::{Part, Steps, Times};

/// A codec whose first message has these fields. In all texts, `'` stands for `"`.
struct Case(Codec);

impl Case {
    fn of(fields: &str) -> Case {
        let own = ["any", "duration", "empty", "field_mask", "struct", "timestamp", "wrappers"]
            .map(|name| format!("import 'google/protobuf/{name}.proto';"))
            .concat();
        Case::of_file(&format!(
            "syntax = 'proto3'; package google.protobuf; {own}
            import 'google/type/date.proto'; import 'google/type/timeofday.proto'; message M {{ {fields} }}"
        ))
    }

    fn of_file(text: &str) -> Case {
        Case(Codec::of(text, &[]).unwrap())
    }

    fn encode(&self, json: &str) -> Result<Vec<u8>, String> {
        let mut out = Vec::new();
        let json = json.replace('\'', "\"");
        let result = self.0.encode(self.0.outermost[0], Part::Value, &json, &mut Steps::default(), &mut out);
        result.map(|()| out).map_err(|fault| fault.to_string())
    }

    fn decode(&self, data: &[u8], times: Times) -> Result<String, String> {
        let result = self.0.decode(self.0.outermost[0], data, times, &mut Steps::default());
        result.map(|json| json.replace('"', "'")).map_err(|fault| fault.to_string())
    }

    fn check(&self, data: &[u8]) -> Result<(), String> {
        self.0.check(self.0.outermost[0], data, &mut Steps::default()).map_err(|fault| fault.to_string())
    }

    /// Checks that each of the two gives the other.
    #[track_caller]
    fn assert_pair(&self, data: &[u8], json: &str) {
        assert_eq!(self.decode(data, Times::Plain).unwrap(), json);
        assert_eq!(self.encode(json).unwrap(), data);
    }
}

/// The JSON of a value of this type after it was encoded, checked and decoded.
fn again(of_type: &str, json: &str, times: Times) -> Result<String, String> {
    let case = Case::of(&format!("{of_type} a = 1;"));
    let data = case.encode(&format!("{{'a': {json}}}"))?;
    case.check(&data).unwrap();
    let decoded = case.decode(&data, times).unwrap();
    Ok(decoded["{'a':".len()..decoded.len() - 1].to_owned())
}

#[track_caller]
fn assert_names<T: std::fmt::Debug>(result: Result<T, String>, part: &str) {
    let message = result.unwrap_err();
    assert!(message.contains(part), "{message}");
}

#[test]
fn values_stay_exact() {
    for (of_type, json) in [
        ("double", "-0.0"),
        ("repeated double", "[94.52706955539223,5e-324,'NaN','-Infinity']"),
        ("repeated float", "[3.4028235e+38,7.038531e-26,0.1,'Infinity']"),
        ("repeated DoubleValue", "['NaN','Infinity',-0.0,0.0]"),
        ("repeated FloatValue", "['NaN','-Infinity',-0.0]"),
        ("repeated sint32", "[-2147483648,2147483647]"),
        ("repeated sint64", "[-9223372036854775808,9223372036854775807]"),
        ("map<sfixed32, fixed64>", "{'-1':18446744073709551615,'2':0,'10':1}"),
        ("map<bool, BytesValue>", "{'false':'','true':'/w=='}"),
        ("Value", "null"),
        ("Struct", "{'@unknown':[null,-0.0,'NaN',false,{},[]]}"),
        ("repeated NullValue", "[null,1]"),
        ("repeated Duration", "['-0.500s','315576000000.000000001s',{'seconds':1,'nanos':-1}]"),
        ("repeated Timestamp", "['0001-01-01T00:00:00Z','9999-12-31T23:59:59.999999999Z']"),
        ("repeated Timestamp", "[{'seconds':1769860800000,'nanos':0},{'seconds':1,'nanos':-1}]"),
        ("repeated FieldMask", "['','a.bC,d',{'paths':['line_1']},{'paths':['a,b']},{'paths':['a_']}]"),
        ("repeated Any", "[{},{'@type':'/google.protobuf.DoubleValue','value':'NaN'}]"),
        ("Any", "{'@type':'/google.protobuf.Empty','value':{}}"),
    ] {
        assert_eq!(again(of_type, json, Times::Plain).as_deref(), Ok(json));
    }
}

#[test]
fn other_spellings_are_accepted() {
    for (of_type, json, printed) in [
        ("repeated int64", "['7', 1e3, -5.0, '1.5e1']", "[7,1000,-5,15]"),
        ("repeated float", "[16777217, 16777217.0, 1e-60]", "[16777216.0,16777216.0,0.0]"),
        ("bytes", "'_w'", "'/w=='"),
        ("repeated Value", "null", "[]"),
        ("Timestamp", "'2026-01-31T13:00:00.5+01:00'", "'2026-01-31T12:00:00.500Z'"),
        ("type.Date", "'2026-01-31'", "{'year':2026,'month':1,'day':31}"),
        ("Any", "{'@type': '/google.protobuf.Empty'}", "{'@type':'/google.protobuf.Empty','value':{}}"),
    ] {
        assert_eq!(again(of_type, json, Times::Plain).as_deref(), Ok(printed));
    }
}

#[test]
fn dates_and_times_of_day_can_be_iso_text() {
    for (of_type, json) in [
        (
            "repeated type.Date",
            "['2026-01-31',{'year':0,'month':2,'day':1},{'year':2026,'month':2,'day':30}]",
        ),
        (
            "repeated type.TimeOfDay",
            "['00:00:00','23:59:50.100',{'hours':24,'minutes':0,'seconds':0,'nanos':0}]",
        ),
    ] {
        assert_eq!(again(of_type, json, Times::Iso).as_deref(), Ok(json));
    }
}

#[test]
fn input_that_would_change_or_is_ambiguous_is_refused_with_its_field() {
    for (of_type, json, named) in [
        ("int32", "1.00000000000000000001", "field a: expected int32"),
        ("int32", "2147483648", "field a: expected int32"),
        ("uint64", "-1", "field a: expected uint64"),
        ("float", "'1e39'", "field a: expected a number that a float can hold"),
        ("float", "1e-600", "a float can hold"),
        ("float", "9007199254740993", "a float can hold"),
        ("Struct", "{'id': 9007199254740993}", "field a.id: expected a number that a double can hold"),
        ("Struct", "{'id': 1, 'id': 2}", "field a.id: it is given twice"),
        ("map<int32, bool>", "{'1': true, '01': false}", "field a.1: it is given twice"),
        ("repeated Int32Value", "[1, null]", "field a[1]: expected int32"),
        ("Timestamp", "'2026-01-31T12:00:00'", "with an offset"),
        ("Timestamp", "'2016-12-31T23:59:60Z'", "expected a timestamp"),
        ("Timestamp", "'2026-01-31T12:00:00.0000000001Z'", "expected a timestamp"),
        ("Duration", "'0.0000000001s'", "expected a duration"),
        ("Any", "{'a': {'b': 1, '@type': '/other.N'}, '@type': '/google.protobuf.M'}", "field a.a.@type"),
        ("M", "{'@unknown': 'CgA='}", "field a.@unknown: it has the field a"),
        ("M", "{'@unknown': 'EA=='}", "field a.@unknown: the data ends too early"),
    ] {
        assert_names(again(of_type, json, Times::Plain), named);
    }
    let case =
        Case::of("oneof o { int32 a = 1; M m = 2; } int32 user_id = 3; int32 x_y = 4; int32 x__y = 5;");
    assert_names(case.encode("{'user_id': 1, 'userId': 2}"), "field user_id: it is given twice");
    assert_names(case.encode("{'a': 0, 'm': {}}"), "field m: its oneof already has the field a");
    assert_names(case.encode("{'a': null, 'm': {'a': 'x'}}"), "field m.a: expected int32");
    assert_names(case.encode("{'xY': 1}"), "field xY: several fields");
}

#[test]
fn a_number_that_is_wider_than_its_field_is_not_valid_and_is_read_as_the_libraries_do() {
    let with = |of_type: &str| Case::of(&format!("enum E {{ NONE = 0; ONE = 1; }} {of_type} a = 1;"));
    for (of_type, wide_type, number, read) in [
        ("int32", "int64", "5000000000", "705032704"),
        ("int32", "int64", "2147483648", "-2147483648"),
        ("int32", "int64", "-2147483649", "2147483647"),
        ("uint32", "uint64", "4294967296", "0"),
        ("sint32", "sint64", "5000000000", "705032704"),
        ("sint32", "sint64", "-2147483649", "-1"),
        ("bool", "int64", "2", "true"),
        ("bool", "int64", "4294967296", "true"),
        ("E", "int64", "4294967297", "'ONE'"),
    ] {
        for (shape, json) in
            [("T", "{'a':N}"), ("repeated T", "{'a':[N]}"), ("map<bool, T>", "{'a':{'true':N}}")]
        {
            let data = with(&shape.replace('T', wide_type)).encode(&json.replace('N', number)).unwrap();
            let case = with(&shape.replace('T', of_type));
            assert_names(case.check(&data), &format!("{number} does not fit"));
            assert_eq!(case.decode(&data, Times::Plain).unwrap(), json.replace('N', read));
        }
    }
    for (of_type, limits) in [
        ("int32", "[-2147483648,-1,2147483647]"),
        ("uint32", "[0,4294967295]"),
        ("bool", "[false,true]"),
        ("NullValue", "[-2147483648,-1,2147483647]"),
    ] {
        assert_eq!(again(&format!("repeated {of_type}"), limits, Times::Plain).as_deref(), Ok(limits));
    }
}

#[test]
fn similar_names_stay_apart() {
    let case = Case::of("int32 a = 1; int32 A = 2; int32 _a = 3;");
    case.assert_pair(b"\x08\x01\x10\x02\x18\x03", "{'a':1,'A':2,'_a':3}");
    let renamed = Case::of("int32 a = 1 [json_name = 'old']; int32 new = 2 [json_name = 'a'];");
    assert_names(renamed.encode("{'a': 1}"), "field a: several fields");
    assert_eq!(renamed.encode("{'old': 1, 'new': 2}").unwrap(), b"\x08\x01\x10\x02");
    let enums = Case::of("enum E { NONE = 0; X = 1; } enum F { X = 0; NONE = 1; } E e = 1; F f = 2;");
    enums.assert_pair(b"\x10\x01", "{'e':'NONE','f':'NONE'}");
}

#[test]
fn unknown_fields_are_decoded_and_copied_but_are_not_valid() {
    let case = Case::of("int32 a = 1; M m = 2; Int32Value w = 3;");
    for (data, json) in [
        (&b"\x08\x07\x48\x01"[..], "{'a':7,'@unknown':'SAE='}"),
        (b"\x12\x04\x4b\x08\x01\x4c", "{'a':0,'m':{'a':0,'@unknown':'SwgBTA=='}}"),
        (b"\x1a\x04\x08\x07\x48\x01", "{'a':0,'w':{'value':7,'@unknown':'SAE='}}"),
    ] {
        case.assert_pair(data, json);
        assert_names(case.check(data), "no field with the number 9");
    }
    assert_names(case.decode(b"\x00\x00", Times::Plain), "not the tag of a field");
    assert_names(case.decode(b"\x4b\x54", Times::Plain), "a group ends");
    assert_names(case.decode(&[0x4b; 1_000], Times::Plain), "more than 100 levels");
}

const WITH_ANY: &str = "import 'google/protobuf/any.proto';
    message M { optional google.protobuf.Any any = 1; optional N n = 2; }
    message N { required int32 a = 1; required int32 b = 2; }";

#[test]
fn an_any_that_cannot_be_read_keeps_its_bytes() {
    let case = Case::of_file(WITH_ANY);
    let foreign = b"\x0a\x08\x0a\x02/X\x12\x02\x08\x01";
    case.assert_pair(foreign, "{'any':{'@type':'/X','@unknown':'CAE='}}");
    assert_eq!(case.check(foreign), Ok(()));
    let incomplete = b"\x0a\x08\x0a\x02/N\x12\x02\x08\x01";
    case.assert_pair(incomplete, "{'any':{'@type':'/N','@unknown':'CAE='}}");
    assert_names(case.check(incomplete), "field any.b: it is required");
}

#[test]
fn the_parts_of_a_message_are_merged() {
    let case = Case::of_file(WITH_ANY);
    let parts = b"\x12\x02\x10\x02\x12\x02\x08\x01";
    assert_eq!(case.check(parts), Ok(()));
    assert_eq!(case.decode(parts, Times::Plain).unwrap(), "{'n':{'a':1,'b':2}}");
    assert_names(
        case.check(b"\x0a\x04\x0a\x02/M\x0a\x04\x12\x02\x48\x01"),
        "field any: the schema has no field",
    );
    assert_names(case.check(&b"\x0a\x00".repeat(20_000)), "repeats single fields");

    let oneof = Case::of("oneof o { int32 a = 1; M m = 2; }");
    assert_eq!(oneof.decode(b"\x12\x02\x08\x01\x08\x02\x12\x00", Times::Plain).unwrap(), "{'m':{}}");
}

#[test]
fn keys_get_the_bytes_of_the_libraries_and_extensions_are_printed_last() {
    let case = Case::of_file(
        "message M { extensions 1; repeated int32 a = 2 [packed = true]; repeated int32 b = 3; }
        extend M { optional int32 e = 1; }",
    );
    case.assert_pair(b"\x08\x00\x12\x02\x01\x02\x18\x01\x18\x02", "{'a':[1,2],'b':[1,2],'[e]':0}");
    assert_eq!(case.decode(b"\x10\x01\x10\x02", Times::Plain).unwrap(), "{'a':[1,2],'b':[]}");
    Case::of("repeated int32 a = 1 [packed = false];").assert_pair(b"\x08\x01\x08\x02", "{'a':[1,2]}");
    // In proto3, releases up to 0.11 left out an entry's default values, unlike the libraries.
    let map = Case::of("map<string, int32> a = 1;");
    assert_eq!(map.decode(b"\x0a\x00", Times::Plain).unwrap(), "{'a':{'':0}}");
    map.assert_pair(b"\x0a\x04\x0a\x00\x10\x00", "{'a':{'':0}}");
    Case::of_file("message M { map<string, int32> a = 1; }")
        .assert_pair(b"\x0a\x04\x0a\x00\x10\x00", "{'a':{'':0}}");
}

#[test]
fn a_value_that_json_cannot_hold_is_reported() {
    let data = [&b"\x0a\x09\x11"[..], &f64::NAN.to_le_bytes()].concat();
    assert_names(Case::of("Value v = 1;").decode(&data, Times::Plain), "field v: JSON has no form for NaN");
    let case = Case::of("Value v = 1; Struct s = 2;");
    assert_names(case.decode(b"\x0a\x00", Times::Plain), "without a kind");
    assert_names(case.decode(b"\x12\x05\x0a\x03\x0a\x01k", Times::Plain), "field s.k: JSON has no form");
    assert_names(case.decode(b"\x0a\x02\x08\x01", Times::Plain), "null_value 1");
}

#[test]
fn imitations_of_special_messages_are_ordinary() {
    let case = Case::of_file(
        "syntax = 'proto3'; package google.protobuf; message Any { repeated Value v = 1; }
        message Value { option map_entry = true; }",
    );
    case.assert_pair(b"\x0a\x00", "{'v':[{}]}");
}

#[test]
fn a_file_with_only_a_public_import_has_the_imported_messages() {
    let referenced =
        [Referenced { name: "a.proto", text: "package p; message A {} message B {}", ..Default::default() }];
    let codec = Codec::of("import public 'a.proto';", &referenced).unwrap();
    let second = codec.message_at(&[1], &[], &mut Steps::default()).unwrap();
    assert_eq!(codec.message_name(second), "p.B");
    assert_eq!(codec.message_named("B"), Ok((second, vec![1])));
    assert!(codec.message_named(".B").is_err());
}

#[test]
fn unknown_fields_do_not_change_which_nested_message_is_meant() {
    let Case(codec) =
        Case::of("map<int32, int32> m = 1; message A { int32 a = 1; } message B { string b = 1; }");
    for (data, name) in [(b"\x08\x01\x48\x01", "M.A"), (b"\x0a\x00\x48\x01", "M.B")] {
        let message = codec.message_at(&[0, 1], data, &mut Steps::default()).unwrap();
        assert!(codec.message_name(message).ends_with(name));
    }
}
