//! Tests of Kafka's protocol with single requests. `tools/check-kafka-clients` and `tools/kafka-suites` run
//! real clients.

mod bad_input;
mod groups;
mod records;
mod recovery;
mod sessions;
mod topics;
mod transactions;
mod versions;

use crate::harness::{Api, Dev, empty_disks};
use kafka_wire::ApiVersionsRequest;
use thalweg_proto::v1;
use thalweg_tests::kafka::KafkaConnection;
use thalweg_tests::kafka_message as message;
use tokio::net::TcpStream;

pub type Kafka = KafkaConnection<TcpStream>;

/// Starts a cluster with the topic `t`, which has one partition.
async fn start() -> (Dev, Api) {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic("t", 1, &[]).await;
    (dev, api)
}

async fn brokers(api: &Api) -> Vec<v1::Broker> {
    api.cluster.clone().metadata(v1::MetadataRequest::default()).await.unwrap().into_inner().brokers
}

/// The address of the first broker for Kafka's protocol.
async fn address(api: &Api) -> String {
    brokers(api).await[0].kafka_endpoints[0].clone()
}

/// Connects to the first broker, whichever broker `api` talks to.
pub async fn connect(api: &Api) -> Kafka {
    connect_at(&address(api).await).await
}

pub async fn connect_to(api: &Api, id: i32) -> Kafka {
    let broker = brokers(api).await.into_iter().find(|broker| broker.id == id).unwrap();
    connect_at(&broker.kafka_endpoints[0]).await
}

async fn connect_at(address: &str) -> Kafka {
    let mut kafka = KafkaConnection::new(TcpStream::connect(address).await.unwrap());
    kafka.before_call = empty_disks;
    kafka
}

/// An ApiVersions that names its client, as it must from version 3 on.
pub fn software() -> ApiVersionsRequest {
    message!(ApiVersionsRequest { client_software_name: "test".into(), client_software_version: "1".into() })
}
