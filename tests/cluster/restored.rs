//! Controllers are restored from an older backup, or lost. The brokers' data must be kept, restored and
//! served.

use crate::harness::{Api, Cluster, Commands, Dev, Setup, copy_folder, eventually, group_json, refused};
use serde_json::Value;
use std::fs;
use thalweg_types::ErrorCode;
use tonic::Code;

fn lines(from: usize, to: usize) -> String {
    (from..to).map(|n| format!("{n}\n")).collect()
}

fn produce(cluster: &Cluster, topic: &str, from: usize, to: usize) {
    cluster.cli(&["produce", topic]).input(lines(from, to)).run().ok();
}

#[track_caller]
fn await_records(cluster: &Cluster, topic: &str, count: usize) {
    let consume = ["consume", topic, "--from-beginning", "--timeout-ms", "1000"];
    let want = lines(0, count);
    eventually(&format!("all of {topic} is read"), || {
        (cluster.cli(&consume).run().text() == want).then_some(())
    });
}

#[track_caller]
fn await_health(cluster: &Cluster) {
    cluster.cli(&["cluster", "health", "--timeout-ms", "60000"]).run().ok();
}

fn stop_controllers(cluster: &mut Cluster) {
    for id in cluster.controller_ids() {
        cluster.controller(id).stop();
    }
}

fn start_controllers(cluster: &mut Cluster) {
    let ids = cluster.controller_ids();
    ids.iter().for_each(|id| cluster.controller(*id).spawn());
    ids.iter().for_each(|id| drop(cluster.controller(*id).await_ready()));
}

/// Creates a topic and waits until every broker knows it. After a restart of the controllers, a broker may
/// not have connected to them again yet.
fn create_after_restart(cluster: &Cluster, topic: &str) {
    cluster.create_topic(topic, 1, &[]);
    for id in cluster.broker_ids() {
        eventually("each broker knows the topic", || {
            (cluster.cli_at(id, &["topic", "describe", topic]).run().code == 0).then_some(())
        });
    }
}

fn topic_ids(cluster: &Cluster) -> Vec<(Value, Value)> {
    let listed = cluster.cli(&["topic", "describe", "t", "-o", "json"]).run().ok();
    let topics: Value = serde_json::from_slice(&listed.stdout).unwrap();
    let topics = topics.as_array().cloned().unwrap_or_else(|| vec![topics]);
    topics.into_iter().map(|topic| (topic["topic_id"].clone(), topic["configs"].clone())).collect()
}

#[test]
#[ignore = "slow"]
fn restoring_old_controllers_under_running_brokers_loses_nothing() {
    let mut cluster = Cluster::start();
    cluster.create_topic("old", 1, &[]);
    produce(&cluster, "old", 0, 50);
    stop_controllers(&mut cluster);
    for id in cluster.controller_ids() {
        let folder = cluster.controller_dir(id);
        copy_folder(&folder, &folder.with_extension("copy"));
    }
    start_controllers(&mut cluster);
    await_health(&cluster);
    create_after_restart(&cluster, "new");
    produce(&cluster, "new", 0, 100);
    produce(&cluster, "old", 50, 100);
    create_after_restart(&cluster, "unwanted");
    produce(&cluster, "unwanted", 0, 10);

    stop_controllers(&mut cluster);
    for id in cluster.controller_ids() {
        let folder = cluster.controller_dir(id);
        copy_folder(&folder.with_extension("copy"), &folder);
    }
    start_controllers(&mut cluster);
    // Make more changes than the lost history had, so that the version numbers exceed those that the brokers
    // know.
    let names: Vec<String> = (0..20).map(|n| format!("after-{n:02}")).collect();
    for name in &names {
        // Some calls are refused while the brokers compare their logs with the metadata.
        eventually("the topic is created", || {
            let created = cluster.cli(&["topic", "create", name]).run();
            (created.code == 0 || created.stderr.contains("TOPIC_ALREADY_EXISTS")).then_some(())
        });
    }
    await_records(&cluster, "old", 100);
    eventually("the set-aside data of the lost topic is reported", || {
        let health = cluster.cli(&["cluster", "health"]).run().text();
        health.contains("thalweg cluster set-aside restore new").then_some(())
    });
    // A replica that is set aside after the topic was restored would stay there.
    eventually("each broker has set its replicas aside", || {
        let listed = cluster.cli(&["cluster", "set-aside"]).run().text();
        let count = |topic: &str| listed.lines().filter(|line| line.starts_with(topic)).count();
        (count("new ") == 3 && count("unwanted ") == 3).then_some(())
    });
    cluster.cli(&["cluster", "set-aside", "restore", "new"]).run().ok();
    await_records(&cluster, "new", 100);
    let deleted = cluster.cli(&["cluster", "set-aside", "delete", "unwanted"]).run().ok();
    assert_eq!(deleted.text(), "3 folders deleted\n");
    await_health(&cluster);
    let listed = cluster.cli(&["topic", "list"]).run().ok().text();
    let listed: Vec<&str> = listed.lines().collect();
    assert!(names.iter().all(|name| listed.contains(&name.as_str())), "{listed:?}");
    assert_eq!(cluster.cli(&["cluster", "set-aside"]).run().ok().text(), "nothing was set aside\n");
}

