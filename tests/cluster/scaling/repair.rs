//! A growing cluster adds replicas, a slow broker is taken out of the path of writes, and a drain covers deleted topics.

use crate::harness::{
    Cluster, Commands, ContinuousProducer, Pace, PartitionState, Setup, SmallDisk, eventually,
};
use std::thread;
use std::time::Duration;

const OFFSETS: &str = "__consumer_offsets";
/// The length of each stall. It is shorter than a broker's session.
const STALL: Duration = Duration::from_secs(4);
/// How long a stalling process runs between two stalls.
const BETWEEN_STALLS: Duration = Duration::from_millis(500);

fn has_three_in_sync(partitions: &[PartitionState]) -> bool {
    partitions.iter().all(|one| one.replicas.len() == 3 && one.isr.len() == 3)
}

/// Everything that `cluster health` prints.
fn health(cluster: &Cluster) -> String {
    let output = cluster.command("cluster health").run();
    output.text() + &output.stderr
}

/// Freezes these brokers once, at the same time.
fn stall(cluster: &mut Cluster, brokers: &[i32]) {
    brokers.iter().for_each(|id| cluster.broker(*id).freeze());
    thread::sleep(STALL);
    brokers.iter().for_each(|id| cluster.broker(*id).thaw());
    thread::sleep(BETWEEN_STALLS);
}

#[test]
#[ignore = "slow"]
fn topics_gain_replicas_under_load_when_one_broker_becomes_three() {
    let controller_flags = vec!["--offsets-topic-partitions=2", "--offsets-topic-replication-factor=1"];
    let setup = Setup { controllers: 1, brokers: 1, coordinators: 1, controller_flags, ..Setup::default() };
    let mut cluster = Cluster::start_with(setup);
    cluster.ok("topic create early --partitions 2");
    cluster.ok("topic create jobs");
    cluster.write("jobs", "first\nsecond\nthird\n");
    let consume = "consume jobs --group workers --from-beginning --max-records 1";
    assert_eq!(cluster.ok(consume), "first\n");
    let mut producer =
        ContinuousProducer::start(&cluster.bootstrap(), None, "early", 2, "steady", Pace::EVEN);
    producer.await_acks(50);
    cluster
        .command("topic reassign --min-replicas 3")
        .run()
        .refused(&["cannot get 3 replicas", "add brokers"]);

    cluster.join_broker(2, &[]);
    cluster.join_broker(3, &[]);
    cluster.await_topic(OFFSETS, "on three brokers", has_three_in_sync);
    assert_eq!(cluster.ok(consume), "second\n");
    let warned = health(&cluster);
    assert!(
        warned.contains("early") && warned.contains("thalweg topic reassign --min-replicas 3"),
        "{warned}"
    );
    assert!(!warned.contains(OFFSETS), "{warned}");

    cluster.command("topic reassign unknown --min-replicas 3").run().refused(&["UNKNOWN_TOPIC"]);
    cluster.ok("topic reassign --min-replicas 3 --wait");
    for topic in ["early", "jobs"] {
        cluster.await_topic(topic, "on three brokers", has_three_in_sync);
    }
    assert_eq!(cluster.json("topic reassign --min-replicas 2")["partitions"], 0);
    eventually("health has no warning", || (!health(&cluster).contains("--min-replicas")).then_some(()));
    producer.next_acks(&producer.partitions());
    let sent = producer.finish(false);

    cluster.broker(1).kill();
    sent.check(&cluster.read_all("early"), false);
    assert_eq!(cluster.cli(&Vec::from_iter(consume.split(' '))).run().ok().text(), "third\n");
}

#[test]
#[ignore = "slow"]
fn a_cluster_that_began_with_one_broker_can_return_to_one() {
    let controller_flags = vec!["--offsets-topic-partitions=2", "--offsets-topic-replication-factor=1"];
    let mut cluster =
        Cluster::start_with(Setup { controllers: 1, coordinators: 1, controller_flags, ..Setup::default() });
    cluster.await_topic(OFFSETS, "on three brokers", has_three_in_sync);
    for id in [3, 2] {
        assert!(cluster.ok(&format!("broker drain {id}")).contains("safe to stop"));
        cluster.broker(id).stop();
        cluster.ok(&format!("broker unregister {id}"));
    }
    assert!(cluster.describe(OFFSETS).iter().all(|one| one.replicas == [1] && one.leader == 1));
}

