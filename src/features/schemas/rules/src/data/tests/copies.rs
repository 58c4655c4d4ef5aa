//! Decoded data keeps its schema and its message when it is encoded again.

use super::*;

const EVENTS: &str =
    r#"syntax = "proto3"; package shop; message Placed { string id = 1; } message Paid { string id = 1; }"#;
const OLD: &str = r#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": "int"}]}"#;
const NEW: &str = r#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": "double"}]}"#;

/// The request that copies these values of a topic.
fn copy_of(source: &Topic, values: &[&[u8]]) -> v1::EncodeValuesRequest {
    let mut request = v1::EncodeValuesRequest { subject: "t-value".into(), ..Default::default() };
    let mut reader = RecordReader::new(&source.0, &source.1);
    for value in values {
        let decoded = reader.decode(&Prefix(""), Times::Plain, (None, Some(value)), || [].into_iter());
        let v1::DecodedData { json, schema_id, schema_guid, message, .. } = decoded.value.unwrap();
        request.json.push(json.into());
        request.origins.push(v1::DataOrigin { schema_id, schema_guid, message });
    }
    request
}

/// Encodes as a caller who may read only the subjects that begin with `t-`.
fn write(target: &Topic, request: &v1::EncodeValuesRequest) -> Result<Vec<bytes::Bytes>, String> {
    let response = Encoder::serve(&target.0, &target.1, request, &Prefix("t-"));
    response.map(|response| response.values).map_err(|error| error.message)
}

#[test]
fn a_copy_keeps_each_message_or_is_refused() {
    let topic = Topic::of(Protobuf, EVENTS);
    let placed = framed(b"\x00\x0a\x01a");
    let paid = framed(b"\x02\x02\x0a\x01a");
    let mut request = copy_of(&topic, &[&placed, &paid]);
    assert_eq!(request.origins[1].message, "shop.Paid");
    assert_eq!(write(&topic, &request).unwrap(), [placed, paid.clone()]);

    request.origins[1].message.clear();
    assert_names(write(&topic, &request), "index 1: it does not tell which message");
    request.message = "Paid".into();
    assert_eq!(write(&topic, &request).unwrap()[1], paid);
    request.origins.pop();
    assert_names(write(&topic, &request), "one origin for each text");
}

