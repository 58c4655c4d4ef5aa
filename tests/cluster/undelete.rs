//! Deleted topics: the grace period, `topic undelete` and the purge.

use crate::harness::{
    Api, Cluster, Commands, Dev, Setup, SmallDisk, Transactional, batch, copy_folder, eventually,
};
use crate::transactions::lost_outcomes::await_committed;
use serde_json::json;
use std::fs;
use std::path::{Path, PathBuf};

const READ_ALL: &str = "consume t --from-beginning --until-end";

/// The folders of all topics with the name "t", including deleted ones.
fn folders(data_dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(data_dir).unwrap().map(Result::unwrap);
    entries
        .filter(|entry| entry.file_name().to_string_lossy().starts_with("t-"))
        .map(|entry| entry.path())
        .collect()
}

#[track_caller]
fn await_folders(dev: &Dev, count: usize) {
    eventually("the folders are removed", || {
        (folders(&dev.data_dir().join("logs")).len() == count).then_some(())
    });
}

#[test]
fn records_settings_and_offsets_return_although_a_new_topic_has_used_the_name() {
    let mut dev = Dev::start();
    dev.ok("topic create t --config retention.ms=30d");
    dev.write("t", "a\nb\nc\n");
    assert_eq!(dev.ok("consume t --group g --from-beginning --max-records 2"), "a\nb\n");
    dev.ok("topic trim t --partition 0 --offset 1");
    dev.ok("topic delete t");
    dev.command("topic describe t").run().refused(&["UNKNOWN_TOPIC"]);
    let id = dev.deleted()[0]["topic_id"].as_str().unwrap().to_owned();

    dev.ok("topic create t");
    dev.write("t", "new\n");
    assert_eq!(dev.ok("consume t --group g --max-records 1"), "new\n");
    dev.command("topic undelete t").run().refused(&["a new topic has the name"]);
    dev.ok("topic delete t");
    dev.kill();
    dev.restart();
    dev.ok("cluster health --timeout-ms 30000");
    dev.command("topic undelete t").run().refused(&["2 deleted topics", "--id"]);
    for verb in ["undelete", "purge"] {
        dev.command(&format!("topic {verb} other --id {id}")).run().refused(&["UNKNOWN_TOPIC"]);
    }

    for _ in 0..2 {
        dev.ok(&format!("topic undelete t --id {id}"));
    }
    dev.ok("topic purge t");
    assert!(dev.deleted().is_empty());
    dev.write("t", "d\n");
    assert_eq!(dev.ok(READ_ALL), "b\nc\nd\n");
    assert_eq!(dev.ok("consume t --group g --max-records 1"), "c\n");
    assert!(dev.ok("topic describe t").contains("retention.ms"));
}

