//! Traces of jobs: through each port, a delay, each kind of worker, the dead-letter topic and a redrive.

use super::TIMEOUT;
use crate::harness::{Api, Cli, Dev, within};
use crate::http::Web;
use crate::kafka::connect;
use futures_util::stream;
use kafka_wire::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_wire::{MetadataRequest, ShareFetchRequest, ShareGroupHeartbeatRequest};
use thalweg_otlp_receiver::{OtlpReceiver, ReceivedSpan};
use thalweg_proto::v1::{self, produce_request::Payload};
use thalweg_tests::kafka::produce_request;
use thalweg_tests::kafka_message as message;
use thalweg_types::Timestamp;
use thalweg_types::batch::{BatchBuilder, Header, ProducerStamp};
use thalweg_types::compression::Compression;

/// The sampled span of an application. The number is both its trace id and its span id.
#[derive(Clone, Copy)]
struct Sender(u64);

impl Sender {
    fn link(self) -> (String, String) {
        (format!("{:032x}", self.0), format!("{:016x}", self.0))
    }

    fn traceparent(self) -> String {
        let (trace, span) = self.link();
        format!("00-{trace}-{span}-01")
    }

    fn http_header(self) -> String {
        format!("traceparent: {}", self.traceparent())
    }

    fn has_in_trace(self, span: &ReceivedSpan) -> bool {
        span.trace_id == self.link().0
    }

    fn is_parent_of(self, span: &ReceivedSpan) -> bool {
        self.has_in_trace(span) && span.parent_span_id == self.link().1
    }

    /// Whether the span begins a new trace, and links only to this one.
    fn is_followed_by(self, span: &ReceivedSpan) -> bool {
        span.parent_span_id.is_empty() && span.links == [self.link()]
    }
}

/// A server and its collector. Each queue has the name of its topic.
struct Jobs {
    dev: Dev,
    api: Api,
    web: Web,
    collector: OtlpReceiver,
}

/// The settings of a process that traces only what applications have sampled.
fn variables(collector: &OtlpReceiver) -> Vec<(&'static str, String)> {
    let mut variables = collector.variables();
    variables.push(("OTEL_TRACES_SAMPLER", "parentbased_always_off".to_owned()));
    variables.push(("OTEL_METRICS_EXPORTER", "none".to_owned()));
    variables
}

impl Jobs {
    async fn start() -> Jobs {
        let collector = OtlpReceiver::start().unwrap();
        let web = Web::free();
        let mut variables = variables(&collector);
        variables.push(("THALWEG_HTTP_LISTEN", web.0.clone()));
        let dev = Dev::start_with_variables(variables);
        Jobs { api: Api::connect(&dev).await, dev, web, collector }
    }

    async fn create(&self, name: &str, flags: &[&str]) {
        self.api.create_topic(name, 1, &[("retention.ms", "-1")]).await;
        self.dev.cli(&["queue", "configure", name, "--start", "earliest"]).args(flags).run().ok();
    }

    async fn post(&self, path: &str, sender: Sender) {
        assert_eq!(self.web.call(&format!("POST {path}"), &[&sender.http_header()], "job").await.status, 200);
    }

    /// A worker that exports its spans, and runs a script for one job.
    fn work(&self, name: &str, script: &str) -> Cli {
        let worker = self.dev.cli(&["queue", "work", name, name, "-n", "1"]).args(["--", "sh", "-c", script]);
        variables(&self.collector).iter().fold(worker, |worker, (name, value)| worker.env(name, value))
    }

