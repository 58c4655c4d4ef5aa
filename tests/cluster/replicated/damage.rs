//! Disks lose records or are restored from older copies, while other replicas have everything. All
//! acknowledged records must be readable.

use crate::harness::{self, Cluster, Setup, await_group, copy_folder, eventually};
use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use thalweg_types::batch::BatchHeader;
use thalweg_types::internal_topics::OFFSETS_TOPIC;

const TOPIC: &str = "t";
const RECORDS: usize = 400;

/// Damage to the folder of the broker that was in sync last.
type Damage = fn(&Path);

fn lines(from: usize, to: usize) -> String {
    (from..to).map(|i| format!("{i:06}-{}\n", "x".repeat(10_000))).collect()
}

fn produce(cluster: &Cluster, from: usize, to: usize) {
    cluster.cli(&["produce", TOPIC]).input(lines(from, to)).run().ok();
}

fn read(cluster: &Cluster) -> String {
    cluster.cli(&["consume", TOPIC, "--from-beginning", "--timeout-ms", "1000"]).run().text()
}

fn segments(folder: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(folder.join(format!("{TOPIC}-0"))).unwrap().map(|entry| entry.unwrap().path());
    let mut segments: Vec<_> =
        files.filter(|path| path.extension().is_some_and(|extension| extension == "log")).collect();
    segments.sort();
    segments
}

#[test]
#[ignore = "slow"]
fn records_lost_by_the_last_in_sync_replica_are_restored_from_others() {
    let harms: [(&str, Damage); 3] = [
        ("its partition's folder is gone", |folder| {
            fs::remove_dir_all(folder.join(format!("{TOPIC}-0"))).unwrap()
        }),
        ("its newest segment is gone", |folder| fs::remove_file(segments(folder).last().unwrap()).unwrap()),
        ("its disk is an older copy", |folder| {
            copy_folder(&folder.with_extension("copy"), folder);
        }),
    ];
    let mut cluster = Cluster::start();
    // `min.insync.replicas` is 1, so that the ISR can shrink to one replica.
    let create = ["topic", "create", TOPIC, "--replication-factor", "3", "--config", "segment.bytes=1048576"];
    cluster.cli(&create).run().ok();
    cluster.await_in_sync(TOPIC);
    let mut written = 0;
    for (what, harm) in harms {
        produce(&cluster, written, written + RECORDS / 2);
        cluster.broker(3).stop();
        let folder = cluster.broker_dir(3);
        copy_folder(&folder, &folder.with_extension("copy"));
        cluster.broker(3).start();
        cluster.await_in_sync(TOPIC);
        produce(&cluster, written + RECORDS / 2, written + RECORDS);
        written += RECORDS;
        for broker in 1..=3 {
            cluster.broker(broker).stop();
        }
        harm(&folder);
        for broker in [3, 1, 2] {
            cluster.broker(broker).spawn();
        }
        for broker in 1..=3 {
            cluster.broker(broker).await_ready();
        }
        let want = lines(0, written);
        eventually(&format!("{what}: all is read"), || (read(&cluster) == want).then_some(()));
        cluster.await_in_sync(TOPIC);
        cluster.cli(&["cluster", "health", "--timeout-ms", "30000"]).run().ok();
    }
}

#[test]
#[ignore = "slow"]
fn a_leader_whose_files_are_deleted_while_it_runs_stops_and_gets_them_back() {
    let harms: [Damage; 2] = [
        // A deletion could fail, because the broker may create files meanwhile.
        |folder| fs::rename(folder.join(format!("{TOPIC}-0")), folder.with_extension("moved")).unwrap(),
        |folder| fs::remove_file(segments(folder).last().unwrap()).unwrap(),
    ];
    let mut cluster = Cluster::start();
    cluster.create_topic(TOPIC, 1, &["segment.bytes=1048576"]);
    produce(&cluster, 0, RECORDS);
    // First the producer finds the loss. Then the broker must find it without a write.
    for (harm, end) in harms.into_iter().zip([2 * RECORDS, 0]) {
        let leader = cluster.await_in_sync(TOPIC)[0].leader;
        harm(&cluster.broker_dir(leader));
        if end > 0 {
            produce(&cluster, RECORDS, end);
        }
        assert!(!cluster.broker(leader).wait().success());
        let log = cluster.broker(leader).stderr_tail();
        assert!(log.contains("the data directory") && log.contains(&format!("{TOPIC}-0")), "{log}");

        cluster.broker(leader).start();
        cluster.await_in_sync(TOPIC);
        cluster.cli(&["cluster", "health", "--timeout-ms", "60000"]).run().ok();
        // Read from the repaired replica alone.
        let others: Vec<_> = (1..=3).filter(|id| *id != leader).collect();
        others.iter().for_each(|id| cluster.broker(*id).stop());
        eventually("all is read", || (read(&cluster) == lines(0, 2 * RECORDS)).then_some(()));
        others.iter().for_each(|id| drop(cluster.broker(*id).start()));
    }
}

