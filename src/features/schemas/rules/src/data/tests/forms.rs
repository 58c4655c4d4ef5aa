//! The one form of equal keys, and the form of a reader's schema.

use super::{Avro, Json, Prefix, Protobuf, SchemaFormat, Topic, assert_names, framed};
use crate::data::{Encoder, ReaderSchemas, RecordReader};
use thalweg_proto::v1::{self, DataForm};

const OLD: &str = r#"{"type":"record","name":"R","fields":[
    {"name":"cents","type":"int"},{"name":"gone","type":"string"},{"name":"grams","type":"int"}]}"#;
const NEW: &str = r#"{"type":"record","name":"R","fields":[{"name":"grams","type":"long"},
    {"name":"price","type":["null","int"],"aliases":["cents"]},{"name":"note","type":"string","default":"-"}]}"#;

/// The key that the broker stores for a payload, without the schema's id. A Protobuf key is a message `P`.
fn stored_key(format: SchemaFormat, schema: &str, payload: &[u8]) -> Vec<u8> {
    let mut topic = Topic::default();
    topic.register("t-key", format, schema, &[]);
    let request = v1::EncodeValuesRequest {
        subject: "t-key".into(),
        version: Some(1),
        payloads: vec![payload.to_vec().into()],
        message: if format == Protobuf { "P".into() } else { String::new() },
        ..Default::default()
    };
    Encoder::serve(&topic.0, &topic.1, &request, &Prefix("")).unwrap().values[0][5..].to_vec()
}

/// The value that a read returns for a payload.
fn read(topic: &Topic, decoding: &v1::Decoding, payload: &[u8]) -> Result<Vec<u8>, String> {
    let mut reader = RecordReader::new(&topic.0, &topic.1);
    reader.read_as(ReaderSchemas::parse("", &decoding.value_reader_schema).map_err(|error| error.message)?);
    let stored = v1::Record { value: Some(framed(payload).into()), ..Default::default() };
    let record = reader.convert(&Prefix(""), decoding, &stored);
    let schema = record.value_schema.unwrap();
    if schema.form == decoding.value {
        return Ok(record.value.unwrap().into());
    }
    assert_eq!(record.value, stored.value);
    Err(schema.problem)
}

fn decoding(form: DataForm, reader: &str) -> v1::Decoding {
    v1::Decoding { value: form.into(), value_reader_schema: reader.into(), ..Default::default() }
}

#[test]
fn equal_keys_in_json_have_one_text_with_the_order_of_the_schema() {
    let schema =
        r#"{"properties":{"shop":{"properties":{"z":{},"id":{}}},"id":{},"type":{}},"type":"object"}"#;
    let expected = r#"{"shop":{"id":1,"z":"ü/\n"},"id":100,"type":-0.5,"a":[0,1e30,15e-31],"b":null}"#;
    let other = r#" { "b": null, "a": [-0.0, 1000E27, 1.5e-30], "type": -5e-1, "id": 1.0e2,
        "shop": {"z": "\u00fc\/\u000a", "\u0069d": 1.0} }"#;
    for key in [expected, other] {
        assert_eq!(String::from_utf8(stored_key(Json, schema, key.as_bytes())).unwrap(), expected);
    }
    assert_eq!(Topic::of(Json, schema).encode(other).unwrap(), framed(other.trim().as_bytes()));
}

