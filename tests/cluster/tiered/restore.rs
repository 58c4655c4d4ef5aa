//! All data directories are lost, and a new cluster gets its topics from the store.

use super::*;
use crate::harness::{
    Consumed, RunningCommand, StoreFault, StoreProxy, StoreRequest, consumed, dump_format, log_like_files,
};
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
    restore("incomplete", &["-c", "retention.ms=-1"]).refused(&["does not exist", "--allow-missing"]);
    let said = restore("incomplete", &["-c", "retention.ms=-1", "--allow-missing"]).ok();
    assert!(said.text().contains("at the offsets [10] are missing"), "{said:?}");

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
fn a_restore_is_checked_first_and_survives_the_loss_of_its_broker() {
    let mut store = Store::s3();
    let proxy = StoreProxy::before(&mut store);
    let old = start(&store, 2);
    create(&old, 2, &AT_ONCE);
    old.create_topic("deleted", 1, &AT_ONCE);
    old.create_topic("plain", 1, &[]);
    produce(&old, 0..10);
    await_empty_disk(old.endpoint(1), 0);
    read(&old, &["--group", "g", "--max-records", "6"]);
    let await_listing = |field: &str, value: Value| {
        let has_value = |topic: &Value| topic[field] == value;
        eventually(field, || {
            json(&old, &["cluster", "store"]).as_array()?.iter().any(has_value).then_some(())
        });
    };
    await_listing("groups", 1.into());

    // A running cluster can take saved offsets back, but only for a group without any.
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis().to_string();
    let earlier = ["cluster", "store", "restore", "t", "--offsets-before", &now];
    assert!(old.cli(&earlier).run().ok().stderr.contains("keep their offsets"));
    old.cli(&["group", "delete", "g"]).run().ok();
    assert!(old.cli(&earlier).run().ok().text().contains("restored the offsets of group g"));

    old.cli(&["topic", "delete", "deleted"]).run().ok();
    await_listing("is_deleted", true.into());
    drop(old);

    let mut new = start(&store, 1);
    let all = ["cluster", "store", "restore", "--all"];
    proxy.inject(|request: &StoreRequest| {
        (request.method == "GET" && request.path.ends_with(".log")).then_some(StoreFault::ARCHIVED)
    });
    let planned = new.cli(&all).args(["--dry-run"]).run();
    assert_eq!(planned.code, 1);
    for words in ["InvalidObjectState", "--allow-missing", "replication factor 2", "--replication-factor"] {
        assert!(planned.stderr.contains(words), "{planned:?}");
    }
    for words in ["would restore topic t", "the deleted topic deleted", "plain", "queues"] {
        assert!(planned.text().contains(words), "{planned:?}");
    }
    proxy.heal();

    // Without a coordinator, the job stays in its last step.
    let all = [&all[..], &["--replication-factor", "1", "--without-schemas"]].concat();
    new.coordinator(1).kill();
    let command = RunningCommand::start(&[&all[..], &["--bootstrap", &new.bootstrap()]].concat());
    eventually("the topic exists", || (new.cli(&["topic", "describe", "t"]).run().code == 0).then_some(()));
    drop(command);
    new.broker(1).kill();
    new.broker(1).start();
    new.coordinator(1).start();
    assert_eq!(json(&new, &all)[0]["state"], "restored");
    assert_eq!(read(&new, &["--group", "g", "--until-end"]).len(), 4);
    assert_eq!(json(&new, &all)[0]["state"], "restored_before");
    assert!(read(&new, &["--group", "g", "--until-end"]).is_empty());
}

#[test]
#[ignore = "slow"]
fn with_surviving_controllers_the_restore_and_health_propose_an_election() {
    let store = Store::folder();
    let mut cluster = start(&store, 1);
    create(&cluster, 1, &AT_ONCE);
    produce(&cluster, 0..10);
    await_empty_disk(cluster.endpoint(1), 0);
    eventually("the topic is saved", || json(&cluster, &["cluster", "store"]).get(0).map(drop));
    cluster.broker(1).kill();
    std::fs::remove_dir_all(cluster.broker_dir(1)).unwrap();
    cluster.broker(1).start();
    await_problem(&cluster, "return from the object store");
    let restore = cluster.cli(&["cluster", "store", "restore", "--all"]).run();
    restore.refused(&["needs no restore", "thalweg topic elect-leaders t --unclean"]);
    cluster.cli(&["topic", "elect-leaders", "t", "--unclean"]).run().ok();
    assert_records(&cluster, 0..10);
}