#[test]
#[ignore = "slow"]
fn records_missing_on_a_restored_leader_are_kept_by_others() {
    let mut cluster = Cluster::start();
    cluster.cli(&["topic", "create", TOPIC, "--config", "min.insync.replicas=1"]).run().ok();
    cluster.await_in_sync(TOPIC);
    produce(&cluster, 0, RECORDS / 2);
    // Copy the folder while the broker runs, so that nothing marks the copy as older.
    let folder = cluster.broker_dir(3);
    copy_folder(&folder, &folder.with_extension("copy"));
    produce(&cluster, RECORDS / 2, RECORDS);
    cluster.broker(1).stop();
    cluster.broker(2).stop();
    cluster.broker(3).kill();
    copy_folder(&folder.with_extension("copy"), &folder);
    // The restored broker writes other records at these offsets before the loss is noticed.
    cluster.broker(3).start();
    cluster.cli_at(3, &["produce", TOPIC]).input("new\n").run().ok();
    cluster.broker(1).start();
    cluster.broker(2).start();
    cluster.await_in_sync(TOPIC);
    let stored = cluster.cli(&["consume", TOPIC, "--from-beginning", "--until-end"]).run().ok().text();
    assert_eq!(stored, lines(0, RECORDS / 2) + "new\n");

    let restore = ["cluster", "set-aside", "restore", TOPIC, "--as", "lost"];
    cluster.cli(&restore).run().ok();
    let consume = ["consume", "lost", "--from-beginning", "--timeout-ms", "1000"];
    let want = lines(RECORDS / 2, RECORDS);
    eventually("the truncated records are readable", || {
        (cluster.cli(&consume).run().text() == want).then_some(())
    });
}

#[test]
fn a_flipped_bit_on_a_leader_is_found_by_a_reader_and_repaired() {
    let mut cluster = Cluster::start();
    cluster.create_topic(TOPIC, 1, &["segment.bytes=1048576"]);
    produce(&cluster, 0, RECORDS);
    let leader = cluster.describe(TOPIC)[0].leader;
    let segment = segments(&cluster.broker_dir(leader)).remove(1);
    let mut bytes = fs::read(&segment).unwrap();
    bytes[500_000] ^= 1;
    fs::write(&segment, &bytes).unwrap();
    let want = lines(0, RECORDS);
    eventually("all is read", || (read(&cluster) == want).then_some(()));
    bytes[500_000] ^= 1;
    eventually("the file is repaired", || (fs::read(&segment).unwrap() == bytes).then_some(()));
    assert!(cluster.broker(leader).stderr_tail().contains("replaced by another replica's copy"));
}

/// The batches of a replica. `None` if its folder is missing, or a segment is being replaced.
fn stored(folder: &Path, topic: &str, partition: i32) -> Option<Vec<u8>> {
    let has_folder = folder.join(format!("{topic}-{partition}")).exists();
    let files = has_folder.then(|| harness::segments(folder, topic, partition))?;
    Some(files.iter().map(|file| fs::read(file).ok()).collect::<Option<Vec<_>>>()?.concat())
}

/// Creates a topic whose ISR can shrink to one replica, because `min.insync.replicas` is 1.
fn create_two_partitions(cluster: &Cluster, topic: &str) {
    let create = ["topic", "create", topic, "--partitions", "2", "--replication-factor", "3"];
    cluster
        .cli(&create)
        .args(["--config", "segment.bytes=1048576", "--config", "min.insync.replicas=1"])
        .run()
        .ok();
    cluster.await_in_sync(topic);
}

