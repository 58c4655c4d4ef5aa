//! The driver of the conformance suite for the Rust SDK. `docs/internals/conformance.md` describes the jobs and the
//! events.

mod administration;
mod avro;
mod groups;
mod tables;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use opentelemetry_sdk::propagation::{BaggagePropagator, TraceContextPropagator};
use opentelemetry_sdk::trace::SdkTracerProvider;
use serde_json::{Value, json};
use std::path::Path;
use std::pin::Pin;
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use thalweg_client::testing::{DevServer, make_record};
use thalweg_client::trace::opentelemetry::baggage::BaggageExt;
use thalweg_client::trace::opentelemetry::propagation::TextMapCompositePropagator;
use thalweg_client::trace::opentelemetry::trace::{FutureExt, TraceContextExt};
use thalweg_client::trace::opentelemetry::{Context, KeyValue, global};
use thalweg_client::{
    Client, ClientConfig, ClientError, CommitError, ConsumerError, Delay, DeliveryError, Header, Isolation,
    Job, JobError, NewTopic, Offset, PartitionId, Producer, ProducerConfig, ProducerRecord, ReadError,
    ReaderConfig, Record, SendError, Start, Timestamp, Tls, Token, Transaction, TransactionError,
    WorkerConfig, proto, trace,
};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

/// The fields of the events `error` and `failed`.
struct Failure(Value);

macro_rules! failure_from {
    ($($error:ty),*) => {$(
        impl From<$error> for Failure {
            fn from(error: $error) -> Failure {
                let code = error.code().map(|code| code.to_string());
                Failure(json!({"code": code, "retriable": error.retriable(), "message": error.to_string()}))
            }
        }
    )*};
}
failure_from!(ClientError, CommitError, ConsumerError, DeliveryError, ReadError, SendError, TransactionError);

/// The job, and the client that runs it.
struct Driver {
    job: Value,
    client: Client,
}

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_max_level(tracing::Level::WARN).init();
    let job = serde_json::from_str(&std::env::args().nth(1).expect("a job")).expect("a job in JSON");
    let Err(Failure(failure)) = run(job).await else { return ExitCode::SUCCESS };
    emit("error", failure);
    ExitCode::FAILURE
}

async fn run(mut job: Value) -> Result<(), Failure> {
    let server = (job["job"] == "testing").then(|| DevServer::start().expect("the server starts"));
    if let Some(server) = &server {
        job["addresses"] = server.address().into();
    }
    let traced = job["trace_id"].as_str().and_then(|id| trace::parse(&format!("00-{id}-{:016x}-01", 1), ""));
    if traced.is_some() || job["baggage"] == true {
        global::set_tracer_provider(SdkTracerProvider::builder().build());
        global::set_text_map_propagator(TextMapCompositePropagator::new(vec![
            Box::new(TraceContextPropagator::new()),
            Box::new(BaggagePropagator::new()),
        ]));
    }
    let context = traced.map(|span| Context::new().with_remote_span_context(span)).unwrap_or_default();
    let tenant = job["tenant"].as_str().map(|tenant| KeyValue::new("tenant", tenant.to_owned()));
    let context = context.with_baggage(Vec::from_iter(tenant));
    let mut config = ClientConfig::from(job["addresses"].as_str().expect("addresses"));
    config.connect_timeout = job["timeout_ms"].as_u64().map_or(config.connect_timeout, Duration::from_millis);
    if job["job"] == "table" || job["job"] == "resume" {
        config.request_timeout =
            job["timeout_ms"].as_u64().map_or(config.request_timeout, Duration::from_millis);
    }
    config.tls = std::env::var_os("THALWEG_TLS_CA_FILE").map(|file| Tls::new(file).expect("a CA"));
    config.token =
        std::env::var_os("THALWEG_TOKEN_FILE").map(|file| Token::from_file(file).expect("a token"));
    config.allow_plaintext_credentials =
        std::env::var("THALWEG_ALLOW_PLAINTEXT_CREDENTIALS").is_ok_and(|value| value == "true");
    let driver = Driver { job, client: Client::connect(config).await? };
    match driver.text("job") {
        "produce" => driver.produce().with_context(context).await,
        "commands" => driver.commands().await,
        "consume" => driver.consume().await,
        "transform" => driver.transform().await,
        "work" => driver.work().await,
        "queue_administration" => driver.queue_administration().await,
        "transactions" => driver.transactions().await,
        "read" if driver.job["filter"].is_string() => driver.read_with_filter().await,
        "read" => driver.read().await,
        "resume" => driver.resume().await,
        "table" => driver.table().await,
        "avro" => driver.avro().await,
        "topics" => driver.topics().await,
        "testing" => {
            groups::handle(&make_record("made")).await.expect("the record is handled");
            let topics = driver.client.admin().list_topics().await?.len();
            emit("server", json!({"address": driver.text("addresses"), "topics": topics}));
            Ok(())
        }
        other => panic!("there is no job {other}"),
    }
}

