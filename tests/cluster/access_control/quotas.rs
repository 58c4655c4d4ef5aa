//! Quotas of bytes through gRPC, HTTP and Kafka's protocol. The tests run up a debt of minutes, so they do
//! not depend on the machine's speed.

use super::{Secured, with_token};
use crate::harness::{batch, within};
use crate::http::Web;
use crate::kafka::Kafka;
use futures_util::stream::{self, FuturesUnordered};
use futures_util::{FutureExt, StreamExt};
use kafka_wire::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use kafka_wire::{MetadataRequest, ShareFetchRequest, ShareGroupHeartbeatRequest};
use std::time::Duration;
use thalweg_proto::v1;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::v1::queue_service_client::QueueServiceClient;
use thalweg_proto::v1::work_response::Event;
use thalweg_tests::kafka::codes;
use thalweg_tests::{kafka, kafka_message as message};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::Status;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic_prost::ProstCodec;
use tonic_prost::prost::Message;

/// How long a test watches calls that must not end. A slow machine cannot make this check fail.
const WATCH: Duration = Duration::from_secs(2);
/// The number of records in the topic `large`. The lowest quota covers them after more than three minutes.
const LARGE_RECORDS: i64 = 16;

/// A server with the user `ann`, who has the lowest quotas of bytes and may change quotas.
struct Limited {
    server: Secured,
    web: Web,
    channel: Channel,
    token: String,
}

impl Limited {
    async fn start() -> Limited {
        let web = Web::free();
        let server = Secured::start(&[("THALWEG_HTTP_LISTEN", &web.0)]);
        let token = server.user("ann");
        server.admin(&["topic", "create", "large", "jobs", "--partitions", "1"]);
        server.admin(&[
            "acl",
            "add",
            "ann",
            "all",
            "*",
            "group:*",
            "subject:*",
            "transactional-id:*",
            "cluster",
        ]);
        server.admin(&["quota", "set", "ann", "--bytes-in", "64KiB", "--bytes-out", "64KiB"]);
        let schema = server.token_file("text.avsc");
        std::fs::write(&schema, r#""string""#).unwrap();
        server.admin(&["schema", "register", "jobs-value", &schema]);
        let endpoint = Channel::from_shared(format!("http://{}", server.dev.addr())).unwrap();
        Limited { channel: endpoint.connect().await.unwrap(), server, web, token }
    }

    /// Calls an RPC as `ann`, and ignores the content of its response.
    async fn call(&self, rpc: &str, request: impl Message + 'static) -> Result<(), Status> {
        let mut client = tonic::client::Grpc::new(self.channel.clone());
        client.ready().await.unwrap();
        let path = PathAndQuery::try_from(format!("/thalweg.v1.{rpc}")).unwrap();
        let response = client.unary(with_token(&self.token, request), path, ProstCodec::default()).await?;
        let () = response.into_inner();
        Ok(())
    }

    async fn http_status(&self, line: &str, body: &str) -> u16 {
        self.web.call(line, &[&format!("authorization: Bearer {}", self.token)], body).await.status
    }

    fn write_job(&self) {
        self.server.by("admin", &["produce", "jobs"]).input("job\n").run().ok();
    }

    async fn use_up_read_quota(&self) {
        let lines = format!("{}\n", "x".repeat(900_000)).repeat(LARGE_RECORDS as usize);
        self.server.by("admin", &["produce", "large", "--compression", "none"]).input(lines).run().ok();
        let max_bytes = Some(16 << 20);
        let partitions = vec![v1::FetchPartition { topic: "large".into(), max_bytes, ..Default::default() }];
        let request = v1::FetchRequest { partitions, max_bytes, ..Default::default() };
        let mut consumer =
            ConsumerServiceClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX);
        let fetched = consumer.fetch(with_token(&self.token, request)).await.unwrap().into_inner();
        assert_eq!(fetched.partitions[0].next_offset, LARGE_RECORDS);
    }

