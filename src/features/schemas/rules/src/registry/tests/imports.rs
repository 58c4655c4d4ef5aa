//! Imports, the legacy schemas that they bring, and warnings.

use super::*;

fn version(subject: &str, version: i32, id: i32, mut schema: v1::Schema) -> v1::SchemaVersion {
    schema.references.iter_mut().for_each(|reference| reference.version = 1);
    v1::SchemaVersion { subject: subject.into(), version, id, schema: Some(schema), ..Default::default() }
}

fn deleted(version: &v1::SchemaVersion) -> v1::SchemaVersion {
    v1::SchemaVersion { is_deleted: true, ..version.clone() }
}

fn import_of(versions: impl Into<Vec<v1::SchemaVersion>>) -> v1::ImportSchemasRequest {
    v1::ImportSchemasRequest { versions: versions.into(), ..Default::default() }
}

impl Logged {
    /// Returns the results of the versions.
    fn import_as(
        &mut self,
        request: &v1::ImportSchemasRequest,
        rights: &Prefixes,
    ) -> Result<Vec<v1::ImportResult>, E> {
        Ok(self.commit(self.now.import(request, rights))?.versions)
    }

    fn import_one(&mut self, version: v1::SchemaVersion) -> v1::ImportResult {
        self.import_as(&import_of([version]), ALL).unwrap().remove(0)
    }
}