#[test]
#[ignore = "slow"]
fn restoring_two_of_three_controllers_loses_nothing() {
    let mut cluster = Cluster::start();
    cluster.create_topic("old", 1, &[]);
    stop_controllers(&mut cluster);
    for id in cluster.controller_ids() {
        let folder = cluster.controller_dir(id);
        copy_folder(&folder, &folder.with_extension("copy"));
    }
    start_controllers(&mut cluster);
    await_health(&cluster);
    create_after_restart(&cluster, "new");
    produce(&cluster, "new", 0, 100);
    produce(&cluster, "old", 0, 100);

    // The leader has certainly applied changes that the copies lack.
    let newer = cluster.leading_controller();
    stop_controllers(&mut cluster);
    let restored: Vec<u64> = cluster.controller_ids().into_iter().filter(|id| *id != newer).collect();
    for id in &restored {
        let folder = cluster.controller_dir(*id);
        copy_folder(&folder.with_extension("copy"), &folder);
        cluster.controller(*id).spawn();
    }
    restored.iter().for_each(|id| drop(cluster.controller(*id).await_ready()));
    eventually("each broker has set its replica aside", || {
        let listed = cluster.cli(&["cluster", "set-aside"]).run().text();
        (listed.lines().filter(|line| line.starts_with("new ")).count() == 3).then_some(())
    });
    cluster.controller(newer).spawn();
    eventually("the third controller reports that its metadata is newer", || {
        cluster.controller(newer).stderr_tail().contains("restored from an older copy").then_some(())
    });
    assert!(!cluster.controller(newer).wait().success());
    cluster.cli(&["cluster", "remove-voter", &newer.to_string()]).run().ok();
    cluster.cli(&["cluster", "set-aside", "restore"]).run().ok();
    await_records(&cluster, "old", 100);
    await_records(&cluster, "new", 100);
    await_health(&cluster);
}

#[test]
#[ignore = "slow"]
fn lost_controllers_are_recovered_from_the_brokers() {
    let mut cluster = Cluster::with_groups();
    cluster.create_topic("t", 1, &["retention.ms=123456789"]);
    produce(&cluster, "t", 0, 50);
    let read = |cluster: &Cluster, count: &str| {
        let consume =
            ["consume", "t", "--group", "g", "--auto-offset-reset", "earliest", "--max-records", count];
        cluster.cli(&consume).run().ok().text()
    };
    assert_eq!(read(&cluster, "50"), lines(0, 50));
    let before = topic_ids(&cluster);
    let described = cluster.describe_cluster();
    let id = described["cluster_id"].as_str().unwrap().to_owned();

    stop_controllers(&mut cluster);
    for controller in cluster.controller_ids() {
        fs::remove_dir_all(cluster.controller_dir(controller)).unwrap();
        cluster.controller(controller).set_flag("--cluster-id", &id);
    }
    start_controllers(&mut cluster);
    eventually("the topic is restored", || {
        // The brokers are restarting, so the answer to a restore that succeeds can get lost.
        cluster.cli(&["cluster", "set-aside", "restore", "t"]).run();
        (cluster.cli(&["topic", "describe", "t"]).run().code == 0).then_some(())
    });
    await_records(&cluster, "t", 50);
    await_health(&cluster);
    assert_eq!(topic_ids(&cluster), before);
    produce(&cluster, "t", 50, 60);
    assert_eq!(read(&cluster, "10"), lines(50, 60), "the group continues at its committed offset");
    assert!(group_json(&cluster.bootstrap(), "g").is_some());
}

