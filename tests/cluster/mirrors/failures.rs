//! Mirrors while servers fail.

use super::{Site, await_copy, await_text, first_topic, numbers, read, start_cluster};
use crate::harness::{Commands, RunningCommand, copy_folder, eventually};

#[test]
#[ignore = "slow"]
fn m14_a_copy_has_no_gap_after_its_leaders_were_killed() {
    let source = Site::with_topic(&[]);
    let mut copy = start_cluster();
    copy.ok(&format!("mirror create m --from {}", source.kafka));
    await_copy(&source, &copy, "t");
    for round in 0..2 {
        let leader = copy.await_in_sync("t")[0].leader;
        std::thread::scope(|threads| {
            threads.spawn(|| source.write("t", &numbers(round * 20_000..round * 20_000 + 20_000)));
            copy.broker(leader).kill();
        });
        copy.await_topic("t", "another replica leads", |partitions| {
            ![leader, -1].contains(&partitions[0].leader)
        });
        copy.broker(leader).start();
    }
    copy.ok("mirror promote m");
    copy.write("t", "40000\n");
    assert_eq!(read(&copy, "t"), numbers(0..40_001));
    let partitions = copy.await_in_sync("t");
    copy.check_replicas("t", &partitions, |_| 40_001);
}

#[test]
#[ignore = "slow"]
fn m16_m18_a_frozen_source_is_reported_and_delays_neither_a_stop_nor_a_failover() {
    let source = Site::with_topic(&[]);
    source.write("t", "0\n");
    let mut copy = source.mirrored();
    await_copy(&source, &copy, "t");
    source.dev.freeze();
    await_text(&copy, "cluster health", "mirror m");
    assert!(first_topic(&copy)["lag_ms"].as_i64().unwrap() > 1_000);
    copy.dev.stop();
    copy.dev.restart();
    let promoted = copy.json("mirror promote m --force")["topics"][0].take();
    assert!(promoted["lag"].is_null(), "it has had no contact: {promoted}");
    assert!(promoted["lag_ms"].as_i64() > Some(1_000), "the time counts on after the restart: {promoted}");
    copy.write("t", "1\n");
    assert_eq!(read(&copy, "t"), numbers(0..2));
}

#[test]
#[ignore = "slow"]
fn restored_controllers_pause_a_mirror_whose_promotion_they_have_lost() {
    let mut source = Site::with_topic(&[]);
    source.write("t", "0\n");
    let mut copy = start_cluster();
    copy.ok(&format!("mirror create m --from {}", source.kafka));
    await_copy(&source, &copy, "t");
    let (folder, saved) = (copy.controller_dir(1), copy.controller_dir(1).with_extension("saved"));
    copy.controller(1).stop();
    copy_folder(&folder, &saved);
    copy.controller(1).start();
    source.dev.kill();
    eventually("it is promoted", || (copy.command("mirror promote m --force").run().code == 0).then_some(()));
    copy.write("t", "1\n");

    copy.controller(1).stop();
    copy_folder(&saved, &folder);
    copy.controller(1).start();
    await_text(&copy, "mirror describe m", "the controllers were restored");
    copy.ok("mirror promote m --force");
    copy.write("t", "2\n");
    assert_eq!(read(&copy, "t"), numbers(0..3));
}

/// A source whose topic `t` has 3,000 records in several segments.
fn source_with_segments() -> Site {
    let source = Site::with_topic(&["segment.bytes=1MiB"]);
    for _ in 0..6 {
        source.write("t", &format!("{}\n", "x".repeat(1_000)).repeat(500));
    }
    source
}

/// Restarts a cluster after a bit in the first segment of `t` has flipped.
fn flip_a_bit(site: &mut Site) {
    site.dev.stop();
    let path = site.dev.data_dir().join("logs/t-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&path).unwrap();
    // A batch can begin in the middle, and no checksum covers the first fields of its header.
    let middle = bytes.len() / 2;
    let in_value = bytes[middle..].windows(100).position(|run| run == [b'x'; 100]).unwrap();
    bytes[middle + in_value] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    site.dev.restart();
}

#[test]
#[ignore = "slow"]
fn a_damaged_copy_must_be_copied_again_before_its_promotion() {
    let source = source_with_segments();
    let mut copy = source.mirrored();
    await_copy(&source, &copy, "t");
    copy.dev.set_variable("THALWEG_DROP_DAMAGED_RECORDS", "t");
    flip_a_bit(&mut copy);
    // A reader finds the damage sooner than the scan.
    let address = copy.dev.addr().to_string();
    let _reader = RunningCommand::start(&["consume", "t", "--from-beginning", "--bootstrap", &address]);
    await_text(&copy, "cluster health", "thalweg mirror recopy");
    for line in ["mirror promote m --dry-run", "mirror promote m --wait 1ms"] {
        copy.command(line).run().refused(&["t-0: it has damaged records"]);
    }
    copy.ok("mirror recopy m t");
    copy.ok("mirror promote m");
    assert_eq!(read(&copy, "t").lines().count(), 3_000);
    eventually("the report of the damage has ended", || {
        (!copy.command("cluster health").run().text().contains("damaged")).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn damaged_records_of_the_source_are_named() {
    let mut source = source_with_segments();
    flip_a_bit(&mut source);
    let copy = source.mirrored();
    await_text(&copy, "cluster health", "t-0: the source does not send its records");
}
