//! Schemas with numbers that releases up to 0.10 have rounded.

use super::{ALL, Logged, avro, record, request};
use crate::registry::rounding::rounded_json;
use thalweg_proto::v1::{self, SchemaFormat};

const EXACT: &str = "94.52706955539223";
const ROUNDED: &str = "94.52706955539225";

fn with_default(number: &str) -> v1::Schema {
    record("R", &format!(r#"{{"name": "a", "type": "double", "default": {number}}}"#))
}

#[test]
fn only_numbers_that_were_read_inexactly_are_rounded() {
    assert_eq!(rounded_json(&format!("[-{EXACT}, 1.50]")), Some(format!("[-{ROUNDED},1.50]")));
    assert_eq!(rounded_json(&format!(r#"["{EXACT}", 0.1, -0, 1e3, 18446744073709551615]"#)), None);
}

#[test]
fn a_new_schema_keeps_its_digits() {
    let mut registry = Logged::default();
    registry.register("s", with_default(EXACT)).unwrap();
    assert!(registry.get(1, false, ALL).unwrap().text.contains(EXACT));
    assert_eq!(registry.register("s", with_default(ROUNDED)), Ok((2, 2)));
    assert_eq!(registry.find("s", with_default(EXACT)), Ok(1));
}

#[test]
fn a_schema_that_was_stored_rounded_keeps_its_id() {
    let mut registry = Logged::default();
    registry.register("s", with_default(ROUNDED)).unwrap();
    assert_eq!(registry.find("s", with_default(EXACT)), Ok(1));
    for subject in ["s", "t"] {
        let answer = registry.now.register(&request(subject, with_default(EXACT)), ALL).unwrap().answer;
        assert_eq!(answer.version.unwrap().id, 1);
        assert!(answer.warnings[0].contains("last digits"));
    }
}

#[test]
fn json_schema_was_rounded_only_in_its_normal_form() {
    let json = |number| v1::Schema {
        format: SchemaFormat::Json.into(),
        ..avro(&format!(r#"{{"minimum":{number}}}"#))
    };
    let normalized = |number| v1::RegisterSchemaRequest { normalize: true, ..request("s", json(number)) };
    let mut registry = Logged::default();
    registry.send(normalized(ROUNDED), ALL).unwrap();
    assert_eq!(registry.send(normalized(EXACT), ALL), Ok((1, 1)));
    assert_eq!(registry.register("s", json(EXACT)), Ok((2, 2)));
}