#[test]
fn the_records_of_a_broker_that_returns_after_a_restore_without_it_can_be_read() {
    // The balancer could move the partition to the returning broker, and then there would be no advice.
    let controller_flags = vec!["--auto-balance=false"];
    let setup = Setup { controllers: 1, brokers: 2, controller_flags, ..Setup::default() };
    let mut cluster = Cluster::start_with(setup);
    cluster.cli(&["topic", "create", "t", "--partitions", "2", "--replication-factor", "1"]).run().ok();
    let state = cluster.describe("t").remove(0);
    let (away, produce) = (state.replicas[0], ["produce", "t", "--partition", "0"]);
    cluster.cli(&produce).input(lines(0, 50)).run().ok();
    let id = cluster.describe_cluster()["cluster_id"].as_str().unwrap().to_owned();
    // A stop saves the metadata beside the logs.
    for broker in cluster.broker_ids() {
        cluster.broker(broker).stop();
    }
    stop_controllers(&mut cluster);
    fs::remove_dir_all(cluster.controller_dir(1)).unwrap();
    cluster.controller(1).set_flag("--cluster-id", &id);
    start_controllers(&mut cluster);
    cluster.broker(3 - away).start();
    eventually("the topic is restored", || {
        (cluster.cli(&["cluster", "set-aside", "restore", "t", "--without-missing"]).run().code == 0)
            .then_some(())
    });
    cluster.cli(&produce).input("new\n").run().ok();

    cluster.broker(away).start();
    let advice = eventually("the restore fails with advice", || {
        Some(cluster.cli(&["cluster", "set-aside", "restore", "t"]).run().stderr)
            .filter(|text| text.contains("topic reassign"))
    });
    let command = advice.split("\"thalweg ").nth(1).unwrap().split('"').next().unwrap();
    cluster.cli(&command.split(' ').collect::<Vec<_>>()).run().ok();
    eventually("the records are restored", || {
        let restore = ["cluster", "set-aside", "restore", "t", "--as", "old", "--without-missing"];
        (cluster.cli(&restore).run().code == 0).then_some(())
    });
    await_records(&cluster, "old", 50);
}

#[test]
#[ignore = "slow"]
fn the_name_of_a_topic_that_was_set_aside_is_free_as_soon_as_the_topic_is_deleted() {
    let mut cluster = Cluster::start_with(Setup { controllers: 1, brokers: 2, ..Setup::default() });
    cluster.ok("topic create t --partitions 1 --replication-factor 2");
    cluster.write("t", "old\n");
    let id = cluster.describe_cluster()["cluster_id"].as_str().unwrap().to_owned();
    for broker in cluster.broker_ids() {
        cluster.broker(broker).stop();
    }
    stop_controllers(&mut cluster);
    fs::remove_dir_all(cluster.controller_dir(1)).unwrap();
    cluster.controller(1).set_flag("--cluster-id", &id);
    start_controllers(&mut cluster);
    for broker in cluster.broker_ids() {
        cluster.broker(broker).start();
    }
    eventually("both brokers report the data", || {
        (cluster.json("cluster set-aside").as_array()?.len() == 2).then_some(())
    });
    cluster.command("topic create t").run().refused(&["set aside"]);
    cluster.ok("cluster set-aside restore t");
    cluster.ok("topic delete t");
    cluster.ok("topic create t");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_topic_that_is_set_aside_is_reported_as_such_and_cannot_be_replaced() {
    const ADVICE: &str = "thalweg cluster set-aside restore t";
    let mut dev = Dev::start();
    dev.ok("topic create t");
    dev.write("t", "kept\n");
    dev.stop();
    fs::remove_dir_all(dev.data_dir().join("controller")).unwrap();
    dev.restart();
    eventually("the topic is known to be set aside", || {
        dev.command("topic describe t").run().stderr.contains(ADVICE).then_some(())
    });
    for line in [
        "consume t --until-end",
        "produce t",
        "topic create t",
        "topic create first t",
        "topic create t second third",
    ] {
        dev.command(line).input("new\n").run().refused(&[ADVICE]);
    }
    dev.ok("topic describe first second third");
    let api = Api::connect(&dev).await;
    let write = refused(api.produce_values("t", 0, &["new"]).await, Code::NotFound, ErrorCode::UnknownTopic);
    let read = refused(api.fetch("t", 0, 0).await, Code::NotFound, ErrorCode::UnknownTopic);
    assert!(write.message.contains(ADVICE) && read.message.contains(ADVICE), "{write}; {read}");
    dev.command("topic describe other").run().refused(&["does not exist; create it first"]);

    dev.ok("cluster set-aside restore t");
    assert_eq!(dev.ok("consume t --until-end"), "kept\n");
}