fn emit(event: &str, mut fields: Value) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is after 1970");
    (fields["event"], fields["time_ms"]) = (event.into(), (now.as_millis() as u64).into());
    println!("{fields}");
}

fn describe<'a>(
    (partition, offset, timestamp): (PartitionId, Offset, Timestamp),
    (key, value): (Option<&[u8]>, Option<&[u8]>),
    headers: impl Iterator<Item = Header<'a>>,
) -> Value {
    let encode = |data: Option<&[u8]>| data.map(|data| BASE64_STANDARD.encode(&data[..data.len().min(1000)]));
    let headers: Vec<Header> = headers.collect();
    let parent = headers.iter().find(|header| header.key == trace::TRACEPARENT.as_bytes());
    let span = parent.and_then(|header| trace::parse_bytes(header.value?, b""));
    let headers: Vec<_> =
        headers.iter().map(|one| (String::from_utf8_lossy(one.key), encode(one.value))).collect();
    json!({
        "partition": partition.get(), "offset": offset.get(), "timestamp_ms": timestamp.0, "key": encode(key),
        "value": encode(value), "headers": headers, "trace_id": span.map(|span| span.trace_id().to_string()),
    })
}

async fn handle_job(job: Job) -> Result<(), JobError> {
    let record = &job.record;
    let position = (job.partition, Offset(record.offset), Timestamp(record.timestamp_ms.unwrap_or_default()));
    let headers =
        record.headers.iter().map(|one| Header { key: one.key.as_bytes(), value: one.value.as_deref() });
    let mut fields = describe(position, (record.key.as_deref(), record.value.as_deref()), headers);
    fields["tenant"] = Context::current().baggage().get("tenant").map(ToString::to_string).into();
    fields["delivery_count"] = job.delivery_count.into();
    fields["is_last_delivery"] = job.is_last_delivery.into();
    emit("began", fields.clone());
    let text = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default());
    let millis = |ms: &str| Duration::from_millis(ms.parse().expect("milliseconds"));
    match text.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["fail", ..] => return Err(JobError::failed("on purpose")),
        ["reject", ..] => return Err(JobError::reject("on purpose")),
        ["retry", ms, ..] if job.delivery_count == 1 => return Err(JobError::retry_after(millis(ms))),
        ["sleep", ms, ..] => tokio::time::sleep(millis(ms)).await,
        ["snooze", path, ..] if !Path::new(path).exists() => return Err(JobError::snooze(millis("50"))),
        ["exit", ..] => panic!("on purpose"),
        ["hang", ..] => std::future::pending().await,
        ["block", path, ..] => tokio::task::block_in_place(|| {
            while !Path::new(path).exists() {
                std::thread::sleep(Duration::from_millis(20));
            }
        }),
        ["hold", path, ..] => {
            while !Path::new(path).exists() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        _ => {}
    }
    emit("finished", fields);
    Ok(())
}

/// Sends all writes of a command, in the transaction if there is one, and then awaits their results.
async fn write_all(
    producer: &Producer,
    transaction: Option<&Transaction<'_>>,
    topic: &str,
    command: &Value,
) -> Value {
    let mut sent = Vec::new();
    for write in command["writes"].as_array().expect("writes") {
        sent.push(send(producer, transaction, topic, write).await);
    }
    let mut results = Vec::new();
    for one in sent {
        results.push(async { one?.await }.await.unwrap_or_else(|Failure(failure)| failure));
    }
    json!({"results": results})
}

