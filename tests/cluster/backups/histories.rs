//! Copies, rollbacks and losses: a point has the records of its own history, and hides no loss.

use super::{numbers, objects, read, start, start_cluster, start_with, take_point, variables};
use crate::harness::{Cluster, Commands, Dev, Store, copy_folder, eventually};
use thalweg_types::batch::BatchIter;

fn point_ids(server: &impl Commands) -> Vec<serde_json::Value> {
    server.json("backup list").as_array().unwrap().iter().map(|point| point["id"].clone()).collect()
}

fn shorten_retention(cluster: &mut Cluster, broker: i32, store: &Store) {
    let all = variables(store).into_iter().chain([("THALWEG_BACKUP_RETENTION", "1ms".to_owned())]);
    cluster.broker(broker).stop();
    cluster.broker(broker).set_variables(all.map(|(name, value)| (name.to_owned(), value)).collect());
    cluster.broker(broker).start();
}

/// Starts a copy of a cluster that deletes its points as soon as it may.
fn start_copy(store: &Store, original: &mut Dev) -> Dev {
    let mut copy = start_with(store, &[("THALWEG_BACKUP_RETENTION", "1ms")]);
    copy.stop();
    original.stop();
    copy_folder(original.data_dir(), copy.data_dir());
    original.restart();
    copy.restart();
    copy
}

#[test]
#[ignore = "slow"]
fn a_copy_of_the_cluster_neither_supplies_a_restore_nor_deletes_a_point() {
    let store = Store::folder();
    let mut original = start(&store);
    original.ok("topic create t --partitions 1");
    original.write("t", "real\n");
    let first = take_point(&original)["point"]["id"].clone();
    let copy = start_copy(&store, &mut original);
    copy.write("t", "test data\n");
    for _ in 0..3 {
        take_point(&copy);
    }
    assert!(original.command("backup restore t=first").run().ok().stderr.contains("a copy of this cluster"));
    assert_eq!(read(&original, "first"), "real\n");

    original.write("t", "later\n");
    let second = take_point(&original)["point"]["id"].clone();
    let of_copy = [(); 3].map(|()| take_point(&copy)["point"]["id"].clone());
    let ids = point_ids(&original);
    assert!(ids.contains(&first) && ids.contains(&second), "{ids:?}");
    original.ok("backup restore t=second");
    assert_eq!(read(&original, "second"), "real\nlater\n");
    original.ok(&format!("backup restore t=chosen --point {}", of_copy[2]));
    assert_eq!(read(&original, "chosen"), "real\ntest data\n");
}

#[test]
#[ignore = "slow"]
fn the_series_from_before_a_loss_of_metadata_needs_a_choice_and_expires() {
    let store = Store::folder();
    let mut dev = start_with(&store, &[("THALWEG_BACKUP_RETENTION", "1ms")]);
    dev.ok("topic create t --partitions 1");
    dev.stop();
    let controller = tempfile::tempdir().unwrap();
    copy_folder(&dev.data_dir().join("controller"), controller.path());
    dev.restart();
    dev.write("t", "old\n");
    dev.ok("topic create later --partitions 1");
    let earlier = take_point(&dev)["point"]["id"].clone();
    let earlier_objects = objects(&store, "data");
    dev.stop();
    copy_folder(controller.path(), &dev.data_dir().join("controller"));
    dev.restart();

    dev.command("backup restore t=copy").run().refused(&["another history", "--point"]);
    dev.ok(&format!("backup restore t=copy --point {earlier}"));
    eventually("the earlier series is gone", || {
        dev.command("backup create").run();
        (!point_ids(&dev).contains(&earlier)).then_some(())
    });
    assert!(earlier_objects.iter().all(|path| !path.exists()));
    dev.ok("backup verify");
}

#[test]
#[ignore = "slow"]
fn a_copy_with_recovered_metadata_keeps_the_point_whose_records_it_lacks() {
    let store = Store::folder();
    let mut original = start_with(&store, &[("THALWEG_BACKUP_RETENTION", "1ms")]);
    original.ok("topic create t --partitions 1");
    original.stop();
    let controller = tempfile::tempdir().unwrap();
    copy_folder(&original.data_dir().join("controller"), controller.path());
    original.restart();
    original.ok("topic create later --partitions 1");
    let mut copy = start_copy(&store, &mut original);
    copy.stop();
    copy_folder(controller.path(), &copy.data_dir().join("controller"));
    copy.restart();
    original.write("t", "real\n");
    take_point(&original);

    for _ in 0..3 {
        eventually("the copy takes a point", || {
            (copy.command("backup create").run().code == 0).then_some(())
        });
    }
    original.ok("backup restore t=saved");
    assert_eq!(read(&original, "saved"), "real\n");
}

#[test]
#[ignore = "slow"]
fn a_point_after_each_rollback_has_the_topics_records() {
    let store = Store::folder();
    let dev = start(&store);
    dev.ok("topic create t --partitions 1");
    dev.write("t", "start\n");
    let first = take_point(&dev)["point"]["id"].clone();
    for value in ["one\n", "two\n"] {
        dev.ok("topic delete t --purge");
        dev.ok(&format!("backup restore --point {first}"));
        dev.write("t", value);
        assert_eq!(take_point(&dev)["point"]["loss_count"], 0);
    }
    dev.ok("backup restore t=saved");
    assert_eq!(read(&dev, "saved"), "start\ntwo\n");
}

