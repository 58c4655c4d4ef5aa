//! The rules of the registry. Each test with a link is a fault that another registry has had.

mod copies;
mod effects;
mod evolution;
mod imports;
mod numbers;

use super::{AllRights, Change, Registry, RestoreWarnings, Rights};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use std::collections::BTreeMap;
use thalweg_proto::internal::v1::{SchemaRecord, StoredSchema};
use thalweg_proto::v1::{Compatibility, SchemaFormat, SubjectMode};
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode as E;
use thalweg_types::access::{Operation, Verdict};

/// May read the subjects that begin with the first text, and write those that begin with the second.
struct Prefixes(&'static str, &'static str);
const ALL: &Prefixes = &Prefixes("", "");

impl Rights for Prefixes {
    fn may(&self, operation: Operation, subject: &str) -> bool {
        let reads = matches!(operation, Operation::Read | Operation::Describe | Operation::DescribeConfigs);
        subject.starts_with(if reads { self.0 } else { self.1 })
    }

    fn read_verdict(&self, subject: &str) -> Verdict {
        match self.may(Operation::Read, subject) {
            true => Verdict::Allowed,
            false if subject.starts_with("denied") => Verdict::Denied,
            false => Verdict::NoRule,
        }
    }

    fn check(&self, operation: Operation, subject: &str) -> Result<(), ApiError> {
        let may = self.may(operation, subject);
        may.then_some(()).ok_or_else(|| ApiError::new(E::PermissionDenied, "no"))
    }
}

/// A registry and its log.
#[derive(Default)]
struct Logged {
    now: Registry,
    log: Vec<SchemaRecord>,
}

impl Logged {
    fn commit<T>(&mut self, change: Result<Change<T>, ApiError>) -> Result<T, E> {
        let Change { records, answer } = change.map_err(|error| error.code)?;
        records.iter().for_each(|record| self.now.apply(record).unwrap());
        self.log.extend(records);
        Ok(answer)
    }

    /// Returns the version and the id.
    fn send(&mut self, request: v1::RegisterSchemaRequest, rights: &Prefixes) -> Result<(i32, i32), E> {
        let version = self.commit(self.now.register(&request, rights))?.version.unwrap();
        Ok((version.version, version.id))
    }

    fn register(&mut self, subject: &str, schema: v1::Schema) -> Result<(i32, i32), E> {
        self.send(request(subject, schema), ALL)
    }

    fn delete(&mut self, subject: &str, version: Option<i32>, permanent: bool) -> Result<Vec<i32>, E> {
        let request = v1::DeleteSchemaVersionsRequest { subject: subject.into(), version, permanent };
        Ok(self.commit(self.now.delete(&request, ALL))?.versions)
    }

    fn configure(&mut self, subject: &str, compatibility: Compatibility, mode: SubjectMode) -> Result<(), E> {
        let set = Some(v1::SubjectSettings {
            compatibility: compatibility.into(),
            mode: mode.into(),
            normalize: None,
        });
        self.commit(self.now.configure(&v1::ConfigureSubjectRequest {
            subject: subject.into(),
            set,
            ..Default::default()
        }))
        .map(drop)
    }

    fn find(&self, subject: &str, schema: v1::Schema) -> Result<i32, E> {
        let request =
            v1::FindSchemaRequest { subject: subject.into(), schema: Some(schema), ..Default::default() };
        Ok(self.now.find_version(&request, ALL).map_err(|error| error.code)?.version.unwrap().version)
    }

    fn get(&self, id: i32, as_descriptor: bool, rights: &Prefixes) -> Result<v1::Schema, E> {
        let request = v1::GetSchemaRequest { id, as_descriptor, guid: String::new() };
        Ok(self.now.get(&request, rights).map_err(|error| error.code)?.schema.unwrap())
    }

    fn versions(&self, include_deleted: bool) -> Vec<(String, i32, i32)> {
        let page = self
            .now
            .list(&v1::ListSchemaVersionsRequest { include_deleted, ..Default::default() }, ALL)
            .unwrap();
        page.versions.into_iter().map(|one| (one.subject, one.version, one.id)).collect()
    }

