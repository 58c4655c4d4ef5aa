//! A broker that other machines can reach tells what makes it unsafe.

use super::{ADMIN_TOKEN, Secured};
use crate::harness::{Certificates, Cluster, Setup, eventually};
use serde_json::{Value, json};

const NO_TLS: &str = "connections are not encrypted";
const NO_ACCESS_CONTROL: &str = "everyone who reaches the broker may read, change and delete everything";

/// Starts one controller, and one broker that listens for clients on this host.
fn start(host: &str, broker_flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::start_with(Setup { controllers: 1, brokers: 0, ..Setup::default() });
    cluster.new_broker(1, broker_flags);
    let loopback = cluster.endpoint(1).to_owned();
    let broker = cluster.broker(1);
    broker.set_flag("--listen", &loopback.replace("127.0.0.1", host));
    broker.set_flag("--advertise", &loopback);
    broker.set_flag("--log-level", "warn");
    broker.start();
    cluster
}

/// The standard error of `cluster health`, and the warnings in its JSON.
fn health(cluster: &Cluster, more: &[&str]) -> (String, Value) {
    let healthy = |format: &str| {
        eventually("the cluster is healthy", || {
            Some(cluster.cli(&["cluster", "health", "-o", format]).args(more).run())
                .filter(|run| run.code == 0)
        })
    };
    let json: Value = serde_json::from_slice(&healthy("json").stdout).unwrap();
    (healthy("text").stderr, json["security_warnings"].clone())
}

#[test]
fn an_open_broker_warns_in_its_log_and_in_cluster_health() {
    for (host, warns) in [("0.0.0.0", true), ("127.0.0.1", false)] {
        let mut cluster = start(host, &["--tls", "off", "--access-control", "off"]);
        let (text, json) = health(&cluster, &[]);
        cluster.broker(1).stop();
        let log = cluster.broker(1).log();
        for warning in [NO_TLS, NO_ACCESS_CONTROL] {
            assert_eq!(log.contains(warning), warns, "{host}: {log}");
            assert_eq!(text.contains(&format!("warning: {warning}")), warns, "{host}: {text}");
            assert_eq!(json.to_string().contains(warning), warns, "{host}: {json}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn only_who_may_describe_the_cluster_sees_its_warnings() {
    let tokens = tempfile::tempdir().unwrap();
    let [admin, plain] = ["admin", "plain"].map(|name| tokens.path().join(name).to_str().unwrap().to_owned());
    std::fs::write(&admin, ADMIN_TOKEN).unwrap();
    let cluster =
        start("0.0.0.0", &["--tls", "off", "--access-control", "required", "--admin-token-file", &admin]);
    let (text, _) = health(&cluster, &["--token-file", &admin]);
    assert!(text.contains(NO_TLS) && !text.contains(NO_ACCESS_CONTROL), "{text}");
    let token = cluster.cli(&["token", "create", "plain", "--token-file", &admin]).run().ok();
    std::fs::write(&plain, token.stdout).unwrap();
    assert_eq!(health(&cluster, &["--token-file", &plain]).1, json!([]));
}

#[test]
#[ignore = "slow"]
fn a_broker_with_permissive_tls_warns_that_its_ports_accept_everyone() {
    let certificates = Certificates::new();
    let [ca, cert, key] = ["ca.crt", "localhost.crt", "localhost.key"].map(|name| certificates.path(name));
    let flags =
        ["--tls", "permissive", "--tls-ca-file", &ca, "--tls-cert-file", &cert, "--tls-key-file", &key];
    let (text, _) = health(&start("0.0.0.0", &[&flags[..], &["--access-control", "off"]].concat()), &[]);
    assert!(text.contains("TLS is permissive") && !text.contains(NO_TLS), "{text}");
}

#[test]
fn durability_warnings_cover_only_the_topics_that_the_caller_may_describe() {
    let server = Secured::start(&[]);
    server.user("bob");
    server.admin(&["topic", "create", "bobs", "hidden", "--config", "min.insync.replicas=2"]);
    server.admin(&["acl", "add", "bob", "describe", "bobs"]);
    let warnings = || server.by("bob", &["cluster", "health"]).run().stderr;
    assert!(!warnings().contains("min.insync.replicas"));
    server.admin(&["acl", "add", "bob", "describe", "cluster"]);
    let text = warnings();
    assert!(text.contains("1 topic has") && text.contains("(bobs)"), "{text}");
    assert!(text.contains("warnings about topics that you may not describe are left out"), "{text}");
}
