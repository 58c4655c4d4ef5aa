//! Clients and mirrors go on when their first brokers are replaced, and stay in their cluster.

use crate::harness::{Api, Cli, Cluster, Commands, Dev, RunningCommand, Setup, eventually, refused, within};
use thalweg_client::{Client, ConsumerConfig, ErrorCode, ProducerConfig, Record, proto};
use thalweg_proto::error::CLUSTER_ID_HEADER;
use tonic::{Code, Request};

/// Starts one controller, one broker and one coordinator, with the topic `t`.
fn one_broker(broker_flags: Vec<&'static str>) -> Cluster {
    let cluster = Cluster::start_with(Setup {
        controllers: 1,
        brokers: 1,
        coordinators: 1,
        controller_flags: vec![
            "--offsets-topic-partitions=2",
            "--offsets-topic-replication-factor=1",
            "--transactions-topic-partitions=1",
            "--transactions-topic-replication-factor=1",
        ],
        broker_flags,
        ..Setup::default()
    });
    cluster.ok("topic create t --partitions 1 --replication-factor 1");
    cluster
}

/// Moves all data from broker 1 to a new broker.
fn drain_first_broker(cluster: &mut Cluster) {
    cluster.join_broker(2, &[]);
    cluster.ok("broker drain 1");
}

/// Starts another cluster with the topic `t`, whose broker has this address.
fn other_cluster_at(address: &str) -> Cluster {
    let mut other = one_broker(Vec::new());
    other.broker(1).stop();
    other.broker(1).set_flag("--listen", address);
    other.broker(1).start();
    other
}

/// The records of `t` in the cluster at this address.
fn read_at(address: &str) -> String {
    Cli::new(&["consume", "t", "--from-beginning", "--until-end", "--bootstrap", address]).run().ok().text()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn clients_outlive_their_broker_and_avoid_the_cluster_that_gets_its_address() {
    let mut cluster = one_broker(Vec::new());
    let first = cluster.endpoint(1).to_owned();
    let client = Client::connect(first.as_str()).await.unwrap();
    let producer = client.producer(ProducerConfig::default()).await.unwrap();
    let mut consumer = client.consumer(ConsumerConfig::new("g")).unwrap();
    consumer.subscribe(["t"]).unwrap();
    let mut worker = RunningCommand::start(&["queue", "work", "q", "t", "--bootstrap", &first]);
    producer.send(Record::new("t").value(b"before")).await.unwrap().await.unwrap();
    assert_eq!(&within("a record", consumer.next()).await.unwrap().value.unwrap()[..], b"before");
    assert_eq!(worker.line(), b"before");

    drain_first_broker(&mut cluster);
    cluster.broker(1).stop();
    let _other = other_cluster_at(&first);
    // An outage of its own cluster does not send a client to the other one.
    cluster.broker(2).stop();
    cluster.broker(2).start();

    producer.send(Record::new("t").value(b"after")).await.unwrap().await.unwrap();
    while &within("a record", consumer.next()).await.unwrap().value.unwrap()[..] != b"after" {}
    while worker.line() != b"after" {}
    let own = cluster.api(2).await.cluster.describe_cluster(proto::DescribeClusterRequest {}).await;
    let own = own.unwrap().into_inner().cluster_id;
    // A new client begins at any of its addresses.
    for _ in 0..8 {
        let admin = client.fresh().await.unwrap().admin();
        assert_eq!(admin.describe_cluster().await.unwrap().cluster_id, own);
    }
    assert_eq!(read_at(cluster.endpoint(2)), "before\nafter\n");
    assert_eq!(read_at(&first), "");
}

#[test]
fn an_advertised_address_that_leads_to_another_cluster_counts_as_closed() {
    let other = Dev::start();
    other.ok("topic create t --partitions 1");
    let mut cluster = one_broker(Vec::new());
    cluster.broker(1).stop();
    cluster.broker(1).set_flag("--advertise", &other.addr().to_string());
    cluster.broker(1).start();

    cluster.write("t", "own\n");
    assert_eq!(read_at(cluster.endpoint(1)), "own\n");
    assert_eq!(other.ok("consume t --from-beginning --until-end"), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_follows_its_bootstrap_address_to_a_new_cluster_when_its_own_is_gone() {
    let mut dev = Dev::start();
    let admin = Client::connect(dev.addr().to_string().as_str()).await.unwrap().admin();
    let old = admin.describe_cluster().await.unwrap().cluster_id;
    dev.kill();
    std::fs::remove_dir_all(dev.data_dir()).unwrap();
    dev.restart_on_same_port();
    assert_ne!(admin.describe_cluster().await.unwrap().cluster_id, old);

    let mut request = Request::new(proto::MetadataRequest::default());
    request.metadata_mut().insert(CLUSTER_ID_HEADER, old.parse().unwrap());
    let answer = Api::connect(&dev).await.cluster.metadata(request).await;
    refused(answer, Code::FailedPrecondition, ErrorCode::InconsistentClusterId);
}

#[test]
#[ignore = "slow"]
fn a_restarted_mirror_finds_a_source_whose_broker_was_replaced() {
    let mut source = one_broker(vec!["--kafka-listen=127.0.0.1:0"]);
    let first = source.json("broker list")[0]["kafka_endpoints"][0].take();
    let mut copy = Dev::start_with_variables(vec![("THALWEG_LOG_LEVEL", "info".to_owned())]);
    copy.ok(&format!("mirror create m --from {}", first.as_str().unwrap()));
    let await_copy = |copy: &Dev, wanted: &str| {
        let read = || copy.command("consume t --from-beginning --until-end").run().text();
        eventually("the copy has the records", || (read() == wanted).then_some(()));
    };
    source.write("t", "before\n");
    await_copy(&copy, "before\n");

    drain_first_broker(&mut source);
    let second = source.json("broker list")[1]["kafka_endpoints"][0].take();
    source.broker(1).stop();
    let stored = format!("source's brokers: {}", second.as_str().unwrap());
    let has_stored = || String::from_utf8_lossy(&copy.log()).contains(&stored);
    eventually("the mirror has stored the new address", || has_stored().then_some(()));
    copy.stop();
    copy.restart();
    source.cli_at(2, &["produce", "t"]).input("after\n").run().ok();
    await_copy(&copy, "before\nafter\n");
}
