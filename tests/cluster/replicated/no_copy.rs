//! Records are damaged, and no replica has a whole copy. No intact record may be lost, and no loss may be
//! silent.

use crate::harness::{self, Cluster, Setup, eventually};
use std::fs;
use std::path::Path;
use thalweg_types::batch::BatchIter;
use thalweg_types::internal_topics::OFFSETS_TOPIC;

/// Records in each of the batches that [`produce`] writes.
const BATCH: usize = 10;
const BATCHES: usize = 5;

fn lines(batches: impl IntoIterator<Item = usize>) -> String {
    batches
        .into_iter()
        .flat_map(|batch| (batch * BATCH..(batch + 1) * BATCH).map(|n| format!("{n}\n")))
        .collect()
}

fn produce(cluster: &Cluster) {
    for batch in 0..BATCHES {
        cluster.cli(&["produce", "t", "--linger-ms", "10000"]).input(lines([batch])).run().ok();
    }
}

fn read(cluster: &Cluster) -> String {
    cluster.cli(&["consume", "t", "--from-beginning", "--timeout-ms", "1000"]).run().text()
}

/// Flips the last bit of a batch in the first segment of a replica.
fn damage(folder: &Path, topic: &str, partition: i32, batch: usize) {
    let segment = harness::segments(folder, topic, partition).remove(0);
    let mut bytes = fs::read(&segment).unwrap();
    let end: usize = BatchIter::new(&bytes).take(batch + 1).map(|batch| batch.unwrap().bytes.len()).sum();
    bytes[end - 1] ^= 1;
    fs::write(&segment, bytes).unwrap();
}

/// Restarts the brokers, so that only the segments have the records, and then kills them.
fn restart_and_kill(cluster: &mut Cluster) {
    for id in cluster.broker_ids() {
        cluster.broker(id).stop();
        cluster.broker(id).start();
        await_health(cluster);
    }
    for id in cluster.broker_ids() {
        cluster.broker(id).kill();
    }
}

#[track_caller]
fn await_health(cluster: &Cluster) {
    cluster.cli(&["cluster", "health", "--timeout-ms", "60000"]).run().ok();
}

#[test]
#[ignore = "slow"]
fn a_single_replica_names_its_damaged_records_after_a_crash_and_keeps_the_others() {
    let mut cluster = Cluster::start_with(Setup { controllers: 1, brokers: 1, ..Setup::default() });
    cluster.cli(&["topic", "create", "t"]).run().ok();
    produce(&cluster);
    restart_and_kill(&mut cluster);
    damage(&cluster.broker_dir(1), "t", 0, 2);
    cluster.broker(1).start();

    eventually("health names the damage", || {
        let health = cluster.cli(&["cluster", "health"]).run().text();
        (health.contains("t-0 between the offsets 20 and 29") && health.contains("--drop-damaged-records t"))
            .then_some(())
    });
    cluster.cli(&["produce", "t"]).input(lines([BATCHES])).run().ok();
    let rest = ["consume", "t", "--partition", "0", "--offset", "30", "--max-records", "30"];
    assert_eq!(cluster.cli(&rest).run().ok().text(), lines([3, 4, 5]));

    cluster.broker(1).stop();
    cluster.broker(1).set_flag("--drop-damaged-records", "t");
    cluster.broker(1).start();
    eventually("all intact records are read", || (read(&cluster) == lines([0, 1, 3, 4, 5])).then_some(()));
    await_health(&cluster);
}

#[test]
#[ignore = "slow"]
fn replicas_that_are_damaged_at_different_places_have_all_records_after_a_crash() {
    let mut cluster = Cluster::start();
    cluster.create_topic("t", 1, &[]);
    produce(&cluster);
    restart_and_kill(&mut cluster);
    for id in cluster.broker_ids() {
        damage(&cluster.broker_dir(id), "t", 0, id as usize);
        cluster.broker(id).spawn();
    }
    for id in cluster.broker_ids() {
        cluster.broker(id).await_ready();
    }
    eventually("all is read", || (read(&cluster) == lines(0..BATCHES)).then_some(()));
    await_health(&cluster);
}

#[test]
#[ignore = "slow"]
fn groups_work_again_when_the_damaged_offsets_are_dropped() {
    let mut cluster = Cluster::start_with(Setup {
        controllers: 1,
        brokers: 1,
        coordinators: 1,
        controller_flags: vec!["--offsets-topic-partitions", "1", "--offsets-topic-replication-factor", "1"],
        ..Setup::default()
    });
    cluster.cli(&["topic", "create", "t"]).run().ok();
    produce(&cluster);
    let consume = ["consume", "t", "--group", "g", "--auto-offset-reset", "earliest", "--max-records", "10"];
    for batch in 0..2 {
        assert_eq!(cluster.cli(&consume).run().ok().text(), lines([batch]));
    }
    cluster.coordinator(1).stop();
    cluster.broker(1).stop();
    damage(&cluster.broker_dir(1), OFFSETS_TOPIC, 0, 1);
    cluster.broker(1).set_flag("--drop-damaged-records", OFFSETS_TOPIC);
    cluster.broker(1).start();
    cluster.coordinator(1).start();
    assert_eq!(cluster.cli(&consume).run().ok().text(), lines([2]));
    await_health(&cluster);
    assert!(cluster.broker(1).stderr_tail().contains("damaged records are dropped"));
}

#[test]
#[ignore = "slow"]
fn a_move_and_a_drain_name_the_damage_that_stops_them() {
    let mut cluster = Cluster::start_with(Setup { controllers: 1, brokers: 2, ..Setup::default() });
    cluster.cli(&["topic", "create", "t", "--replication-factor", "1"]).run().ok();
    produce(&cluster);
    let holder = cluster.describe("t")[0].replicas[0];
    cluster.broker(holder).stop();
    damage(&cluster.broker_dir(holder), "t", 0, 2);
    cluster.broker(holder).start();
    let (holder, other) = (holder.to_string(), (3 - holder).to_string());
    for command in
        [&["topic", "reassign", "t", "--replicas", &other, "--wait"][..], &["broker", "drain", &holder]]
    {
        let ended = cluster.cli(command).run();
        assert!(ended.code == 1 && ended.stderr.contains("--drop-damaged-records t"), "{}", ended.stderr);
    }
}
