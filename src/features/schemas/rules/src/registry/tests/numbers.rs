//! Schemas with numbers that releases up to 0.10 have rounded, or names that they have shortened.

use super::{ALL, Logged, avro, record, request};
use crate::registry::records::Key;
use crate::registry::rounding::rounded_json;
use thalweg_proto::internal::v1::StoredSchema;
use thalweg_proto::v1::{self, SchemaFormat};
use thalweg_types::ErrorCode;

const EXACT: &str = "94.52706955539223";
const ROUNDED: &str = "94.52706955539225";

fn with_default(number: &str) -> v1::Schema {
    record("R", &format!(r#"{{"name": "a", "type": "double", "default": {number}}}"#))
}

impl Logged {
    /// Changes the stored form of the schema with id 1.
    fn rewrite(&mut self, change: impl FnOnce(&mut StoredSchema)) {
        let mut stored = StoredSchema::clone(self.now.stored(1).unwrap());
        change(&mut stored);
        self.now.apply(&Key::Schema(1).set(&stored)).unwrap();
    }

    /// The warnings of a look-up in the subject `s`.
    fn warnings_of_find(&self, schema: v1::Schema) -> String {
        let request =
            v1::FindSchemaRequest { subject: "s".into(), schema: Some(schema), ..Default::default() };
        self.now.find_version(&request, ALL).unwrap().warnings.concat()
    }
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
    registry.rewrite(|stored| stored.revision = 0);
    assert!(registry.warnings_of_find(with_default(EXACT)).contains("last digits"));
    assert_eq!(registry.warnings_of_find(with_default(ROUNDED)), "");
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
    assert_eq!(registry.find("s", json(EXACT)), Err(ErrorCode::UnknownSchema));
    registry.rewrite(|stored| stored.revision = 0);
    assert_eq!(registry.send(normalized(EXACT), ALL), Ok((1, 1)));
    assert_eq!(registry.register("s", json(EXACT)), Ok((2, 2)));
}

#[test]
fn a_new_schema_is_not_found_by_another_number() {
    let mut registry = Logged::default();
    registry.register("s", with_default(ROUNDED)).unwrap();
    assert_eq!(registry.find("s", with_default(EXACT)), Err(ErrorCode::UnknownSchema));
    assert_eq!(registry.register("t", with_default(EXACT)), Ok((1, 2)));
    assert_eq!(registry.register("s", with_default(EXACT)), Ok((2, 2)));
}

#[test]
fn an_imported_avro_schema_may_have_been_rounded_by_its_source() {
    let mut registry = Logged::default();
    registry.register("s", with_default(ROUNDED)).unwrap();
    registry.rewrite(|stored| stored.is_imported = true);
    assert!(registry.warnings_of_find(with_default(EXACT)).contains("last digits"));
}

#[test]
fn the_text_decides_about_the_warning_if_only_the_hash_was_rounded() {
    let mut registry = Logged::default();
    registry.register("s", with_default(ROUNDED)).unwrap();
    registry.rewrite(|stored| {
        stored.revision = 0;
        stored.schema.as_mut().unwrap().text = with_default(EXACT).text;
    });
    assert_eq!(registry.warnings_of_find(with_default(EXACT)), "");
    assert!(registry.warnings_of_find(with_default(ROUNDED)).contains("last digits"));
}

#[test]
fn a_schema_that_was_stored_with_a_shortened_name_keeps_its_id() {
    let first = r#"{"name": "a", "type": {"type": "fixed", "name": "int", "size": 1}}"#;
    let using = |name: &str| record("n.R", &format!(r#"{first}, {{"name": "b", "type": "{name}"}}"#));
    let mut registry = Logged::default();
    registry.register("s", using("int")).unwrap();
    assert_eq!(registry.find("s", using("n.int")), Err(ErrorCode::UnknownSchema));
    registry.rewrite(|stored| stored.revision = 0);
    assert!(registry.warnings_of_find(using("n.int")).contains("namespace"));
}