#[test]
fn a_copy_keeps_its_version_also_where_the_ids_differ() {
    let mut source = Topic::default();
    source.register("other", Avro, r#""long""#, &[]);
    source.register("t-value", Avro, OLD, &[]);
    let request = copy_of(&source, &[b"\0\0\0\0\x02\x0e"]);

    let mut target = Topic::of(Avro, OLD);
    assert_eq!(target.register("t-value", Avro, NEW, &[]).id, 2);
    assert_eq!(write(&target, &request).unwrap(), [framed(b"\x0e")]);

    let mut without = Topic::of(Avro, NEW);
    without.register("t-other", Avro, OLD, &[]);
    assert_names(write(&without, &request), "subject \"t-value\" does not have");
}

#[test]
fn without_the_subject_a_copy_uses_any_schema_that_the_caller_may_read() {
    let request = copy_of(&Topic::of(Avro, OLD), &[&framed(b"\x0e")]);
    let mut target = Topic::default();
    target.register("secret", Avro, OLD, &[]);
    assert_names(write(&target, &request), "may not read");
    target.register("t-R", Avro, OLD, &[]);
    assert_eq!(write(&target, &request).unwrap(), [framed(b"\x0e")]);
}

#[test]
fn a_copy_keeps_the_writers_numbering_of_nested_messages() {
    let text = "message O { map<string, string> m = 1; message A {} message B {} }";
    let topic = Topic::of(Protobuf, text);
    let value = framed(b"\x04\x00\x00");
    let mut request = copy_of(&topic, &[&value]);
    assert_eq!(request.origins[0].message, "O.A@0.0");
    assert_eq!(write(&topic, &request).unwrap(), [value]);
    request.origins[0].message = "O.B@0.0".into();
    assert_names(write(&topic, &request), "other indexes");
}

#[test]
fn an_id_without_a_guid_does_not_choose_between_versions() {
    let mut topic = Topic::of(Avro, OLD);
    let mut request = copy_of(&topic, &[&framed(b"\x0e")]);
    request.origins[0].schema_guid.clear();
    assert_eq!(write(&topic, &request).unwrap(), [framed(b"\x0e")]);
    topic.register("t-value", Avro, NEW, &[]);
    assert_names(write(&topic, &request), "name the version");
    request.origins[0].schema_id = Some(2);
    assert!(write(&topic, &request).unwrap()[0].starts_with(b"\0\0\0\0\x02"));
}

#[test]
fn new_json_becomes_the_message_that_its_subject_names() {
    let mut topic = Topic::default();
    let subject = topic.register("t-shop.Paid", Protobuf, EVENTS, &[]).subject;
    let request = v1::EncodeValuesRequest { subject, json: vec!["{}".into()], ..Default::default() };
    assert_eq!(write(&topic, &request).unwrap(), [framed(b"\x02\x02")]);
}

#[test]
fn only_a_copy_with_its_guid_has_base64_without_saying_so() {
    let topic = Topic::of(Avro, r#""bytes""#);
    let mut request = copy_of(&topic, &[&framed(b"test")]);
    assert_eq!(write(&topic, &request).unwrap(), [framed(b"test")]);
    request.origins[0].schema_guid.clear();
    assert_names(write(&topic, &request), "avro_base64");
    request.origins.clear();
    assert_names(write(&topic, &request), "avro_base64");
    request.avro_base64 = true;
    assert_eq!(write(&topic, &request).unwrap(), [framed(b"test")]);
}

#[test]
fn a_copy_keeps_unknown_fields() {
    let topic = Topic::of(Protobuf, EVENTS);
    let value = framed(b"\x00\x0a\x01a\x48\x01");
    assert_eq!(write(&topic, &copy_of(&topic, &[&value])).unwrap(), [value]);
}

#[test]
fn data_without_message_indexes_is_read_as_the_first_message() {
    let topic = Topic::of(Protobuf, EVENTS);
    let value = framed(b"\x0a\x08order-17");
    assert_eq!(topic.decode(&value).unwrap(), r#"{"id":"order-17"}"#);
    assert_eq!(topic.decode(&framed(b"")).unwrap(), r#"{"id":""}"#);
    assert_names(topic.validate(Full, &value), "indexes");
    assert_names(topic.decode(&framed(b"\x10\x01")), "is not the first message");
}

#[test]
fn data_that_fits_both_numberings_names_both_messages() {
    let text = "message O { map<string, string> m = 1; message A { optional bool a = 1; }
        message B { optional int32 b = 1; optional int32 c = 2; } }";
    let topic = Topic::of(Protobuf, text);
    assert_eq!(copy_of(&topic, &[&framed(b"\x04\x00\x02\x10\x01")]).origins[0].message, "O.B@0.1");
    let value = framed(b"\x04\x00\x02\x08\x01");
    let mut request = copy_of(&topic, &[&value]);
    assert_names(write(&topic, &request), "it can be O.A or O.B");
    request.message = "O.A".into();
    assert_eq!(write(&topic, &request).unwrap(), [value]);
}

#[test]
fn an_older_writer_cannot_store_a_whole_decoded_line() {
    let topic = Topic::of(v1::SchemaFormat::Json, r#"{"type": "object"}"#);
    let line = r#"{"topic":"t","partition":0,"offset":0,"timestamp":0,"headers":[],"key":null,"value":{},
        "value_schema_id":1,"value_schema_guid":"a"}"#;
    let mut request = copy_of(&topic, &[]);
    request.json.push(line.into());
    assert_names(write(&topic, &request), "whole decoded record");
    request.origins.push(v1::DataOrigin::default());
    assert!(write(&topic, &request).is_ok());
}
