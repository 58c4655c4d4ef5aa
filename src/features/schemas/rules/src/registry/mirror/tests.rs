use super::*;
use crate::registry::IdBlocks;
use proptest::prelude::*;
use serde_json::{Value, json};
use thalweg_types::Timestamp;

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
    change.answer.problems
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
    let mut source = SourceRegistry::default();
    schema(&mut source, "a", 1, avro(500_000, "A", false));
    let (mut standby, mut other_standby) = Site::opposite();
    let mut ids = BTreeSet::new();
    for site in [&mut standby, &mut other_standby] {
        converge(&mut site.registry, &source);
        for number in 0..40 {
            let name = format!("field{number}");
            let id = site.register(&name, &name);
            assert!(id > 600_000 && ids.insert(id), "{id}");
        }
    }
    let consecutive = ids.iter().filter(|id| ids.contains(&(**id + 1))).count();
    assert_eq!(consecutive, 2 * (40 - 3), "each has used three blocks");
    schema(&mut source, "b", 1, avro(500_001, "B", false));
    assert_eq!(converge(&mut standby.registry, &source), [""; 0]);
    let mut early = Site::default();
    let first = early.register("early", "a");
    assert!(first > 100_000);
    early.delete("early", false);
    early.delete("early", true);
    assert_eq!(early.register("early", "b"), first + 1);
    assert_eq!(IdBlocks::of_cluster("").before_next_block(i32::MAX - 9), i32::MAX - 9);
}

