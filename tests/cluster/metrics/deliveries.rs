//! Each record and each request counts once, at the broker that the client has called.

use super::{get, sum_of};
use crate::harness::{Api, Cluster, Dev, Setup, batch, eventually, free_ports, records, within};
use crate::http::Web;
use crate::kafka::Kafka;
use kafka_wire::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_wire::{MetadataRequest, ShareFetchRequest, ShareGroupHeartbeatRequest};
use thalweg_proto::v1;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::v1::queue_service_client::QueueServiceClient;
use thalweg_tests::{kafka, kafka_message as message};

/// The broker with the only replica of the topic `t`, which has one batch of 10 records.
const LEADER: i32 = 1;
/// The broker that forwards.
const OTHER: i32 = 2;

#[derive(Debug, Clone, Copy)]
enum Reader {
    Fetch,
    Tail,
    Search,
    Poll,
    Receive,
    Kafka,
    KafkaShare,
    Command(&'static str),
}

/// Each reader, the number of records that it gets, and its broker unless it chooses one.
const READERS: [(Reader, u64, Option<i32>); 10] = [
    (Reader::Fetch, 3, Some(OTHER)),
    (Reader::Tail, 4, Some(OTHER)),
    (Reader::Search, 2, Some(OTHER)),
    (Reader::Poll, 10, Some(OTHER)),
    (Reader::Receive, 10, Some(OTHER)),
    (Reader::Kafka, 10, Some(LEADER)),
    (Reader::KafkaShare, 10, Some(LEADER)),
    (Reader::Command("consume t --from-beginning --until-end"), 10, None),
    (Reader::Command("consume t --group g --auto-offset-reset earliest --max-records 10"), 10, None),
    (Reader::Command("queue work workers t -n 10"), 10, None),
];

impl Reader {
    async fn read(self, cluster: &Cluster) {
        let mut api = cluster.api(OTHER).await;
        match self {
            Reader::Fetch => drop(api.fetch("t", 0, 7).await.unwrap()),
            Reader::Tail => {
                let start = v1::TailStart::Earliest.into();
                let request =
                    v1::TailRequest { topic: "t".into(), start, max_records: 4, ..Default::default() };
                let mut messages = api.consumer.tail(request).await.unwrap().into_inner();
                while messages.message().await.unwrap().is_some() {}
            }
            Reader::Search => {
                let ranges = vec![v1::SearchRange::default()];
                let request = v1::SearchRequest {
                    topic: "t".into(),
                    ranges,
                    max_records: Some(2),
                    ..Default::default()
                };
                api.consumer.search(request).await.unwrap();
            }
            Reader::Poll => poll_one_by_one(api).await,
            Reader::Receive => receive_one_by_one(api).await,
            Reader::Kafka => {
                let mut connection = crate::kafka::connect(&api).await;
                connection.call(12, &kafka::fetch_request("t", 0, 0)).await.unwrap();
            }
            Reader::KafkaShare => {
                cluster.cli(&["queue", "configure", "shared", "--topic", "t"]).run().ok();
                share_one_by_one(crate::kafka::connect(&api).await).await;
            }
            Reader::Command(line) => drop(cluster.cli(&Vec::from_iter(line.split(' '))).run().ok()),
        }
    }
}

async fn poll_one_by_one(mut api: Api) {
    let options = v1::MemberOptions {
        group_id: "polling".into(),
        subscription: Some(v1::GroupSubscription { topics: vec!["t".into()], ..Default::default() }),
        offset_reset: v1::OffsetReset::Earliest.into(),
        ..Default::default()
    };
    let joined = api.groups.join(v1::JoinRequest { options: Some(options) }).await.unwrap().into_inner();
    let mut request = v1::PollRequest {
        group_id: "polling".into(),
        member_id: joined.member_id,
        cursor: joined.cursor,
        max_records: Some(1),
        ..Default::default()
    };
    loop {
        let answer = api.groups.poll(request.clone()).await.unwrap().into_inner();
        if answer.partitions.iter().any(|data| data.next_offset == 10) {
            return;
        }
        request.cursor = answer.cursor;
    }
}

async fn receive_one_by_one(api: Api) {
    let mut queues = QueueServiceClient::new(api.channel);
    let request = v1::ReceiveRequest {
        group_id: "receiving".into(),
        topics: vec!["t".into()],
        max_records: Some(1),
        ..Default::default()
    };
    let mut received = 0;
    while received < 10 {
        received += queues.receive(request.clone()).await.unwrap().into_inner().deliveries.len();
    }
}

async fn share_one_by_one(mut kafka: Kafka) {
    let heartbeat = message!(ShareGroupHeartbeatRequest {
        group_id: "shared".into(),
        member_id: "m".into(),
        subscribed_topic_names: Some(vec!["t".into()])
    });
    assert_eq!(kafka.call(1, &heartbeat).await.unwrap().error_code, 0);
    let topics = kafka.call(12, &message!(MetadataRequest { topics: None })).await.unwrap().topics;
    let id = topics.iter().find(|topic| topic.name.as_deref() == Some("t")).unwrap().topic_id;
    let mut request = message!(ShareFetchRequest {
        group_id: Some("shared".into()),
        member_id: Some("m".into()),
        max_records: 1,
        max_wait_ms: 500,
        topics: vec![message!(FetchTopic { topic_id: id, partitions: vec![FetchPartition::default()] })]
    });
    loop {
        let answer = kafka.call(2, &request).await.unwrap();
        let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
        if partitions.flat_map(|one| &one.acquired_records).any(|range| range.last_offset == 9) {
            return;
        }
        request.share_session_epoch += 1;
    }
}

/// The value of a counter at the leader and at the other broker.
fn counted(cluster: &Cluster, name: &str, label: (&str, &str)) -> [u64; 2] {
    [LEADER, OTHER].map(|id| {
        let (_, address) = cluster.metrics().iter().find(|(of, _)| *of == format!("broker {id}")).unwrap();
        sum_of(&get(address), name, &[label])
    })
}

/// Writes the records, and some that the leader refuses, through the other broker.
async fn write(cluster: &Cluster, api: &Api) {
    let request = |payload| v1::ProduceRequest {
        topic: "t".into(),
        partition: Some(0),
        payload: Some(payload),
        ..Default::default()
    };
    api.produce(request(Payload::Records(records(&["x"; 10])))).await.unwrap();
    let large = request(Payload::RecordBatch(batch(&[&[0; 2_000]])));
    api.produce(large.clone()).await.unwrap_err();
    let refusals = || counted(cluster, "thalweg_request_errors_total", ("code", "MESSAGE_TOO_LARGE"));
    assert_eq!(refusals(), [0, 1]);
    api.produce(v1::ProduceRequest { acks: v1::Acks::None.into(), ..large }).await.unwrap();
    eventually("the write without acks is counted", || (refusals().iter().sum::<u64>() == 2).then_some(()));
    assert_eq!(counted(cluster, "thalweg_requests_total", ("operation", "Produce")), [0, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_http_read_counts_only_the_records_that_it_sends() {
    let web = Web::free();
    let metrics = format!("127.0.0.1:{}", free_ports(1)[0]);
    let dev = Dev::start_with_variables(vec![
        ("THALWEG_HTTP_LISTEN", web.0.clone()),
        ("THALWEG_METRICS_LISTEN", metrics.clone()),
    ]);
    dev.cli(&["topic", "create", "t", "--partitions", "1"]).run().ok();
    web.call("POST /topics/t/records?input=lines", &[], "a\nb\na\nb\nb").await;
    web.call("HEAD /topics/t/records", &[], "").await;
    for (query, total) in [("max_records=1", 1), ("filter=value=a", 3), ("", 8)] {
        web.call(&format!("GET /topics/t/records?{query}"), &[], "").await;
        assert_eq!(sum_of(&get(&metrics), "thalweg_topic_records_out_total", &[("topic", "t")]), total);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_and_requests_count_once() {
    let cluster = Cluster::start_with(Setup {
        controllers: 1,
        brokers: 2,
        coordinators: 1,
        controller_flags: vec!["--offsets-topic-partitions", "1", "--offsets-topic-replication-factor", "1"],
        broker_flags: vec!["--kafka-listen", "127.0.0.1:0"],
        metrics: true,
        ..Setup::default()
    });
    let mut api = cluster.api(OTHER).await;
    let topic = v1::NewTopic {
        name: "t".into(),
        configs: [("max.message.bytes".into(), "1000".into())].into(),
        assignments: vec![v1::ReplicaAssignment { broker_ids: vec![LEADER] }],
        ..Default::default()
    };
    api.create(topic).await.unwrap();
    write(&cluster, &api).await;

    let delivered = || counted(&cluster, "thalweg_topic_records_out_total", ("topic", "t"));
    let mut wrong = Vec::new();
    for (reader, records, broker) in READERS {
        let before = delivered();
        within(&format!("{reader:?}"), reader.read(&cluster)).await;
        let after = delivered();
        let added = [after[0] - before[0], after[1] - before[1]];
        if added[0] + added[1] != records
            || broker.is_some_and(|id| added[usize::from(id == OTHER)] != records)
        {
            wrong.push((reader, added));
        }
    }
    assert!(wrong.is_empty(), "{wrong:?}");

    let request = v1::DescribeUsageRequest { topics: vec!["t".into()], include_brokers: false };
    let usage = api.cluster.describe_usage(request).await.unwrap().into_inner();
    assert_eq!(Vec::from_iter(usage.brokers.iter().map(|broker| broker.topics[0].records_out)), delivered());
}
