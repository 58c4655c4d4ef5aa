//! Points and restores while brokers, controllers or objects fail.

use super::{numbers, objects, offline, read, start, start_cluster, take_point};
use crate::harness::{
    Api, Commands, ContinuousProducer, Dev, Pace, Store, Transactional, copy_folder, eventually,
};
use std::fs;
use std::path::PathBuf;
use thalweg_tests::kafka::{fetch_request, produce_request};

/// An object with a changed byte, which stops a restore until it is repaired.
struct Damaged(PathBuf, Vec<u8>);

impl Damaged {
    fn newest(store: &Store) -> Damaged {
        let path = objects(store, "data").pop().unwrap();
        let intact = fs::read(&path).unwrap();
        let mut changed = intact.clone();
        *changed.last_mut().unwrap() ^= 1;
        fs::write(&path, changed).unwrap();
        Damaged(path, intact)
    }

    fn repair(self) {
        fs::write(self.0, self.1).unwrap();
    }
}

/// Creates `t`, whose offsets 5 to 9 are alone in the newest object.
fn write_two_points(server: &impl Commands) {
    server.ok("topic create t --partitions 1");
    server.write("t", &numbers(0..5));
    server.ok("group reset-offsets g --topic t --to-offset 3 --execute");
    take_point(server);
    server.write("t", &numbers(5..10));
    take_point(server);
}

#[track_caller]
fn assert_stops_at_the_damage(server: &impl Commands, command: &str) {
    let stopped = server.command(command).run();
    assert!(stopped.code == 1 && stopped.stderr.contains("t-0, offsets 5 to 9"), "{}", stopped.stderr);
}

