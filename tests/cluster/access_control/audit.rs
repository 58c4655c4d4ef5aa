//! The audit log of a real server.

use super::Secured;
use serde_json::{Value, json};
use std::time::Duration;
use thalweg_otlp_receiver::{OtlpReceiver, ReceivedLog};
use thalweg_tests::kafka;

/// The lines of the audit log. The server must write JSON.
pub(super) fn audit_lines(secured: &Secured) -> Vec<Value> {
    let log = String::from_utf8(secured.dev.log()).unwrap();
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    lines.filter(|line| line["target"] == "thalweg_audit").collect()
}

#[test]
fn the_audit_log_tells_who_did_what_from_where_and_by_which_rule() {
    let mut secured = Secured::start(&[("THALWEG_LOG_FORMAT", "json")]);
    secured.admin(&["topic", "create", "events", "secrets"]);
    let token = secured.user("billing");
    secured.admin(&["acl", "add", "billing", "read,write", "events", "secrets"]);
    secured.admin(&["acl", "add", "billing", "write", "secrets", "--deny"]);
    secured.by("billing", &["produce", "events"]).input("one\n").run().ok();
    assert_eq!(secured.by("billing", &["produce", "secrets"]).input("one\n").run().code, 1);
    assert_eq!(secured.by("billing", &["token", "list"]).run().code, 1);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let address = format!("http://{}", secured.dev.addr());
        let channel = tonic::transport::Channel::from_shared(address).unwrap().connect().await.unwrap();
        let mut client = thalweg_proto::v1::consumer_service_client::ConsumerServiceClient::new(channel);
        let mut request = tonic::Request::new(crate::harness::fetch_request("events", 0, 0));
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
        client.fetch(request).await.unwrap();
        let mut with_kafka = secured.kafka_as("billing", &token).await;
        let request = kafka::produce_request("secrets", 0, -1, crate::harness::batch(&[b"one"]));
        with_kafka.call(12, &request).await.unwrap();
        with_kafka.call(12, &kafka::fetch_request("secrets", 0, 0)).await.unwrap();
    });
    std::fs::write(secured.token_file("password"), "correct horse").unwrap();
    secured.admin(&["user", "create", "alice", "--password-file", &secured.token_file("password")]);
    assert_eq!(secured.dev.cli(&["topic", "list"]).run().code, 1);
    secured.dev.stop();

    let lines = audit_lines(&secured);
    let (write, fetch) = ("/thalweg.v1.ProducerService/ProduceStream", "/thalweg.v1.ConsumerService/Fetch");
    let expected = [
        json!({"message": "stream opened", "principal": "user:billing", "path": write,
            "rule": "every caller may open a stream"}),
        json!({"message": "allowed", "principal": "user:billing", "path": write, "operation": "write",
            "resource": "topic \"events\"", "rule": "allow user:billing write on topic \"events\""}),
        json!({"message": "allowed", "principal": "user:billing", "path": fetch, "operation": "read",
            "resource": "topic \"events\"", "rule": "allow user:billing read on topic \"events\""}),
        json!({"message": "denied", "principal": "user:billing", "path": write, "operation": "write",
            "resource": "topic \"secrets\"", "rule": "deny user:billing write on topic \"secrets\""}),
        json!({"message": "denied", "principal": "user:billing", "operation": "describe",
            "resource": "the cluster", "rule": "no rule allows it"}),
        json!({"message": "change", "principal": "user:admin", "method": "create_token", "outcome": "ok",
            "rights": "alter on the cluster (super user)"}),
        json!({"message": "change", "principal": "user:admin", "method": "add_access_rules", "outcome": "ok",
            "request": "deny user:billing write on topic \"secrets\""}),
        json!({"message": "change", "method": "create_user", "request": "user \"user:alice\""}),
        json!({"message": "credential refused"}),
        json!({"message": "denied", "principal": "user:billing", "path": "kafka/Produce", "operation": "write",
            "resource": "topic \"secrets\"", "rule": "deny user:billing write on topic \"secrets\""}),
        json!({"message": "allowed", "principal": "user:billing", "path": "kafka/Fetch", "operation": "read",
            "resource": "topic \"secrets\""}),
    ];
    for fields in expected {
        let has_all =
            |line: &Value| fields.as_object().unwrap().iter().all(|(name, value)| line[name] == *value);
        let is_logged = lines.iter().any(|line| has_all(line) && line["address"] == "127.0.0.1");
        assert!(is_logged, "{fields} is not in {lines:#?}");
    }
}

#[test]
#[ignore = "slow"]
fn repeated_calls_that_change_nothing_are_counted_and_not_logged_one_by_one() {
    const CALLS: u64 = 5;
    let mut secured = Secured::start(&[("THALWEG_LOG_FORMAT", "json")]);
    secured.user("billing");
    for _ in 0..CALLS {
        assert_eq!(secured.by("billing", &["role", "grant", "admins", "billing"]).run().code, 1);
        assert_eq!(secured.by("admin", &["user", "delete", "nobody"]).run().code, 1);
    }
    secured.dev.stop();

    let lines = audit_lines(&secured);
    let only = |is_wanted: &dyn Fn(&Value) -> bool| {
        let found: Vec<_> = lines.iter().filter(|line| is_wanted(line)).collect();
        assert_eq!(found.len(), 1, "{lines:#?}");
        found[0]
    };
    let denied = only(&|line| {
        line["message"] == "denied" && line["principal"] == "user:billing" && line["operation"] != "describe"
    });
    let failed = only(&|line| line["method"] == "delete_user");
    assert_eq!(failed["outcome"], "InvalidArgument");
    for first in [denied, failed] {
        let count = only(&|line| line["message"] == "repeated" && line["event"] == first["event"]);
        assert_eq!(count["repeated"], CALLS - 1);
    }
}

#[test]
#[ignore = "slow"]
fn a_collector_receives_the_audit_log() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let collector = runtime.block_on(async { OtlpReceiver::start() }).unwrap();
    let variables = collector.variables();
    let secured =
        Secured::start(&variables.iter().map(|(name, value)| (*name, value.as_str())).collect::<Vec<_>>());
    secured.admin(&["acl", "add", "billing", "read", "events"]);
    let is_change = |line: &ReceivedLog| line.target == "thalweg_audit" && line.body == "change";
    let waiting = collector.wait(Duration::from_secs(60), |came| came.logs.iter().any(is_change));
    let line = runtime.block_on(waiting).unwrap().logs.into_iter().find(is_change).unwrap();
    assert_eq!(line.attributes["principal"], "user:admin");
    assert_eq!(line.attributes["request"], "allow user:billing read on topic \"events\"");
}

#[test]
fn a_change_names_what_it_has_affected() {
    let mut secured = Secured::start(&[("THALWEG_LOG_FORMAT", "json")]);
    crate::schemas::register(secured.by("admin", &[]), "orders-value", "\"int\"");
    secured.admin(&["schema", "delete", "orders-value"]);
    secured.user("ann");
    secured.admin(&["token", "delete", &secured.token_id("ann")]);
    secured.dev.stop();

    let lines = audit_lines(&secured);
    let find = |field: &str, value: &str| lines.iter().find(|line| line[field] == value).expect(value);
    assert_eq!(
        find("method", "register_schema")["affected"],
        "new version 1 of subject \"orders-value\", id 1"
    );
    assert!(find("method", "delete_schema_versions")["affected"].as_str().unwrap().contains("versions: [1]"));
    assert_eq!(find("message", "token deleted")["principal"], "user:ann");
}