#[test]
fn equal_keys_in_avro_and_protobuf_have_one_payload() {
    let map = r#"{"type":"map","values":"int"}"#;
    // The second one has two blocks, of which one tells its size.
    for key in [&b"\x04\x02a\x02\x02b\x04\0"[..], b"\x01\x06\x02b\x04\x02\x02a\x02\0"] {
        assert_eq!(stored_key(Avro, map, key), b"\x04\x02a\x02\x02b\x04\0");
    }
    assert_eq!(stored_key(Avro, r#""bytes""#, b"test"), b"test");
    for key in [&b"\0\0\0\0\0\0\0\x28\x40"[..], b"\x02\x18"] {
        assert_eq!(stored_key(Avro, r#"["double","long"]"#, key), key);
    }
    let file =
        r#"syntax = "proto3"; message P { int32 id = 1; map<int32, int32> parts = 2; int32 zero = 3; }"#;
    let expected = b"\x08\x07\x12\x04\x08\x01\x10\0\x12\x04\x08\x02\x10\x05";
    for key in [&expected[..], b"\x18\0\x12\x04\x10\x05\x08\x02\x12\x02\x08\x01\x08\x07"] {
        assert_eq!(stored_key(Protobuf, file, key)[1..], *expected);
    }
}

/// The libraries have the same case in `tests/schemas/packed-key.json`.
#[test]
fn a_group_and_an_any_get_the_form_of_a_key() {
    let file = r#"syntax = "proto2"; import "google/protobuf/any.proto"; message P {
        optional group G = 1 { oneof one { int32 choice = 1; } map<string, int32> m = 2; }
        optional google.protobuf.Any any = 2; }"#;
    let given = &b"\x0b\x12\x06\x0a\x02ab\x10\x01\x12\x03\x0a\x01a\x08\x01\x0c"[..];
    let sorted = &b"\x0b\x08\x01\x12\x05\x0a\x01a\x10\0\x12\x06\x0a\x02ab\x10\x01\x0c"[..];
    let key = [given, b"\x12\x18\x0a\x03a/P\x12\x11", given].concat();
    let expected = [sorted, b"\x12\x1a\x0a\x03a/P\x12\x13", sorted].concat();
    assert_eq!(stored_key(Protobuf, file, &key)[1..], expected);
}

#[test]
fn a_key_is_refused_if_the_content_of_its_any_would_stay_bytes() {
    let file = r#"syntax = "proto3"; import "google/protobuf/any.proto"; message P { google.protobuf.Any any = 1; }"#;
    let topic = Topic::of(Protobuf, file);
    let with_json =
        |json: &'static str| v1::EncodeValuesRequest { json: vec![json.into()], ..Default::default() };
    let payloads = vec![b"\x0a\x09\x0a\x03a/Q\x12\x02\x08\x01".to_vec().into()];
    for (mut request, why) in [
        (v1::EncodeValuesRequest { payloads, ..Default::default() }, "needs its type \"a/Q\""),
        (with_json(r#"{"any":{"@type":"a/Q","@unknown":"CAE="}}"#), "needs its type \"a/Q\""),
        (with_json(r#"{"any":{"@type":"a/P","@unknown":"CAE="}}"#), "must fit its type"),
        (with_json(r#"{"any":{"type_url":"a/Q","value":"CAE=","@unknown":"GAE="}}"#), "must fit its type"),
    ] {
        request.subject = "t-value".into();
        Encoder::serve(&topic.0, &topic.1, &request, &Prefix("")).unwrap();
        request.for_keys = true;
        let error = Encoder::serve(&topic.0, &topic.1, &request, &Prefix("")).unwrap_err().message;
        assert!(error.contains(&format!("field any: an Any in a key {why}")), "{error}");
        assert!(error.ends_with("without encoding"), "{error}");
    }
}

#[test]
fn a_payload_that_does_not_fit_the_latest_version_is_told_to_name_its_own() {
    for file in ["message P {}", "message P {} message Q {}"] {
        let topic = Topic::of(Protobuf, file);
        for version in [None, Some(1)] {
            let payloads = vec![b"\x10\x01".to_vec().into()];
            let request = v1::EncodeValuesRequest {
                subject: "t-value".into(),
                version,
                payloads,
                ..Default::default()
            };
            let error = Encoder::serve(&topic.0, &topic.1, &request, &Prefix("")).unwrap_err().message;
            assert_eq!(error.contains("name that as `version`"), version.is_none(), "{error}");
        }
    }
}

#[test]
fn an_avro_payload_gets_the_form_of_its_reader_and_needs_one() {
    let topic = Topic::of(Avro, OLD);
    let written = b"\x02\x02x\x04";
    assert_eq!(read(&topic, &decoding(DataForm::Payload, NEW), written).unwrap(), b"\x04\x02\x02\x02-");
    let json = read(&topic, &decoding(DataForm::Json, NEW), written).unwrap();
    assert_eq!(json, br#"{"grams":2,"price":1,"note":"-"}"#);

    let without_reader = decoding(DataForm::Payload, "");
    assert_names(read(&topic, &without_reader, written), "value_reader_schema");
    let as_written = v1::Decoding { avro_as_written: true, ..without_reader };
    assert_eq!(read(&topic, &as_written, written).unwrap(), written);
}

#[test]
fn a_reader_refuses_what_it_cannot_read() {
    let as_old = decoding(DataForm::Payload, OLD);
    assert_names(read(&Topic::of(Avro, NEW), &as_old, b"\x04\0\0"), "field cents: it is missing");
    assert_names(read(&Topic::of(Avro, OLD), &as_old, b"\x02\x02x"), "ends too early");
    assert_names(read(&Topic::of(Json, "{}"), &as_old, b"{}"), "not Avro");
    assert_names(read(&Topic::of(Avro, OLD), &decoding(DataForm::Json, "R"), b""), "must be Avro");
}

#[test]
fn a_schema_that_is_only_bytes_resolves_without_a_length() {
    let as_text = decoding(DataForm::Json, r#""string""#);
    assert_eq!(read(&Topic::of(Avro, r#""bytes""#), &as_text, b"ab").unwrap(), br#""ab""#);
    let as_bytes = decoding(DataForm::Json, r#""bytes""#);
    assert_eq!(read(&Topic::of(Avro, r#""string""#), &as_bytes, b"\x04ab").unwrap(), br#""YWI=""#);
}