/// Writes lines to one partition, and returns its batches once all brokers have them.
fn produce_to(cluster: &Cluster, topic: &str, partition: i32, lines: &str) -> Vec<u8> {
    cluster.cli(&["produce", topic, "--partition", &partition.to_string()]).input(lines).run().ok();
    eventually("all replicas are equal", || {
        let [a, b, c] = [1, 2, 3].map(|broker| stored(&cluster.broker_dir(broker), topic, partition));
        if a == b && b == c { a } else { None }
    })
}

/// Stops all brokers, broker 3 last. Starts them again after `harm`.
fn restart_brokers(cluster: &mut Cluster, harm: impl FnOnce()) {
    (1..=3).for_each(|broker| cluster.broker(broker).stop());
    harm();
    [3, 1, 2].into_iter().for_each(|broker| cluster.broker(broker).spawn());
    (1..=3).for_each(|broker| drop(cluster.broker(broker).await_ready()));
}

#[track_caller]
fn await_lines(cluster: &Cluster, topic: &str, partition: i32, want: &str) {
    let partition = partition.to_string();
    let consume = ["consume", topic, "--partition", &partition, "--from-beginning", "--timeout-ms", "1000"];
    eventually("all is read", || {
        let read = cluster.cli(&consume).run().text();
        assert!(want.starts_with(&read), "{topic}-{partition} has other records");
        (read == want).then_some(())
    });
}

/// Flips a bit in the last record of a segment's first batch. Returns the undamaged file.
fn flip_in_first_batch(segment: &Path) -> Vec<u8> {
    let intact = fs::read(segment).unwrap();
    let mut bytes = intact.clone();
    bytes[BatchHeader::parse(&intact).unwrap().size() - 2] ^= 1;
    fs::write(segment, bytes).unwrap();
    intact
}

#[test]
#[ignore = "slow"]
fn segments_that_are_swapped_between_partitions_are_repaired() {
    let mut cluster = Cluster::start_with(Setup { controllers: 1, ..Setup::default() });
    // The first segment of partition 0 is closed, and that of partition 1 is active.
    let written = [lines(0, 150), lines(1_000, 1_020)];
    let mut attempts = 0;
    // An election before the first write would let the leader epochs tell the files apart.
    let (topic, intact) = eventually("both partitions begin in the same epoch", || {
        attempts += 1;
        let topic = format!("t{attempts}");
        create_two_partitions(&cluster, &topic);
        let intact = [0, 1].map(|at| produce_to(&cluster, &topic, at, &written[at as usize]));
        let [a, b] = intact.each_ref().map(|bytes| BatchHeader::parse(bytes).unwrap().leader_epoch);
        (a == b).then_some((topic, intact))
    });
    let folder = cluster.broker_dir(3);
    restart_brokers(&mut cluster, || {
        let [a, b] = [0, 1].map(|partition| harness::segments(&folder, &topic, partition).remove(0));
        let aside = folder.join("aside");
        for (from, to) in [(&a, &aside), (&b, &a), (&aside, &b)] {
            fs::rename(from, to).unwrap();
        }
    });
    for (partition, (lines, intact)) in (0..).zip(written.iter().zip(intact)) {
        await_lines(&cluster, &topic, partition, lines);
        eventually("the file is repaired", || (stored(&folder, &topic, partition)? == intact).then_some(()));
    }
    cluster.await_in_sync(&topic);
    cluster.cli(&["cluster", "health", "--timeout-ms", "60000"]).run().ok();
}

