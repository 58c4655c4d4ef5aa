//! Controllers that know less than the store, and a copy of a whole cluster.

use super::*;
use crate::harness::copy_folder;
use std::fs;

/// Longer than the time from a commit to the deletion of unused objects, in seconds.
const SWEEP: u64 = 9;

pub fn upload(cluster: &Cluster, numbers: Range<i64>) {
    let end = numbers.end;
    produce(cluster, numbers);
    await_offset(cluster, OffsetSpec::EarliestLocal, end);
}

#[test]
#[ignore = "slow"]
fn restored_controllers_take_up_later_uploads_and_delete_nothing_until_a_claim() {
    let store = Store::folder();
    let mut cluster = start(&store, 2);
    create(&cluster, 2, &AT_ONCE);
    upload(&cluster, 0..10);
    let (folder, backup) = (cluster.controller_dir(1), tempfile::tempdir().unwrap());
    cluster.controller(1).stop();
    copy_folder(&folder, backup.path());
    cluster.controller(1).start();
    upload(&cluster, 10..20);
    cluster.create_topic("later", 1, &AT_ONCE);
    cluster.cli(&["produce", "later"]).input("kept\n").run().ok();
    eventually("the record leaves the disk", || {
        (offset(cluster.endpoint(1), "later", 0, OffsetSpec::EarliestLocal)? == 1).then_some(())
    });
    let_rounds_pass(1);
    cluster.controller(1).stop();
    let segments = store.objects("log");
    copy_folder(backup.path(), &folder);
    cluster.controller(1).start();

    await_problem(&cluster, "thalweg cluster store claim");
    assert_records(&cluster, 0..20);
    upload(&cluster, 20..30);
    cluster.cli(&["topic", "trim", "t", "--partition", "0", "--offset", "20"]).run().ok();
    let_rounds_pass(SWEEP);
    assert!(segments.iter().all(|file| file.exists()));
    cluster.cli(&["cluster", "set-aside", "restore", "later"]).run().ok();
    assert_eq!(cluster.cli(&["consume", "later", "--from-beginning", "-n", "1"]).run().ok().text(), "kept\n");
    cluster.cli(&["cluster", "store", "claim"]).run().ok();
    eventually("the trimmed objects are deleted", || {
        (segments.iter().filter(|file| file.exists()).count() == 1).then_some(())
    });
    assert_records(&cluster, 20..30);
    await_health(&cluster);
}

#[test]
#[ignore = "slow"]
fn lost_controllers_get_the_old_records_back_with_the_topic() {
    let store = Store::folder();
    let mut cluster = start(&store, 1);
    create(&cluster, 1, &AT_ONCE);
    upload(&cluster, 0..10);
    let id = cluster.describe_cluster()["cluster_id"].as_str().unwrap().to_owned();
    cluster.controller(1).stop();
    fs::remove_dir_all(cluster.controller_dir(1)).unwrap();
    cluster.controller(1).set_flag("--cluster-id", &id);
    cluster.controller(1).start();
    eventually("the topic is restored", || {
        cluster.cli(&["cluster", "set-aside", "restore", "t"]).run();
        (cluster.cli(&["topic", "describe", "t"]).run().code == 0).then_some(())
    });
    upload(&cluster, 10..20);
    assert_records(&cluster, 0..20);
}

#[test]
#[ignore = "slow"]
fn a_copy_of_a_cluster_deletes_no_object_of_the_original() {
    let store = Store::folder();
    let mut original = start(&store, 1);
    create(&original, 1, &AT_ONCE);
    upload(&original, 0..10);
    let mut copy = Cluster::start_with(Setup { coordinators: 0, ..setup(&store, 1) });
    for cluster in [&mut original, &mut copy] {
        cluster.broker(1).stop();
        cluster.controller(1).stop();
    }
    copy_folder(&original.broker_dir(1), &copy.broker_dir(1));
    copy_folder(&original.controller_dir(1), &copy.controller_dir(1));
    // A copy on other machines has the addresses of the original, so they run in turns here.
    let voters = original.voters();
    copy.controller(1).set_flag("--voters", &voters);
    copy.controller(1).set_flag("--listen", &original.controllers());
    copy.broker(1).set_flag("--controllers", &original.controllers());
    original.coordinator(1).kill();
    let run = |cluster: &mut Cluster, work: &dyn Fn(&Cluster)| {
        cluster.controller(1).start();
        cluster.broker(1).start();
        work(cluster);
        cluster.broker(1).stop();
        cluster.controller(1).stop();
    };
    run(&mut original, &|original| upload(original, 10..20));
    let segments = store.objects("log");
    run(&mut copy, &|copy| {
        produce(copy, 70..80);
        await_empty_disk(copy.endpoint(1), 0);
        await_problem(copy, "thalweg cluster store claim");
        let_rounds_pass(SWEEP);
        copy.cli(&["topic", "delete", "t", "--purge"]).run().ok();
        let_rounds_pass(2);
    });
    assert!(segments.iter().all(|file| file.exists()));
    run(&mut original, &|original| assert_records(original, 0..20));
    let new = start(&store, 1);
    assert_eq!(json(&new, &["cluster", "store", "restore", "t"])[0]["is_folder_shared"], true);
}

#[test]
#[ignore = "slow"]
fn old_controllers_and_a_new_disk_continue_after_all_uploads() {
    let store = Store::folder();
    let mut cluster = start(&store, 2);
    create(&cluster, 1, &AT_ONCE);
    upload(&cluster, 0..10);
    let (folder, backup) = (cluster.controller_dir(1), tempfile::tempdir().unwrap());
    cluster.controller(1).stop();
    copy_folder(&folder, backup.path());
    cluster.controller(1).start();
    // These records get epochs that the backup does not know.
    let leader = cluster.describe("t")[0].leader;
    for round in 1..4 {
        cluster.broker(leader).stop();
        cluster.broker(leader).start();
        upload(&cluster, round * 10..round * 10 + 10);
    }
    cluster.broker(leader).kill();
    fs::remove_dir_all(cluster.broker_dir(leader)).unwrap();
    cluster.controller(1).stop();
    copy_folder(backup.path(), &folder);
    cluster.controller(1).start();
    cluster.broker(leader).start();
    eventually("the partition has a leader", || {
        cluster.cli(&["topic", "elect-leaders", "t", "--unclean"]).run();
        offset(cluster.endpoint(1), "t", 0, OffsetSpec::Latest)
    });
    upload(&cluster, 40..50);
    assert_records(&cluster, 0..50);
}
