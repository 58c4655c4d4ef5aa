//! `cluster balancer`, and the balancer's obstacles in `broker drain`, `broker list` and `cluster health`.

use crate::harness::{Cluster, Commands, Setup, SmallDisk, copy_folder, eventually};
use serde_json::{Value, json};

fn one_broker() -> Cluster {
    Cluster::start_with(Setup { controllers: 1, brokers: 1, ..Setup::default() })
}

/// Waits until a list of `cluster balancer plan` has a move, and returns the first one.
fn first_move(cluster: &Cluster, list: &str) -> Value {
    eventually(list, || cluster.json("cluster balancer plan")[list].get(0).cloned())
}

#[test]
#[ignore = "slow"]
fn a_paused_balancer_shows_its_plan_and_explains_each_move() {
    let mut cluster = one_broker();
    cluster.ok("topic create t");
    cluster.write("t", &format!("{}\n", "x".repeat(100_000)).repeat(50));
    assert!(cluster.ok("cluster balancer plan").contains("no move is planned"));
    assert!(cluster.ok("cluster balancer pause").contains("cluster balancer resume"));
    cluster.join_broker(2, &[]);

    cluster.command("broker drain 1").run().refused(&["still holds 1 replicas", "cluster balancer resume"]);
    let planned = first_move(&cluster, "planned_moves");
    assert_eq!(
        [&planned["from"], &planned["to"], &planned["reason"]],
        [&json!([1]), &json!([2]), &json!("drain")]
    );
    let plan = cluster.ok("cluster balancer plan");
    assert!(plan.contains("State: paused") && plan.contains("broker 1 is being drained"), "{plan}");
    assert_eq!(cluster.describe("t")[0].replicas, [1]);

    // At this rate, the move would take more than an hour.
    assert_eq!(cluster.ok("cluster balancer throttle 1KiB"), "the throttle is 1.0 KiB/s per broker\n");
    assert_eq!(
        cluster.json("cluster balancer resume"),
        json!({"paused": false, "throttle_bytes_per_second": 1024})
    );
    assert_eq!(first_move(&cluster, "moves")["reason"], "drain");
    eventually("the reassignment has its reason", || {
        cluster.ok("topic reassign").find("Reason: broker 1 is being drained")
    });
    assert_eq!(cluster.json("cluster balancer throttle unlimited")["throttle_bytes_per_second"], 0);
    assert!(cluster.ok("broker drain 1").contains("safe to stop"));
    assert_eq!(first_move(&cluster, "recent_moves")["to"], json!([2]));
    assert!(cluster.json("cluster balancer throttle default")["throttle_bytes_per_second"].is_null());
}

#[test]
fn a_throttle_needs_a_unit_and_a_usable_rate() {
    let cluster = one_broker();
    cluster.command("cluster balancer throttle 50").run().usage_error(&["the unit is missing"]);
    cluster.command("cluster balancer throttle 0").run().usage_error(&["unlimited", "pause"]);
    cluster.command("cluster balancer throttle 10B").run().refused(&["at least 1024 bytes per second"]);
    assert!(cluster.json("cluster balancer")["throttle_bytes_per_second"].is_null());
}

#[test]
#[ignore = "slow"]
fn the_list_of_brokers_shows_disk_use_and_traffic_and_works_without_controllers() {
    let mut cluster = one_broker();
    cluster.ok("topic create t");
    eventually("the broker has reported its load", || {
        cluster.write("t", &format!("{}\n", "x".repeat(100_000)));
        cluster.ok("consume t --tail 1 --until-end");
        let broker = &cluster.json("broker list")[0];
        let rate = broker["bytes_in_per_second"].as_u64()?.min(broker["bytes_out_per_second"].as_u64()?);
        (rate > 0 && broker["disk_used_percent"].as_u64()? <= 100).then_some(())
    });
    let listed = cluster.ok("broker list");
    assert!(listed.contains('%') && listed.contains("MB/s") && !listed.contains("unknown"), "{listed}");
    cluster.controller(1).kill();
    let listed = cluster.ok("broker list");
    assert!(listed.contains("alive") && listed.contains("unknown"), "{listed}");
}

#[test]
#[ignore = "slow"]
fn a_broker_with_data_that_was_set_aside_is_not_safe_to_stop() {
    let mut cluster = one_broker();
    let folder = cluster.controller_dir(1);
    cluster.controller(1).stop();
    copy_folder(&folder, &folder.with_extension("copy"));
    cluster.controller(1).start();
    eventually("the topic is created", || {
        cluster.command("topic create lost").run();
        (cluster.command("topic describe lost").run().code == 0).then_some(())
    });
    cluster.write("lost", "only copy\n");
    cluster.broker(1).stop();
    cluster.controller(1).stop();
    copy_folder(&folder.with_extension("copy"), &folder);
    cluster.controller(1).start();
    cluster.broker(1).start();
    let remedy = "thalweg cluster set-aside restore lost";
    eventually("the data is set aside", || cluster.command("cluster health").run().text().find(remedy));

    cluster.join_broker(2, &[]);
    cluster.command("broker drain 1").run().refused(&["still holds data", remedy]);
    assert_eq!(cluster.json("broker list")[0]["state"], "draining, stuck");
    eventually("the data is deleted", || {
        cluster.command("cluster set-aside delete lost").run();
        cluster.command("broker drain 1").run().text().find("safe to stop")
    });
}

#[test]
#[ignore = "needs root, to mount a small disk"]
fn a_drain_without_room_says_so_until_a_broker_is_added() {
    let mut cluster = one_broker();
    cluster.ok("topic create t");
    cluster.write("t", &format!("{}\n", "x".repeat(500_000)).repeat(140));
    let _disk = SmallDisk::mount(&cluster.broker_dir(2));
    cluster.join_broker(2, &[]);
    eventually("the brokers have reported", || {
        (!cluster.ok("broker list").contains("unknown")).then_some(())
    });

    cluster.command("broker drain 1").run().refused(&[
        "still holds 1 replicas",
        "room",
        "a minute of their writes",
        "add a broker",
    ]);
    let listed = cluster.command("broker list").run().ok();
    assert!(listed.text().contains("draining, stuck") && listed.stderr.contains("room"), "{listed:?}");
    assert_eq!(cluster.json("broker list")[0]["drain_no_room"], 1);
    let health = cluster.command("cluster health").run();
    assert!(health.code == 1 && health.text().contains("room"), "{health:?}");
    assert_eq!(cluster.json("cluster balancer")["state"], "stalled");

    cluster.join_broker(3, &[]);
    assert!(cluster.ok("broker drain 1").contains("safe to stop"));
    assert_eq!(cluster.describe("t")[0].replicas, [3]);
    cluster.ok("cluster health --timeout-ms 60000");
}
