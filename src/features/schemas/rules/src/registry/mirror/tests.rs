use super::*;
use serde_json::{Value, json};

fn schema(source: &mut SourceRegistry, subject: &str, version: i32, value: Option<Value>) {
    let key = json!({"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1});
    apply(source, &key, value);
}

fn apply(source: &mut SourceRegistry, key: &Value, value: Option<Value>) {
    let value = value.map(|value| value.to_string());
    source
        .apply(RegistryFormat::Confluent, key.to_string().as_bytes(), value.as_deref().map(str::as_bytes))
        .unwrap();
}

fn avro(id: i32, name: &str, is_deleted: bool) -> Option<Value> {
    let text = json!({"type": "record", "name": name, "fields": []}).to_string();
    Some(json!({"id": id, "schema": text, "deleted": is_deleted}))
}

/// Copies the source, checks that a second round changes nothing, and returns the problems.
fn converge(registry: &mut Registry, source: &SourceRegistry) -> Vec<String> {
    let change = registry.mirror(source).unwrap();
    change.records.iter().for_each(|record| registry.apply(record).unwrap());
    assert_eq!(registry.mirror(source).unwrap().records, []);
    change.answer
}

fn versions(registry: &Registry) -> Vec<(&str, i32, i32, bool)> {
    registry
        .versions
        .iter()
        .map(|((subject, number), one)| (&**subject, *number, one.id, one.is_deleted))
        .collect()
}

/// Mirror bug 17.
#[test]
fn soft_and_permanent_deletions_converge() {
    let mut registry = Registry::default();
    let mut source = SourceRegistry::default();
    schema(&mut source, "a", 1, avro(7, "A", true));
    schema(&mut source, "a", 2, avro(9, "B", false));
    schema(&mut source, "b", 1, avro(9, "B", false));
    assert_eq!(converge(&mut registry, &source), [""; 0]);
    assert_eq!(versions(&registry), [("a", 1, 7, true), ("a", 2, 9, false), ("b", 1, 9, false)]);

    apply(&mut source, &json!({"keytype": "DELETE_SUBJECT", "subject": "a"}), Some(json!({"version": 2})));
    schema(&mut source, "b", 1, None);
    schema(&mut source, "b", 1, avro(12, "C", false));
    assert_eq!(converge(&mut registry, &source), [""; 0]);
    assert_eq!(versions(&registry), [("a", 1, 7, true), ("a", 2, 9, true), ("b", 1, 12, false)]);
}

#[test]
fn an_id_of_another_schema_is_reported_and_the_rest_is_copied() {
    let (mut registry, mut own, mut source) = Default::default();
    schema(&mut own, "own", 1, avro(1, "Own", false));
    converge(&mut registry, &own);
    schema(&mut source, "a", 1, avro(1, "A", false));
    schema(&mut source, "b", 1, avro(2, "B", false));
    let problems = converge(&mut registry, &source);
    assert!(matches!(&problems[..], [one] if one.starts_with("version 1 of subject \"a\"")), "{problems:?}");
    assert_eq!(versions(&registry), [("b", 1, 2, false), ("own", 1, 1, false)]);
}

#[test]
fn references_settings_and_thalwegs_own_format_are_copied() {
    let (mut first, mut source) = (Registry::default(), SourceRegistry::default());
    let text = json!({"type": "record", "name": "Order", "fields": [{"name": "m", "type": "Money"}]});
    let references = json!([{"name": "Money", "subject": "money", "version": 1}]);
    schema(
        &mut source,
        "order",
        1,
        Some(json!({"id": 1, "schema": text.to_string(), "references": references})),
    );
    schema(&mut source, "money", 1, avro(5, "Money", false));
    apply(
        &mut source,
        &json!({"keytype": "CONFIG", "subject": null}),
        Some(json!({"compatibilityLevel": "FULL"})),
    );
    apply(&mut source, &json!({"keytype": "NOOP"}), None);
    assert_eq!(converge(&mut first, &source), [""; 0]);
    assert!(source.apply(RegistryFormat::Confluent, b"junk", None).is_err());

    let (mut second, mut source) = (Registry::default(), SourceRegistry::default());
    for record in first.records() {
        source.apply(RegistryFormat::Thalweg, &record.key, record.value.as_deref()).unwrap();
    }
    assert_eq!(converge(&mut second, &source), [""; 0]);
    assert_eq!(versions(&second), [("money", 1, 5, false), ("order", 1, 1, false)]);
    assert_eq!(second.own_settings("").compatibility(), v1::Compatibility::Full);
}

#[test]
fn levels_follow_also_without_versions_and_end_with_those_of_the_source() {
    let mut registry = Registry::default();
    let mut source = SourceRegistry::default();
    let key = |subject: &str| json!({"keytype": "CONFIG", "subject": subject});
    let subjects = ["", "early", "reset", "deleted"];
    let levels = |registry: &Registry| subjects.map(|subject| registry.own_settings(subject).compatibility());
    for subject in subjects {
        apply(&mut source, &key(subject), Some(json!({"compatibilityLevel": "NONE"})));
    }
    assert!(!source.is_empty());
    schema(&mut source, "reset", 1, avro(1, "A", false));
    schema(&mut source, "deleted", 1, avro(1, "A", false));
    assert_eq!(converge(&mut registry, &source), [""; 0]);
    assert_eq!(levels(&registry), [v1::Compatibility::None; 4]);

    for subject in ["", "early", "reset"] {
        apply(&mut source, &key(subject), None);
    }
    schema(&mut source, "deleted", 1, None);
    assert_eq!(converge(&mut registry, &source), [""; 0]);
    assert_eq!(levels(&registry), [v1::Compatibility::Unspecified; 4]);
}

#[test]
fn a_level_that_the_source_never_had_stays() {
    let mut registry = Registry::default();
    let mut own = SourceRegistry::default();
    apply(
        &mut own,
        &json!({"keytype": "CONFIG", "subject": "a"}),
        Some(json!({"compatibilityLevel": "FULL"})),
    );
    converge(&mut registry, &own);

    let mut source = SourceRegistry::default();
    schema(&mut source, "a", 1, avro(1, "A", false));
    assert_eq!(converge(&mut registry, &source), [""; 0]);
    assert_eq!(registry.own_settings("a").compatibility(), v1::Compatibility::Full);
}

#[test]
fn other_contexts_and_unknown_settings_are_left_out_and_named() {
    let (mut registry, mut source) = (Registry::default(), SourceRegistry::default());
    schema(&mut source, "a", 1, avro(1, "A", false));
    schema(&mut source, ":.staging:b", 1, avro(1, "B", false));
    let config = json!({"keytype": "CONFIG", "subject": "c"});
    apply(&mut source, &config, Some(json!({"alias": "a", "defaultRuleSet": null})));
    assert_eq!(converge(&mut registry, &source), [""; 0]);
    assert_eq!(versions(&registry), [("a", 1, 1, false)]);
    let copied = registry.exported(&("a".into(), 1)).unwrap().schema.unwrap();
    assert!(copied.text.contains("\"A\""), "{copied:?}");

    let context = "the schemas and settings of the context .staging are not copied";
    assert_eq!(Vec::from_iter(source.left_out()), [context, "these settings of c are not copied: alias"]);
    apply(&mut source, &config, None);
    assert_eq!(Vec::from_iter(source.left_out()), [context]);
}

#[test]
fn a_standby_gives_no_id_that_its_source_or_another_standby_gives_next() {
    let register = |registry: &mut Registry, name: &str| {
        let text = json!({"type": "record", "name": name, "fields": []}).to_string();
        let schema = v1::Schema { format: v1::SchemaFormat::Avro.into(), text, ..Default::default() };
        let request =
            v1::RegisterSchemaRequest { subject: name.into(), schema: Some(schema), ..Default::default() };
        let change = registry.register_beside_source(&request, &AllRights).unwrap();
        change.records.iter().for_each(|record| registry.apply(record).unwrap());
        change.answer.version.unwrap().id
    };
    let (mut source, mut standby) = (SourceRegistry::default(), Registry::default());
    schema(&mut source, "a", 1, avro(500_000, "A", false));
    converge(&mut standby, &source);
    let mut other_standby = standby.clone();

    let first = register(&mut standby, "First");
    assert!(first > 600_000);
    assert_eq!(register(&mut standby, "Second"), first + 1);
    assert!(register(&mut other_standby, "Third").abs_diff(first) > 100);
    schema(&mut source, "b", 1, avro(500_001, "B", false));
    assert_eq!(converge(&mut standby, &source), [""; 0]);
    assert!(register(&mut Registry::default(), "Early") > 100_000);
}