#[test]
fn a_cluster_never_has_the_blocks_of_its_source_also_if_their_hashes_meet() {
    let hashed = IdBlocks::of_cluster("first");
    let ids = (0..).map(|number| format!("cluster-{number}"));
    let alike = Vec::from_iter(ids.filter(|id| IdBlocks::of_cluster(id) == hashed).take(6));
    let blocks = |own: &str, source: &str| IdBlocks::beside_sources(own, &[source].into()).unwrap();
    for own in &alike {
        for source in alike.iter().filter(|source| *source != own) {
            assert_ne!(blocks(own, source), blocks(source, "unrelated"));
            // The source mirrors this cluster, or a third one.
            for further in alike.iter().filter(|further| *further != source) {
                assert_ne!(blocks(own, source), blocks(source, further));
            }
        }
    }

    let undecided = IdBlocks::beside_sources("first", &[alike[0].as_str(), "unrelated"].into());
    let mut registry = Registry::default();
    let request = |subject: &str, text: &str| v1::RegisterSchemaRequest {
        subject: subject.to_owned(),
        schema: Some(v1::Schema {
            format: v1::SchemaFormat::Avro.into(),
            text: text.to_owned(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let id = register_avro(&mut registry, "first", "a", &json!("int"), None);
    let known = registry.register_beside_source(undecided, &request("b", r#""int""#), &AllRights);
    assert_eq!(known.unwrap().answer.version.unwrap().id, id);
    let new = registry.register_beside_source(undecided, &request("b", r#""long""#), &AllRights);
    assert!(new.is_err_and(|error| error.message.contains("only one mirror")));
}

/// Registers an Avro schema as a cluster with a mirror does, and returns its id. It can reference a version of `money`.
fn register_avro(
    registry: &mut Registry,
    cluster: &str,
    subject: &str,
    schema: &Value,
    money: Option<i32>,
) -> i32 {
    let reference = |version| v1::SchemaReference { name: "Money".into(), subject: "money".into(), version };
    let schema = v1::Schema {
        format: v1::SchemaFormat::Avro.into(),
        text: schema.to_string(),
        references: Vec::from_iter(money.map(reference)),
        ..Default::default()
    };
    let request =
        v1::RegisterSchemaRequest { subject: subject.into(), schema: Some(schema), ..Default::default() };
    let change =
        registry.register_beside_source(Ok(IdBlocks::of_cluster(cluster)), &request, &AllRights).unwrap();
    change.records.iter().for_each(|record| registry.apply(record).unwrap());
    change.answer.version.unwrap().id
}

fn money(field: &str) -> Value {
    json!({"type": "record", "name": "Money", "fields": [{"name": field, "type": "int", "default": 0}]})
}

fn with_money(name: &str) -> Value {
    json!({"type": "record", "name": name, "fields": [{"name": "price", "type": "Money"}]})
}

fn as_source(registry: &Registry) -> SourceRegistry {
    let mut source = SourceRegistry::default();
    for record in registry.records() {
        source.apply(RegistryFormat::Thalweg, &record.key, record.value.as_deref()).unwrap();
    }
    source
}

/// Lets two registries copy each other at the same time, and checks that they then come to rest.
fn exchange(first: &mut Registry, second: &mut Registry) {
    let sources = [as_source(second), as_source(first)];
    assert_eq!(converge(first, &sources[0]), [""; 0]);
    assert_eq!(converge(second, &sources[1]), [""; 0]);
    for (own, other) in [(&*first, &*second), (&*second, &*first)] {
        let change = own.mirror(&as_source(other)).unwrap();
        assert_eq!(change.records, []);
        assert_eq!(change.answer.problems, [""; 0]);
    }
}

/// The id of the schema that the first reference of a schema means.
fn referenced_id(registry: &Registry, id: i32) -> i32 {
    let reference = &registry.schema(id).unwrap().references[0];
    registry.version(&reference.subject, reference.version, true).unwrap().1.id
}

#[test]
fn versions_with_one_number_are_both_kept_and_references_keep_their_meaning() {
    let mut first = Registry::default();
    let common = register_avro(&mut first, "first", "money", &money("common"), None);
    let mut second = Registry::default();
    converge(&mut second, &as_source(&first));
    let cents = register_avro(&mut first, "first", "money", &money("cents"), None);
    let order = register_avro(&mut first, "first", "order", &with_money("Order"), Some(2));
    let euros = register_avro(&mut second, "second", "money", &money("euros"), None);
    let refund = register_avro(&mut second, "second", "refund", &with_money("Refund"), Some(2));
    let latest = register_avro(&mut second, "second", "money", &money("latest"), None);

    exchange(&mut first, &mut second);
    assert_eq!(Vec::from_iter(first.ids_of_subject("money")), [latest, euros, cents, common]);
    assert_eq!(Vec::from_iter(second.ids_of_subject("money")), [cents, latest, euros, common]);
    for registry in [&first, &second] {
        assert_eq!(referenced_id(registry, order), cents);
        assert_eq!(referenced_id(registry, refund), euros);
    }
    let mut source = as_source(&second);
    let notes = first.mirror(&source).unwrap().answer.notes;
    assert_eq!(notes.len(), 2, "{notes:?}");
    assert!(notes[0].contains(&format!("the id {latest} here, and {cents} at the source")), "{notes:?}");
    assert!(notes[1].contains("version 2 is version 3 here"), "{notes:?}");

    let mut deletion = Draft::new(&second);
    remove(&mut deletion, &("money".into(), 3)).unwrap();
    for record in deletion.records {
        source.apply(RegistryFormat::Thalweg, &record.key, record.value.as_deref()).unwrap();
    }
    assert_eq!(converge(&mut first, &source), [""; 0]);
    assert_eq!(Vec::from_iter(first.ids_of_subject("money")), [euros, cents, common]);
}

#[test]
fn schemas_that_both_registries_have_registered_keep_both_ids() {
    let mut first = Registry::default();
    register_avro(&mut first, "first", "money", &money("common"), None);
    let mut second = Registry::default();
    converge(&mut second, &as_source(&first));
    let ids = [(&mut first, "first"), (&mut second, "second")].map(|(registry, cluster)| {
        register_avro(registry, cluster, "money", &money("cents"), None);
        register_avro(registry, cluster, "order", &with_money("Order"), Some(2))
    });
    exchange(&mut first, &mut second);
    assert_eq!(Vec::from_iter(second.ids_of_subject("order")), ids);
}

/// A cluster whose mirror copies another one.
#[derive(Default)]
struct Site {
    id: &'static str,
    registry: Registry,
    /// What a mirror has read of the registry's topic.
    topic: SourceRegistry,
    owners: TopicOwners,
    last: MirrorDifferences,
    /// The time on its clock.
    now: i64,
}

impl Site {
    /// Two clusters that copy each other. The first one owns the topic `t`.
    fn opposite() -> (Site, Site) {
        let mutual = TopicOwners { is_mutual: true, has_times: true, ..Default::default() };
        let first = TopicOwners { here: ["t".to_owned()].into(), ..mutual.clone() };
        let second = TopicOwners { source: ["t".to_owned()].into(), ..mutual };
        (
            Site { id: "first", owners: first, ..Default::default() },
            Site { id: "second", owners: second, ..Default::default() },
        )
    }

    fn write(&mut self, records: &[SchemaRecord]) {
        for record in records {
            self.registry.apply(record).unwrap();
            self.topic.apply(RegistryFormat::Thalweg, &record.key, record.value.as_deref()).unwrap();
        }
    }

    fn change(&mut self, records: Vec<SchemaRecord>) {
        self.write(&self.registry.with_change_times(records, Timestamp(self.now)).unwrap());
    }

    /// Lets a mirror read the topic again, after compaction has removed all deletions.
    fn compact(&mut self) {
        self.topic.removed.clear();
        self.topic.configured = self.registry.settings.keys().cloned().collect();
    }

    fn register(&mut self, subject: &str, field: &str) -> i32 {
        let text = money(field).to_string();
        let schema = v1::Schema { format: v1::SchemaFormat::Avro.into(), text, ..Default::default() };
        let request =
            v1::RegisterSchemaRequest { subject: subject.into(), schema: Some(schema), ..Default::default() };
        let change = self
            .registry
            .register_beside_source(Ok(IdBlocks::of_cluster(self.id)), &request, &AllRights)
            .unwrap();
        self.change(change.records);
        change.answer.version.unwrap().id
    }

    fn delete(&mut self, subject: &str, permanent: bool) {
        let request = v1::DeleteSchemaVersionsRequest { subject: subject.into(), version: None, permanent };
        let change = self.registry.delete(&request, &AllRights).unwrap();
        self.change(change.records);
    }

    fn set_level(&mut self, subject: &str, level: v1::Compatibility) {
        let mut draft = Draft::new(&self.registry);
        let settings = v1::SubjectSettings { compatibility: level.into(), ..Default::default() };
        replace_settings(&mut draft, subject, settings).unwrap();
        self.change(draft.records);
    }

    fn level(&self, subject: &str) -> v1::Compatibility {
        self.registry.own_settings(subject).compatibility()
    }

    /// Runs one round, and returns the number of its problems.
    fn copy(&mut self, source: &Site) -> usize {
        let change = self.registry.mirror(&source.topic.for_copy(self.owners.clone())).unwrap();
        self.write(&change.records);
        self.last = change.answer;
        self.last.problems.len()
    }
}

/// Lets the mirror towards `changed` run first, and checks that both clusters end with the versions of `changed`.
fn spread(changed: &mut Site, other: &mut Site) {
    let wanted = changed.registry.clone();
    for _ in 0..2 {
        assert_eq!(changed.copy(other), 0);
        assert_eq!(other.copy(changed), 0);
        assert_eq!(versions(&changed.registry), versions(&wanted));
        assert_eq!(versions(&other.registry), versions(&wanted));
    }
}

#[test]
fn opposite_mirrors_undo_no_deletion() {
    for subject in ["t-value", "shared"] {
        let (mut first, mut second) = Site::opposite();
        first.register(subject, "a");
        spread(&mut first, &mut second);
        for permanent in [false, true] {
            first.delete(subject, permanent);
            spread(&mut first, &mut second);
        }
    }
}

#[test]
fn opposite_mirrors_keep_a_version_that_is_registered_again() {
    for sees_removal in [false, true] {
        let (mut first, mut second) = Site::opposite();
        let id = first.register("keeps-the-id", "a");
        first.register("shared", "a");
        first.delete("shared", false);
        spread(&mut first, &mut second);
        first.delete("shared", true);
        if sees_removal {
            spread(&mut first, &mut second);
        }
        assert_eq!(first.register("shared", "a"), id);
        spread(&mut first, &mut second);
        for permanent in [false, true] {
            second.delete("shared", permanent);
            spread(&mut second, &mut first);
        }
    }
}

#[test]
fn opposite_mirrors_undo_no_change_of_a_level() {
    for subject in ["t-value", "shared", ""] {
        let (mut first, mut second) = Site::opposite();
        first.register("shared", "a");
        for level in [v1::Compatibility::Full, v1::Compatibility::None, v1::Compatibility::Unspecified] {
            first.set_level(subject, level);
            spread(&mut first, &mut second);
            assert_eq!([first.level(subject), second.level(subject)], [level; 2]);
        }
    }
}

#[test]
fn a_level_that_is_changed_back_stays() {
    let (mut first, mut second) = Site::opposite();
    first.set_level("shared", v1::Compatibility::Full);
    spread(&mut first, &mut second);
    first.set_level("shared", v1::Compatibility::None);
    second.copy(&first);
    first.set_level("shared", v1::Compatibility::Full);
    first.copy(&second);
    assert_eq!(Vec::from_iter(&first.last.changed_here), ["subject \"shared\""]);
    spread(&mut first, &mut second);
    assert_eq!([first.level("shared"), second.level("shared")], [v1::Compatibility::Full; 2]);
    assert!(first.last.changed_here.is_empty());
}

#[test]
fn of_two_changes_the_later_one_wins_and_other_settings_stay() {
    let (mut first, mut second) = Site::opposite();
    first.now = 10;
    first.set_level("", v1::Compatibility::Full);
    first.set_level("shared", v1::Compatibility::Full);
    second.now = 20;
    second.set_level("shared", v1::Compatibility::None);
    let normalize = v1::SubjectSettings { normalize: Some(true), ..Default::default() };
    second.change(vec![Key::Settings("".into()).set(&normalize)]);
    spread(&mut first, &mut second);
    for site in [&first, &second] {
        assert_eq!(site.level("shared"), v1::Compatibility::None);
        assert_eq!(site.level(""), v1::Compatibility::Full);
        assert_eq!(site.registry.own_settings("").normalize, Some(true));
    }
}

#[test]
fn a_cluster_without_topics_of_its_own_follows_its_source_and_the_next_one_follows_it() {
    let mut primary = Site::default();
    let mut standby = Site { now: 100, ..Default::default() };
    standby.owners.has_times = true;
    let (mut next, _) = Site::opposite();
    primary.register("shared", "a");
    primary.set_level("shared", v1::Compatibility::Full);
    standby.copy(&primary);
    standby.delete("shared", false);
    standby.set_level("shared", v1::Compatibility::None);
    next.copy(&standby);
    assert_eq!([standby.copy(&primary), next.copy(&standby)], [0; 2]);
    for site in [&standby, &next] {
        assert_eq!(versions(&site.registry), versions(&primary.registry));
        assert_eq!(site.level("shared"), v1::Compatibility::Full);
    }
}

#[test]
fn a_setting_that_the_source_never_had_is_removed_or_named() {
    let subjects = ["t-value", "shared", "", "only-here"];
    for is_failback in [false, true] {
        let mut primary = Site::default();
        primary.register("t-value", "a");
        primary.register("shared", "a");
        let owners = TopicOwners { source: ["t".to_owned()].into(), has_times: true, ..Default::default() };
        let mut standby = Site { owners, ..Default::default() };
        standby.owners.failed_back.extend(is_failback.then(|| "t".to_owned()));
        for subject in subjects {
            standby.set_level(subject, v1::Compatibility::None);
        }
        assert_eq!(standby.copy(&primary), 0);
        let stays = subjects.map(|subject| standby.level(subject) == v1::Compatibility::None);
        assert_eq!(stays, [false, !is_failback, !is_failback, !is_failback]);
        let named: &[&str] = if is_failback { &[] } else { &["subject \"shared\"", "the registry"] };
        assert_eq!(Vec::from_iter(standby.last.changed_here), named);
    }
}

#[test]
fn a_permanent_deletion_holds_if_its_id_stays_under_other_numbers_and_the_registry_is_read_only() {
    let (mut first, mut second) = Site::opposite();
    first.register("s", "p");
    let id = second.register("s", "q");
    second.delete("s", false);
    assert_eq!(second.register("s", "q"), id);
    assert_eq!([first.copy(&second), second.copy(&first)], [0; 2]);
    let read_only = v1::SubjectSettings { mode: v1::SubjectMode::Readonly.into(), ..Default::default() };
    second.change(vec![Key::Settings("".into()).set(&read_only)]);

    let mut deletion = Draft::new(&first.registry);
    remove(&mut deletion, first.registry.versions_in_subject("s", id).next().unwrap()).unwrap();
    first.change(deletion.records);
    assert_eq!([second.copy(&first), first.copy(&second)], [0; 2]);
    for registry in [&first.registry, &second.registry] {
        let live = registry.versions_in_subject("s", id).map(|key| registry.is_live(key));
        assert_eq!(Vec::from_iter(live), [true]);
    }
}

#[test]
fn an_old_deletion_at_the_source_spares_another_schema_with_that_id() {
    let mut source = Site::default();
    let id = source.register("s", "deleted");
    source.delete("s", false);
    source.delete("s", true);
    source.compact();
    let mut own = Site::default();
    let mut earlier_source = SourceRegistry::default();
    schema(&mut earlier_source, "s", 1, avro(id, "Imported", false));
    converge(&mut own.registry, &earlier_source);
    own.copy(&source);
    assert_eq!(versions(&own.registry), [("s", 1, id, false)]);
}

#[test]
fn the_record_of_a_time_keeps_its_format() {
    let settings = v1::SubjectSettings { normalize: Some(true), ..Default::default() };
    let records = vec![Key::Settings("".into()).set(&settings)];
    let time = Registry::default().with_change_times(records, Timestamp(5)).unwrap().remove(1);
    let hash = b"\xe3\xb0\xc4\x42\x98\xfc\x1c\x14\x9a\xfb\xf4\xc8\x99\x6f\xb9\x24";
    assert_eq!(time.key, [&b"\0\x08\xff\xff\xff\xfe"[..], hash].concat());
    assert_eq!(time.value.unwrap(), &b"\x08\x05"[..]);
}

/// What happens in one of two clusters that copy each other.
#[derive(Debug, Clone, Copy)]
enum Step {
    /// Registers the shared subject's schema, soft-deletes it or deletes it permanently, whichever is next.
    ChangeVersion,
    SetLevel(v1::Compatibility),
    Copy,
    Compact,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let all = vec![
        Step::ChangeVersion,
        Step::ChangeVersion,
        Step::SetLevel(v1::Compatibility::Unspecified),
        Step::SetLevel(v1::Compatibility::Full),
        Step::SetLevel(v1::Compatibility::None),
        Step::Copy,
        Step::Copy,
        Step::Compact,
    ];
    prop::collection::vec(prop::sample::select(all), 0..12)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// The clusters take turns with their changes. The first one's clock is ahead.
    #[test]
    fn opposite_mirrors_undo_nothing(turns in prop::collection::vec((steps(), any::<u16>()), 1..4)) {
        let (mut active, mut other) = Site::opposite();
        active.now = 1_000;
        active.register("keeps-the-id", "a");
        spread(&mut active, &mut other);
        for (steps, directions) in turns {
            for (index, step) in steps.into_iter().enumerate() {
                take_step(step, directions >> index & 1 == 0, &mut active, &mut other);
            }
            let level = active.level("shared");
            spread(&mut active, &mut other);
            assert_eq!([active.level("shared"), other.level("shared")], [level; 2]);
            std::mem::swap(&mut active, &mut other);
        }
    }
}

/// Changes `active`, or runs one of the mirrors. The one towards `active` must change nothing.
fn take_step(step: Step, is_towards_active: bool, active: &mut Site, other: &mut Site) {
    match step {
        Step::ChangeVersion => {
            let is_deleted = active.registry.version("shared", -1, true).map(|(_, one)| one.is_deleted);
            match is_deleted {
                Some(is_deleted) => active.delete("shared", is_deleted),
                None => {
                    active.register("shared", "a");
                }
            }
        }
        Step::SetLevel(level) => active.set_level("shared", level),
        Step::Compact if is_towards_active => other.compact(),
        Step::Compact => active.compact(),
        Step::Copy if is_towards_active => {
            let before = active.registry.clone();
            assert_eq!(active.copy(other), 0);
            assert_eq!(versions(&active.registry), versions(&before));
            assert_eq!(active.registry.settings, before.settings);
        }
        Step::Copy => assert_eq!(other.copy(active), 0),
    }
}

#[test]
fn a_version_that_a_failover_has_left_behind_never_becomes_the_latest() {
    let mut first = Site { id: "first", ..Default::default() };
    let mut second = Site { id: "second", ..Default::default() };
    first.register("t-value", "common");
    second.copy(&first);
    let abandoned = first.register("t-value", "abandoned");
    let latest = second.register("t-value", "latest");

    first.owners.failed_back.insert("t".to_owned());
    assert_eq!(first.copy(&second), 0);
    assert!(first.last.notes[0].contains("never got version 2"), "{:?}", first.last.notes);
    assert_eq!(second.copy(&first), 0);
    for registry in [&first.registry, &second.registry] {
        assert_eq!(registry.versions_of("t-value", false).next_back().unwrap().1.id, latest);
        assert!(registry.schema(abandoned).is_some());
    }
}
