//! Fuzzes the validation, decoding and encoding of records. The input is a payload for a fixed schema of each format. If it
//! has a zero byte, the text before that is tried as a schema too.
#![no_main]

use libfuzzer_sys::fuzz_target;
use std::sync::LazyLock;
use thalweg_core::config::SchemaValidation;
use thalweg_proto::v1::SchemaFormat;
use thalweg_proto::v1;
use thalweg_schema::{AllRights, Codecs, Encoder, Part, RecordReader, Registry};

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
    let change =
        registry.register(&v1::RegisterSchemaRequest { subject, schema, ..Default::default() }, &AllRights).ok()?;
    change.records.iter().for_each(|record| registry.apply(record).unwrap());
    Some((registry, Codecs::default()))
}

fn run((registry, codecs): &(Registry, Codecs), payload: &[u8]) {
    let validate = |value: &[u8]| {
        RecordReader::new(registry, codecs).validate(
            ("t", SchemaValidation::Full),
            (Part::Value, Some(value)),
            [].into_iter(),
        )
    };
    let value = [&[0, 0, 0, 0, 1], payload].concat();
    let _ = validate(&value);
    let decoded = RecordReader::new(registry, codecs).decode(&AllRights, (None, Some(&value)), || [].into_iter());
    assert!(decoded.json()[1].is_none_or(|json| !json.contains('\n')));
    for json in [payload.to_vec()].into_iter().chain(decoded.json()[1].map(Vec::from)) {
        let request = v1::EncodeValuesRequest {
            subject: "t-value".into(),
            json: vec![json.into()],
            ..Default::default()
        };
        for encoded in
            Encoder::serve(registry, codecs, &request, &AllRights).into_iter().flat_map(|answer| answer.values)
        {
            assert_eq!(validate(&encoded), Ok(()));
        }
    }
}

static FIXED: LazyLock<[(Registry, Codecs); 3]> =
    LazyLock::new(|| SCHEMAS.map(|(format, text)| with_schema(format, text).unwrap()));

fuzz_target!(|data: &[u8]| {
    FIXED.iter().for_each(|fixed| run(fixed, data));
    if let Some(end) = data.iter().position(|byte| *byte == 0)
        && let Ok(text) = str::from_utf8(&data[..end])
    {
        SCHEMAS
            .iter()
            .filter_map(|(format, _)| with_schema(*format, text))
            .for_each(|own| run(&own, &data[end + 1..]));
    }
});