#[test]
#[ignore = "slow"]
fn the_scan_repairs_a_flipped_bit_on_a_follower_that_nobody_reads() {
    let mut cluster = Cluster::start_with(Setup { controllers: 1, metrics: true, ..Setup::default() });
    cluster.create_topic(TOPIC, 1, &[]);
    // The scan reads committed records. With the later writes the follower learns that the first ones are.
    for first in [0, 10, 20] {
        produce_to(&cluster, TOPIC, 0, &lines(first, first + 10));
    }
    let state = cluster.await_in_sync(TOPIC).remove(0);
    let follower = *state.replicas.iter().rfind(|broker| **broker != state.leader).unwrap();
    // The scan begins a round when the broker starts.
    cluster.broker(follower).stop();
    let segment = segments(&cluster.broker_dir(follower)).remove(0);
    let intact = flip_in_first_batch(&segment);
    cluster.broker(follower).start();
    eventually("the file is repaired", || (fs::read(&segment).ok()? == intact).then_some(()));
    let name = format!("broker {follower}");
    let (_, address) = cluster.metrics().iter().find(|(server, _)| *server == name).unwrap();
    eventually("the metric counts the scanned bytes", || {
        let mut stream = TcpStream::connect(address).ok()?;
        write!(stream, "GET /metrics HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").ok()?;
        let metrics = std::io::read_to_string(stream).ok()?;
        let line = metrics.lines().find(|line| line.starts_with("thalweg_log_scanned_bytes_total"))?;
        let (_, bytes) = line.rsplit_once(' ')?;
        (bytes.parse::<f64>().unwrap() > 0.0).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn damaged_group_offsets_are_repaired() {
    let controller_flags = vec!["--offsets-topic-partitions", "1"];
    let setup = Setup { controllers: 1, coordinators: 1, controller_flags, ..Setup::default() };
    let mut cluster = Cluster::start_with(setup);
    cluster.create_topic(TOPIC, 1, &[]);
    cluster.await_in_sync(OFFSETS_TOPIC);
    produce(&cluster, 0, 10);
    let consume = ["consume", TOPIC, "--group", "g", "--auto-offset-reset", "earliest", "--max-records", "5"];
    assert!(cluster.cli(&consume).run().ok().text() == lines(0, 5));
    // The coordinator must read the offsets from the brokers again.
    cluster.coordinator(1).stop();
    cluster.await_in_sync(OFFSETS_TOPIC);
    let folder = cluster.broker_dir(3);
    restart_brokers(&mut cluster, || {
        drop(flip_in_first_batch(&harness::segments(&folder, OFFSETS_TOPIC, 0)[0]))
    });
    cluster.coordinator(1).start();
    // Compaction may change the repaired file, so it cannot be compared.
    eventually("the segment is replaced", || {
        let said = fs::read_to_string(folder.with_extension("log")).ok()?;
        said.contains("replaced by another replica's copy").then_some(())
    });
    cluster.await_in_sync(OFFSETS_TOPIC);
    await_group(&cluster.bootstrap(), "g", "five records behind", |group| group["lag"] == 5);
    assert!(cluster.cli(&consume).run().ok().text() == lines(5, 10), "the group continues at its offset");
}

#[test]
#[ignore = "slow"]
fn one_emptied_data_directory_of_two_is_filled_again() {
    let second = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start_with(Setup { controllers: 1, brokers: 2, ..Setup::default() });
    cluster.join_broker(3, &["--data-dir", second.path().to_str().unwrap()]);
    create_two_partitions(&cluster, TOPIC);
    let written = lines(0, 10);
    for partition in ["0", "1"] {
        cluster.cli(&["produce", TOPIC, "--partition", partition]).input(written.as_str()).run().ok();
    }
    cluster.await_in_sync(TOPIC);
    cluster.broker(3).stop();
    assert!((0..2).any(|partition| stored(second.path(), TOPIC, partition).is_some()));
    fs::remove_dir_all(second.path()).unwrap();
    fs::create_dir(second.path()).unwrap();
    cluster.broker(3).start();
    for partition in 0..2 {
        await_lines(&cluster, TOPIC, partition, &written);
        eventually("broker 3 has the records again", || {
            let own = stored(&cluster.broker_dir(3), TOPIC, partition);
            let own = own.or_else(|| stored(second.path(), TOPIC, partition))?;
            (own == stored(&cluster.broker_dir(1), TOPIC, partition)?).then_some(())
        });
    }
    cluster.await_in_sync(TOPIC);
    cluster.cli(&["cluster", "health", "--timeout-ms", "60000"]).run().ok();
}