#[test]
#[ignore = "slow"]
fn the_last_point_before_a_lost_disk_stays_until_the_loss_is_accepted() {
    let store = Store::folder();
    let mut cluster = start_cluster(&store, 2, "2");
    for id in [1, 2] {
        shorten_retention(&mut cluster, id, &store);
    }
    cluster.ok("topic create t --partitions 1 --replication-factor 1");
    cluster.ok("topic reassign t --replicas 2 --wait");
    cluster.write("t", &numbers(0..10));
    cluster.await_in_sync("__consumer_offsets");
    let good = take_point(&cluster)["point"]["id"].clone();
    cluster.broker(2).kill();
    std::fs::remove_dir_all(cluster.broker_dir(2)).unwrap();
    eventually("a point is partial", || {
        cluster.command("backup create").run();
        (cluster.json("backup list")[0]["state"] == "partial").then_some(())
    });
    cluster.broker(2).start();
    eventually("the empty replica leads", || {
        cluster.command("topic elect-leaders t --unclean").run().text().contains("elected").then_some(())
    });
    // The log is longer than before, so only its leader epochs show the loss.
    cluster.write("t", &numbers(100..120));

    for _ in 0..3 {
        let warning = cluster.command("backup create").run().ok().stderr;
        assert!(warning.contains("t-0, offsets 0 to 9") && warning.contains(&good.to_string()), "{warning}");
    }
    assert!(cluster.command("cluster health").run().text().contains("t-0 has lost the offsets 0 to 9"));
    cluster.command("backup restore t=before").run().refused(&["t-0 has lost", &good.to_string(), "--point"]);
    cluster.ok(&format!("backup restore t=before --point {good}"));
    assert_eq!(read(&cluster, "before"), numbers(0..10));

    cluster.ok("backup create --accept-losses");
    assert!(!cluster.command("cluster health").run().text().contains("has lost the offsets"));
    eventually("the point expires", || (!point_ids(&cluster).contains(&good)).then_some(()));
    cluster.ok("backup restore t=after");
    assert_eq!(read(&cluster, "after"), numbers(100..120));
}

#[test]
#[ignore = "slow"]
fn the_last_point_of_a_set_aside_topic_stays_until_the_topic_returns() {
    let store = Store::folder();
    let mut dev = start_with(&store, &[("THALWEG_BACKUP_RETENTION", "1ms")]);
    dev.ok("topic create known --partitions 1");
    dev.stop();
    let controller = tempfile::tempdir().unwrap();
    copy_folder(&dev.data_dir().join("controller"), controller.path());
    dev.restart();
    dev.ok("topic create t --partitions 1");
    dev.write("t", "read\nunread\n");
    dev.write("t --delay 1h --delay-id later", "delayed\n");
    dev.ok("group reset-offsets g --topic t --to-offset 1 --execute");
    let good = take_point(&dev)["point"]["id"].clone();
    dev.stop();
    copy_folder(controller.path(), &dev.data_dir().join("controller"));
    dev.restart();

    for _ in 0..3 {
        eventually("a point is complete", || (dev.command("backup create").run().code == 0).then_some(()));
    }
    assert!(point_ids(&dev).contains(&good));
    assert!(dev.command("cluster health").run().text().contains("t-0 has lost the offsets 0 to"));
    let newest = take_point(&dev)["point"]["id"].clone();
    let plan = start(&store).command(&format!("backup restore --point {newest} --dry-run")).run().ok();
    assert!(plan.stderr.contains(&format!("which point {good} has")), "{}", plan.stderr);

    dev.ok("cluster set-aside restore t --as old");
    eventually("the point expires", || {
        dev.command("backup create").run();
        (!point_ids(&dev).contains(&good)).then_some(())
    });
    dev.ok("delayed reschedule t later --delay 0s");
    assert_eq!(dev.ok("consume old --group g -n 2"), "unread\ndelayed\n");
}

#[test]
#[ignore = "slow"]
fn the_last_point_with_dropped_records_stays() {
    let store = Store::folder();
    let mut dev = start_with(&store, &[("THALWEG_BACKUP_RETENTION", "1ms")]);
    dev.ok("topic create t --partitions 1");
    dev.write("t", "first\n");
    // The next point finds that the last saved batch has changed, and uploads the whole log.
    dev.write("t", "damaged\n");
    take_point(&dev);
    dev.write("t", "third\n");
    dev.stop();
    let path = dev.data_dir().join("logs/t-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&path).unwrap();
    let end: usize = BatchIter::new(&bytes).take(2).map(|batch| batch.unwrap().bytes.len()).sum();
    bytes[end - 2] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    dev.set_variable("THALWEG_DROP_DAMAGED_RECORDS", "t");
    dev.restart();
    eventually("the record is dropped", || {
        (dev.command("consume t --from-beginning --until-end").run().text() == "first\nthird\n").then_some(())
    });

    let loss = take_point(&dev)["point"]["losses"][0].take();
    assert_eq!([&loss["first_offset"], &loss["next_offset"]], [1, 2]);
    assert_eq!(take_point(&dev)["point"]["loss_count"], 1);
    dev.ok(&format!("backup restore t=before --point {}", loss["point"]));
    assert_eq!(read(&dev, "before"), "first\ndamaged\n");
    assert_eq!(dev.json("backup create --accept-losses")["point"]["loss_count"], 0);
}

#[test]
#[ignore = "slow"]
fn a_broker_with_a_shorter_retention_deletes_no_point() {
    let store = Store::folder();
    let mut cluster = start_cluster(&store, 2, "1");
    cluster.ok("topic create t --partitions 1 --replication-factor 2");
    let mut taken = vec![take_point(&cluster)["point"]["id"].clone()];
    shorten_retention(&mut cluster, 1, &store);
    cluster.await_in_sync("t");
    taken.extend((0..4).map(|_| take_point(&cluster)["point"]["id"].clone()));
    taken.reverse();
    assert_eq!(point_ids(&cluster), taken);
}
