//! The administration commands and their output.

use crate::harness::{Cluster, RunningCommand, Setup, eventually};
use serde_json::Value;

#[test]
#[ignore = "slow"]
fn cluster_commands_report_all_problems() {
    let mut cluster = Cluster::start();
    cluster.create_topic("t", 6, &[]);
    let described = cluster.cli(&["cluster", "describe"]).run().ok().text();
    for words in [
        "Controller: 1",
        "Controller: 3",
        "Role: leader\tTerm: ",
        "Broker: 1",
        "Broker: 3",
        "State: alive",
        "Rack: none",
    ] {
        assert!(described.contains(words), "{words}: {described}");
    }
    assert!(described.contains("UnderReplicated: 0\tOffline: 0"), "{described}");
    assert_eq!(cluster.cli(&["cluster", "health"]).run().ok().text(), "healthy\n");
    let brokers = described.lines().filter(|line| line.contains("Broker: ")).count();
    assert_eq!(brokers, 3);

    // Each partition has one replica on each broker. Without two of the brokers, `min.insync.replicas=2`
    // blocks writes. Without all three, the partitions are offline.
    cluster.broker(2).kill();
    // Other brokers report the broker as unreachable before the controllers consider it dead.
    eventually("a dead broker is reported", || {
        let health = cluster.cli(&["cluster", "health"]).run();
        (health.code == 1 && health.text().contains("broker 2 at ")).then_some(())
    });
    cluster.await_topic("t", "without broker 2 in sync", |partitions| {
        partitions.iter().all(|one| !one.isr.contains(&2))
    });
    eventually("the partitions are counted as under-replicated", || {
        let described = cluster.cli(&["cluster", "describe"]).run().ok().text();
        described.contains("UnderReplicated: 6\tOffline: 0").then_some(())
    });
    let topic = cluster.cli(&["topic", "describe", "t"]).run().ok().text();
    assert!(
        topic.lines().filter(|line| line.contains("Isr: ")).all(|line| !isr(line).contains(&"2")),
        "{topic}"
    );

    let alone = ["topic", "create", "one", "--replication-factor", "1", "--partitions", "2"];
    cluster.cli(&alone).run().ok();
    let gone = cluster.describe("one")[0].leader;
    cluster.broker(gone).kill();
    eventually("partitions without live replicas are offline, with exit code 1", || {
        let described = cluster.cli(&["cluster", "describe"]).run();
        (described.code == 1 && described.text().contains("Offline: ")).then_some(())
    });
    let topic = cluster.cli(&["topic", "describe", "one"]).run().ok().text();
    assert!(topic.contains("Leader: none"), "{topic}");
    cluster.broker(gone).start();
    cluster.broker(2).start();
    cluster.cli(&["cluster", "health", "--timeout-ms", "60000"]).run().ok();
}

#[test]
#[ignore = "slow"]
fn without_a_leading_controller_the_error_names_the_controllers() {
    let mut cluster = Cluster::start();
    cluster.create_topic("t", 1, &[]);
    for id in [1, 2] {
        cluster.controller(id).kill();
    }
    let refused = cluster.cli(&["topic", "create", "u"]).run().refused(&["error: ", "controller"]);
    assert!(!refused.stderr.contains("no broker answered"), "{}", refused.stderr);
    let health = cluster.cli(&["cluster", "health"]).run();
    assert!(health.text().contains("controller"), "{}", health.text());
}

fn isr(line: &str) -> Vec<&str> {
    let isr = line.split("Isr: ").nth(1).unwrap_or_default();
    isr.split('\t').next().unwrap_or_default().split(',').collect()
}

#[test]
fn reassigned_replicas_move_and_preferred_leaders_return() {
    let mut cluster = Cluster::start_with(Setup {
        brokers: 4,
        controller_flags: vec!["--auto-balance", "false"],
        ..Setup::default()
    });
    let create = ["topic", "create", "t", "--partitions", "2", "--replication-factor", "3"];
    cluster.cli(&create).args(["--config", "min.insync.replicas=2"]).run().ok();
    cluster.await_in_sync("t");
    let lines: String = (0..2_000).map(|n| format!("line {n}\n")).collect();
    cluster.cli(&["produce", "t", "--partition", "0"]).input(lines.clone()).run().ok();

    let moved = ["topic", "reassign", "t", "--partition", "0", "--replicas", "4,2,3", "--wait"];
    cluster.cli(&moved).run().ok();
    let partition = cluster.describe("t").remove(0);
    assert_eq!(partition.replicas, [4, 2, 3]);
    let mut in_sync = partition.isr.clone();
    in_sync.sort_unstable();
    assert_eq!(in_sync, [2, 3, 4]);
    let consume = ["consume", "t", "--partition", "0", "--from-beginning", "--max-records", "2000"];
    assert_eq!(cluster.cli(&consume).run().ok().text(), lines);

    cluster.cli(&["topic", "elect-leaders", "t"]).run().ok();
    cluster.await_topic("t", "led by the preferred replicas", |partitions| {
        partitions.iter().all(|one| one.leader == one.replicas[0])
    });
    cluster.broker(4).stop();
    assert!(cluster.describe("t").iter().all(|one| one.leader != 4));
    cluster.broker(4).start();
    cluster.await_in_sync("t");
    cluster.cli(&["topic", "elect-leaders", "t", "--partition", "0"]).run().ok();
    cluster.await_topic("t", "led by broker 4 again", |partitions| partitions[0].leader == 4);
}

