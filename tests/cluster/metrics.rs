//! `/metrics` of every service of a real cluster must be well-formed and match `docs/reference/metrics.md`.

mod deliveries;
mod exposition;

use crate::harness::{Cluster, RunningCommand, Setup, Store, await_group, eventually};
use crate::mirrors::Site;
use exposition::{Family, parse};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// Time limit of one request.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Metrics in the docs that a healthy cluster without telemetry export does not have.
const NOT_NOW: [&str; 1] = [
    // Exists only if there are more than 100,000 series.
    "thalweg_metrics_dropped_series",
];
/// Prefixes of metrics that need OTLP export, an operator or TLS. This test has none of them.
const NOT_HERE: [&str; 3] = ["thalweg_telemetry_", "thalweg_operator_", "thalweg_tls_"];

/// A metric in the docs: its kind and its labels.
type Listed = (String, BTreeSet<String>);

#[test]
fn metrics_match_the_docs() {
    let store = Store::folder();
    let cluster = Cluster::start_with(Setup {
        controllers: 1,
        brokers: 2,
        coordinators: 1,
        controller_flags: vec![
            "--offsets-topic-partitions",
            "2",
            "--offsets-topic-replication-factor",
            "1",
            "--transactions-topic-partitions",
            "2",
            "--transactions-topic-replication-factor",
            "1",
            // A broker's counters of a partition end when the partition moves.
            "--auto-balance=false",
        ],
        broker_flags: vec!["--kafka-listen", "127.0.0.1:0"],
        metrics: true,
        variables: [store.variables(), vec![("THALWEG_BACKUP".to_owned(), store.url.clone())]].concat(),
        ..Setup::default()
    });
    // The balancer counts moves by their reason, from the first one on.
    cluster.cli(&["topic", "create", "moved", "--partitions", "2", "--replication-factor", "1"]).run().ok();
    cluster.cli(&["broker", "drain", "2"]).run().ok();
    cluster.cli(&["broker", "drain", "2", "--cancel"]).run().ok();

    cluster.create_topic("events", 2, &["remote.storage.enable=true", "key.schema.validation=id"]);
    cluster.cli(&["backup", "create"]).run().ok();
    cluster.cli(&["produce", "events"]).input("one\ntwo\nthree\n").run().ok();
    let consume =
        ["consume", "events", "--group", "readers", "--auto-offset-reset", "earliest", "--max-records", "3"];
    cluster.cli(&consume).run().ok();
    await_group(&cluster.bootstrap(), "readers", "the group is empty", |group| group["state"] == "empty");
    cluster.create_topic("jobs", 1, &[]);
    cluster.cli(&["produce", "jobs"]).input("dead\nwaiting\n").run().ok();
    cluster
        .cli(&["queue", "work", "workers", "jobs", "-n", "1"])
        .args(["--", "sh", "-c", "exit 65"])
        .run()
        .ok();

    // Some metrics only exist while a transaction is open.
    cluster.create_topic("orders", 1, &["delay.max.records=4"]);
    let bootstrap = cluster.bootstrap();
    let open = ["produce", "orders", "--transactional-id", "open", "-o", "json", "--bootstrap", &bootstrap];
    let mut producer = RunningCommand::start(&open);
    producer.write(b"one\n");
    producer.line();

    cluster.cli(&["produce", "orders", "--delay", "1h"]).input("later\n").run().ok();
    let _kafka = ask_with_kafkas_protocol(&cluster);

    let source = Site::start();
    source.dev.cli(&["topic", "create", "mirrored", "--partitions", "1"]).run().ok();
    source.dev.cli(&["produce", "mirrored"]).input("copied\n").run().ok();
    cluster.cli(&["mirror", "create", "standby", "--from", &source.kafka]).run().ok();

    let mut told: BTreeMap<String, Vec<Family>> = BTreeMap::new();
    // The coordinator computes the lag from time to time.
    eventually("the lag of the group, the queue, the open transaction and the mirror are exposed", || {
        told = scrape_all(&cluster);
        let awaited = [
            "thalweg_group_lag_records",
            "thalweg_topic_undecided_records",
            "thalweg_mirror_offsets_age_seconds",
        ];
        let is = |name: &str, wanted| {
            told.get(name)
                .into_iter()
                .flatten()
                .flat_map(|family| &family.series)
                .any(|(.., value)| *value == wanted)
        };
        let has_queue =
            is("thalweg_queue_dead_records_total", 1.0) && is("thalweg_queue_backlog_records", 1.0);
        (has_queue
            && is("thalweg_mirror_topics", 1.0)
            && is("thalweg_delayed_records", 1.0)
            && is("thalweg_delayed_limit_ratio", 0.25)
            && awaited.iter().all(|name| told.contains_key(*name)))
        .then_some(())
    });
    let listed = listed();
    for (name, families) in &told {
        let Some((kind, labels)) = listed.get(name) else {
            panic!("{name} is not in docs/reference/metrics.md")
        };
        for family in families {
            assert_eq!(&family.kind, kind, "{name}");
            for (suffix, found, _) in &family.series {
                let found: BTreeSet<String> = found.iter().map(|(label, _)| label.clone()).collect();
                let mut wanted = labels.clone();
                if suffix == "_bucket" {
                    wanted.insert("le".to_owned());
                }
                assert!(
                    found == wanted || found == wanted_of_service(&wanted),
                    "{name} has the labels {found:?}"
                );
            }
        }
    }
    let missing: Vec<_> = listed
        .keys()
        .filter(|name| !told.contains_key(*name) && !NOT_NOW.contains(&name.as_str()))
        .filter(|name| !NOT_HERE.iter().any(|start| name.starts_with(start)))
        .collect();
    assert!(missing.is_empty(), "in the docs but not exposed: {missing:?}");
    check_values(&told);
}