    /// Waits for a span.
    async fn span(&self, name: &str, is_wanted: impl Fn(&ReceivedSpan) -> bool) -> ReceivedSpan {
        let is_wanted = |span: &ReceivedSpan| span.name == name && is_wanted(span);
        match self.collector.wait(TIMEOUT, |received| received.spans.iter().any(is_wanted)).await {
            Ok(received) => received.spans.into_iter().find(is_wanted).unwrap(),
            Err(received) => panic!("the wanted `{name}` is not among {:#?}", received.spans),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn traces_follow_jobs() {
    let jobs = Jobs::start().await;
    through_kafkas_port(&jobs).await;
    through_a_stream_after_a_long_wait(&jobs).await;
    through_a_delay(&jobs).await;
    through_the_dead_letter_topic(&jobs).await;
    through_a_timeout(&jobs).await;
}

async fn through_kafkas_port(jobs: &Jobs) {
    let first = Sender(1);
    let second = Sender(2);
    let worker = Sender(3);
    jobs.create("kafka", &[]).await;
    let mut kafka = connect(&jobs.api).await;
    let mut batch = BatchBuilder::new(Compression::Zstd, 1 << 10);
    for parent in [first.traceparent(), "nonsense".to_owned(), second.traceparent()] {
        let header = Header { key: b"traceparent", value: Some(parent.as_bytes()) };
        batch.append(Timestamp(1), None, None, &[header]);
    }
    kafka.call(12, &produce_request("kafka", 0, -1, batch.finish(ProducerStamp::NONE))).await.unwrap();
    assert_eq!(jobs.span("append kafka", |span| first.is_parent_of(span)).await.links, [second.link()]);

    // A worker on HTTP gets the first record, within its own trace.
    let job = jobs.web.call("POST /queues/kafka/receive?topic=kafka", &[&worker.http_header()], "").await;
    assert_eq!(job.json()["headers"][0]["value"], first.traceparent());
    assert_eq!(jobs.span("deliver kafka", |span| worker.has_in_trace(span)).await.links, [first.link()]);

    // A share consumer gets the whole batch, but only the other records are its jobs.
    let heartbeat = message!(ShareGroupHeartbeatRequest {
        group_id: "kafka".into(),
        member_id: "m".into(),
        subscribed_topic_names: Some(vec!["kafka".into()])
    });
    assert_eq!(kafka.call(1, &heartbeat).await.unwrap().error_code, 0);
    let topics = kafka.call(12, &message!(MetadataRequest { topics: None })).await.unwrap().topics;
    let id = topics.iter().find(|topic| topic.name.as_deref() == Some("kafka")).unwrap().topic_id;
    let fetch = message!(ShareFetchRequest {
        group_id: Some("kafka".into()),
        member_id: Some("m".into()),
        max_records: 10,
        max_bytes: 1 << 20,
        max_wait_ms: 20_000,
        topics: vec![message!(FetchTopic { topic_id: id, partitions: vec![FetchPartition::default()] })]
    });
    within("a share fetch", kafka.call(1, &fetch)).await.unwrap();
    let delivered = jobs.span("deliver kafka", |span| second.is_followed_by(span)).await;
    assert_eq!(delivered.attributes["messaging.consumer.group.name"], "kafka");
    assert_eq!(delivered.attributes["messaging.batch.message_count"], "2");
}

/// The libraries write like this. Only some of their records are sampled.
async fn through_a_stream_after_a_long_wait(jobs: &Jobs) {
    let first = Sender(4);
    let second = Sender(5);
    jobs.create("old", &[]).await;
    let record = |parent: String| v1::Record {
        headers: vec![v1::Header::new(b"traceparent", Some(parent.into()))],
        timestamp_ms: Some(0),
        ..Default::default()
    };
    let not_sampled = Sender(6).traceparent().replace("-01", "-00");
    let records = [not_sampled, first.traceparent(), second.traceparent()].map(record).to_vec();
    let produce = v1::ProduceRequest {
        topic: "old".to_owned(),
        partition: Some(0),
        payload: Some(Payload::Records(v1::RecordSet { records })),
        ..Default::default()
    };
    let request = v1::ProduceStreamRequest { produce: Some(produce), ..Default::default() };
    let mut responses = jobs.api.producer.clone().produce_stream(stream::iter([request])).await.unwrap();
    within("the response", responses.get_mut().message()).await.unwrap();
    assert_eq!(jobs.span("append old", |span| first.is_parent_of(span)).await.links, [second.link()]);

    assert!(jobs.work("old", "echo $TRACEPARENT").run().ok().text().ends_with("-00\n"));
    jobs.work("old", "true").run().ok();
    jobs.span("process old", |span| first.is_followed_by(span)).await;
}

async fn through_a_delay(jobs: &Jobs) {
    let sender = Sender(7);
    jobs.create("later", &[]).await;
    jobs.post("/topics/later/records?delay=10ms", sender).await;
    jobs.work("later", "true").run().ok();
    assert!(!jobs.span("schedule later", |span| sender.has_in_trace(span)).await.failed);
    for name in ["append later", "deliver later", "process later"] {
        assert!(!jobs.span(name, |span| sender.is_followed_by(span)).await.failed, "{name}");
    }
}

async fn through_the_dead_letter_topic(jobs: &Jobs) {
    let sender = Sender(8);
    jobs.api.create_topic("dead", 1, &[]).await;
    jobs.create("mails", &["--dead-letter-topic", "dead"]).await;
    jobs.post("/topics/mails/records", sender).await;
    let printed = jobs.work("mails", "echo $TRACEPARENT; exit 65").run().ok().text();
    let rejected = jobs.span("process mails", |span| sender.is_parent_of(span)).await;
    assert_eq!(printed.trim(), format!("00-{}-{}-01", rejected.trace_id, rejected.span_id));
    assert_eq!(
        (rejected.kind, rejected.service.as_str(), rejected.failed),
        ("Consumer", "thalweg-work", true)
    );
    for (name, value) in [
        ("error.type", "rejected"),
        ("messaging.consumer.group.name", "mails"),
        ("thalweg.delivery_count", "1"),
        ("server.address", "127.0.0.1"),
        ("server.port", jobs.dev.addr().port().to_string().as_str()),
    ] {
        assert_eq!(rejected.attributes[name], value, "{name}");
    }

    let copied = jobs.span("dead-letter dead", |span| sender.is_followed_by(span)).await;
    jobs.span("append dead", |span| span.parent_span_id == copied.span_id).await;
    jobs.dev.cli(&["queue", "retry", "mails", "--from-dead-letter-topic"]).run().ok();
    let redriven = jobs.span("redrive mails", |span| sender.is_followed_by(span)).await;
    jobs.span("append mails", |span| span.parent_span_id == redriven.span_id).await;
    jobs.work("mails", "true").run().ok();
    assert!(!jobs.span("process mails", |span| sender.is_followed_by(span)).await.failed);
}

async fn through_a_timeout(jobs: &Jobs) {
    let sender = Sender(9);
    jobs.create("slow", &["--job-timeout", "1s"]).await;
    jobs.post("/topics/slow/records", sender).await;
    jobs.work("slow", "sleep 600").run().ok();
    let cancelled = jobs.span("process slow", |span| sender.is_parent_of(span)).await;
    assert_eq!(cancelled.attributes["error.type"], "cancelled");
}
