//! A broker is disconnected from the network while it leads partitions.

use crate::harness::{Acknowledged, Cluster, ContinuousProducer, Namespaces, Pace, RunningCommand, Setup};
use std::time::Duration;

#[test]
#[ignore = "needs root and ip, for network namespaces"]
fn a_disconnected_leader_acknowledges_nothing_and_truncates_its_log() {
    let namespaces = Namespaces::make(&[1, 2, 3]);
    let mut cluster = Cluster::start_in(Setup::default(), namespaces.places());
    cluster.create_topic("t", 3, &[]);
    let hub = cluster.namespace();
    let mut producer =
        ContinuousProducer::start(&cluster.bootstrap(), hub.as_deref(), "t", 3, "steady", Pace::EVEN);
    let partitions = producer.partitions();
    producer.await_acks(300);

    let old = cluster.describe("t")[0].leader;
    // A producer that reaches only the old leader. Its record must not be acknowledged.
    let mut beside = RunningCommand::start_in(
        Some(&namespaces.own(old)),
        &[
            "produce",
            "t",
            "-o",
            "json",
            "--partition",
            "0",
            "--bootstrap",
            cluster.endpoint(old),
            "--delivery-timeout-ms",
            "600000",
        ],
    );
    assert!(beside.write(b"before\n"));
    beside.line();
    namespaces.cut(old);
    assert!(beside.write(b"written while it was cut off\n"));
    let led_by_others = |partitions: &[crate::harness::PartitionState]| {
        partitions.iter().all(|one| one.leader >= 0 && one.leader != old)
    };
    cluster.await_topic("t", "led by others", led_by_others);
    producer.next_acks(&partitions);
    assert_eq!(
        beside.line_within(Duration::from_secs(5)),
        None,
        "a disconnected leader has acknowledged a record"
    );

    namespaces.mend(old);
    cluster.await_in_sync("t");
    // After the reconnect, the producer reaches the new leader, which must store the record once.
    beside.line();
    beside.close_stdin();
    assert!(beside.wait().success(), "{}", beside.stderr_text());
    producer.next_acks(&partitions);
    let sent = producer.finish(false);

    let described = cluster.await_in_sync("t");
    let stored = cluster.read_all("t");
    let mut acknowledged = Acknowledged::default();
    acknowledged.add(&sent);
    acknowledged.check(&stored);
    sent.check(&stored, false);
    let alone = stored[&0].iter().filter(|value| *value == "written while it was cut off").count();
    assert_eq!(alone, 1, "the record is stored once, by the new leader");
    for broker in cluster.broker_ids() {
        cluster.broker(broker).stop();
    }
    cluster.check_replicas("t", &described, |partition| stored[&partition].len() as i64);
}
