//! Delayed records and conditional writes. `tools/check-conformance` tries them with each library.

mod commands;
mod conditions;
mod faults;
mod requests;
mod times;

pub use requests::batch_with_delays;

use crate::harness::{Api, Cli, Cluster, eventually};
use crate::kafka::Kafka;
use bytes::Bytes;
use kafka_wire::MetadataRequest;
use serde_json::Value;
use std::time::{SystemTime, UNIX_EPOCH};
use thalweg_proto::internal::v1::delay_shard_service_client::DelayShardServiceClient;
use thalweg_tests::kafka_message as message;
use tonic::transport::Channel;

/// The present time, in milliseconds since the Unix epoch.
pub fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64
}

/// The lines of JSON that a command prints.
pub fn json_lines(cli: Cli) -> Vec<Value> {
    cli.args(["-o", "json"])
        .run()
        .ok()
        .text()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

/// A text field of each line.
pub fn texts(lines: &[Value], field: &str) -> Vec<String> {
    lines.iter().map(|line| line[field].as_str().unwrap().to_owned()).collect()
}

/// The records that wait for a topic.
pub fn waiting(cli: Cli, topic: &str) -> Vec<Value> {
    json_lines(cli.args(["delayed", "list", topic, "--limit", "0"]))
}

/// Waits until only so many records wait for a topic, and returns the records in the topic.
pub fn delivered(cli: impl Fn(&[&str]) -> Cli, topic: &str, left: u64) -> Vec<Value> {
    eventually("the records are delivered", || {
        let counts = cli(&["delayed", "describe", topic, "-o", "json"]).run();
        (counts.code == 0 && serde_json::from_slice::<Value>(&counts.stdout).unwrap()[0]["records"] == left)
            .then_some(())
    });
    json_lines(cli(&["consume", topic, "--from-beginning", "--until-end"]))
}

/// A client for the calls that other brokers send to this one.
pub async fn shard_client(cluster: &mut Cluster, broker: i32) -> DelayShardServiceClient<Channel> {
    DelayShardServiceClient::new(Api::at(&cluster.broker(broker).flag("--internal-listen")).await.channel)
}

/// The id of a topic, as those calls need it.
pub async fn topic_id(kafka: &mut Kafka, name: &str) -> Bytes {
    let topics = kafka.call(12, &message!(MetadataRequest { topics: None })).await.unwrap().topics;
    Bytes::copy_from_slice(
        topics.iter().find(|topic| topic.name.as_deref() == Some(name)).unwrap().topic_id.as_bytes(),
    )
}
