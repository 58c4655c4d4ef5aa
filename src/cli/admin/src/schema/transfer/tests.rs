//! The steps of an import that need no broker.

use super::batches::{self, MAX_ENTRIES};
use super::content::{Content, Version};
use super::selection::Selection;
use serde_json::{Value, json};
use thalweg_cli_args::schemas::SubjectFilter;

/// Version 1 of a subject, with references to version 1 of others.
fn version(subject: &str, id: usize, used: &[&str]) -> Value {
    let references =
        Value::from_iter(used.iter().map(|name| json!({"name": name, "subject": name, "version": 1})));
    json!({"subject": subject, "version": 1, "id": id, "schema": subject, "references": references})
}

fn content(value: Value) -> Content {
    Content::parse(&value.to_string()).unwrap()
}

fn filter(subjects: &str, excluded: &str) -> SubjectFilter {
    let list = |text: &str| text.split_whitespace().map(str::to_owned).collect();
    SubjectFilter { subjects: list(subjects), excluded: list(excluded) }
}

fn subjects<'a>(versions: &[&'a Version]) -> Vec<&'a str> {
    versions.iter().map(|one| one.subject.as_str()).collect()
}

#[test]
fn a_file_can_join_exports_lists_and_single_versions() {
    let export = json!({"versions": [version("c", 3, &[])], "maxId": 9});
    let text = format!("\u{feff}{:#}\r[{}]{export}\r\n", version("a", 1, &[]), version("b", 2, &[]));
    let content = Content::parse(&text).unwrap();
    assert_eq!(subjects(&content.in_order()), ["a", "b", "c"]);
    assert_eq!(content.highest_id(), 9);
    for text in [" ", r#"{"schema": "without an id"}"#, r#"{"error_code": 401}"#, r#"["subject"]"#] {
        assert!(Content::parse(text).is_err(), "{text}");
    }
}

#[test]
fn a_filter_brings_references_along_unless_they_are_excluded() {
    let content = content(json!([
        version("shop-a", 1, &["item"]),
        version("item", 2, &["money"]),
        version("money", 3, &[]),
        version("pay", 3, &[]),
    ]));
    let mut selection = Selection::new(&content, &filter("shop-*", ""));
    assert_eq!(subjects(&selection.versions), ["money", "item", "shop-a"]);
    assert!(selection.findings.problems.is_empty());
    selection.check_left_out_ids(&[]);
    assert!(selection.findings.warnings[0].contains("its id 3 belongs to"), "{selection:?}");

    assert_eq!(Selection::new(&content, &filter("", "money")).findings.problems.len(), 2);
    assert_eq!(Selection::new(&content, &filter("shop", "")).findings.problems.len(), 1);
}

#[test]
fn a_missing_reference_stops_the_import_unless_its_user_is_deleted() {
    let mut deleted = version("deleted", 1, &["gone"]);
    deleted["deleted"] = json!(true);
    let content = content(json!([deleted, version("live", 2, &["gone"]), version("loop", 3, &["loop"])]));
    let Selection { versions, findings, .. } = Selection::new(&content, &filter("", ""));
    assert_eq!((versions.len(), findings.warnings.len(), findings.problems.len()), (0, 1, 2));
}

#[test]
fn a_batch_repeats_the_earlier_versions_on_which_it_depends() {
    let mut all = vec![version("money", 1, &[]), version("item", 2, &["money"]), version("twin", 3, &[])];
    all.extend((10..10 + MAX_ENTRIES).map(|id| version(&format!("s{id}"), id, &[])));
    all.extend([version("order", 1_000, &["item"]), version("twin", 1_001, &[])]);
    let content = content(all.into());
    let ordered = content.in_order();
    let batches = batches::split(&ordered, &[]);
    assert_eq!(batches.iter().map(|batch| batch.versions.len()).sum::<usize>(), ordered.len());
    assert_eq!(subjects(&batches[1].repeated), ["money", "item", "twin"]);
}
