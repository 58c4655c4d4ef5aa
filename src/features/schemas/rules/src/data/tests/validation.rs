//! The subjects that validation uses, and its options.

use super::*;
use crate::{Formats, subjects_of_topic};
use thalweg_types::config::SubjectStrategy::{self, Record, TopicRecord};

fn check(reader: &mut RecordReader<'_>, rule: Rule, value: &[u8]) -> Result<(), String> {
    let result = reader.validate(("t", rule), (Part::Value, Some(value)), [].into_iter());
    result.map_err(|refusal| format!("{refusal:?}"))
}

fn by(strategy: SubjectStrategy, level: SchemaValidation) -> Rule {
    Rule { level, strategy, ..Rule::default() }
}

#[test]
fn each_format_has_a_record_name() {
    let avro = r#"{"type": "record", "name": "Paid", "namespace": "shop", "fields": []}"#;
    let protobuf = "package shop; message Placed {} message Paid {}";
    let json = r#"{"title": "shop.Paid", "type": "object"}"#;
    for (format, text, payload) in
        [(Avro, avro, &b""[..]), (Protobuf, protobuf, b"\x02\x02"), (Json, json, b"{}")]
    {
        for (subject, right, wrong) in
            [("shop.Paid", Record, TopicRecord), ("t-shop.Paid", TopicRecord, Record)]
        {
            let mut topic = Topic::of(format, text);
            topic.register(subject, format, text, &[]);
            let reader = &mut RecordReader::new(&topic.0, &topic.1);
            let value = framed(payload);
            assert_eq!(check(reader, by(right, Full), &value), Ok(()));
            assert_names(check(reader, by(wrong, Id), &value), "not in subject");

            let damaged = [&value[..], b"\xff"].concat();
            assert_eq!(check(reader, by(right, Id), &damaged), Ok(()));
            assert_names(check(reader, by(right, Full), &damaged), "does not fit");
        }
    }
}

#[test]
fn a_later_version_of_a_key_with_a_record_name_needs_a_choice() {
    let first = avro_record(&[("id", json!("int"))]);
    let second = avro_record(&[("id", json!("long"))]);
    for (subject, strategy) in [("Order", Record), ("t-Order", TopicRecord)] {
        let validate = |topic: &Topic, level: SchemaValidation, part: Part, id: u8| {
            let data = [0, 0, 0, 0, id, 2];
            let mut reader = RecordReader::new(&topic.0, &topic.1);
            let result = reader.validate(("t", by(strategy, level)), (part, Some(&data[..])), [].into_iter());
            result.map_err(|refusal| format!("{refusal:?}"))
        };
        let mut topic = Topic::default();
        topic.register(subject, Avro, &first, &[]);
        topic.register(subject, Avro, &second, &[]);
        topic.register("other-key", Avro, &second, &[]);
        for level in [Id, Full] {
            assert_eq!(validate(&topic, level, Part::Key, 1), Ok(()));
            assert_names(validate(&topic, level, Part::Key, 2), "the key has version 2 of subject");
            assert_eq!(validate(&topic, level, Part::Value, 2), Ok(()));
        }
        assert_eq!(validate(&topic, SchemaValidation::Off, Part::Key, 2), Ok(()));

        topic.register("t-key", Avro, &second, &[]);
        assert_eq!(validate(&topic, Full, Part::Key, 2), Ok(()));
    }
}

#[test]
fn each_message_of_a_file_needs_its_own_subject() {
    let mut topic = Topic::default();
    topic.register("Paid", Protobuf, "message Placed {} message Paid {}", &[]);
    topic.register("int", Avro, r#""int""#, &[]);
    let reader = &mut RecordReader::new(&topic.0, &topic.1);
    assert_eq!(check(reader, by(Record, Id), &framed(b"\x02\x02")), Ok(()));
    assert_names(check(reader, by(Record, Id), &framed(b"\x00")), "Placed");
    assert!(reader.may_explain(&Prefix("Paid")));
    assert!(!reader.may_explain(&Prefix("t-")));
    assert_names(check(reader, by(Record, Id), b"\0\0\0\0\x02\x00"), "its type has no name");
    assert_names(check(reader, by(Record, Id), b"\0\0\0\0\x03\x00"), "not in subject");
}

#[test]
fn full_validation_takes_only_the_message_of_the_topic() {
    let topic =
        Topic::of(Protobuf, "message Order { message Line {} optional Order next = 1; } message Refund {}");
    assert_eq!(topic.validate(Full, &topic.encode("{}").unwrap()), Ok(()));
    for other in ["Refund", "Order.Line"] {
        let value = topic.encode_as(other, "{}").unwrap();
        assert_names(topic.validate(Full, &value), &format!("it is a {other}, and the topic takes Order;"));
        assert_eq!(topic.validate(Id, &value), Ok(()));
    }

    let parts =
        "message Item {} message Fee {} message Order { map<int32, Item> items = 1; optional Fee fee = 2; }";
    let parts_first = Topic::of(Protobuf, parts);
    let validate = |message| parts_first.validate(Full, &parts_first.encode_as(message, "{}").unwrap());
    assert_eq!(validate("Order"), Ok(()));
    assert_names(validate("Fee"), "the topic takes Item or Order");
}

#[test]
fn a_subject_can_name_any_message_as_that_of_the_topic() {
    let text = "package shop; message Order {} message Refund {}";
    let mut topic = Topic::of(Protobuf, text);
    let [order, refund] = ["Order", "Refund"].map(|message| topic.encode_as(message, "{}").unwrap());
    let remedy = "set value.subject.name.strategy=topic-record and register the schema as t-shop.Refund";
    assert_names(topic.validate(Full, &refund), remedy);

    topic.register("t-shop.Refund", Protobuf, text, &[]);
    let reader = &mut RecordReader::new(&topic.0, &topic.1);
    assert_eq!(check(reader, by(TopicRecord, Full), &refund), Ok(()));
    assert_names(check(reader, by(TopicRecord, Full), &order), "not in subject");
}

#[test]
fn formats_are_checked_only_on_request() {
    let topic = Topic::of(Json, r#"{"properties": {"day": {"format": "date"}}}"#);
    let reader = &mut RecordReader::new(&topic.0, &topic.1);
    let value = framed(br#"{"day": "today"}"#);
    let rule = Rule { level: Full, ..Rule::default() };
    assert_eq!(check(reader, rule, &value), Ok(()));
    assert_names(check(reader, Rule { formats: Formats::Checked, ..rule }, &value), "field day");
}

#[test]
fn a_topic_has_the_subjects_that_are_named_after_their_records() {
    let mut topic = Topic::default();
    for subject in ["t-Order", "t-eu-Order", "t-eu-value", "t-notes", "Order"] {
        topic.register(subject, Avro, &avro_record(&[]), &[]);
    }
    assert_eq!(subjects_of_topic(&topic.0, "t").unwrap(), ["t-key", "t-value", "t-Order"]);
}