/// The names and the decoded values of a message's headers.
fn header_pairs(message: &Value) -> Vec<(&str, Option<Vec<u8>>)> {
    let decode = |text| BASE64_STANDARD.decode(text).expect("base64");
    let pairs = message["headers"].as_array().into_iter().flatten();
    pairs.map(|pair| (pair[0].as_str().expect("a name"), pair[1].as_str().map(decode))).collect()
}

fn borrowed<'a>(pairs: &'a [(&str, Option<Vec<u8>>)]) -> Vec<Header<'a>> {
    pairs.iter().map(|(key, value)| Header { key: key.as_bytes(), value: value.as_deref() }).collect()
}

fn delay_of(write: &Value) -> Option<Delay<'_>> {
    let at = write["deliver_at_ms"].as_i64().map(|time| Delay::at(Timestamp(time)));
    write["delay_ms"].as_u64().map(|millis| Delay::after(Duration::from_millis(millis))).or(at)
}

/// Sends one write, and returns its result to come.
async fn send(
    producer: &Producer,
    transaction: Option<&Transaction<'_>>,
    topic: &str,
    write: &Value,
) -> Result<Pin<Box<dyn Future<Output = Result<Value, Failure>>>>, Failure> {
    let decode = |text: &Value| text.as_str().map(|text| BASE64_STANDARD.decode(text).expect("base64"));
    let messages = write["records"].as_array().map_or(std::slice::from_ref(write), Vec::as_slice);
    let fields = Vec::from_iter(messages.iter().map(|one| (decode(&one["key"]), decode(&one["value"]))));
    let pairs = header_pairs(write);
    let mut headers = borrowed(&pairs);
    headers.extend(write["message_id"].as_str().map(thalweg_client::message_id));
    let records = fields.iter().map(|(key, value)| ProducerRecord {
        headers: &headers,
        key: key.as_deref(),
        value: value.as_deref(),
        ..ProducerRecord::new(topic)
    });
    let records = Vec::from_iter(records);
    let delay = delay_of(write);
    let (id, expected) = (write["delay_id"].as_str(), write["expected_offset"].as_i64().map(Offset));
    let mut delivery = match (delay, expected, transaction) {
        _ if (delay.is_some() && expected.is_some()) || (delay.is_none() && id.is_some()) => {
            return Err(Failure(json!({"retriable": false, "message": "the SDK's types do not allow this"})));
        }
        (Some(delay), ..) => {
            let delay = id.map_or(delay, |id| delay.id(id));
            let delay = if write["replace"] == true { delay.replace() } else { delay };
            let stored = match transaction {
                Some(transaction) => transaction.send_delayed(records[0], delay).await?,
                None => producer.send_delayed(records[0], delay).await?,
            };
            return Ok(Box::pin(async {
                Ok(stored
                    .await
                    .map(|at| json!({"partition": at.partition.get(), "offset": -1, "delay_id": at.id}))?)
            }));
        }
        (None, Some(expected), Some(transaction)) => transaction.send_conditional(records, expected).await?,
        (None, Some(expected), None) => producer.send_conditional(records, expected).await?,
        (None, None, Some(transaction)) => transaction.send(records[0]).await?,
        (None, None, None) => producer.send(records[0]).await?,
    };
    Ok(Box::pin(async move {
        let at = (&mut delivery).await.map_err(|error| {
            let (end, Failure(mut failure)) = (error.end_offset(), error.into());
            failure["end_offset"] = json!(end.map(Offset::get));
            Failure(failure)
        })?;
        Ok(
            json!({"partition": at.partition.get(), "offset": at.offset.get(), "repeat": delivery.is_repeat()}),
        )
    }))
}

/// Registers for SIGTERM at once.
fn terminated() -> impl Future<Output = Option<()>> {
    let mut signals = signal(SignalKind::terminate()).expect("signals can be watched");
    async move { signals.recv().await }
}

impl Driver {
    fn text(&self, name: &str) -> &str {
        self.job[name].as_str().unwrap_or_default()
    }

