//! Fuzzes the validation, decoding and encoding of records. The input is a payload for a fixed schema of each format. If it
//! has a zero byte, the text before that is tried as a schema too.
#![no_main]

use libfuzzer_sys::fuzz_target;
use std::sync::LazyLock;
use thalweg_types::config::{SchemaValidation, SubjectStrategy};
use thalweg_json::split::{Layout, Splitter};
use thalweg_proto::v1;
use thalweg_proto::v1::SchemaFormat;
use thalweg_schema_rules::{AllRights, Codecs, Encoder, Formats, Part, RecordReader, Registry, Rule, Times};

const SCHEMAS: [(SchemaFormat, &str); 3] = [
    (
        SchemaFormat::Avro,
        r#"{"type":"record","name":"R","fields":[{"name":"a","type":["null","R","string","double",{"type":"map","values":"long"},
        {"type":"array","items":"R"},{"type":"enum","name":"E","symbols":["X"]},{"type":"fixed","name":"F","size":2},
        {"type":"bytes","logicalType":"decimal","precision":9,"scale":2},"boolean","int","float"],"default":null}]}"#,
    ),
    (
        SchemaFormat::Protobuf,
        r#"import "google/protobuf/any.proto"; import "google/protobuf/struct.proto"; import "google/protobuf/duration.proto";
        message M { optional M m = 1; repeated sint64 n = 2; map<string, float> o = 3; optional group G = 4 { required bytes b = 1; }
        optional google.protobuf.Any a = 5; optional google.protobuf.Value v = 6; optional google.protobuf.Duration d = 7; }"#,
    ),
    (
        SchemaFormat::Json,
        r##"{"items":{"$ref":"#"},"patternProperties":{"^a":{"oneOf":[{"$ref":"#"},{"multipleOf":0.1}]}},"uniqueItems":true}"##,
    ),
];

/// A registry whose subject `t-value` has this schema, with the id 1.
fn with_schema(format: SchemaFormat, text: &str) -> Option<(Registry, Codecs)> {
    let schema = Some(v1::Schema { format: format.into(), text: text.into(), ..Default::default() });
    let (mut registry, subject) = (Registry::default(), "t-value".to_owned());
    let change = registry
        .register(&v1::RegisterSchemaRequest { subject, schema, ..Default::default() }, &AllRights)
        .ok()?;
    change.records.iter().for_each(|record| registry.apply(record).unwrap());
    Some((registry, Codecs::default()))
}

type Schemas = (Registry, Codecs);

fn is_valid((registry, codecs): &Schemas, rule: Rule, value: &[u8]) -> bool {
    RecordReader::new(registry, codecs)
        .validate(("t", rule), (Part::Value, Some(value)), [].into_iter())
        .is_ok()
}

fn decode((registry, codecs): &Schemas, times: Times, value: &[u8]) -> v1::DecodedData {
    let mut reader = RecordReader::new(registry, codecs);
    reader.decode(&AllRights, times, (None, Some(value)), || [].into_iter()).value.unwrap()
}

fn encode((registry, codecs): &Schemas, json: &[u8], origin: v1::DataOrigin) -> Option<Vec<u8>> {
    let request = v1::EncodeValuesRequest {
        subject: "t-value".into(),
        json: vec![json.to_vec().into()],
        origins: vec![origin],
        avro_base64: true,
        ..Default::default()
    };
    Some(Encoder::serve(registry, codecs, &request, &AllRights).ok()?.values[0].to_vec())
}

fn run(schemas: &Schemas, payload: &[u8]) {
    let full = Rule { level: SchemaValidation::Full, ..Rule::default() };
    let value = [&[0, 0, 0, 0, 1], payload].concat();
    is_valid(schemas, Rule { strategy: SubjectStrategy::TopicRecord, ..full }, &value);
    is_valid(schemas, Rule { formats: Formats::Checked, ..full }, &value);
    let was_valid = is_valid(schemas, full, &value);

    // A copy is refused, or has the same value and message.
    for times in [Times::Plain, Times::Iso] {
        let decoded = decode(schemas, times, &value);
        let v1::DecodedData { json, schema_id, schema_guid, message, .. } = decoded.clone();
        assert!(!json.contains('\n'));
        if !json.is_empty()
            && let Some(copy) =
                encode(schemas, json.as_bytes(), v1::DataOrigin { schema_id, schema_guid, message })
        {
            assert_eq!(decode(schemas, times, &copy), decoded);
            assert!(!was_valid || is_valid(schemas, full, &copy));
        }
    }
    // Only unknown fields of Protobuf can be encoded although they are not valid.
    if let Some(encoded) = encode(schemas, payload, v1::DataOrigin::default()) {
        assert!(
            is_valid(schemas, full, &encoded)
                || decode(schemas, Times::Plain, &encoded).json.contains("@unknown")
        );
    }
}

/// The splitter of input files finds the same elements in an array as the parser of JSON.
fn split(data: &[u8]) {
    let mut splitter = Splitter::new(Layout::Elements);
    let mut pieces = splitter.push(data);
    pieces.extend(splitter.finish());
    let mut expected = Vec::new();
    let walked = thalweg_json::walk::elements(str::from_utf8(data).unwrap_or_default(), |element| {
        expected.push(Ok(element.as_bytes().to_vec()));
        Ok(())
    });
    if walked.is_ok() {
        assert_eq!(Vec::from_iter(pieces.into_iter().map(|piece| piece.bytes)), expected);
    }
}

static FIXED: LazyLock<[(Registry, Codecs); 3]> =
    LazyLock::new(|| SCHEMAS.map(|(format, text)| with_schema(format, text).unwrap()));

fuzz_target!(|data: &[u8]| {
    split(data);
    FIXED.iter().for_each(|fixed| run(fixed, data));
    if let Some(end) = data.iter().position(|byte| *byte == 0)
        && let Ok(text) = str::from_utf8(&data[..end])
    {
        SCHEMAS
            .iter()
            .filter_map(|(format, _)| with_schema(*format, text))
            .for_each(|own| run(&own, &data[end + 1..]));
        // Few mutations are valid JSON, so both parts are also tried as a pattern or a format, and its text.
        let schema = serde_json::json!({"anyOf": [{"pattern": text}, {"format": text}]});
        if let Some(own) = with_schema(SchemaFormat::Json, &schema.to_string()) {
            run(&own, serde_json::json!(String::from_utf8_lossy(&data[end + 1..])).to_string().as_bytes());
        }
    }
});