#[test]
#[ignore = "slow"]
fn any_single_broker_is_enough_for_bootstrap() {
    let mut cluster = Cluster::start();
    cluster.create_topic("t", 6, &[]);
    for broker in cluster.broker_ids() {
        let lines: String = (0..60).map(|n| format!("{broker}-{n}:x\n")).collect();
        cluster.cli_at(broker, &["produce", "t", "--key-separator", ":"]).input(lines).run().ok();
    }
    for broker in cluster.broker_ids() {
        let consume = ["consume", "t", "--from-beginning", "--max-records", "180"];
        assert_eq!(cluster.cli_at(broker, &consume).run().ok().text().lines().count(), 180);
    }
    // A running command continues if its bootstrap broker dies.
    let mut consumer =
        RunningCommand::start(&["consume", "t", "--from-beginning", "--bootstrap", cluster.endpoint(1)]);
    consumer.line();
    cluster.broker(1).kill();
    let bootstrap = format!("{},{}", cluster.endpoint(1), cluster.endpoint(2));
    crate::harness::Cli::new(&["produce", "t", "--bootstrap", &bootstrap]).input("the last one\n").run().ok();
    let found = (0..400).any(|_| consumer.line() == b"the last one");
    assert!(found, "{}", consumer.stderr_text());
}

#[test]
#[ignore = "slow"]
fn dev_runs_several_nodes_in_one_process() {
    let home = tempfile::tempdir().unwrap();
    let folder = home.path().join("data");
    let args = ["dev", "--brokers", "3", "--controllers", "3", "--listen", "127.0.0.1:0", "--data-dir"];
    let mut dev = RunningCommand::start(&[&args[..], &[folder.to_str().unwrap()]].concat());
    let ready = String::from_utf8(dev.line()).unwrap();
    let endpoint =
        ready.strip_prefix("ready on ").unwrap_or_else(|| panic!("{ready}: {}", dev.stderr_text()));
    let cli = |args: &[&str]| crate::harness::Cli::new(args).args(["--bootstrap", endpoint]);
    cli(&["topic", "create", "t", "--partitions", "3"]).run().ok();
    let described: Value =
        serde_json::from_slice(&cli(&["topic", "describe", "t", "-o", "json"]).run().ok().stdout).unwrap();
    assert_eq!(described["replication_factor"], 3, "one replica per broker");
    let cluster = cli(&["cluster", "describe"]).run().ok().text();
    assert_eq!(cluster.lines().filter(|line| line.contains("Controller: ")).count(), 3, "{cluster}");
    cli(&["produce", "t"]).input("a\nb\nc\n").run().ok();
    let consume = ["consume", "t", "--from-beginning", "--max-records", "3"];
    assert_eq!(cli(&consume).run().ok().text().lines().count(), 3);
    dev.signal(rustix::process::Signal::TERM);
    assert!(dev.wait().success(), "{}", dev.stderr_text());
}

#[test]
#[ignore = "slow"]
fn bench_counts_the_resources_of_every_broker() {
    let cluster = Cluster::start();
    let bench = ["bench", "produce", "--replication-factor", "3", "--partitions", "3", "--records", "20000"];
    let output = cluster.cli(&bench).args(["--config", "min.insync.replicas=2", "-o", "json"]).run().ok();
    let figures: Value = serde_json::from_str(output.text().lines().last().unwrap()).unwrap();
    assert_eq!(figures["records"], 20_000);
    assert!(figures["server_cpu_seconds_per_gb"].as_f64().unwrap() > 0.0, "{figures}");
    let resident = figures["server_resident_bytes"].as_u64().unwrap();
    let listed: Value =
        serde_json::from_slice(&cluster.cli(&["broker", "list", "-o", "json"]).run().ok().stdout).unwrap();
    let one = listed
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|broker| broker["resident_bytes"].as_u64())
        .max()
        .unwrap();
    assert!(resident > one, "the memory of three brokers is more than that of one: {resident} and {one}");
}
