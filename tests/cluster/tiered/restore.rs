//! All data directories are lost, and a new cluster gets its topics from the store.

use super::*;
use crate::harness::{Consumed, consumed, dump_format, log_like_files};
use crate::schemas::{ORDER, decoded, numbered, register};
use std::collections::BTreeSet;

fn read(cluster: &Cluster, more: &[&str]) -> Vec<Consumed> {
    let output =
        cluster.cli(&["consume", "t", "--from-beginning", "-f", dump_format()]).args(more).run().ok();
    let mut records = consumed(&output.stdout);
    records.sort_by_key(|record| (record.partition, record.offset));
    records
}

fn a_new_cluster_restores_the_topic(store: &Store) {
    let old = start(store, 2);
    old.create_topic("t", 3, &[&AT_ONCE[..], &["retention.ms=123456789"]].concat());
    let folder = tempfile::tempdir().unwrap();
    old.cli(&["produce", "t"]).args(log_like_files(folder.path())).run().ok();
    (0..3).for_each(|partition| await_empty_disk(old.endpoint(1), partition));
    let uploaded = read(&old, &["--until-end"]);
    let before = read(&old, &["--group", "g", "--max-records", "1000"]);
    let usage = json(&old, &["topic", "usage", "t"])[0].take();
    assert!(usage["log_bytes"] == 0 && usage["remote_bytes"].as_u64() > Some(10_000), "{usage}");
    assert_eq!(usage["offsets"], uploaded.len());

    // These records do not reach the store. One group has read them.
    alter(&old, "t", &["remote.log.copy.disable=true"]);
    let_rounds_pass(1);
    old.cli(&["produce", "t", "--partition", "0"]).input("a\nb\n").run().ok();
    assert_eq!(read(&old, &["--group", "ahead", "--until-end"]).len(), uploaded.len() + 2);
    old.cli(&["group", "reset-offsets", "last", "--topic", "t", "--to-earliest", "--execute"]).run().ok();
    eventually("the groups are saved", || {
        (json(&old, &["cluster", "store"])[0]["groups"] == 3).then_some(())
    });
    let_rounds_pass(2);
    old.cli(&["cluster", "store", "restore", "t", "--as", "copy"]).run().refused(&["still has the topic"]);
    drop(old);

    let new = start(store, 3);
    assert!(new.cli(&["cluster", "store"]).run().ok().text().contains("\nt "));
    new.cli(&["cluster", "store", "restore", "other"]).run().refused(&["no topic other"]);
    let said = new.cli(&["cluster", "store", "restore", "t"]).run().ok().text();
    let end = uploaded.iter().filter(|record| record.partition == 0).count();
    assert!(said.contains(&format!("{end} to {}", end + 1)) && said.contains("had read further"), "{said}");
    assert_eq!(new.await_in_sync("t")[0].replicas.len(), 2);
    assert!(read(&new, &["--until-end"]) == uploaded, "the restored records differ");
    assert!(new.cli(&["topic", "describe", "t"]).run().ok().text().contains("retention.ms=123456789"));

    new.cli(&["produce", "t", "--partition", "0"]).input("new\n").run().ok();
    let after = read(&new, &["--group", "g", "--until-end"]);
    let places =
        BTreeSet::from_iter(before.iter().chain(&after).map(|record| (record.partition, record.offset)));
    assert_eq!((places.len(), before.len() + after.len()), (uploaded.len() + 1, uploaded.len() + 1));
    assert_eq!(
        Vec::from_iter(
            read(&new, &["--group", "ahead", "--until-end"]).into_iter().map(|one| one.sent.value)
        ),
        [b"new"]
    );

    // The new cluster continues in its own folder.
    alter(&new, "t", &["remote.log.copy.disable=false"]);
    await_empty_disk(new.endpoint(1), 0);
    assert_eq!(read(&new, &["--until-end"]).len(), uploaded.len() + 1);
    await_health(&new);
}

#[test]
fn a_new_cluster_restores_a_topic_from_a_folder() {
    a_new_cluster_restores_the_topic(&Store::folder());
}

#[test]
#[ignore = "slow"]
fn a_new_cluster_restores_a_topic_from_s3() {
    a_new_cluster_restores_the_topic(&Store::s3());
}

#[test]
#[ignore = "long: installs Azurite"]
fn a_new_cluster_restores_a_topic_from_azure() {
    a_new_cluster_restores_the_topic(&Store::azure());
}

