//! Copies that meet deletions, early producers and losses.

use super::*;
use crate::registry::records::is_history;
use thalweg_types::Timestamp;

/// One day after the beginning of 2027.
const NOW: Timestamp = Timestamp(1_798_848_000_000);

fn numbered(number: usize) -> v1::Schema {
    record("R", &format!(r#"{{"name": "f{number}", "type": "int", "default": 0}}"#))
}

fn order() -> v1::Schema {
    using("R", "money", record("Order", r#"{"name": "m", "type": "R"}"#))
}

impl Logged {
    fn of(records: impl IntoIterator<Item = SchemaRecord>) -> Logged {
        let mut registry = Logged::default();
        registry.write(Vec::from_iter(records));
        registry
    }

    fn with(versions: &[(&str, usize)]) -> Logged {
        let mut registry = Logged::default();
        for (subject, number) in versions {
            registry.register(subject, numbered(*number)).unwrap();
        }
        registry
    }

    fn write(&mut self, records: Vec<SchemaRecord>) {
        self.commit(Ok(Change { records, answer: () })).unwrap();
    }

    fn remove(&mut self, subject: &str) {
        self.delete(subject, None, false).unwrap();
        self.delete(subject, None, true).unwrap();
    }

    fn saved(&self) -> Registry {
        Logged::of(self.now.records()).now
    }

    fn below_level_19(&self) -> Logged {
        Logged::of(self.log.iter().filter(|record| !is_history(record)).cloned())
    }

    /// The registry of a new cluster with the same object store.
    fn successor(&self) -> Logged {
        Logged::of(Registry::default().skip_ids(self.now.highest_possible_id()))
    }

    fn ids(&self) -> Vec<i32> {
        self.versions(false).into_iter().map(|(_, _, id)| id).collect()
    }
}

#[test]
fn an_id_that_either_registry_has_deleted_is_refused_or_without_a_fingerprint_named() {
    let mut deleted = Logged::with(&[("a", 1)]);
    deleted.remove("a");
    let kept = Logged::with(&[("b", 2), ("c", 3)]);
    for (target, copy) in [(&deleted.compacted(), &kept), (&kept, &deleted)] {
        let refusal = |rights: &Prefixes| target.now.restore(&copy.saved(), &[], rights).unwrap_err().message;
        assert!(refusal(ALL).contains(r#"version 1 of subject "b""#));
        assert!(refusal(ALL).contains("deleted permanently"));
        assert!(refusal(&Prefixes("x", "x")).contains("version 1 of a subject"));
        let restored = target.below_level_19().now.restore(&copy.below_level_19().now, &[], ALL);
        assert_eq!(restored.unwrap().answer.ambiguous_ids, [1]);
    }
}

#[test]
fn a_deleted_subject_returns_only_for_a_topic_that_needs_it() {
    let mut registry = Logged::with(&[("money", 1), ("other", 1), ("secret", 2)]);
    registry.register("t-value", order()).unwrap();
    registry.configure("secret", Compatibility::None, SubjectMode::Unspecified).unwrap();
    let copy = registry.saved();
    ["t-value", "money", "secret"].into_iter().for_each(|subject| registry.remove(subject));
    assert_eq!(registry.now.restore(&copy, &[], ALL).unwrap().records, []);
    assert_eq!(registry.saved().recover(&copy), []);
    assert_eq!(registry.now.last_lost_id(&copy), None);
    assert_eq!(registry.below_level_19().now.last_lost_id(&copy), None);

    registry.commit(registry.now.restore(&copy, &["t-value".to_owned()], ALL)).unwrap();
    assert_eq!(registry.ids(), [1, 1, 3]);
}

#[test]
fn a_schema_that_a_producer_has_registered_before_the_restore_keeps_its_id() {
    let old = Logged::with(&[("s", 1), ("s", 2)]);
    for (number, ids) in [(2, vec![1, 2, 100_003]), (1, vec![1, 2, 100_003, 2])] {
        let mut new = old.successor();
        assert_eq!(new.register("s", numbered(number)), Ok((1, 100_003)));
        let before = new.saved();
        assert_eq!(new.commit(new.now.restore(&old.now, &[], ALL)), Ok(RestoreWarnings::default()));
        assert_eq!(new.ids(), ids);
        assert_eq!(new.now.restore(&old.now, &[], ALL).unwrap().records, []);
        assert_eq!(new.now.recover(&before), []);
    }
    let mut unrelated = old.successor();
    unrelated.register("s", numbered(3)).unwrap();
    assert_eq!(unrelated.commit(unrelated.now.restore(&old.now, &[], ALL)), Err(E::PolicyViolation));
    unrelated.remove("s");
    unrelated.commit(unrelated.now.restore(&old.now, &[], ALL)).unwrap();
}

#[test]
fn a_referenced_version_gives_its_number_only_to_an_equal_schema() {
    let old = Logged::with(&[("money", 1), ("money", 2)]);
    for (number, is_restored) in [(1, true), (2, false)] {
        let mut new = old.successor();
        new.register("money", numbered(number)).unwrap();
        new.register("order", order()).unwrap();
        assert_eq!(new.now.restore(&old.now, &[], ALL).is_ok(), is_restored);
    }
}

#[test]
fn a_repair_from_any_prefix_of_the_log_can_be_interrupted_anywhere() {
    let mut old = Logged::with(&[("a", 1), ("money", 2)]);
    old.remove("a");
    old.register("a", numbered(3)).unwrap();
    old.register("order", order()).unwrap();
    let copies = [old.saved()];
    for kept in 0..=old.log.len() {
        let log = &old.log[..kept];
        let repair = Logged::of(log.to_vec()).now.repair(7, &copies, NOW).unwrap();
        for written in 0..repair.len() {
            let mut registry = Logged::of([log, &repair[..written]].concat());
            assert!(registry.now.needs_repair(7));
            registry.write(registry.now.repair(7, &copies, NOW).unwrap());
            assert!(!registry.compacted().now.needs_repair(7));
            assert_eq!(registry.versions(false), old.versions(false), "{kept}, {written}");
            assert!(registry.register("new", numbered(9)).unwrap().1 > old.now.highest_possible_id());
        }
    }
}

#[test]
fn losses_without_a_copy_never_repeat_an_id() {
    let first_id = |now| {
        let mut registry = Logged::of(Registry::default().repair(7, &[], now).unwrap());
        registry.register("s", numbered(1)).unwrap().1
    };
    assert_eq!(first_id(Timestamp(0)), 100_001);
    assert_eq!(first_id(Timestamp(NOW.0 + 3_600_000)), first_id(NOW) + 3_600);
    assert!(Registry { highest_id: i32::MAX - 9, ..Registry::default() }.highest_possible_id() < i32::MAX);
}

#[test]
fn a_recovery_leaves_out_what_would_be_decoded_wrongly() {
    let mut old = Logged::with(&[("money", 1), ("b", 2)]);
    old.register("order", order()).unwrap();
    let mut registry = Logged::with(&[("money", 7)]);
    registry.write(registry.now.recover(&old.now));
    assert_eq!(registry.ids(), [2, 1]);
    assert_eq!(registry.find("money", numbered(7)), Ok(1));
    assert_eq!(registry.now.last_lost_id(&old.now), Some(3));
}