    /// `ann` does this herself: an administrator at her quota must be able to.
    fn remove_quota(&self) {
        self.server.by("ann", &["quota", "remove", "ann"]).run().ok();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_a_filter_skips_count_against_the_quota() {
    let ann = &Limited::start().await;
    let lines = format!("{}\n", "x".repeat(900_000)).repeat(LARGE_RECORDS as usize);
    ann.server.by("admin", &["produce", "large", "--compression", "none"]).input(lines).run().ok();
    let filter = "header.missing=1".to_owned();
    let request = v1::TailRequest { topic: "large".into(), until_end: true, filter, ..Default::default() };
    let mut consumer = ConsumerServiceClient::new(ann.channel.clone());
    let mut messages = consumer.tail(with_token(&ann.token, request)).await.unwrap().into_inner();
    let mut reading = std::pin::pin!(async {
        while let Some(message) = messages.message().await.unwrap() {
            assert_eq!(message.records, []);
        }
    });
    assert!(timeout(WATCH, &mut reading).await.is_err(), "the filter has skipped all records");
    ann.remove_quota();
    within("the end of the topic", reading).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_protocol_gives_data_to_a_caller_over_its_quota_until_that_is_raised() {
    let ann = &Limited::start().await;
    ann.write_job();
    let mut reader = ann.server.kafka_as("ann", &ann.token).await;
    let mut in_session = kafka::fetch_request("jobs", 0, 0);
    in_session.session_epoch = 0;
    in_session.session_id = reader.call(12, &in_session).await.unwrap().session_id;
    in_session.session_epoch = 1;
    ann.use_up_read_quota().await;

    for rpc in [
        "ConsumerService/Fetch",
        "ConsumerService/Search",
        "QueueService/Receive",
        "QueueService/ListDeadRecords",
        "QueueService/GetDeadRecord",
        "QueueService/RedriveDeadLetters",
        "DelayService/ListDelayedRecords",
        "SchemaService/RegisterSchema",
        "SchemaService/FindSchema",
        "SchemaService/CheckSchema",
        "SchemaService/GetSchema",
        "SchemaService/GetSchemaVersion",
        "SchemaService/ListSchemaVersions",
        "SchemaService/DecodeRecords",
        "SchemaService/EncodeValues",
    ] {
        let refused = ann.call(rpc, ()).await.unwrap_err();
        assert!(refused.message().contains("user:ann has used up its quota"), "{rpc}: {refused}");
    }
    for line in ["POST /queues/q/receive?topic=jobs", "GET /schemas/ids/1"] {
        assert_eq!(ann.http_status(line, "").await, 429, "{line}");
    }
    assert_eq!(ann.http_status("POST /topics/jobs/records?encode", r#""job""#).await, 429);

    let mut waiting = FuturesUnordered::new();
    let read = async move {
        assert_eq!(ann.http_status("GET /topics/jobs/records?decode", "").await, 200);
        "a read over HTTP"
    };
    waiting.push(read.boxed_local());
    let fetch = async move {
        assert_eq!(codes(&reader.call(12, &in_session).await.unwrap()), [0; 0]);
        "a fetch in a session"
    };
    waiting.push(fetch.boxed_local());
    assert_eq!(timeout(WATCH, waiting.next()).await.ok(), None, "this call has escaped the quota");
    ann.remove_quota();
    within("the waiting calls end", waiting.count()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_over_its_quotas_heartbeats_commits_and_settles() {
    let ann = Limited::start().await;
    ann.write_job();
    let (requests, mut inbound) = mpsc::channel(8);
    let start = v1::WorkStart {
        group_id: "q".into(),
        topics: vec!["jobs".into()],
        lock_ms: Some(600_000),
        ..Default::default()
    };
    requests.send(v1::WorkRequest { start: Some(start), credit: 1, ..Default::default() }).await.unwrap();
    let inbound = with_token(&ann.token, stream::poll_fn(move |context| inbound.poll_recv(context)));
    let mut events = QueueServiceClient::new(ann.channel.clone()).work(inbound).await.unwrap().into_inner();
    let mut next = async || within("an event", events.message()).await.unwrap().unwrap().event.unwrap();
    assert!(matches!(next().await, Event::Started(_)));
    let Event::Delivered(delivered) = next().await else { panic!("the worker has got no job") };

    ann.use_up_read_quota().await;
    // A write counts even if it is too large to be stored.
    let too_large = kafka::produce_request("large", 0, -1, batch(&[&vec![7; 14 << 20]]));
    ann.server.kafka_as("ann", &ann.token).await.call(12, &too_large).await.unwrap();
    assert_eq!(ann.http_status("POST /topics/jobs/records", "job").await, 429);

    let offsets = vec![v1::OffsetToCommit { topic: "jobs".into(), offset: 1, ..Default::default() }];
    let commit = v1::CommitOffsetsRequest { group_id: "g".into(), offsets, ..Default::default() };
    within("a commit", ann.call("GroupService/CommitOffsets", commit)).await.unwrap();
    let heartbeat = v1::HeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        subscription: Some(v1::GroupSubscription { topics: vec!["jobs".into()], ..Default::default() }),
        ..Default::default()
    };
    within("a heartbeat", ann.call("GroupService/Heartbeat", heartbeat)).await.unwrap();

    let settle = |outcome: v1::Outcome| {
        let lock_id = delivered.deliveries[0].lock_id;
        vec![v1::Settlement { topic: "jobs".into(), lock_id, outcome: outcome.into(), ..Default::default() }]
    };
    let renew = v1::SettleRequest { group_id: "q".into(), settlements: settle(v1::Outcome::Renew) };
    within("a renewal", ann.call("QueueService/Settle", renew)).await.unwrap();
    let accept =
        v1::WorkRequest { settlements: settle(v1::Outcome::Accept), credit: 1, ..Default::default() };
    requests.send(accept).await.unwrap();
    assert_eq!(next().await, Event::Settled(v1::WorkSettled::default()));

    ann.write_job();
    assert_eq!(timeout(WATCH, next()).await.ok(), None, "the worker has escaped the quota");
    ann.remove_quota();
    assert!(matches!(next().await, Event::Delivered(_)));
}

/// One of Kafka's share consumers, which reads the topic `jobs` in the queue `q`.
struct ShareConsumer {
    kafka: Kafka,
    request: ShareFetchRequest,
}

impl ShareConsumer {
    async fn join(mut kafka: Kafka) -> ShareConsumer {
        let heartbeat = message!(ShareGroupHeartbeatRequest {
            group_id: "q".into(),
            member_id: "m".into(),
            subscribed_topic_names: Some(vec!["jobs".into()])
        });
        assert_eq!(kafka.call(1, &heartbeat).await.unwrap().error_code, 0);
        let topics = kafka.call(12, &message!(MetadataRequest { topics: None })).await.unwrap().topics;
        let id = topics.iter().find(|topic| topic.name.as_deref() == Some("jobs")).unwrap().topic_id;
        let request = message!(ShareFetchRequest {
            group_id: Some("q".into()),
            member_id: Some("m".into()),
            max_records: 1,
            max_wait_ms: 20_000,
            topics: vec![message!(FetchTopic { topic_id: id, partitions: vec![FetchPartition::default()] })]
        });
        ShareConsumer { kafka, request }
    }

    /// Accepts the record at an offset, and returns the offset of the next record if it gets one.
    async fn fetch(&mut self, accepted: Option<i64>) -> Option<i64> {
        self.request.topics[0].partitions[0].acknowledgement_batches =
            Vec::from_iter(accepted.map(|offset| {
                message!(AcknowledgementBatch {
                    first_offset: offset,
                    last_offset: offset,
                    acknowledge_types: vec![1]
                })
            }));
        let response = within("a share fetch", self.kafka.call(1, &self.request)).await.unwrap();
        self.request.share_session_epoch += 1;
        assert!(response.throttle_time_ms <= 500, "the client would hold its acknowledgements back");
        let partition = &response.responses[0].partitions[0];
        assert_eq!((partition.error_code, partition.acknowledge_error_code), (0, 0));
        partition.acquired_records.first().map(|records| records.first_offset)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_share_fetch_over_the_quota_settles_and_gets_no_records() {
    let ann = Limited::start().await;
    ann.server.admin(&["queue", "configure", "q", "--start", "earliest", "--lock", "10m"]);
    ann.write_job();
    let mut consumer = ShareConsumer::join(ann.server.kafka_as("ann", &ann.token).await).await;
    assert_eq!(consumer.fetch(None).await, Some(0));
    ann.write_job();
    ann.use_up_read_quota().await;
    assert_eq!(consumer.fetch(Some(0)).await, None);
    ann.remove_quota();
    assert_eq!(consumer.fetch(None).await, Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_http_write_is_not_refused_for_the_bytes_of_its_own_encoding() {
    let ann = Limited::start().await;
    let value = format!("\"{}\"", "x".repeat(900_000));
    assert_eq!(ann.http_status("POST /topics/jobs/records?encode", &value).await, 200);
}
