//! Records in all formats: their JSON, their validation, and their limits.

mod copies;
mod fields;
mod forms;
mod validation;

use super::{Codecs, Encoder, Part, RecordReader, Refusal, Rule, Times};
use crate::{Registry, Rights};
use serde_json::json;
use thalweg_proto::v1::SchemaFormat::{self, Avro, Json, Protobuf};
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{Operation, Verdict};
use thalweg_types::batch::Header;
use thalweg_types::config::SchemaValidation::{self, Full, Id};

/// May do everything with the subjects that begin with this text.
struct Prefix(&'static str);

impl Rights for Prefix {
    fn read_verdict(&self, subject: &str) -> Verdict {
        if self.may(Operation::Read, subject) { Verdict::Allowed } else { Verdict::NoRule }
    }

    fn may(&self, _: Operation, subject: &str) -> bool {
        subject.starts_with(self.0)
    }

    fn check(&self, _: Operation, subject: &str) -> Result<(), ApiError> {
        self.may(Operation::Read, subject).then_some(()).ok_or_else(|| ApiError::invalid("subject", "no"))
    }
}

/// A registry for the topic `t`.
#[derive(Default)]
struct Topic(Registry, Codecs);

impl Topic {
    /// Its schema has the id 1.
    fn of(format: SchemaFormat, text: &str) -> Topic {
        let mut topic = Topic::default();
        topic.register("t-value", format, text, &[]);
        topic
    }

    fn register(
        &mut self,
        subject: &str,
        format: SchemaFormat,
        text: &str,
        uses: &[&str],
    ) -> v1::SchemaVersion {
        let reference =
            |name: &&str| v1::SchemaReference { name: (*name).into(), subject: (*name).into(), version: 1 };
        let references = uses.iter().map(reference).collect();
        let schema =
            Some(v1::Schema { format: format.into(), text: text.into(), references, ..Default::default() });
        let request = v1::RegisterSchemaRequest { subject: subject.into(), schema, ..Default::default() };
        let change = self.0.register(&request, &Prefix("")).unwrap();
        change.records.iter().for_each(|record| self.0.apply(record).unwrap());
        change.answer.version.unwrap()
    }

    fn encode_as(&self, message: &str, json: &str) -> Result<Vec<u8>, String> {
        let (subject, json) = ("t-value".to_owned(), vec![json.to_owned().into()]);
        let request = v1::EncodeValuesRequest {
            subject,
            message: message.into(),
            json,
            avro_base64: true,
            ..Default::default()
        };
        Ok(Encoder::serve(&self.0, &self.1, &request, &Prefix("")).map_err(|error| error.message)?.values[0]
            .to_vec())
    }

    fn encode(&self, json: &str) -> Result<Vec<u8>, String> {
        self.encode_as("", json)
    }

    fn decode_with(&self, rights: &Prefix, value: &[u8], headers: &[Header<'_>]) -> Result<String, String> {
        let decoded =
            RecordReader::new(&self.0, &self.1)
                .decode(rights, Times::Plain, (None, Some(value)), || headers.iter().copied());
        let v1::DecodedData { json, problem, .. } = decoded.value.unwrap();
        if problem.is_empty() { Ok(json) } else { Err(problem) }
    }

    fn decode(&self, value: &[u8]) -> Result<String, String> {
        self.decode_with(&Prefix(""), value, &[])
    }

    fn validate(&self, level: SchemaValidation, value: &[u8]) -> Result<(), String> {
        let result = RecordReader::new(&self.0, &self.1).validate(
            ("t", Rule { level, ..Rule::default() }),
            (Part::Value, Some(value)),
            [].into_iter(),
        );
        result.map_err(|refusal| format!("{refusal:?}"))
    }

    /// The JSON after it was encoded, validated and decoded.
    #[track_caller]
    fn again(&self, json: &str) -> String {
        let encoded = self.encode(json).unwrap();
        self.validate(Full, &encoded).unwrap();
        self.decode(&encoded).unwrap()
    }
}

/// A payload behind the id 1.
fn framed(payload: &[u8]) -> Vec<u8> {
    [&[0, 0, 0, 0, 1], payload].concat()
}

#[track_caller]
fn assert_names<T: std::fmt::Debug>(result: Result<T, String>, part: &str) {
    let message = result.unwrap_err();
    assert!(message.contains(part), "{message}");
}

fn avro_record(fields: &[(&str, serde_json::Value)]) -> String {
    let fields = Vec::from_iter(fields.iter().map(|(name, kind)| json!({"name": name, "type": kind})));
    json!({"type": "record", "name": "Order", "fields": fields}).to_string()
}

fn avro_order() -> Topic {
    let decimal = json!({"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2});
    let fixed = json!({"type": "fixed", "name": "Fee", "size": 4, "logicalType": "decimal", "precision": 6, "scale": 3});
    let item = json!({"type": "record", "name": "shop.Item", "fields": [
        {"name": "kind", "type": {"type": "enum", "name": "Kind", "symbols": ["NEW", "USED"]}},
        {"name": "weight", "type": "float", "default": 0.5},
        {"name": "mark", "type": "bytes", "default": "\u{ff}"},
    ]});
    let fields = [
        ("id", json!({"type": "long", "logicalType": "timestamp-nanos"})),
        ("price", decimal),
        ("fee", fixed),
        ("tax", json!(["null", "Fee"])),
        ("items", json!({"type": "array", "items": item})),
        (
            "extra",
            json!({"type": "map", "values": ["null", "int", "string", "double", "boolean", "shop.Item"]}),
        ),
    ];
    Topic::of(Avro, &avro_record(&fields))
}

const AVRO_ORDER: &str = concat!(
    r#"{"id":-9223372036854775807,"price":1234567890123456789012345678.90,"fee":-0.005,"tax":1.500,"#,
    r#""items":[{"kind":"USED","weight":0.1,"mark":"AAE="}],"#,
    r#""extra":{"a":null,"b":{"int":7},"c":{"string":"grün\n"},"d":{"double":"NaN"},"e":{"boolean":true}}}"#
);

#[test]
fn avro_becomes_json_with_exact_numbers_and_back() {
    let topic = avro_order();
    assert_eq!(topic.again(AVRO_ORDER), AVRO_ORDER);
    let short = r#" {"extra": {"x": 1.5, "y": {"kind": "NEW"}}, "items": [], "tax": {"Fee": 2}, "fee": 0, "price": 1.5, "id": 1}"#;
    let whole = concat!(
        r#"{"id":1,"price":1.50,"fee":0.000,"tax":2.000,"items":[],"#,
        r#""extra":{"x":{"double":1.5},"y":{"shop.Item":{"kind":"NEW","weight":0.5,"mark":"/w=="}}}}"#
    );
    assert_eq!(topic.again(short), whole);
    // The example of Avro's specification.
    let example = Topic::of(Avro, &avro_record(&[("a", json!("long")), ("b", json!("string"))]));
    assert_eq!(example.encode("\u{feff}{\"a\": 27, \"b\": \"foo\"}\r").unwrap(), framed(b"\x36\x06foo"));
    // Confluent's serializers write these without a length.
    let bytes = Topic::of(Avro, r#""bytes""#);
    assert_eq!(
        (bytes.encode(r#""YWJj""#), bytes.again(r#""AkE=""#)),
        (Ok(framed(b"abc")), r#""AkE=""#.to_owned())
    );
    let decimal =
        Topic::of(Avro, r#"{"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 5}"#);
    assert_eq!(
        ["1e-05", "-1.50E3", "0.0000000", "120e-6"].map(|json| decimal.again(json)),
        ["0.00001", "-1500.00000", "0.00000", "0.00012"]
    );
    let number = Topic::of(Avro, r#"["float", "double", "long"]"#);
    let exact = [r#"{"double":0.1}"#, r#"{"double":16777217.0}"#, r#"{"long":9007199254740993}"#];
    assert_eq!(["0.1", "16777217", "9007199254740993"].map(|json| number.again(json)), exact);
    let text = Topic::of(Avro, r#""string""#);
    assert_eq!(["a b", "\"a b\"", "12"].map(|json| text.again(json)), ["\"a b\"", "\"a b\"", "\"12\""]);
}

#[test]
fn json_that_does_not_fit_avro_is_refused_with_its_field() {
    let topic = avro_order();
    for (from, to, named) in [
        ("USED", "OLD", "field items[0].kind: expected one of NEW, USED"),
        (r#""kind":"USED","#, "", "field items[0].kind: it is missing"),
        ("weight", "wieght", "field items[0].wieght: the schema has no such field"),
        ("-0.005", "-0.0051", "field fee: expected a decimal"),
        ("-0.005", "1000", "field fee: expected a decimal"),
        ("807", "809", "field id: expected long"),
        ("0.1,", "1e39,", "field items[0].weight"),
        (r#"{"int":7}"#, "[]", "field extra.b: expected null or int"),
        (r#"{"int":7}"#, r#"{"shop.Item":{"kind":1}}"#, "field extra.b."),
        ("}}}", "}}", "not JSON"),
    ] {
        assert_names(topic.encode(&AVRO_ORDER.replacen(from, to, 1)), named);
    }
}

const PROTO: &str = r#"syntax = "proto2"; package shop;
    import "google/protobuf/any.proto"; import "google/protobuf/timestamp.proto";
    message Order {
        required uint64 order_id = 1;
        map<string, int32> counts = 2;
        message Item { optional string name = 1; repeated sint32 sizes = 2 [packed = true]; optional Item inner = 3; }
        repeated Item items = 3;
        optional google.protobuf.Timestamp at = 4;
        optional google.protobuf.Any extra = 5;
        optional group Note = 6 { optional double score = 1; }
    }
    message Refund { optional bytes reason = 1; }"#;
const PROTO_ORDER: &str = concat!(
    r#"{"order_id":18446744073709551615,"counts":{"a":1},"items":[{"name":"x","sizes":[-1,2]},{"name":"é","sizes":[]}],"#,
    r#""at":"2026-01-31T12:00:00Z","extra":{"@type":"type.googleapis.com/shop.Refund","reason":"AAE="},"note":{"score":0.5}}"#
);

#[test]
fn protobuf_becomes_json_and_back_with_its_message_indexes() {
    let topic = Topic::of(Protobuf, PROTO);
    assert_eq!(topic.again(PROTO_ORDER), PROTO_ORDER);
    assert_eq!(topic.encode(r#"{"orderId": "7"}"#).unwrap(), framed(b"\x00\x08\x07"));
    assert_eq!(topic.encode_as("shop.Refund", "{}").unwrap(), framed(b"\x02\x02"));
    assert_eq!(topic.encode_as("Order.Item", "{}").unwrap(), framed(b"\x04\x00\x02"));
    // Clients count the nested messages with and without those of maps.
    for indexes in [b"\x04\x00\x02", b"\x04\x00\x00"] {
        assert_eq!(
            topic.decode(&framed(&[indexes, &b"\x0a\x01x"[..]].concat())).unwrap(),
            r#"{"name":"x","sizes":[]}"#
        );
    }
    assert_names(topic.encode_as("Nothing", "{}"), "it has: Order, Refund");
    assert_names(topic.encode(&PROTO_ORDER.replace("-1", "true")), "field items[0].sizes[0]");
    assert_names(topic.encode(&PROTO_ORDER.replace("\"at\"", "\"when\"")), "when");
    assert_names(topic.encode("{}"), "field order_id: it is required");
    assert_names(topic.encode(r#"{"order_id": 9007199254740993.0}"#), "field order_id");
    topic.encode(r#"{"order_id": 1e3, "note": {"score": 1.5e17}}"#).unwrap();
    assert_names(topic.encode("{} {}"), "not JSON");
}

#[test]
fn bytes_that_do_not_fit_are_refused_with_their_field() {
    let avro = Topic::of(
        Avro,
        &avro_record(&[
            ("ok", json!("boolean")),
            ("tags", json!({"type": "array", "items": ["null", "string"]})),
        ]),
    );
    let protobuf = Topic::of(Protobuf, PROTO);
    for (topic, payload, named) in [
        (&avro, &b"\x02\x00"[..], "field ok: a boolean"),
        (&avro, b"\x01\x04\x00\x02\x02\xff\x00", "field tags[1]: a string is not UTF-8"),
        (&avro, b"\x01\x02\x04", "field tags[0]: there is no branch with the number 2"),
        (&avro, b"\x01\x02\x02\x7e", "field tags[0]: the data ends too early"),
        (&avro, b"\x01\x00\x00", "1 bytes are left"),
        (
            &protobuf,
            b"\x00\x08\x01\x1a\x00\x1a\x03\x0a\x01\xff",
            "field items[1].name: a string is not UTF-8",
        ),
        (&protobuf, b"\x00\x0d\x00\x00\x00\x00", "field order_id: it is encoded as another type"),
        (&protobuf, b"\x00\x08\x01\x33", "field note: the data ends too early"),
        (&protobuf, b"\x02\x08", "no message with the indexes [4]"),
        (&protobuf, b"", "message indexes"),
    ] {
        assert_names(topic.validate(Full, &framed(payload)), named);
        assert_names(topic.decode(&framed(payload)), named);
        assert_eq!(topic.validate(Id, &framed(payload)), Ok(()));
    }
    // A block with a negative count has its size.
    assert_eq!(avro.decode(&framed(b"\x01\x01\x02\x00\x00")).unwrap(), r#"{"ok":true,"tags":[null]}"#);
}

/// Our check decides what is valid, and the libraries decode. They must agree.
#[test]
fn changed_records_decode_if_they_are_valid() {
    for (topic, json) in [(avro_order(), AVRO_ORDER), (Topic::of(Protobuf, PROTO), PROTO_ORDER)] {
        let (original, mut valid) = (topic.encode(json).unwrap(), 0);
        for (at, bit) in (5..original.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let mut changed = original.clone();
            changed[at] ^= 1 << bit;
            match (topic.validate(Full, &changed), topic.decode(&changed)) {
                (Ok(()), Ok(json)) => {
                    valid += usize::from(serde_json::from_str::<serde_json::Value>(&json).is_ok())
                }
                // Validation refuses what the schema does not describe, and decoding keeps it.
                (Err(_), Ok(json)) if json.contains("@unknown") => {}
                (checked, decoded) => {
                    assert!(checked.is_err() && decoded.is_err(), "{at} {bit}: {checked:?} {decoded:?}")
                }
            }
        }
        assert!(valid > 50, "{valid}");
    }
}

#[test]
fn json_is_checked_against_its_schema_and_its_references() {
    let mut topic = Topic::default();
    let money = json!({"$id": "https://example.com/money.json", "definitions": {"cents": {"type": "integer", "minimum": 0}},
        "properties": {"cents": {"$ref": "#/definitions/cents"}, "id": {"pattern": "^\\w+$", "format": "email"}}, "required": ["cents"]});
    topic.register("money.json", Json, &money.to_string(), &[]);
    let order = json!({"$schema": "https://json-schema.org/draft/2020-12/schema", "unevaluatedProperties": false, "properties": {
        "prices": {"items": {"$ref": "money.json", "maxProperties": 2}},
        "next": {"oneOf": [{"type": "null"}, {"$ref": "#", "type": "object"}]},
    }});
    topic.register("t-value", Json, &order.to_string(), &["money.json"]);
    let spaced = "{ \"prices\": [ {\"cents\": 123456789012345678901234567890, \"id\": \"a\"} ],\r\n \"next\": {\"next\": null} }";
    assert_eq!(topic.again(spaced), spaced.replace([' ', '\r', '\n'], ""));
    for (json, named) in [
        (r#"{"prices": [{"cents": 1}, {"cents": -1}]}"#, "field prices[1].cents: it must be at least 0"),
        (r#"{"next": {"prices": [{}]}}"#, "field next.prices[0].cents: it is missing"),
        (r#"{"prices": [{"cents": 1, "id": "a b"}]}"#, "field prices[0].id"),
        (
            r#"{"prices": [{"cents": 1, "a": 1, "b": 1}]}"#,
            "field prices[0]: the number of its fields must be at most 2",
        ),
        (r#"{"other": 1}"#, "other"),
        (r#"{"next": 1, "next": null}"#, "the same name"),
        ("{", "not JSON"),
    ] {
        assert_names(topic.encode(json), named);
        assert_names(topic.validate(Full, &[b"\0\0\0\0\x02", json.as_bytes()].concat()), named);
    }
    let price =
        Topic::of(Json, r#"{"items": {"multipleOf": 0.01}, "properties": {"half": {"multipleOf": 0.5}}}"#);
    assert_eq!(price.again("[19.99,0.07,3,1e3]"), "[19.99,0.07,3,1e3]");
    assert_names(price.encode("[1.001]"), "multipleOf");
    assert_names(price.encode(r#"{"half": 0.2}"#), "field half");
    let looking_ahead = Topic::of(Json, r#"{"pattern": "(?=a)"}"#);
    assert_names(looking_ahead.encode(r#""b""#), "does not match");
    assert_eq!(looking_ahead.decode(&framed(b" \"a \\\" b\" ")).unwrap(), r#""a \" b""#);
}

#[test]
fn a_record_names_its_schema_in_front_or_in_a_header() {
    let mut topic = Topic::default();
    let guid = topic.register("t-value", Protobuf, PROTO, &[]).guid.replace('-', "");
    let guid = [&[1][..], &u128::from_str_radix(&guid, 16).unwrap().to_be_bytes(), b"\x02\x02"].concat();
    let header = |value| Header { key: b"__value_schema_id", value: Some(value) };
    let refund = Ok(r#"{"reason":"eA=="}"#.to_owned());
    assert_eq!(topic.decode_with(&Prefix(""), b"\x0a\x01x", &[header(b"old"), header(&guid)]), refund);
    assert_eq!(topic.decode(&[&guid[..], b"\x0a\x01x"].concat()), refund);
    assert_names(topic.decode_with(&Prefix("other"), b"\x0a\x01x", &[header(&guid)]), "may not read");
    assert_names(topic.decode(b"text"), "does not begin with the id");
}

#[test]
fn an_id_must_be_in_the_subject_and_not_deleted() {
    let mut topic = Topic::of(Avro, r#""int""#);
    topic.register("other-value", Avro, r#""long""#, &[]);
    assert_names(topic.validate(Id, b"\0\0\0\0\x02\x00"), "id 2, which is not in subject");
    assert_names(topic.validate(Id, b""), "does not begin with the id");
    let (empty, mut quick) = (Codecs::default(), None);
    let mut validate = |data| {
        quick.get_or_insert(RecordReader::quick(&topic.0, &empty)).validate(
            ("t", Rule { level: Full, ..Rule::default() }),
            (Part::Value, data),
            [].into_iter(),
        )
    };
    assert_eq!([validate(None), validate(Some(b"\0\0\0\0\x01\x00"))], [Ok(()), Err(Refusal::NeedsTime)]);

    let request = v1::DeleteSchemaVersionsRequest { subject: "t-value".into(), ..Default::default() };
    topic
        .0
        .delete(&request, &Prefix(""))
        .unwrap()
        .records
        .iter()
        .for_each(|record| topic.0.apply(record).unwrap());
    assert_names(topic.validate(Id, &framed(b"\x02")), "not in subject");
    assert_eq!(topic.decode(&framed(b"\x02")).unwrap(), "1");
}

#[test]
fn deep_records_work_up_to_the_limit() {
    // A part of the stack must be enough, because other schemas may need more for a level.
    std::thread::Builder::new()
        .stack_size(super::STACK_BYTES / 2)
        .spawn(deep_records)
        .unwrap()
        .join()
        .unwrap();
}

fn deep_records() {
    let nested =
        |open: &str, inner: &str, close: &str, depth| open.repeat(depth) + inner + &close.repeat(depth);
    let avro = Topic::of(Avro, &avro_record(&[("next", json!(["null", "Order"]))]));
    let protobuf = Topic::of(Protobuf, "message M { optional M next = 1; }");
    let json = Topic::of(Json, r##"{"properties": {"next": {"$ref": "#"}}}"##);
    for (topic, inner, depth) in [(&avro, "null", 50), (&protobuf, "{}", 99), (&json, "{}", 127)] {
        let text = nested(r#"{"next":"#, inner, "}", depth);
        assert_eq!(topic.again(&text), text);
        assert!(topic.encode(&nested(r#"{"next":"#, inner, "}", depth + 1)).is_err());
        assert!(topic.encode(&nested(r#"{"next":"#, inner, "}", 20_000)).is_err());
    }
    assert_names(avro.decode(&framed(&[2; 100_000])), "more than 100 levels");

    let any = Topic::of(
        Protobuf,
        r#"import "google/protobuf/any.proto"; message M { optional google.protobuf.Any a = 1; }"#,
    );
    let wrap = |value, _| {
        prost::Message::encode_to_vec(&prost_types::Any { type_url: "/google.protobuf.Any".into(), value })
    };
    let mut message = b"\x00\x0a".to_vec();
    let inner = (0..200).fold(Vec::new(), wrap);
    prost::encoding::encode_varint(inner.len() as u64, &mut message);
    assert_names(any.decode(&framed(&[message, inner].concat())), "more than 100 levels");
}

#[test]
fn small_records_that_stand_for_much_work_are_refused() {
    let nulls = Topic::of(Avro, r#"{"type": "array", "items": "null"}"#);
    assert_names(nulls.validate(Full, &framed(b"\xfe\xff\xff\xff\xff\xff\xff\xff\x7f\x00")), "too complex");
    assert_names(nulls.decode(&framed(b"\x80\x80\x80\x01\x00")), "more than 1000000 values");
    let endless = Topic::of(
        Avro,
        r#"{"type": "record", "name": "R", "fields": [{"name": "r", "type": "R", "default": {}}]}"#,
    );
    assert_names(endless.encode("{}"), "levels");
    assert_names(endless.decode(&framed(b"")), "levels");

    let twice = |level: usize| {
        (level.to_string(), json!({"anyOf": vec![json!({"$ref": format!("#/$defs/{}", level + 1)}); 2]}))
    };
    let levels =
        serde_json::Map::from_iter((0..25).map(twice).chain([("25".to_owned(), json!({"type": "null"}))]));
    let dependent = json!({"dependentSchemas": {"a": {"$ref": "#/$defs/0"}}, "dependencies": {"a": true}, "$defs": levels});
    assert_names(Topic::of(Json, &dependent.to_string()).encode(r#"{"a": 1}"#), "too complex");
}
