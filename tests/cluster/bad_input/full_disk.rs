//! The disk is full. Appends must be refused, stored records must stay readable, and writes must continue
//! when space is free again.

use crate::harness::{Api, Dev, SmallDisk, batch, dump_verify_all, eventually};
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use tonic::Code;

/// Size of each value, in bytes.
const VALUE: usize = 200_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs root, to mount a small disk"]
async fn a_full_disk_refuses_appends_and_recovers() {
    let mount_point = tempfile::tempdir().unwrap();
    let disk = SmallDisk::mount(mount_point.path());
    let mut dev = Dev::start_with(tempfile::tempdir().unwrap(), disk.path().join("data"));
    let api = Api::connect(&dev).await;
    api.create_topic("t", 1, &[("segment.bytes", "1048576")]).await;
    let mut stored: Vec<Vec<u8>> = Vec::new();
    let value = |n: usize| {
        let mut value = n.to_string().into_bytes();
        value.resize(VALUE, b'.');
        value
    };
    for _ in 0..10 {
        append(&api, value(stored.len()), &mut stored).await.unwrap();
    }

    for round in 0..3 {
        disk.fill();
        // The first records may still fit into allocated blocks. Soon all are refused.
        let mut refusals = 0;
        while refusals < 5 {
            let Err(error) = append(&api, value(stored.len()), &mut stored).await else {
                assert!(stored.len() < 1000, "the disk is never full");
                continue;
            };
            println!("round {round}: {error}");
            assert_eq!(error.code, ErrorCode::StorageError, "{error}");
            refusals += 1;
        }
        assert!(api.values("t", 0).await == stored, "round {round}: all acknowledged records are readable");
        assert!(dev.is_running(), "{}", dev.stderr_tail());
        disk.free();
        append_soon(&api, value(stored.len()), &mut stored).await;
        append(&api, value(stored.len()), &mut stored).await.unwrap();
        assert!(api.values("t", 0).await == stored, "round {round}: no incomplete record is readable");
    }

    // Kill the server while the disk is full. The acknowledged records must be there after space was freed.
    disk.fill();
    drop(append(&api, value(stored.len()), &mut stored).await);
    dev.kill();
    disk.free();
    dev.restart();
    let api = Api::connect(&dev).await;
    let served = api.values("t", 0).await;
    assert!(served.len() >= stored.len() && served[..stored.len()] == stored[..], "all acknowledged records");
    stored = served;
    append(&api, value(stored.len()), &mut stored).await.unwrap();
    dev.stop();
    dump_verify_all(dev.data_dir());
}

/// The controller and the broker share the disk, so each command needs space on it too.
#[test]
#[ignore = "needs root, to mount a small disk"]
fn a_full_disk_is_freed_by_deleting_a_topic() {
    let mount_point = tempfile::tempdir().unwrap();
    let disk = SmallDisk::mount(mount_point.path());
    let dev = Dev::start_with(tempfile::tempdir().unwrap(), disk.path().join("data"));
    dev.cli(&["topic", "create", "large", "--config", "file.delete.delay.ms=0"]).run().ok();
    dev.cli(&["topic", "create", "kept"]).run().ok();
    let lines = |count: usize| format!("{}\n", "x".repeat(VALUE)).repeat(count);
    dev.cli(&["produce", "large"]).input(lines(100)).run().ok();
    dev.cli(&["produce", "kept"]).input("before\n").run().ok();
    disk.fill();
    let produce =
        |topic| dev.cli(&["produce", topic, "--delivery-timeout-ms", "2000"]).input(lines(10)).run();
    eventually("the producer reports the full disk", || {
        produce("large").stderr.contains("is full").then_some(())
    });
    dev.cli(&["topic", "alter", "large", "--config", "retention.bytes=1048576"]).run().ok();
    dev.cli(&["topic", "delete", "large"]).run().ok();
    eventually("records are accepted again", || (produce("kept").code == 0).then_some(()));
    let first = dev.cli(&["consume", "kept", "--from-beginning", "--max-records", "1"]).run().ok();
    assert_eq!(first.text(), "before\n");
}

/// Retention asks the coordinator, which must write to the same disk before it answers.
#[test]
#[ignore = "needs root, to mount a small disk"]
fn a_full_disk_is_freed_by_retention_after_a_restart() {
    let mount_point = tempfile::tempdir().unwrap();
    let disk = SmallDisk::mount(mount_point.path());
    let mut dev = Dev::start_with(tempfile::tempdir().unwrap(), disk.path().join("data"));
    dev.cli(&["topic", "create", "large", "--config", "compression.type=uncompressed"]).run().ok();
    let lines = |count: usize| format!("{}\n", "x".repeat(VALUE)).repeat(count);
    let produce = |dev: &Dev, count| {
        dev.cli(&["produce", "large", "--delivery-timeout-ms", "5000"]).input(lines(count)).run()
    };
    eventually("the disk is full", || produce(&dev, 100).stderr.contains("is full").then_some(()));
    dev.stop();
    // Leave less than the part that stays free of records, whatever the stop has freed.
    let ballast = disk.path().join("ballast");
    disk.fill();
    let file = std::fs::File::options().write(true).open(&ballast).unwrap();
    file.set_len(file.metadata().unwrap().len() - (2 << 20)).unwrap();

    dev.restart();
    assert!(produce(&dev, 1).stderr.contains("is full"));
    dev.cli(&["topic", "alter", "large", "--config", "retention.bytes=10MB"]).run().ok();
    eventually("records are accepted again", || (produce(&dev, 1).code == 0).then_some(()));
}

/// Appends one record. Adds it to `stored` if it was acknowledged.
async fn append(api: &Api, value: Vec<u8>, stored: &mut Vec<Vec<u8>>) -> Result<(), ApiError> {
    match api.produce_batch("t", 0, batch(&[&value])).await {
        Ok(result) => {
            assert_eq!(result.base_offset, stored.len() as i64, "a refused append takes no offset");
            stored.push(value);
            Ok(())
        }
        Err(status) => {
            assert_eq!(status.code(), Code::Unavailable, "{status:?}");
            Err(ApiError::from_status(&status).unwrap_or_else(|| panic!("{status:?}")))
        }
    }
}

/// The same with retries, until the server notices the free space.
async fn append_soon(api: &Api, value: Vec<u8>, stored: &mut Vec<Vec<u8>>) {
    for _ in 0..300 {
        if append(api, value.clone(), stored).await.is_ok() {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    panic!("appends are still refused although space is free");
}