/// Sends ApiVersions to the address that `broker list` shows, and returns the open connection.
fn ask_with_kafkas_protocol(cluster: &Cluster) -> TcpStream {
    let listed = cluster.cli(&["broker", "list", "-o", "json"]).run().ok().stdout;
    let listed: serde_json::Value = serde_json::from_slice(&listed).unwrap();
    let address = listed[0]["kafka_endpoints"][0].as_str().unwrap();
    let table = cluster.cli(&["broker", "list"]).run().ok().text();
    assert!(table.lines().nth(1).unwrap().ends_with(address), "{table}");
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0]).unwrap();
    stream.read_exact(&mut [0; 4]).unwrap();
    stream
}

fn check_values(told: &BTreeMap<String, Vec<Family>>) {
    let sum = |name: &str, label: &str, value: &str| -> f64 {
        let has = |labels: &[(String, String)]| labels.iter().any(|(l, v)| l == label && v == value);
        let all = told[name].iter().flat_map(|family| &family.series);
        all.filter(|(suffix, labels, _)| suffix != "_bucket" && suffix != "_sum" && has(labels))
            .map(|(.., value)| value)
            .sum()
    };
    assert_eq!(sum("thalweg_topic_records_in_total", "topic", "events"), 3.0);
    assert_eq!(sum("thalweg_topic_records_out_total", "topic", "events"), 3.0);
    assert!(sum("thalweg_log_flush_duration_seconds", "service", "broker") >= 2.0);
    assert!(sum("thalweg_group_rebalances_total", "service", "coordinator") >= 1.0);
    assert!(sum("thalweg_raft_commit_duration_seconds", "service", "controller") >= 1.0);
    assert!(sum("thalweg_controller_balancer_moves_started_total", "reason", "drain") >= 1.0);
    assert_eq!(sum("thalweg_controller_active", "service", "controller"), 1.0);
    assert_eq!(sum("thalweg_unclean_leader_elections_total", "service", "controller"), 0.0);
    assert_eq!(sum("thalweg_group_lag_records", "group", "readers"), 0.0);
    assert_eq!(sum("thalweg_kafka_request_duration_seconds", "api", "ApiVersions"), 1.0);
    assert_eq!(sum("thalweg_kafka_connections", "service", "broker"), 1.0);
    assert_eq!(sum("thalweg_broker_fenced", "service", "broker"), 0.0);
}

/// All metrics except those of the process have the labels `service` and `node`.
fn wanted_of_service(labels: &BTreeSet<String>) -> BTreeSet<String> {
    labels.iter().cloned().chain(["service", "node"].map(str::to_owned)).collect()
}

fn scrape_all(cluster: &Cluster) -> BTreeMap<String, Vec<Family>> {
    assert_eq!(cluster.metrics().len(), 4);
    let mut all: BTreeMap<String, Vec<Family>> = BTreeMap::new();
    for (server, address) in cluster.metrics() {
        let families = parse(&get(address)).unwrap_or_else(|wrong| panic!("{server}: {wrong}"));
        for (name, family) in families {
            all.entry(name).or_default().push(family);
        }
    }
    all
}

pub fn get(address: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    write!(stream, "GET /metrics HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").expect("an answer has a head");
    let head = head.to_ascii_lowercase();
    assert!(head.starts_with("http/1.1 200 "), "{head}");
    assert!(head.contains("content-type: text/plain; version=0.0.4"), "{head}");
    assert!(head.contains(&format!("content-length: {}", body.len())), "{head}");
    body.to_owned()
}

/// Parses the tables of `docs/reference/metrics.md`.
fn listed() -> BTreeMap<String, Listed> {
    let page = include_str!("../../docs/reference/metrics.md");
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `"));
    let listed: BTreeMap<String, Listed> = rows
        .map(|row| {
            let cells: Vec<&str> = row.split(" | ").collect();
            let labels = cells[2].split(", ").map(|label| label.trim_matches('`').to_owned());
            let labels = labels.filter(|label| !label.is_empty()).collect();
            (cells[0].trim_end_matches('`').to_owned(), (cells[1].to_owned(), labels))
        })
        .collect();
    assert!(listed.len() > 50, "{}", listed.len());
    listed
}

/// The sum of those series of a counter that have all these labels.
pub fn sum_of(scraped: &str, name: &str, labels: &[(&str, &str)]) -> u64 {
    let has_labels =
        |line: &&str| labels.iter().all(|(label, value)| line.contains(&format!("{label}=\"{value}\"")));
    let series = scraped.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('{'));
    series.filter(has_labels).map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}