    /// The registry after a compaction that has also removed the deletions.
    fn compacted(&self) -> Logged {
        let last = BTreeMap::from_iter(self.log.iter().map(|record| (&record.key, record)));
        let records = last.into_values().rev().filter(|record| record.value.is_some()).cloned().collect();
        let mut loaded = Logged::default();
        loaded.commit(Ok(Change { records, answer: () })).unwrap();
        loaded
    }
}

fn request(subject: &str, schema: v1::Schema) -> v1::RegisterSchemaRequest {
    v1::RegisterSchemaRequest { subject: subject.into(), schema: Some(schema), ..Default::default() }
}

fn avro(text: &str) -> v1::Schema {
    v1::Schema { text: text.into(), ..Default::default() }
}

fn record(name: &str, fields: &str) -> v1::Schema {
    avro(&format!(r#"{{"type": "record", "name": "{name}", "fields": [{fields}]}}"#))
}

fn proto(text: &str) -> v1::Schema {
    v1::Schema {
        format: SchemaFormat::Protobuf.into(),
        text: format!("syntax = \"proto3\"; {text}"),
        ..Default::default()
    }
}

fn using(name: &str, subject: &str, schema: v1::Schema) -> v1::Schema {
    v1::Schema {
        references: vec![v1::SchemaReference { name: name.into(), subject: subject.into(), version: -1 }],
        ..schema
    }
}

const A: &str = r#"{"name": "a", "type": "int"}"#;

#[test]
fn the_same_content_has_one_id_and_the_guid_is_the_md5_of_its_text() {
    let mut registry = Logged::default();
    assert_eq!(registry.register("s", avro("\u{feff}{ // text\r\n\"type\": \"string\" }")), Ok((1, 1)));
    assert_eq!(registry.register("t", avro("\"string\"")), Ok((1, 1)));
    assert_eq!((registry.register("s", avro("\"string\"")), registry.log.len()), (Ok((1, 1)), 4));
    assert_eq!(registry.register("s", avro("\"bytes\"")), Ok((2, 2)));
    let request =
        v1::GetSchemaRequest { guid: "095D71CF-1255-6B9D-5E33-0AD575B3DF5D".into(), ..Default::default() };
    assert_eq!(registry.now.get(&request, ALL).unwrap().id, 1);
}

#[test]
fn the_level_decides_the_direction_and_the_versions() {
    use Compatibility::*;
    // The second version can read the first one, and the reverse. The third has no default for its field.
    let versions =
        [record("R", ""), record("R", r#"{"name": "a", "type": "int", "default": 0}"#), record("R", A)];
    for (level, is_allowed) in [
        (None, true),
        (Backward, true),
        (Forward, true),
        (Full, true),
        (ForwardTransitive, true),
        (BackwardTransitive, false),
        (FullTransitive, false),
    ] {
        let mut registry = Logged::default();
        registry.configure("", level, SubjectMode::Unspecified).unwrap();
        let results = versions.clone().map(|schema| registry.register("s", schema).is_ok());
        assert_eq!(results, [true, true, is_allowed], "{level:?}");
        assert_eq!(registry.register("s", proto("message R {}")).is_ok(), level == None);
    }
}

/// <https://github.com/redpanda-data/redpanda/issues/18561>
#[test]
fn a_deleted_schema_becomes_a_new_version_with_its_old_id() {
    let mut registry = Logged::default();
    registry.register("s", avro("\"int\"")).unwrap();
    registry.register("s", avro("\"long\"")).unwrap();
    assert_eq!(registry.delete("s", None, true), Err(E::PolicyViolation));
    assert_eq!(registry.delete("s", None, false), Ok(vec![1, 2]));
    assert_eq!(
        (registry.delete("s", None, false), registry.get(2, false, ALL).is_ok()),
        (Err(E::UnknownSubject), true)
    );
    assert_eq!(registry.register("s", avro("\"int\"")), Ok((3, 1)));
    assert_eq!(registry.versions(false), [("s".to_owned(), 3, 1)]);
}

/// <https://github.com/redpanda-data/redpanda/pull/17091>
#[test]
fn compaction_brings_back_no_deleted_schema_and_frees_no_id() {
    let mut registry = Logged::default();
    for (subject, text) in [("kept", "\"int\""), ("soft", "\"long\""), ("gone", "\"string\"")] {
        registry.register(subject, avro(text)).unwrap();
    }
    for (subject, permanent) in [("soft", false), ("gone", false), ("gone", true)] {
        registry.delete(subject, None, permanent).unwrap();
    }
    let mut loaded = registry.compacted();
    assert_eq!(
        (loaded.versions(false).len(), loaded.versions(true), loaded.now.bytes),
        (1, registry.versions(true), registry.now.bytes)
    );
    assert_eq!(loaded.get(3, false, ALL), Err(E::UnknownSchema));
    assert_eq!(loaded.register("new", avro("\"bytes\"")), Ok((1, 4)));
}

#[test]
fn no_prefix_of_the_log_has_a_version_without_its_schema() {
    let mut registry = Logged::default();
    registry.register("s", record("A", A)).unwrap();
    registry.register("s", using("A", "s", avro(r#"["null", "A"]"#))).unwrap();
    [false, true].into_iter().for_each(|permanent| drop(registry.delete("s", None, permanent).unwrap()));
    assert_eq!(registry.now.bytes, 0);
    for end in 0..registry.log.len() {
        let loaded = Logged { log: registry.log[..end].to_vec(), ..Logged::default() }.compacted();
        for (_, _, id) in loaded.versions(true) {
            loaded.now.parse(&loaded.get(id, false, ALL).unwrap(), &mut Default::default()).unwrap();
        }
    }
}

/// <https://github.com/redpanda-data/redpanda/issues/11194>
#[test]
fn a_schema_keeps_its_references_and_they_cannot_be_deleted() {
    let mut registry = Logged::default();
    registry.register("inner", record("n.Inner", A)).unwrap();
    registry
        .register("outer", using("n.Inner", "inner", record("Outer", r#"{"name": "i", "type": "n.Inner"}"#)))
        .unwrap();
    assert_eq!(registry.get(2, false, ALL).unwrap().references[0].version, 1);
    let inlined = record("Outer", &format!(r#"{{"name": "i", "type": {}}}"#, record("n.Inner", A).text));
    assert_eq!(
        (registry.find("outer", inlined.clone()), registry.register("outer", inlined)),
        (Ok(1), Ok((1, 2)))
    );

    assert_eq!(registry.delete("inner", Some(1), false), Err(E::SchemaInUse));
    registry.delete("outer", None, false).unwrap();
    registry.delete("inner", None, false).unwrap();
    assert_eq!(registry.delete("inner", None, true), Err(E::SchemaInUse));
}

/// <https://github.com/Aiven-Open/karapace/issues/913>
#[test]
fn a_stored_schema_that_does_not_parse_is_loaded_and_served() {
    let mut registry = Logged::default();
    registry.register("s", proto("message M { oneof o { int32 a = 1; } }")).unwrap();
    let broken = proto("message M { oneof o { optional int32 a = 1; } }");
    registry.log[1].value =
        Some(StoredSchema { schema: Some(broken.clone()), ..Default::default() }.encode_to_vec().into());
    assert_eq!(registry.compacted().get(1, false, ALL), Ok(broken));
}

/// <https://github.com/confluentinc/schema-registry/issues/3279>
#[test]
fn all_forms_of_a_protobuf_file_find_the_same_version() {
    let mut registry = Logged::default();
    let text = proto(
        "package p; /* counts */ message M { map<string, int32> counts = 2; string name = 1; message N {} }",
    );
    registry.register("s", text.clone()).unwrap();
    let of_java = proto(
        "package p; message M { string name = 1; repeated .p.M.CountsEntry counts = 2;
         message CountsEntry { option map_entry = true; string key = 1; int32 value = 2; } message N {} }",
    );
    let descriptor = registry.get(1, true, ALL).unwrap();
    assert_eq!((registry.find("s", of_java), registry.find("s", descriptor.clone())), (Ok(1), Ok(1)));
    assert_eq!(
        (registry.register("s", descriptor.clone()), registry.get(1, false, ALL)),
        (Ok((1, 1)), Ok(text))
    );

    let mut other = Logged::default();
    other.register("s", descriptor.clone()).unwrap();
    assert!(other.get(1, false, ALL).unwrap().text.contains("  map<string, int32> counts = 2;\n"));
    assert_eq!(STANDARD.decode(other.get(1, true, ALL).unwrap().text), STANDARD.decode(descriptor.text));
}

#[test]
fn an_import_keeps_id_text_and_guid_and_takes_nothing_that_is_used() {
    let mut registry = Logged::default();
    let import = |subject, text, id, version| v1::RegisterSchemaRequest {
        id: Some(id),
        version,
        ..request(subject, avro(text))
    };
    assert_eq!(registry.send(import("s", "\"int\"", 40, Some(3)), ALL), Err(E::PolicyViolation));
    registry.configure("", Compatibility::Unspecified, SubjectMode::Import).unwrap();
    let first = v1::RegisterSchemaRequest {
        guid: "00000000-0000-0000-0000-00000000000a".into(),
        ..import("s", " \"int\"", 40, Some(3))
    };
    assert_eq!([(); 2].map(|()| registry.send(first.clone(), ALL)), [Ok((3, 40)); 2]);
    assert_eq!(
        (&registry.now.schemas[&40].guid, registry.get(40, false, ALL).unwrap().text.as_str()),
        (&first.guid, " \"int\"")
    );
    assert_eq!(registry.send(import("s", "\"string\"", 7, None), ALL), Ok((4, 7)));
    for taken in [
        import("t", "\"long\"", 40, None),
        import("s", "\"long\"", 41, Some(3)),
        request("t", avro("\"long\"")),
    ] {
        assert_eq!(registry.send(taken, ALL), Err(E::PolicyViolation));
    }
    let same_guid =
        v1::RegisterSchemaRequest { guid: first.guid.clone(), ..import("t", "\"long\"", 41, None) };
    let other_guid = v1::RegisterSchemaRequest { guid: first.guid.replace('a', "b"), ..first };
    assert_eq!([same_guid, other_guid].map(|taken| registry.send(taken, ALL)), [Err(E::PolicyViolation); 2]);
    registry.configure("", Compatibility::Unspecified, SubjectMode::Readwrite).unwrap();
    assert_eq!(registry.register("t", avro("\"long\"")), Ok((1, 41)));
    assert_eq!(
        registry.configure("", Compatibility::Unspecified, SubjectMode::Import),
        Err(E::PolicyViolation)
    );
}

#[test]
fn a_serializer_without_rules_finds_the_version_with_rules() {
    let mut registry = Logged::default();
    registry
        .register("s", v1::Schema { rule_set: r#"{"domainRules": []}"#.into(), ..avro("\"int\"") })
        .unwrap();
    assert_eq!(registry.register("s", avro("\"int\"")), Ok((1, 1)));
    assert_eq!(registry.register("t", avro("\"int\"")), Ok((1, 2)));
    assert_eq!(registry.register("s", avro("\"long\"")), Ok((2, 3)));
    assert_eq!(registry.get(3, false, ALL).unwrap().rule_set, r#"{"domainRules":[]}"#);
}

#[test]
fn a_reader_gets_the_references_of_its_subject_and_nothing_else() {
    let mut registry = Logged::default();
    let outer = using("Inner", "inner", record("Outer", r#"{"name": "i", "type": "Inner"}"#));
    for (subject, schema) in
        [("inner", record("Inner", A)), ("outer", outer.clone()), ("secret", record("Secret", A))]
    {
        registry.register(subject, schema).unwrap();
    }
    let (reader, writer) = (&Prefixes("outer", "-"), &Prefixes("outer", "outer"));
    assert_eq!(
        [1, 2, 3].map(|id| registry.get(id, false, reader).err()),
        [None, None, Some(E::UnknownSchema)]
    );
    assert_eq!(registry.send(request("inner", record("Inner", A)), reader), Ok((1, 1)));
    assert_eq!(registry.send(request("outer", outer), reader), Ok((1, 2)));
    assert_eq!(registry.send(request("outer", record("Outer", "")), reader), Err(E::PermissionDenied));
    for subject in ["secret", "missing"] {
        assert_eq!(registry.send(request(subject, record("Secret", A)), writer), Err(E::PermissionDenied));
        assert_eq!(
            registry.send(request("outer-2", using("Secret", subject, avro("\"Secret\""))), writer),
            Err(E::PermissionDenied)
        );
    }
    assert_eq!(registry.now.list(&Default::default(), reader).unwrap().versions.len(), 1);
}

#[test]
fn pages_list_each_version_once() {
    let mut registry = Logged::default();
    for number in 0..7 {
        let text = format!(r#"{{"type": "string", "note": "{number}{}"}}"#, "x".repeat(800_000));
        registry.register(if number < 4 { "a" } else { "b" }, avro(&text)).unwrap();
    }
    let (mut request, mut pages) =
        (v1::ListSchemaVersionsRequest { with_schemas: true, ..Default::default() }, Vec::new());
    while let Some(last) = {
        let page = registry.now.list(&request, ALL).unwrap();
        pages.push(Vec::from_iter(page.versions.iter().map(|one| one.id)));
        page.versions.last().cloned().filter(|_| page.has_more)
    } {
        (request.after_subject, request.after_version) = (last.subject, last.version);
    }
    assert_eq!(pages, [vec![1, 2, 3], vec![4, 5, 6], vec![7]]);
    assert_eq!(registry.register("c", avro(&" ".repeat(1 << 20))), Err(E::MessageTooLarge));
}

#[test]
fn references_have_a_limited_depth() {
    let mut registry = Logged::default();
    registry.register("0", proto("message M0 {}")).unwrap();
    let mut next = |n: usize| {
        registry.register(
            &n.to_string(),
            using(
                &format!("{}.proto", n - 1),
                &(n - 1).to_string(),
                proto(&format!("import \"{}.proto\"; message M{n} {{}}", n - 1)),
            ),
        )
    };
    assert_eq!((1..40).find(|n| next(*n).is_err()), Some(33));
}

#[test]
fn the_stored_format_stays() {
    let mut registry = Logged::default();
    registry.register("s", avro("\"string\"")).unwrap();
    registry.configure("s", Compatibility::Full, SubjectMode::Readonly).unwrap();
    let hex = |bytes: &[u8]| String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")));
    let lines = registry
        .log
        .iter()
        .map(|record| format!("{} {}\n", hex(&record.key), hex(record.value.as_ref().unwrap())));
    // The file is from 0.10. A schema now ends with the field `revision`, which that release skips.
    let expected = include_str!("stored-records.txt").replace("\n0003", "3001\n0003");
    assert_eq!(String::from_iter(lines), expected);
}

#[test]
fn a_copy_is_restored_unless_an_id_or_a_version_means_another_schema() {
    let plain = |text: &str| v1::Schema { text: format!("\"{text}\""), ..Default::default() };
    let mut old = Logged::default();
    for (subject, text) in [("a", "int"), ("a", "long"), ("gone", "string")] {
        old.register(subject, plain(text)).unwrap();
    }
    old.delete("a", Some(1), false).unwrap();
    old.delete("gone", None, false).and_then(|_| old.delete("gone", None, true)).unwrap();
    old.configure("a", Compatibility::None, SubjectMode::Unspecified).unwrap();

    let mut new = Logged::default();
    new.register("own", plain("int")).unwrap();
    new.now
        .restore(&old.now, &[], &AllRights)
        .unwrap()
        .records
        .iter()
        .for_each(|record| new.now.apply(record).unwrap());
    assert_eq!(new.now.restore(&old.now, &[], &AllRights).unwrap().records, []);
    assert_eq!(new.register("a", plain("bytes")), Ok((3, 4)));
    for (subject, text) in [("other", "bytes"), ("a", "long")] {
        let mut taken = Logged::default();
        taken.register("first", plain(if subject == "a" { "int" } else { text })).unwrap();
        taken.register(subject, plain(text)).unwrap();
        assert_eq!(taken.now.restore(&old.now, &[], &AllRights).unwrap_err().code, E::PolicyViolation);
    }
}

#[test]
fn a_team_restores_its_own_subjects_and_leaves_the_others_restorable() {
    let mut old = Logged::default();
    old.register("shop-a", avro(r#""int""#)).unwrap();
    old.register("pay-b", record("Money", A)).unwrap();
    old.configure("", Compatibility::Full, SubjectMode::Unspecified).unwrap();
    let shop = &Prefixes("shop", "shop");

    let mut new = Logged::default();
    assert_eq!(new.commit(new.now.restore(&old.now, &["pay-b".to_owned()], shop)), Err(E::PermissionDenied));
    let skipped = |subjects| {
        Ok(RestoreWarnings {
            skipped_subjects: subjects,
            skipped_settings: Some("compatibility FULL".to_owned()),
            ambiguous_ids: Vec::new(),
        })
    };
    assert_eq!(new.commit(new.now.restore(&old.now, &["shop-a".to_owned()], shop)), skipped(1));
    assert_eq!((new.versions(true), new.now.schema_count()), (vec![("shop-a".to_owned(), 1, 1)], 1));
    assert_eq!(new.get(2, false, ALL), Err(E::UnknownSchema));
    new.configure("shop-i", Compatibility::Unspecified, SubjectMode::Import).unwrap();
    let with_foreign_id = v1::RegisterSchemaRequest { id: Some(2), ..request("shop-i", avro(r#""long""#)) };
    assert_eq!(new.send(with_foreign_id, shop), Err(E::PolicyViolation));
    assert_eq!(new.commit(new.now.restore(&old.now, &[], ALL)), skipped(0));
    assert_eq!(new.versions(true), old.versions(true));

    old.register("shop-c", using("Money", "pay-b", record("Order", r#"{"name": "m", "type": "Money"}"#)))
        .unwrap();
    let restore_for = |subject: &str| Registry::default().restore(&old.now, &[subject.to_owned()], shop);
    assert_eq!(restore_for("shop-a").unwrap().answer.skipped_subjects, 2);
    assert_eq!(restore_for("shop-c").unwrap_err().code, E::PermissionDenied);
    assert_eq!(new.commit(new.now.restore(&old.now, &[], shop)), skipped(0), "the reference is there");
}

#[test]
fn an_id_that_a_restore_has_left_out_never_gets_another_meaning() {
    let order = || using("Money", "pay", record("Order", r#"{"name": "m", "type": "Money"}"#));
    let mut old = Logged::default();
    old.register("pay", record("Money", A)).unwrap();
    assert_eq!(old.register("shop", order()), Ok((1, 2)));
    let shop = &Prefixes("shop", "shop");
    for copy in [old.now.clone(), Registry { highest_id: 2, ..Registry::default() }] {
        let mut new = Logged::default();
        new.commit(new.now.restore(&copy, &[], shop)).unwrap();
        assert_eq!(new.register("pay", record("Money", r#"{"name": "b", "type": "int"}"#)), Ok((1, 3)));
        assert_eq!(
            new.commit(new.now.restore(&old.now, &["shop".to_owned()], shop)),
            Err(E::PolicyViolation)
        );
        assert_eq!(new.register("shop", order()), Ok((1, 4)));
    }
}

#[test]
fn no_reference_leads_to_a_denied_subject() {
    let mut registry = Logged::default();
    registry.register("denied", record("Money", A)).unwrap();
    let order = using("Money", "denied", record("Order", r#"{"name": "m", "type": "Money"}"#));
    registry.register("shop-a", order).unwrap();
    let shop = &Prefixes("shop", "shop");
    assert!(registry.get(2, false, shop).is_ok());
    assert_eq!(registry.get(1, false, shop), Err(E::UnknownSchema));

    let indirect = using("Order", "shop-a", record("Cart", r#"{"name": "o", "type": "Order"}"#));
    assert_eq!(registry.send(request("shop-b", indirect), shop), Err(E::PermissionDenied));
    let incompatible = record("Order", r#"{"name": "m", "type": "int"}"#);
    assert_eq!(registry.send(request("shop-a", incompatible), shop), Err(E::PermissionDenied));
    assert_eq!(registry.send(request("shop-a", record("Order", "")), shop), Ok((2, 3)));
}

#[test]
fn an_import_needs_its_subject_and_cannot_use_up_the_ids_of_others() {
    let mut registry = Logged::default();
    registry.configure("", Compatibility::Unspecified, SubjectMode::Import).unwrap();
    let import =
        |subject, id| v1::RegisterSchemaRequest { id: Some(id), ..request(subject, avro(r#""int""#)) };
    let shop = &Prefixes("", "shop");
    assert_eq!(registry.send(import("pay", 7), shop), Err(E::PermissionDenied));
    assert_eq!(registry.send(import("shop", i32::MAX), shop), Err(E::PermissionDenied));
    assert_eq!(registry.send(import("shop", 7), shop), Ok((1, 7)));
    assert_eq!(registry.send(import("pay", i32::MAX), ALL), Ok((1, i32::MAX)));
}

#[test]
fn the_usage_has_deleted_versions_and_subjects_with_only_settings() {
    let mut registry = Logged::default();
    registry.register("shop", record("Order", A)).unwrap();
    registry.delete("shop", None, false).unwrap();
    registry.configure("pay", Compatibility::None, SubjectMode::Unspecified).unwrap();
    let usage = registry.now.usage(ALL);
    let counts = Vec::from_iter(usage.subjects.iter().map(|one| (one.subject.as_str(), one.version_count)));
    assert_eq!(counts, [("shop", 1), ("pay", 0)]);
    assert_eq!(usage.subjects.iter().map(|one| one.bytes).sum::<u64>(), usage.bytes);
    assert_eq!(registry.now.usage(&Prefixes("pay", "pay")).subjects, usage.subjects[1..]);
}

/// Karapace sorts the keys of JSON, and stores the maps of generated code as lists of entries.
#[test]
fn a_client_finds_the_schema_that_it_had_registered_before_an_import() {
    let of = |format: SchemaFormat, text: &str| v1::Schema {
        format: format.into(),
        text: text.into(),
        ..Default::default()
    };
    let with_entries = r#"syntax = "proto3"; message A { repeated .A.MEntry m = 1; message MEntry { string key = 1; int32 value = 2; } }"#;
    for (format, stored, sent) in [
        (SchemaFormat::Json, r#"{"title":"A","type":"object"}"#, r#"{"type":"object","title":"A"}"#),
        (
            SchemaFormat::Protobuf,
            with_entries,
            r#"syntax = "proto3"; message A { map<string, int32> m = 1; }"#,
        ),
    ] {
        let mut registry = Logged::default();
        registry.configure("", Compatibility::Unspecified, SubjectMode::Import).unwrap();
        registry
            .send(v1::RegisterSchemaRequest { id: Some(10), ..request("s", of(format, stored)) }, ALL)
            .unwrap();
        registry.configure("", Compatibility::Unspecified, SubjectMode::Readwrite).unwrap();
        assert_eq!([sent, stored].map(|text| registry.register("s", of(format, text))), [Ok((1, 10)); 2]);
        if format == SchemaFormat::Protobuf {
            assert_eq!(registry.register("s", of(format, &format!("{sent} message B {{}}"))), Ok((2, 11)));
        }
    }
}
