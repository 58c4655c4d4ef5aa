//! Tests of calls that any broker can answer.

use super::cluster::{Cluster, TOPIC};
use super::consuming::{config, next};
use super::wire::silent;
use futures_util::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use thalweg_client::{
    BoxedIo, Client, ClientConfig, ClientError, Connector, ProducerConfig, Record, TcpConnector,
};

#[tokio::test]
async fn brokers_that_take_a_connection_and_never_answer_do_not_hide_one_that_does() {
    let cluster = Cluster::start(1).await;
    let answers = cluster.lock().endpoints[0].clone();
    let ((first, _one), (second, _two)) = (silent().await, silent().await);
    let mut config = ClientConfig::new([&first, &answers, &second]);
    config.connect_timeout = Duration::from_secs(8);
    // Each client starts with a random endpoint. With this many clients, some start with a silent one.
    let clients = (0..16).map(|_| Client::connect(config.clone()));
    for client in join_all(clients).await {
        client.unwrap();
    }
}

#[tokio::test]
async fn the_error_names_every_tried_broker() {
    let ((first, _one), (second, _two)) = (silent().await, silent().await);
    let mut config = ClientConfig::new([&first, &second]);
    config.connect_timeout = Duration::from_millis(2_500);
    let error = Client::connect(config).await.err().expect("nobody answers");
    let ClientError::Unreachable { tried, .. } = &error else { panic!("{error}") };
    assert!(tried.contains(&first) && tried.contains(&second), "{error}");
}

/// Leads every address to one broker, and notes the addresses.
struct Balancer {
    broker: String,
    dialed: Arc<Mutex<BTreeSet<String>>>,
}

impl Connector for Balancer {
    fn connect(&self, endpoint: &str) -> Pin<Box<dyn Future<Output = io::Result<BoxedIo>> + Send>> {
        self.dialed.lock().insert(endpoint.to_owned());
        TcpConnector.connect(&self.broker)
    }
}

#[tokio::test]
async fn with_bootstrap_only_no_advertised_address_is_dialed() {
    let cluster = Cluster::start(1).await;
    let dialed = Arc::default();
    let balancer = Balancer { broker: cluster.lock().endpoints[0].clone(), dialed: Arc::clone(&dialed) };
    let settings = ClientConfig::new(["localhost:1"]).bootstrap_only(true);
    let client = Client::connect_with(settings, balancer).await.unwrap();
    let producer = client.producer(ProducerConfig::default()).await.unwrap();
    producer.send(Record::new(TOPIC).value("first")).await.unwrap().await.unwrap();
    let mut consumer = client.consumer(config()).unwrap();
    consumer.subscribe([TOPIC]).unwrap();
    assert_eq!(next(&mut consumer).await.value.unwrap(), "first");
    let reports = client.admin().describe_brokers().await.unwrap();
    assert!(reports.iter().all(|report| matches!(report.described, Err(ClientError::Config(_)))));
    assert_eq!(*dialed.lock(), BTreeSet::from(["localhost:1".to_owned()]));
}

#[test]
fn the_handles_for_bindings_can_be_shared_between_threads() {
    fn assert_shared<T: Send + Sync + 'static>() {}
    assert_shared::<(thalweg_client::WorkerSession, thalweg_client::JobLock)>();
    assert_shared::<(thalweg_client::Processor, thalweg_client::ProcessorSession, thalweg_client::Ticket)>();
}
