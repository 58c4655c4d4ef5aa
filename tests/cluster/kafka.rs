//! Tests of Kafka's protocol with single requests. `scripts/check-kafka-clients` and `scripts/kafka-suites` run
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

/// The address of broker 1 for Kafka's protocol.
async fn address(api: &Api) -> String {
    address_of(api, 1).await
}

async fn address_of(api: &Api, broker: i32) -> String {
    let metadata = api.cluster.clone().metadata(v1::MetadataRequest::default()).await.unwrap().into_inner();
    metadata.brokers.iter().find(|listed| listed.id == broker).unwrap().kafka_endpoints[0].clone()
}

/// Connects to broker 1, whichever broker `api` talks to.
pub async fn connect(api: &Api) -> Kafka {
    connect_to(api, 1).await
}

async fn connect_to(api: &Api, broker: i32) -> Kafka {
    let mut kafka = KafkaConnection::new(TcpStream::connect(address_of(api, broker).await).await.unwrap());
    kafka.before_call = empty_disks;
    kafka
}

/// An ApiVersions that names its client, as it must from version 3 on.
pub fn software() -> ApiVersionsRequest {
    message!(ApiVersionsRequest { client_software_name: "test".into(), client_software_version: "1".into() })
}