    fn time(&self, name: &str) -> Option<Duration> {
        self.job[name].as_u64().map(Duration::from_millis)
    }

    async fn produce(&self) -> Result<(), Failure> {
        let mut config = ProducerConfig::default();
        config.buffer_memory =
            self.job["buffer_bytes"].as_u64().map_or(config.buffer_memory, |bytes| bytes as usize);
        if let Some(timeout) = self.time("delivery_timeout_ms") {
            (config.delivery_timeout, config.request_timeout) = (timeout, timeout / 2);
        }
        let (producer, mut reports) = (self.client.producer(config).await?, JoinSet::new());
        let decode = |text: &Value| text.as_str().map(|text| BASE64_STANDARD.decode(text).expect("base64"));
        let next_line = || tokio::task::block_in_place(|| std::io::stdin().lines().next());
        for (number, line) in std::iter::from_fn(next_line).enumerate() {
            let given: Value = serde_json::from_str(&line.expect("a line")).expect("a message in JSON");
            let pairs = header_pairs(&given);
            let headers = borrowed(&pairs);
            let (key, value) = (decode(&given["key"]), decode(&given["value"]));
            let record = ProducerRecord {
                key: key.as_deref(),
                value: value.as_deref(),
                headers: &headers,
                timestamp: given["timestamp_ms"].as_i64().map(Timestamp),
                ..ProducerRecord::new(self.text("topic"))
            };
            let delivery = producer.send(record).await;
            if self.job["bulk"] == true {
                delivery?;
                emit("accepted", json!({}));
                continue;
            }
            reports.spawn(async move {
                let (event, mut fields) = match async { Ok::<_, Failure>(delivery?.await?) }.await {
                    Ok(at) => {
                        ("written", json!({"partition": at.partition.get(), "offset": at.offset.get()}))
                    }
                    Err(Failure(failure)) => ("failed", failure),
                };
                fields["number"] = number.into();
                emit(event, fields);
            });
        }
        reports.join_all().await;
        Ok(producer.flush().await?)
    }

    /// Runs the commands on standard input.
    async fn commands(&self) -> Result<(), Failure> {
        let topic = self.text("topic");
        let mut config = ProducerConfig::default();
        config.linger = self.time("linger_ms").unwrap_or(config.linger);
        let producer = self.client.producer(config).await?;
        let mut transactional = None;
        while let Some(line) = tokio::task::block_in_place(|| std::io::stdin().lines().next()) {
            let command: Value = serde_json::from_str(&line.expect("a line")).expect("a command in JSON");
            let answer =
                match (command["command"].as_str().expect("a command"), command["transaction"].as_str()) {
                    ("write", None) => write_all(&producer, None, topic, &command).await,
                    ("write", Some(end)) => {
                        if transactional.is_none() {
                            transactional =
                                Some(self.client.transactional_producer(self.text("group")).await?);
                        }
                        let mut transaction =
                            transactional.as_mut().expect("it was just made").begin().await?;
                        let answer = write_all(&producer, Some(&transaction), topic, &command).await;
                        let has_failed = answer["results"]
                            .as_array()
                            .into_iter()
                            .flatten()
                            .any(|one| one["message"].is_string());
                        if end == "commit" && !has_failed {
                            transaction.commit().await?
                        } else {
                            transaction.abort().await?
                        }
                        answer
                    }
                    (name, _) => {
                        for write in command["writes"].as_array().into_iter().flatten() {
                            drop(send(&producer, None, topic, write).await?);
                        }
                        self.administer(name, &command).await?
                    }
                };
            emit("answer", answer);
        }
        Ok(())
    }

    async fn work(&self) -> Result<(), Failure> {
        let mut config = WorkerConfig::new(self.text("group"), [self.text("topic")]);
        config.concurrency =
            self.job["concurrency"].as_u64().map_or(config.concurrency, |count| count as usize);
        config.lock = self.time("lock_ms");
        let signal = terminated();
        let stop = async move {
            signal.await;
            emit("stopping", json!({}));
        };
        let worker = self.client.worker(config);
        Ok(worker.run_until(stop, handle_job).await?)
    }

