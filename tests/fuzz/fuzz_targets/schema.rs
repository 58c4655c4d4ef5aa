//! Fuzzes the parsers of schemas and their comparison. The input has one or two schemas, with a zero byte between them.
#![no_main]

use libfuzzer_sys::fuzz_target;
use thalweg_proto::v1::SchemaFormat;
use thalweg_schema_rules::{Parsed, Referenced};

fuzz_target!(|text: &str| {
    let (first, second) = text.split_once('\0').unwrap_or((text, ""));
    for format in [SchemaFormat::Avro, SchemaFormat::Protobuf, SchemaFormat::Json] {
        let Ok(parsed) = Parsed::new(format, first, &[]) else { continue };
        let stored = Parsed::new(format, parsed.text(), &[]).expect("the stored text is valid");
        assert_eq!(stored.text(), parsed.text());
        if let Some(descriptor) = parsed.descriptor() {
            let _ = Parsed::new(format, &descriptor, &[]);
        }
        if let Ok(other) =
            Parsed::new(format, second, &[Referenced { name: "first", text: first, ..Default::default() }])
        {
            let _ = (parsed.problems_reading(&other), other.problems_reading(&parsed));
        }
    }
});