#[test]
#[ignore = "slow"]
fn a_restore_needs_no_manifest_and_says_what_is_missing_or_would_expire() {
    let store = Store::folder();
    let old = start(&store, 1);
    create(&old, 1, &AT_ONCE);
    let begun = std::time::Instant::now();
    for round in 0..2 {
        produce(&old, round * 10..round * 10 + 10);
        await_empty_disk(old.endpoint(1), 0);
    }
    // The last description knows one partition.
    eventually("the topic is saved", || json(&old, &["cluster", "store"]).get(0).map(drop));
    let segments = store.objects("log");
    let description = segments[0].ancestors().nth(2).unwrap().join("topic");
    let saved = std::fs::read(&description).unwrap();
    old.cli(&["topic", "alter", "t", "--partitions", "2"]).run().ok();
    old.await_in_sync("t");
    old.cli(&["produce", "t", "--partition", "1"]).input(lines(20..21)).run().ok();
    await_empty_disk(old.endpoint(1), 1);
    // The old cluster is gone before any record is that old.
    let retention = begun.elapsed().as_secs() + 10;
    alter(&old, "t", &[&format!("retention.ms={retention}000")]);
    eventually("the setting is saved", || {
        String::from_utf8_lossy(&std::fs::read(&description).unwrap())
            .contains(&format!("\"{retention}000\""))
            .then_some(())
    });
    drop(old);

    let new = start(&store, 1);
    let restore = |name: &str, more: &[&str]| {
        new.cli(&["cluster", "store", "restore", "t", "--as", name]).args(more).run()
    };
    let_rounds_pass(retention);
    restore("expired", &[]).refused(&["would expire at once"]);
    restore("other", &["--from-cluster", "none"]).refused(&["cluster with the id none"]);
    let good = std::fs::read(&segments[1]).unwrap();
    std::fs::remove_file(&segments[1]).unwrap();
    let said = restore("incomplete", &["-c", "retention.ms=-1"]);
    assert!(said.code == 1 && said.text().contains("at the offsets [10] are missing"), "{said:?}");

    std::fs::write(&segments[1], good).unwrap();
    std::fs::write(&description, saved).unwrap();
    let is_old = |file: &std::path::PathBuf| file.starts_with(description.parent().unwrap());
    store.objects("manifest").into_iter().filter(is_old).for_each(|file| std::fs::remove_file(file).unwrap());
    restore("t", &[]).ok();
    let values =
        read(&new, &["--until-end"]).into_iter().flat_map(|record| [record.sent.value, b"\n".to_vec()]);
    assert!(Vec::from_iter(values).concat() == lines(0..21).into_bytes());
}

#[test]
#[ignore = "slow"]
fn the_schemas_reach_the_store_before_their_records_and_return_with_them() {
    let store = Store::folder();
    let old = start(&store, 1);
    create(&old, 1, &[&AT_ONCE[..], &["value.schema.validation=full"]].concat());
    register(old.cli(&[]), "first", &numbered(1));
    eventually("the topic is saved", || json(&old, &["cluster", "store"]).get(0).map(drop));
    register(old.cli(&[]), "t-value", ORDER);
    old.cli(&["produce", "t", "--encode"]).input(r#"{"id": 1}"#).run().ok();
    await_empty_disk(old.endpoint(1), 0);
    drop(old);

    let new = start(&store, 1);
    let restore = |more: &[&str]| new.cli(&["cluster", "store", "restore", "t"]).args(more).run();
    let listed = crate::queues::json_of(new.cli(&["cluster", "store"]));
    let old_topic = listed[0]["topic_id"].as_str().unwrap().to_owned();
    register(new.cli(&[]), "own", &numbered(2));
    restore(&[]).refused(&["the id 1 belongs to another schema", "--without-schemas"]);
    new.cli(&["schema", "delete", "own"]).run().ok();
    new.cli(&["schema", "delete", "own", "--permanent"]).run().ok();
    let restored = restore(&[]).ok();
    assert!(restored.text().contains("added 2 schemas"));
    assert!(restored.stderr.contains("the schema ids [1] may also"), "{}", restored.stderr);
    assert_eq!(decoded(new.cli(&[]), "t").text(), "{\"id\":1,\"note\":\"\"}\n");
    assert_eq!(register(new.cli(&[]), "own", &numbered(2)), 3);
    new.cli(&["produce", "t"]).input("text").run().refused(&["id of a schema"]);
    drop(new);

    let bare = start(&store, 1);
    let restored = bare.cli(&["cluster", "store", "restore", &old_topic, "--without-schemas"]).run().ok();
    assert!(restored.stderr.contains("can name other schemas"), "{}", restored.stderr);
    assert_eq!(register(bare.cli(&[]), "own", &numbered(2)), 3, "the ids of the records stay unused");
}