    async fn queue_administration(&self) -> Result<(), Failure> {
        let (group, admin) = (self.text("group"), self.client.admin());
        let (limit, pause) = ("share.delivery.count.limit", "share.retry.backoff.ms");
        admin.configure_queue(group, [(limit, "7")], &[pause.to_owned()]).await?;
        let queue = admin.describe_queue(group).await?;
        let mut settings = json!({});
        for one in queue.settings.iter().filter(|one| one.name == limit || one.name == pause) {
            settings[one.name.as_str()] = one.value.as_str().into();
        }
        let all = proto::RetryDeadRecordsRequest { group_id: group.to_owned(), ..Default::default() };
        let retried = admin.retry_dead_records(&all).await?;
        emit("queue", json!({"settings": settings, "dead": queue.partitions[0].dead, "retried": retried}));
        Ok(())
    }

    async fn transactions(&self) -> Result<(), Failure> {
        let mut producer = self.client.transactional_producer(self.text("group")).await?;
        for value in ["aborted", "committed"] {
            let mut transaction = producer.begin().await?;
            transaction.send(Record::new(self.text("topic")).value(value)).await?.await?;
            if value == "aborted" { transaction.abort().await? } else { transaction.commit().await? }
        }
        Ok(())
    }

    async fn read(&self) -> Result<(), Failure> {
        let (topic, isolation, admin) = (self.text("topic"), Isolation::default(), self.client.admin());
        let at_offset = self.job["offset"].as_i64().map(|offset| Start::Offset(Offset(offset)));
        let at_time = self.job["time_ms"].as_i64().map(|ms| Start::Timestamp(Timestamp(ms)));
        for partition in self.client.metadata(topic).await?.partitions.iter().map(|one| one.partition) {
            let end = admin.offset_with(topic, partition, Start::Latest, isolation).await?;
            let mut reader = self.client.reader(ReaderConfig::default()).await?;
            reader.assign(topic, partition, at_offset.or(at_time).unwrap_or(Start::Earliest)).await?;
            while reader.position(topic, partition).is_some_and(|position| position < end) {
                // The position also moves without records, at the end of a transaction.
                let Ok(chunk) = tokio::time::timeout(Duration::from_millis(200), reader.next()).await else {
                    continue;
                };
                let (chunk, mut scratch) = (chunk?, Vec::new());
                let mut records = chunk.records(&mut scratch);
                while let Some(record) = records.next_record() {
                    let record = record.expect("the record is intact");
                    let position = (partition, record.offset, record.timestamp);
                    emit("record", describe(position, (record.key, record.value), record.headers.iter()));
                }
            }
        }
        Ok(())
    }

    async fn read_with_filter(&self) -> Result<(), Failure> {
        let (topic, filter, admin) = (self.text("topic"), self.text("filter"), self.client.admin());
        for partition in self.client.metadata(topic).await?.partitions.iter().map(|one| one.partition) {
            let end = admin.offset_with(topic, partition, Start::Latest, Isolation::default()).await?;
            let mut reader = self.client.filtered_reader(topic, partition, Start::Earliest, filter).await?;
            while reader.position() < end {
                for record in reader.poll().await? {
                    let position = (partition, Offset(record.offset), Timestamp(record.timestamp_ms()));
                    let data = (record.key.as_deref(), record.value.as_deref());
                    emit("record", describe(position, data, record.stored_headers()));
                }
            }
        }
        Ok(())
    }

    async fn topics(&self) -> Result<(), Failure> {
        let (name, admin) = (self.text("topic"), self.client.admin());
        admin.create_topic(NewTopic::new(name).partitions(3).config("retention.ms", "3600000")).await?;
        let second = admin.create_topic(NewTopic::new(name)).await.err().and_then(|error| error.code());
        let topic = admin.describe_topics(&[name.to_owned()]).await?.remove(0);
        let is_listed = admin.list_topics().await?.iter().any(|listed| listed.name == name);
        let fields = json!({
            "partitions": topic.partitions.len(), "retention": topic.configs["retention.ms"], "listed": is_listed,
            "second_creation": second.map(|code| code.to_string()),
        });
        emit("topics", fields);
        Ok(admin.delete_topic(name).await?)
    }
}