#[test]
#[ignore = "slow"]
fn a_command_or_the_setting_ends_the_grace_period() {
    let mut dev = Dev::start();
    dev.ok("topic create t --config file.delete.delay.ms=0");
    dev.ok("topic delete t --purge");
    dev.command("topic undelete t").run().refused(&["no deleted topic"]);
    for _ in 0..2 {
        dev.ok("topic create t");
        dev.ok("topic delete t");
    }
    dev.ok(&format!("topic purge t --id {}", dev.deleted()[0]["topic_id"].as_str().unwrap()));
    assert_eq!(dev.deleted().len(), 1);
    await_folders(&dev, 1);

    dev.stop();
    dev.set_variable("THALWEG_DELETED_TOPIC_RETENTION", "1s");
    dev.restart();
    await_folders(&dev, 0);
    assert!(dev.deleted().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn transactions_and_delayed_records_that_end_meanwhile_reach_the_undeleted_topic() {
    let dev = Dev::start();
    // So many logs are closed in one batch.
    dev.ok("topic create t --partitions 70");
    let api = Api::connect(&dev).await;
    let mut commits = Transactional::open(&api, "a").await;
    let mut aborts = Transactional::open(&api, "b").await;
    commits.write("t", 0, &["committed"]).await.unwrap();
    aborts.write("t", 0, &["aborted"]).await.unwrap();
    dev.write("t --partition 0 --delay 2s", "delayed\n");
    dev.ok("topic delete t");
    commits.commit().await.unwrap();
    aborts.abort().await.unwrap();
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    dev.ok("topic undelete t");
    await_committed(&dev, "t", "committed\ndelayed\n");
    dev.ok("cluster health --timeout-ms 30000");
}

/// Removes the kept folders of a broker while it is down.
fn lose_copy(cluster: &mut Cluster, id: i32) {
    let data_dir = cluster.broker_dir(id);
    eventually("the broker knows of the deletion", || (!data_dir.join("t-0").exists()).then_some(()));
    cluster.broker(id).stop();
    folders(&data_dir).iter().for_each(|folder| fs::remove_dir_all(folder).unwrap());
    cluster.broker(id).start();
}

#[test]
#[ignore = "slow"]
fn one_complete_copy_is_enough_and_without_one_the_loss_must_be_accepted() {
    let mut cluster = Cluster::start_with(Setup { controllers: 1, ..Setup::default() });
    cluster.create_topic("t", 1, &[]);
    cluster.write("t", "a\n");
    cluster.broker(3).stop();
    cluster.write("t", "b\n");
    cluster.ok("topic delete t");
    cluster.broker(3).start();
    lose_copy(&mut cluster, 1);
    cluster.ok("topic undelete t");
    cluster.await_in_sync("t");
    assert_eq!(cluster.ok(READ_ALL), "a\nb\n");

    cluster.broker(3).stop();
    cluster.write("t", "lost\n");
    cluster.ok("topic delete t");
    cluster.broker(3).start();
    lose_copy(&mut cluster, 2);
    lose_copy(&mut cluster, 1);
    assert_eq!(cluster.deleted()[0]["lost_partitions"], json!([0]));
    cluster.command("topic undelete t").run().refused(&["1 of the 1 partitions", "--accept-loss"]);
    assert!(cluster.ok("topic undelete t --accept-loss").contains("may have lost records: 0"));
    cluster.await_in_sync("t");
    assert_eq!(cluster.ok(READ_ALL), "a\nb\n");
}

#[test]
#[ignore = "slow"]
fn restored_controllers_never_purge_a_topic_that_was_undeleted_since() {
    let mut dev = Dev::start();
    let controller = dev.data_dir().join("controller");
    let backup = tempfile::tempdir().unwrap();
    dev.ok("topic create t");
    dev.write("t", "a\n");
    dev.ok("topic delete t");
    dev.stop();
    copy_folder(&controller, backup.path());
    dev.restart();
    dev.ok("topic undelete t");
    dev.write("t", "b\n");
    dev.stop();

    copy_folder(backup.path(), &controller);
    dev.set_variable("THALWEG_DELETED_TOPIC_RETENTION", "0s");
    dev.restart();
    eventually("the grace period ends", || dev.deleted().is_empty().then_some(()));
    dev.ok("cluster set-aside restore t");
    await_committed(&dev, "t", "a\nb\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount a small disk"]
async fn deleted_topics_leave_a_full_disk_before_any_write_is_refused() {
    let mount_point = tempfile::tempdir().unwrap();
    let disk = SmallDisk::mount(mount_point.path());
    let dev = Dev::start_with(tempfile::tempdir().unwrap(), disk.path().join("data"));
    let api = Api::connect(&dev).await;
    let value = vec![b'x'; 500_000];
    // Together, the topics are much larger than the disk.
    for _ in 0..12 {
        dev.ok("topic create t");
        for _ in 0..20 {
            api.produce_batch("t", 0, batch(&[&value])).await.unwrap();
        }
        dev.ok("topic delete t");
    }
    eventually("the loss is listed", || (dev.deleted()[0]["lost_partitions"] == json!([0])).then_some(()));
    dev.ok(&format!("topic undelete t --id {}", dev.deleted()[11]["topic_id"].as_str().unwrap()));
    assert_eq!(api.values("t", 0).await.len(), 20);
}
