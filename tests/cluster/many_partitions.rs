//! A thousand partitions on one server.

use crate::harness::{Api, Cli, Dev, RunningCommand, within};
use rustix::process::Signal;
use thalweg_proto::v1;

const PARTITIONS: i32 = 1000;
/// Maximum resident memory in bytes. Far above the value of a release build, but a leak of one buffer per
/// partition would exceed it.
const MAX_RESIDENT: u64 = 512 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow"]
async fn a_thousand_partitions_work_before_and_after_a_restart() {
    let mut dev = Dev::start();
    let before = dev.resident_bytes();
    let api = Api::connect(&dev).await;
    api.create_topic("wide", PARTITIONS, &[]).await;
    let some: Vec<i32> = (0..PARTITIONS).step_by(111).collect();
    for partition in &some {
        api.produce_values("wide", *partition, &["first", "second"]).await.unwrap();
    }
    println!(
        "resident: {} KiB before, {} KiB with {PARTITIONS} partitions",
        before >> 10,
        dev.resident_bytes() >> 10
    );
    assert!(dev.resident_bytes() < MAX_RESIDENT, "{}", dev.resident_bytes());

    dev.stop();
    dev.restart();
    let api = Api::connect(&dev).await;
    check(&api, &some).await;
    println!("resident after a restart: {} KiB", dev.resident_bytes() >> 10);
    assert!(dev.resident_bytes() < MAX_RESIDENT, "{}", dev.resident_bytes());

    dev.kill();
    dev.restart();
    let api = Api::connect(&dev).await;
    check(&api, &some).await;
    api.produce_values("wide", 500, &["third"]).await.unwrap();
    assert_eq!(api.values("wide", 500).await, [b"third"]);
}

async fn check(api: &Api, some: &[i32]) {
    let request = v1::MetadataRequest { topics: vec!["wide".into()] };
    let metadata = within("Metadata", api.cluster.clone().metadata(request)).await.unwrap().into_inner();
    let topic = metadata.topics[0].topic.as_ref().expect("the topic is there");
    assert_eq!(topic.partitions.len(), PARTITIONS as usize);
    assert!(
        topic.partitions.iter().all(|partition| partition.leader_id >= 0),
        "every partition has a leader"
    );
    // The partitions of `__consumer_offsets` are counted too.
    assert!(api.broker().await.partition_count >= PARTITIONS as u32);
    for partition in some {
        assert_eq!(api.values("wide", *partition).await, [b"first".to_vec(), b"second".to_vec()]);
    }
}

#[test]
#[ignore = "slow"]
fn a_server_with_few_files_writes_to_more_partitions_and_stops_cleanly() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().to_str().unwrap();
    let args = ["dev", "--data-dir", data, "--listen", "127.0.0.1:0", "--log-level", "error"];
    let mut dev = RunningCommand::start_with_files(300, &args);
    let ready = String::from_utf8(dev.line()).unwrap();
    let bootstrap = ready.strip_prefix("ready on ").unwrap_or_else(|| panic!("{ready}"));
    Cli::new(&["topic", "create", "t", "--partitions", "900", "--bootstrap", bootstrap]).run().ok();
    let records: String = (0..900).map(|n| format!("{{\"value\":\"x\",\"partition\":{n}}}\n")).collect();
    let write = ["produce", "t", "--input", "json", "--keep-partitions", "--bootstrap", bootstrap];
    Cli::new(&write).input(records).run().ok();
    let read =
        Cli::new(&["consume", "t", "--from-beginning", "--until-end", "--bootstrap", bootstrap]).run().ok();
    assert_eq!(read.text().lines().count(), 900, "a new client can connect and read");
    dev.signal(Signal::TERM);
    let status = dev.wait();
    let said = dev.stderr_text();
    assert!(status.success() && said.is_empty(), "{status}: {said}");
}
