//! The clients of a run. The history records all their actions and results.

mod admin;
mod api;
pub mod backups;
pub mod balancer;
pub mod catch_up;
pub mod conditions;
pub mod delays;
mod drain;
mod group;
pub mod http;
pub mod kafka;
pub mod message_ids;
pub mod mirrors;
mod produce;
pub mod queue;
pub mod read;
pub mod recreated_topic;
pub mod redrives;
pub mod replaced;
pub mod rights;
pub mod schemas;
mod search;
pub mod transactions;

pub use admin::{create_topics, restore_topics};
pub use drain::drain;
pub use group::{consume, settle, watch_kafka_group};
pub use produce::produce;
pub use read::{ask_ends, read};
pub use search::search;

use crate::checker::Value;
use crate::credentials::ADMIN_TOKEN;
use crate::net::SimConnector;
use std::time::Duration;
use thalweg_client::{Client, ClientConfig, Token};
use tokio::time::sleep;

/// The rack of the broker with this id. A client takes a random number.
pub fn rack(number: u64) -> String {
    format!("rack-{}", number % 3)
}

/// Connects to the cluster. Retries until this succeeds.
async fn connect(bootstrap: &[String]) -> Client {
    connect_for(bootstrap, Duration::from_secs(300)).await
}

/// The same with a maximum age for cached metadata.
async fn connect_for(bootstrap: &[String], metadata_max_age: Duration) -> Client {
    connect_in(bootstrap, metadata_max_age, None).await
}

/// The same for a client that reads from the replicas in a rack.
async fn connect_in(bootstrap: &[String], metadata_max_age: Duration, rack: Option<String>) -> Client {
    loop {
        let mut config = ClientConfig::new(bootstrap.iter().cloned());
        config.rack.clone_from(&rack);
        config.metadata_max_age = metadata_max_age;
        config.request_timeout = Duration::from_secs(10);
        config.token = Some(Token::new(ADMIN_TOKEN).expect("the token is valid"));
        config.allow_plaintext_credentials = true;
        match Client::connect_with(config, SimConnector).await {
            Ok(client) => return client,
            Err(error) => {
                tracing::info!(target: "thalweg_simulation", %error, "no cluster yet");
                sleep(Duration::from_millis(500)).await;
            }
        }
    }
}

/// Encodes a record: its value and some padding.
fn encode(value: Value, padding: usize) -> Vec<u8> {
    let mut bytes = value.0.to_be_bytes().to_vec();
    bytes.resize(8 + padding, b'.');
    bytes
}

/// Returns the decoded records of an answer.
fn records_of(data: &thalweg_client::proto::PartitionData) -> Vec<(i64, Value)> {
    match &data.data {
        Some(thalweg_client::proto::partition_data::Data::Records(found)) => {
            found.records.iter().map(|record| (record.offset, decode(record.value.as_deref()))).collect()
        }
        _ => Vec::new(),
    }
}

/// Decodes the value of a record. Returns `u64::MAX` for unexpected bytes.
pub fn decode(bytes: Option<&[u8]>) -> Value {
    let first = bytes.and_then(|bytes| bytes.first_chunk::<8>());
    Value(first.map_or(u64::MAX, |bytes| u64::from_be_bytes(*bytes)))
}
