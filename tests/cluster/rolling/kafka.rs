//! A cluster that is upgraded gets the port for Kafka's protocol.

use super::{Process, TOPIC, restart};
use crate::harness::{Cluster, eventually};
use kafka_wire::MetadataRequest;
use thalweg_tests::kafka::{KafkaConnection, fetch_request};
use thalweg_tests::kafka_message as message;
use tokio::net::TcpStream;

/// Restarts each broker with the port, and reads the first records that the older version has stored.
pub fn gets_the_port(cluster: &mut Cluster) {
    for id in cluster.broker_ids() {
        cluster.broker(id).set_flag("--kafka-listen", "127.0.0.1:0");
        restart(cluster, Process::Broker(id), None);
    }
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let connect = async |address: String| KafkaConnection::new(TcpStream::connect(address).await.unwrap());
    let read = async || {
        let known =
            cluster.api(1).await.cluster.metadata(thalweg_proto::v1::MetadataRequest::default()).await;
        let first = known.ok()?.into_inner().brokers[0].kafka_endpoints.first()?.clone();
        let metadata =
            connect(first).await.call(12, &message!(MetadataRequest { topics: None })).await.unwrap();
        let topic = metadata.topics.iter().find(|topic| topic.name.as_deref() == Some(TOPIC))?;
        let leader = metadata.brokers.iter().find(|one| one.node_id == topic.partitions[0].leader_id)?;
        let mut kafka = connect(format!("{}:{}", &*leader.host, leader.port)).await;
        let fetched = kafka.call(12, &fetch_request(TOPIC, 0, 0)).await.unwrap();
        let records = fetched.responses[0].partitions[0].records.clone().filter(|found| !found.is_empty())?;
        Some((metadata.brokers.len(), records))
    };
    let (brokers, records) = eventually("the leader serves Kafka's protocol", || runtime.block_on(read()));
    assert_eq!(brokers, 3);
    let first = thalweg_types::batch::BatchIter::new(&records).next().unwrap().unwrap();
    assert_eq!(first.header.base_offset.get(), 0);
}