#[test]
#[ignore = "slow"]
fn a_stalling_broker_neither_leads_nor_holds_up_writes_until_it_recovers() {
    let controller_flags = vec!["--leader-balance-interval=1s"];
    let mut cluster = Cluster::start_with(Setup { controllers: 1, controller_flags, ..Setup::default() });
    cluster.create_topic("t", 6, &[]);
    let mut producer = ContinuousProducer::start(cluster.endpoint(1), None, "t", 6, "steady", Pace::EVEN);
    producer.await_acks(50);

    eventually("health names the broker", || {
        stall(&mut cluster, &[3]);
        let printed = health(&cluster);
        printed.lines().any(|line| line.contains("broker 3") && line.contains("very slow")).then_some(())
    });
    // The broker catches up between the stalls, and is the preferred leader of some partitions.
    for _ in 0..2 {
        stall(&mut cluster, &[3]);
        let partitions = cluster.describe("t");
        assert!(partitions.iter().all(|one| one.leader != 3 && !one.isr.contains(&3)), "{partitions:?}");
    }

    cluster.await_topic("t", "led by the recovered broker too", |partitions| {
        has_three_in_sync(partitions) && partitions.iter().any(|one| one.leader == 3)
    });
    cluster.ok("cluster health --timeout-ms 60000");
    producer.next_acks(&producer.partitions());
    let sent = producer.finish(false);
    cluster.check_stored("t", &sent, &[1, 2, 3]);
}

#[test]
#[ignore = "slow"]
fn no_broker_is_slow_if_all_brokers_and_the_controller_stall() {
    let mut cluster = Cluster::start_with(Setup { controllers: 1, ..Setup::default() });
    for _ in 0..5 {
        cluster.controller(1).freeze();
        stall(&mut cluster, &[1, 2, 3]);
        cluster.controller(1).thaw();
        thread::sleep(BETWEEN_STALLS);
    }
    // The brokers still report these stalls.
    thread::sleep(2 * STALL);
    cluster.ok("cluster health --timeout-ms 60000");
    let log = cluster.controller(1).log();
    assert!(!log.contains("very slow"), "{log}");
}

#[test]
#[ignore = "slow"]
fn a_broker_with_the_last_copy_of_a_deleted_topic_is_not_safe_to_stop() {
    let mut cluster = Cluster::start_with(Setup { controllers: 1, brokers: 2, ..Setup::default() });
    for topic in ["precious", "scratch"] {
        cluster.ok(&format!("topic create {topic} --replication-factor 1"));
        cluster.ok(&format!("topic reassign {topic} --replicas 2 --wait"));
        cluster.write(topic, "kept\n");
        cluster.ok(&format!("topic delete {topic}"));
    }
    let refused = cluster.command("broker drain 2").run();
    assert_eq!(refused.code, 1);
    assert!(!refused.text().contains("safe to stop"), "{}", refused.text());
    assert!(
        ["precious", "scratch", "undelete"].iter().all(|word| refused.stderr.contains(word)),
        "{}",
        refused.stderr
    );
    cluster.broker(2).stop();
    cluster.command("broker unregister 2").run().refused(&["deleted topics", "if it still runs"]);

    cluster.broker(2).start();
    cluster.ok("topic undelete precious");
    cluster.ok("topic purge scratch");
    cluster.await_in_sync("precious");
    assert!(cluster.ok("broker drain 2").contains("safe to stop"));
    cluster.broker(2).kill();
    cluster.ok("broker unregister 2");
    assert_eq!(cluster.ok("consume precious --from-beginning --until-end"), "kept\n");
}

#[test]
#[ignore = "slow"]
fn a_drain_does_not_take_the_space_that_keeps_a_deleted_topic() {
    let mut cluster = Cluster::start_with(Setup { controllers: 1, brokers: 1, ..Setup::default() });
    cluster.ok("cluster balancer pause");
    cluster.ok("topic create large --partitions 10 --config compression.type=uncompressed");
    for partition in 0..10 {
        cluster.write(
            &format!("large --partition {partition}"),
            &format!("{}\n", "x".repeat(100_000)).repeat(10),
        );
    }
    // About 23 MiB stay free. The 10 MB fit, but a broker removes deleted topics below 16 MiB.
    let disk = SmallDisk::mount(&cluster.broker_dir(2));
    std::fs::write(disk.path().join("ballast"), vec![1; 38 << 20]).unwrap();
    cluster.join_broker(2, &[]);
    cluster.ok("topic create precious --partitions 1 --replication-factor 1");
    cluster.ok("topic reassign precious --replicas 2 --wait");
    cluster.write("precious", "kept\n");
    cluster.ok("topic delete precious");
    eventually("the broker reports less free space", || {
        let used = cluster.json("broker list")[1]["disk_used_percent"].as_u64()?;
        (used >= 80).then_some(())
    });

    cluster.ok("cluster balancer resume");
    cluster.command("broker drain 1").run().refused(&["room", "purge deleted topics"]);
    cluster.ok("topic undelete precious");
    assert_eq!(cluster.ok("consume precious --from-beginning --until-end"), "kept\n");
    eventually("the drain ends", || (cluster.command("broker drain 1").run().code == 0).then_some(()));
}