#[test]
fn a_dry_run_has_the_results_of_the_import_and_a_repetition_changes_nothing() {
    let mut registry = Logged::default();
    let user = version("user", 4, 2, using("M", "money", avro(r#"["null", "M"]"#)));
    let request = import_of([version("money", 1, 7, record("M", A)), deleted(&user)]);
    let planned = registry.import_as(&v1::ImportSchemasRequest { dry_run: true, ..request.clone() }, ALL);
    assert!(registry.log.is_empty());
    assert_eq!(registry.import_as(&request, ALL), planned);
    assert_eq!((registry.versions(false).len(), registry.versions(true).len()), (1, 2));
    let added_bytes: u64 = planned.unwrap().iter().map(|one| one.added_bytes).sum();
    assert_eq!(added_bytes, registry.now.totals().bytes as u64);
    assert!(registry.now.import(&request, ALL).unwrap().records.is_empty());
    let restored = registry.import_one(user);
    assert!(restored.is_copied && restored.warnings[0].contains("deleted here"));
    assert_eq!(registry.versions(false).len(), 2);
}

#[test]
fn an_import_warns_only_of_the_settings_that_it_replaces() {
    let mut registry = Logged::default();
    registry.configure("changed", Compatibility::None, SubjectMode::Unspecified).unwrap();
    let full = v1::SubjectSettings { compatibility: Compatibility::Full.into(), ..Default::default() };
    for (subject, warnings) in [("new", 0), ("changed", 1)] {
        let settings = vec![v1::ImportedSettings { subject: subject.into(), settings: Some(full) }];
        let request = v1::ImportSchemasRequest { settings, ..Default::default() };
        assert_eq!(registry.now.import(&request, ALL).unwrap().answer.settings[0].warnings.len(), warnings);
    }
}

#[test]
fn all_problems_are_named_and_nothing_is_written() {
    let mut registry = Logged::default();
    registry.register("own", record("Own", A)).unwrap();
    registry.configure("closed", Compatibility::None, SubjectMode::Readonly).unwrap();
    let int = || avro(r#""int""#);
    let latest = Some(using("Own", "own", int()));
    let cases = [
        (version("good", 1, 5, int()), ""),
        (version("a", 1, 1, int()), "the id 1 belongs to another schema"),
        (version("a", 1, 5, avro(r#""long""#)), "the id 5 belongs to another schema"),
        (version("own", 1, 5, int()), "has the id 1"),
        (version("closed", 1, 5, int()), "read-only"),
        (version(":.context:a", 1, 5, int()), "no contexts"),
        (version("a", 0, 5, int()), "from 1 on"),
        (version("a", 1, 6, avro(" ")), "empty"),
        (version("a", 1, 6, using("X", "missing", int())), "has no version 1"),
        (v1::SchemaVersion { schema: latest, ..version("a", 1, 6, int()) }, "needs the number"),
        (v1::SchemaVersion { guid: "x".into(), ..version("a", 1, 6, int()) }, "UUID"),
    ];
    let change = registry.now.import(&import_of(cases.clone().map(|(version, _)| version)), ALL).unwrap();
    assert!(change.records.is_empty());
    for (v1::ImportResult { problem, .. }, (_, words)) in change.answer.versions.iter().zip(cases) {
        assert!(problem.contains(words) && problem.is_empty() == words.is_empty(), "{words}: {problem}");
    }
}

#[test]
fn the_ids_are_reserved_before_the_first_schema_is_written() {
    let request =
        v1::ImportSchemasRequest { highest_id: 50, ..import_of([version("a", 1, 3, record("A", A))]) };
    let mut registry = Logged::default();
    for record in registry.now.import(&request, ALL).unwrap().records {
        registry.commit(Ok(Change { records: vec![record], answer: () })).unwrap();
        assert!(registry.now.totals().schemas == 0 || registry.now.highest_id() == 50);
    }
    let mut registry = registry.compacted();
    assert_eq!(registry.register("new", record("New", A)), Ok((1, 51)));
    assert!(registry.import_one(version("b", 1, 4, record("B", A))).is_copied);
}

#[test]
fn a_schema_that_cannot_be_parsed_is_served_and_found_by_its_text() {
    let mut registry = Logged::default();
    let broken = proto("message Old { NotImported part = 1; }");
    assert!(registry.import_one(version("s", 3, 8, broken.clone())).warnings[0].contains("NotImported"));
    assert_eq!(registry.get(8, false, ALL), Ok(broken.clone()));
    assert_eq!(registry.find("s", broken.clone()), Ok(3));
    assert_eq!(registry.register("s", broken.clone()), Ok((3, 8)));
    assert_eq!(registry.register("t", broken.clone()), Err(E::InvalidSchema));
    registry.configure("t", Compatibility::None, SubjectMode::Import).unwrap();
    let with_id = v1::RegisterSchemaRequest { id: Some(2), ..request("t", broken) };
    assert_eq!(registry.send(with_id.clone(), ALL), Err(E::InvalidSchema));
    let guid = "00000000-0000-0000-0000-000000000002".into();
    assert_eq!(registry.send(v1::RegisterSchemaRequest { guid, ..with_id }, ALL), Ok((1, 2)));
    assert_eq!(registry.register("s", proto("message Old {}")), Err(E::IncompatibleSchema));
    registry.configure("s", Compatibility::None, SubjectMode::Unspecified).unwrap();
    assert_eq!(registry.register("s", proto("message Old {}")), Ok((4, 9)));
}

#[test]
fn a_legacy_name_is_accepted_only_where_the_registry_has_it_already() {
    let mut registry = Logged::default();
    let first = record("my-db.Value", A);
    let second = record("my-db.Value", "");
    assert_eq!(registry.register("s", first.clone()), Err(E::InvalidSchema));
    assert!(registry.import_one(version("s", 1, 7, first.clone())).warnings[0].contains("legacy"));
    assert_eq!(registry.register("copy", first), Ok((1, 7)));
    assert_eq!(registry.register("other", second.clone()), Err(E::InvalidSchema));
    assert_eq!(registry.register("s", second), Ok((2, 8)));
}

#[test]
fn a_conflict_with_a_readable_version_is_no_missing_permission() {
    let mut registry = Logged::default();
    registry.register("money", record("M", A)).unwrap();
    let other = import_of([version("money", 1, 1, record("M", ""))]);
    assert!(registry.import_as(&other, &Prefixes("", "shop")).unwrap()[0].problem.contains("another schema"));
    assert_eq!(registry.import_as(&other, &Prefixes("shop", "shop")), Err(E::PermissionDenied));
    let deletion = import_of([deleted(&version("money", 1, 1, record("M", A)))]);
    assert_eq!(registry.import_as(&deletion, &Prefixes("", "shop")), Err(E::PermissionDenied));
}

#[test]
fn an_import_protects_references_and_warns_of_a_reused_id() {
    let mut registry = Logged::default();
    let money = version("money", 1, 1, record("M", A));
    registry.import_one(money.clone());
    registry.register("user", using("M", "money", avro(r#"["M"]"#))).unwrap();
    assert!(registry.import_one(deleted(&money)).problem.contains("references it"));
    registry.delete("user", None, false).unwrap();
    registry.delete("user", None, true).unwrap();
    assert!(registry.import_one(deleted(&money)).is_deleted);
    assert!(registry.import_one(version("a", 1, 2, record("A", A))).warnings[0].contains("deleted schema"));
}
