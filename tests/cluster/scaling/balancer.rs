//! The balancer across a change of controller, next to a user's reassignment, and with full disks.

use crate::harness::{Cluster, Commands, PartitionState, Setup, SmallDisk, eventually};
use serde_json::Value;

fn start(controllers: u64, brokers: i32, controller_flags: Vec<&'static str>) -> Cluster {
    Cluster::start_with(Setup { controllers, brokers, controller_flags, ..Setup::default() })
}

fn replicas_on(partitions: &[PartitionState], broker: i32) -> usize {
    partitions.iter().filter(|one| one.replicas.contains(&broker)).count()
}

/// Waits until the balancer has neither a move in progress nor one to start. Returns its description.
fn await_idle(cluster: &Cluster) -> Value {
    eventually("the balancer is idle", || {
        let balancer = cluster.json("cluster balancer plan");
        (balancer["state"] == "idle" && balancer["planned_moves"] == Value::Array(Vec::new()))
            .then_some(balancer)
    })
}

#[test]
#[ignore = "slow"]
fn a_pause_survives_a_change_of_controller_and_the_new_broker_gets_its_share_afterwards() {
    let mut cluster = start(3, 1, Vec::new());
    cluster.ok("topic create t --partitions 20");
    cluster.ok("cluster balancer pause");
    cluster.join_broker(2, &[]);
    let leader = cluster.leading_controller();
    cluster.controller(leader).kill();
    let paused = eventually("the new controller has a plan", || {
        let output = cluster.command("cluster balancer plan -o json").run();
        let balancer: Value = serde_json::from_slice(&output.stdout).ok()?;
        balancer["planned_moves"][0].is_object().then_some(balancer)
    });
    assert_eq!(paused["state"], "paused");
    // A broker copies at most 5 replicas at a time, but the dry run shows all.
    assert!(paused["planned_moves"].as_array().unwrap().len() >= 9, "{paused}");
    assert_eq!(replicas_on(&cluster.describe("t"), 2), 0);

    cluster.ok("cluster balancer resume");
    let idle = await_idle(&cluster);
    assert_eq!(idle["recent_moves"][0]["reason"], "counts", "{idle}");
    cluster.await_topic("t", "spread evenly", |partitions| {
        [1, 2].iter().all(|broker| (9..=11).contains(&replicas_on(partitions, *broker)))
    });
}

#[test]
#[ignore = "slow"]
fn a_manual_reassignment_is_kept_by_each_controller_while_other_partitions_even_out_the_load() {
    let mut cluster = start(3, 2, vec!["--rebalance-after=0s"]);
    cluster.ok("topic create chosen --partitions 8 --replication-factor 1");
    cluster.ok("topic create other --partitions 8 --replication-factor 1");
    // Broker 1 then has 12 of the 16 replicas, which is beyond the tolerance.
    cluster.ok("topic reassign chosen --replicas 1 --wait");
    cluster.await_topic("other", "moved to broker 2", |partitions| replicas_on(partitions, 2) > 4);
    await_idle(&cluster);
    assert_eq!(replicas_on(&cluster.describe("chosen"), 1), 8);

    let leader = cluster.leading_controller();
    cluster.controller(leader).kill();
    eventually("the new controller answers", || {
        (cluster.command("cluster balancer plan").run().code == 0).then_some(())
    });
    cluster.join_broker(3, &[]);
    cluster.await_topic("other", "moved to broker 3", |partitions| replicas_on(partitions, 3) > 0);
    await_idle(&cluster);
    assert_eq!(replicas_on(&cluster.describe("chosen"), 1), 8);
}

#[test]
#[ignore = "slow"]
fn the_replicas_of_a_broker_that_stays_dead_are_rebuilt() {
    let mut cluster = start(1, 4, vec!["--repair-after=2s"]);
    cluster.create_topic("t", 4, &[]);
    cluster.write("t", "kept\n");
    cluster.broker(4).kill();
    cluster.await_topic("t", "complete on the other brokers", |partitions| {
        replicas_on(partitions, 4) == 0 && partitions.iter().all(|one| one.isr.len() == 3)
    });
    let ended = await_idle(&cluster)["recent_moves"].to_string();
    assert!(ended.contains("broker 4 has been down for too long"), "{ended}");
    assert_eq!(cluster.ok("consume t --from-beginning --max-records 1"), "kept\n");
}

#[test]
#[ignore = "slow"]
fn a_moved_leader_serves_although_another_replica_is_down() {
    let mut cluster = start(1, 3, vec!["--auto-balance=false"]);
    // The new replica of `pair` becomes the only one in sync.
    let topics = [("triple", 3, "2,3"), ("pair", 2, "3")];
    for (topic, factor, followers) in topics {
        cluster.ok(&format!("topic create {topic} --partitions 1 --replication-factor {factor}"));
        cluster.ok(&format!("topic reassign {topic} --partition 0 --replicas 1,{followers} --wait"));
        cluster.write(topic, "before\n");
    }
    cluster.ok("topic elect-leaders");
    cluster.join_broker(4, &[]);
    cluster.broker(3).kill();
    for (topic, _, followers) in topics {
        cluster.await_topic(topic, "without the dead replica", |partitions| !partitions[0].isr.contains(&3));
        cluster.await_topic(topic, "led by broker 1", |partitions| partitions[0].leader == 1);
        cluster.ok(&format!("topic reassign {topic} --partition 0 --replicas 4,{followers} --wait"));
        cluster.await_topic(topic, "led by the new replica", |partitions| partitions[0].leader == 4);
        // A leader that doubts its log waits 20 s for the dead replica.
        cluster.write(&format!("{topic} --delivery-timeout-ms 10000"), "after\n");
        assert_eq!(
            cluster.ok(&format!("consume {topic} --from-beginning --max-records 2")),
            "before\nafter\n"
        );
    }
}

#[test]
#[ignore = "needs root, to mount a small disk"]
fn new_topics_and_added_partitions_avoid_a_full_disk() {
    let mut cluster = start(1, 2, vec!["--auto-balance=false"]);
    cluster.ok("topic create grown --replication-factor 1");
    let disk = SmallDisk::mount(&cluster.broker_dir(3));
    cluster.join_broker(3, &[]);
    disk.fill();
    eventually("the controller knows of the full disk", || {
        cluster.controller(1).log().contains("short of space").then_some(())
    });
    cluster.ok("topic create fresh --partitions 6 --replication-factor 2");
    cluster.ok("topic alter grown --partitions 7 --force");
    for (topic, count) in [("fresh", 6), ("grown", 7)] {
        let partitions = cluster.await_topic(topic, "complete", |partitions| partitions.len() == count);
        assert_eq!(replicas_on(&partitions, 3), 0, "{partitions:?}");
    }
}