#[test]
#[ignore = "slow"]
fn b09_b15_a_missing_object_fails_verify_and_restore_until_the_next_point_replaces_it() {
    let store = Store::folder();
    let dev = start(&store);
    write_two_points(&dev);
    dev.ok("group reset-offsets g --topic t --to-offset 8 --execute");
    take_point(&dev);
    let empty = start(&store);
    let mut data = objects(&store, "data");
    for lost in ["__consumer_offsets-", "t-0, offsets 5 to 9"] {
        fs::remove_file(data.pop().unwrap()).unwrap();
        let verified = offline(&store, "verify").run();
        assert!(verified.code == 1 && verified.text().contains(lost), "{}", verified.text());
        empty.command("backup restore").run().refused(&[lost, "does not exist"]);
        let without_groups = empty.command("backup restore --without-groups --dry-run").run();
        assert_eq!(without_groups.code == 0, lost.starts_with("__"), "{}", without_groups.stderr);
    }
    assert_eq!(empty.ok("topic list"), "");
    take_point(&dev);
    offline(&store, "verify").run().ok();
    empty.ok("backup restore");
    assert_eq!(empty.ok("consume t --group g --until-end"), numbers(8..10));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_unfinished_restore_is_hidden_and_can_be_cancelled_and_survives_a_crash() {
    let store = Store::folder();
    write_two_points(&start(&store));
    let damaged = Damaged::newest(&store);
    assert!(offline(&store, "verify").run().text().contains("t-0, offsets 5 to 9"));
    let mut dev = start(&store);
    assert_stops_at_the_damage(&dev, "backup restore");
    assert!(dev.command("cluster health").run().text().contains("the restore cannot continue"));
    let api = Api::connect(&dev).await;
    assert!(api.produce_values("t", 0, &["early"]).await.is_err());
    assert!(!api.fetch("t", 0, 0).await.is_ok_and(|data| data.error.is_none()));
    let mut kafka = crate::kafka::connect(&api).await;
    let fetched = kafka.call(12, &fetch_request("t", 0, 0)).await.unwrap();
    let written =
        kafka.call(9, &produce_request("t", 0, -1, crate::harness::batch(&[b"early"]))).await.unwrap();
    assert_ne!(fetched.responses[0].partitions[0].error_code, 0);
    assert_ne!(written.responses[0].partition_responses[0].error_code, 0);
    assert_eq!(dev.command("produce t --delay 1h --delivery-timeout-ms 500").input("early\n").run().code, 1);
    dev.command("topic delete t").run().refused(&["is being restored"]);

    assert_stops_at_the_damage(&dev, "backup restore --time -1ms");
    dev.command("backup restore t").run().refused(&["with other arguments is in progress"]);
    dev.ok("backup restore --cancel");
    assert_eq!(dev.ok("topic list"), "");
    assert_stops_at_the_damage(&dev, "backup restore");
    dev.kill();
    damaged.repair();
    dev.restart();
    dev.ok("backup restore --once");
    assert_eq!(read(&dev, "t"), numbers(0..10));
    assert_eq!(dev.ok("consume t --group g --until-end"), numbers(3..10));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn lost_and_damaged_objects_cost_only_their_offsets_and_no_aborted_record_returns() {
    let store = Store::folder();
    let dev = start(&store);
    write_two_points(&dev);
    let _damaged = Damaged::newest(&store);
    let api = Api::connect(&dev).await;
    let mut producer = Transactional::open(&api, "p").await;
    producer.write("t", 0, &["aborted"]).await.unwrap();
    take_point(&dev);
    producer.abort().await.unwrap();
    dev.write("t", "lost\n");
    eventually("the marker is written", || read(&dev, "t").ends_with("lost\n").then_some(()));
    take_point(&dev);
    let lost = objects(&store, "data").pop().unwrap();
    producer.write("t", 0, &["committed"]).await.unwrap();
    producer.commit().await.unwrap();
    take_point(&dev);
    fs::remove_file(lost).unwrap();

    dev.command("backup restore t=copy").run().refused(&["t-0, offsets 11 to 12", "--allow-partial"]);
    let named = dev.command("backup restore t=copy --allow-partial").run().ok().stderr;
    for part in ["t-0, offsets 5 to 9", "t-0, offsets 11 to 12", "the transaction from offset 10 on"] {
        assert!(
            named.contains(&format!("left out: {part}")) || named.contains(&format!("t-0: {part}")),
            "{named}"
        );
    }
    assert_eq!(read(&dev, "copy"), numbers(0..5) + "committed\n");
    assert_eq!(dev.ok("consume copy --group g --until-end"), numbers(3..5) + "committed\n");
}

/// Stops a restore of `t` as `copy` at the damage, and returns a copy of the controller's data.
fn stop_in_a_restore(store: &Store, dev: &mut Dev) -> (Damaged, tempfile::TempDir) {
    write_two_points(dev);
    let damaged = Damaged::newest(store);
    assert_stops_at_the_damage(dev, "backup restore t=copy");
    dev.stop();
    let copy = tempfile::tempdir().unwrap();
    copy_folder(&dev.data_dir().join("controller"), copy.path());
    (damaged, copy)
}

#[test]
#[ignore = "slow"]
fn controllers_from_the_middle_of_a_restore_do_not_repeat_it() {
    let store = Store::folder();
    let mut dev = start(&store);
    let (damaged, controller) = stop_in_a_restore(&store, &mut dev);
    damaged.repair();
    dev.restart();
    dev.ok("backup restore t=copy --once");
    dev.write("copy", "new\n");
    assert_eq!(dev.ok("consume copy --group g --until-end"), numbers(3..10) + "new\n");
    dev.stop();
    copy_folder(controller.path(), &dev.data_dir().join("controller"));
    fs::remove_dir_all(store.path().join("backups")).unwrap();
    dev.restart();
    assert_eq!(read(&dev, "copy"), numbers(0..10) + "new\n");
    assert_eq!(dev.ok("consume copy --group g --until-end"), "");
}

#[test]
#[ignore = "slow"]
fn a_half_restored_topic_does_not_return_as_a_whole_one_after_the_controllers_are_lost() {
    let store = Store::folder();
    let mut dev = start(&store);
    stop_in_a_restore(&store, &mut dev);
    fs::remove_dir_all(dev.data_dir().join("controller")).unwrap();
    dev.restart();
    eventually("the topic is set aside", || dev.ok("cluster set-aside").contains("copy").then_some(()));
    dev.command("cluster set-aside restore copy").run().refused(&["was being restored from a backup"]);
}

#[test]
#[ignore = "slow"]
fn b05_a_point_without_a_brokers_partitions_is_partial_and_names_them() {
    let store = Store::folder();
    let mut cluster = start_cluster(&store, 3, "1");
    cluster.ok("topic create t --partitions 3 --replication-factor 1");
    // The internal topics may have been created before broker 3 had registered.
    cluster.await_in_sync("__consumer_offsets");
    cluster.ok("topic reassign __consumer_offsets --partition 0 --replicas 3 --wait");
    let lost = cluster.await_in_sync("t").iter().find(|partition| partition.leader == 3).unwrap().partition;
    cluster.write(&format!("t -p {lost}"), "saved\n");
    let complete = take_point(&cluster)["point"]["id"].clone();
    cluster.write(&format!("t -p {lost}"), "unsaved\n");
    cluster.broker(3).kill();
    let partial = cluster.command("backup create").run();
    assert_eq!(partial.code, 1);
    for name in [format!("lacks t-{lost}"), "lacks __consumer_offsets-0".to_owned()] {
        assert!(partial.stderr.contains(&name), "{}", partial.stderr);
    }
    assert_eq!(offline(&store, "verify").run().code, 1);
    drop(cluster);

    let dev = start(&store);
    let newest = dev.json("backup list")[0]["id"].clone();
    dev.command(&format!("backup restore --point {newest}")).run().refused(&["partial", "--allow-partial"]);
    assert_eq!(dev.json("backup restore --dry-run")["point"]["id"], complete);
    assert!(dev.command("backup restore --allow-partial").run().ok().stderr.contains("the point is partial"));
    assert_eq!(read(&dev, "t"), "saved\n");
}

#[test]
#[ignore = "slow"]
fn b14_points_are_complete_during_a_rolling_restart() {
    let store = Store::folder();
    let mut cluster = start_cluster(&store, 3, "3");
    cluster.create_topic("t", 6, &[]);
    let producer = ContinuousProducer::start(&cluster.bootstrap(), None, "t", 6, "line", Pace::EVEN);
    let bootstrap = cluster.bootstrap();
    for id in 1..=3 {
        std::thread::scope(|threads| {
            let creating = threads
                .spawn(|| crate::harness::Cli::new(&["backup", "create", "--bootstrap", &bootstrap]).run());
            cluster.broker(id).stop();
            creating.join().unwrap().ok();
        });
        cluster.cli(&["backup", "create"]).run().ok();
        cluster.broker(id).start();
        cluster.await_in_sync("t");
    }
    let sent = producer.finish(false);
    take_point(&cluster);
    drop(cluster);
    let mut cluster = start_cluster(&store, 3, "3");
    cluster.ok("backup restore");
    cluster.check_stored("t", &sent, &[1, 2, 3]);
}

#[test]
#[ignore = "slow"]
fn health_reports_an_elected_broker_without_the_flag_and_another_broker_takes_over() {
    let store = Store::folder();
    let mut cluster = start_cluster(&store, 2, "1");
    let scheduled = vec![
        ("THALWEG_BACKUP".to_owned(), store.url.clone()),
        ("THALWEG_BACKUP_INTERVAL".to_owned(), "500ms".to_owned()),
    ];
    for (id, variables) in [(2, scheduled.clone()), (1, Vec::new())] {
        cluster.broker(id).stop();
        cluster.broker(id).set_variables(variables);
        cluster.broker(id).start();
    }
    cluster.ok("topic create t --partitions 1 --replication-factor 2");
    eventually("health names the delay and the setting", || {
        let health = cluster.command("cluster health").run().text();
        let is_overdue = health.contains("no recent complete restore point: --backup is not set on broker 1");
        (is_overdue && health.contains("brokers have different settings")).then_some(())
    });

    let points = objects(&store, "points").len();
    cluster.broker(1).stop();
    eventually("broker 2 takes points", || (objects(&store, "points").len() > points).then_some(()));
    cluster.broker(1).set_variables(scheduled);
    cluster.broker(1).start();
    eventually("the cluster is healthy", || {
        (cluster.command("cluster health").run().code == 0).then_some(())
    });
}
