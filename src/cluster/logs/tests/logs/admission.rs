//! Every route of a write passes the same checks.
//!
//! The hooks for transactions and delays fail with `UNSUPPORTED`, so that error shows that a write has
//! reached them.

use futures_util::{StreamExt, stream};
use std::sync::Arc;
use thalweg_cluster_logs::caller::{Access, Caller};
use thalweg_cluster_logs::hooks::{RecordValidator, WriteHooks};
use thalweg_cluster_logs::logs::{AppendRequest, NewRecords, PartitionRef};
use thalweg_cluster_logs::{CallFuture, ClusterLogs, Logs};
use thalweg_memory_logs::{
    MemoryBroker, batch, client, client_denied, no_hooks, records, transactional_batch,
};
use thalweg_partition::append::Acks;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::v1::produce_stream_ack::Outcome;
use thalweg_proto::v1::produce_stream_response::Event;
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::batch::for_one_queue;
use thalweg_types::internal_topics::INTERNAL_TOPICS;
use thalweg_types::transaction::{BatchToWrite, TransactionalWrite};
use thalweg_types::{ErrorCode, Offset, PartitionId, ProducerId};

const TOPIC: &str = "orders";
const STRICT_TOPIC: &str = "strict";

/// Refuses all records of [`STRICT_TOPIC`], and accepts all others.
struct Validator;

impl RecordValidator for Validator {
    fn is_required(&self, _: &str) -> bool {
        true
    }

    fn validate<'a>(&'a self, _: &'a Access, topic: &'a str, _: &'a Payload) -> CallFuture<'a, ()> {
        Box::pin(async move {
            if topic == STRICT_TOPIC {
                return Err(ApiError::new(ErrorCode::InvalidRecord, "the record has no schema"));
            }
            Ok(())
        })
    }
}

#[derive(Debug, Clone, Copy)]
enum Call {
    Unary,
    /// A unary call of another broker.
    Forwarded,
    Stream(v1::Routing),
    Kafka,
    /// `Logs::append`.
    Feature,
}

#[derive(Debug, Clone, Copy)]
enum Content {
    Plain,
    Batch,
    Transactional,
    Delayed,
    /// A batch of redriven jobs.
    ForOneQueue,
}

#[derive(Debug, Clone, Copy)]
struct Route {
    call: Call,
    content: Content,
}

fn routes() -> Vec<Route> {
    use Content::{Batch, Delayed, Plain, Transactional};
    let mut routes = Vec::new();
    let mut add = |call: Call, contents: &[Content]| {
        routes.extend(contents.iter().map(|&content| Route { call, content }));
    };
    for call in [Call::Unary, Call::Stream(v1::Routing::AnyBroker), Call::Stream(v1::Routing::LeaderOnly)] {
        add(call, &[Plain, Batch, Transactional, Delayed]);
    }
    add(Call::Forwarded, &[Plain, Batch, Transactional]);
    add(Call::Kafka, &[Batch, Transactional]);
    add(Call::Feature, &[Plain, Batch]);
    routes
}

/// Writes one record to a new topic. Returns the result and the end of the log.
async fn write(route: Route, caller: Caller, topic: &str) -> (Result<(), ErrorCode>, Offset) {
    let broker = MemoryBroker::start().await;
    broker.create_topic(topic, 1, &[]);
    let logs = broker.logs(WriteHooks { validator: Arc::new(Validator), ..no_hooks() });
    let request = request(topic, route.content);
    let result = match route.call {
        Call::Unary => logs.produce(&caller, request).await.map(drop),
        Call::Forwarded => logs.produce(&Caller::server(None, None, None), request).await.map(drop),
        Call::Stream(routing) => {
            write_in_stream(&logs, caller, v1::ProduceRequest { routing: routing.into(), ..request }).await
        }
        Call::Kafka => write_as_kafka_client(&logs, &caller, request).await,
        Call::Feature => write_as_feature(&logs, request).await,
    };
    let partition = broker.local().engine.led_here(topic, 0).unwrap();
    (result.map_err(|error| error.code), partition.log().log_end_offset())
}

fn request(topic: &str, content: Content) -> v1::ProduceRequest {
    let mut request = v1::ProduceRequest {
        topic: topic.to_owned(),
        partition: Some(0),
        payload: Some(Payload::Records(v1::RecordSet { records: records(&["a"]) })),
        ..Default::default()
    };
    match content {
        Content::Plain => {}
        Content::Batch => request.payload = Some(Payload::RecordBatch(batch(&["a"]))),
        Content::ForOneQueue => request.payload = Some(Payload::RecordBatch(for_one_queue(&batch(&["a"])))),
        Content::Transactional => {
            request.payload = Some(Payload::RecordBatch(transactional_batch(ProducerId(7), &["a"])));
            request.transactional_id = "payments".to_owned();
        }
        Content::Delayed => {
            request.delay =
                Some(v1::Delay { due: Some(v1::delay::Due::AfterMs(1_000)), ..Default::default() });
        }
    }
    request
}

async fn write_in_stream(
    logs: &Arc<ClusterLogs>,
    caller: Caller,
    request: v1::ProduceRequest,
) -> Result<(), ApiError> {
    let request = v1::ProduceStreamRequest { produce: Some(request), ..Default::default() };
    // The first message only opens the stream.
    let mut responses = logs.produce_stream(caller, stream::iter([Ok(request)]).boxed()).skip(1);
    let Some(Event::Ack(ack)) = responses.next().await.unwrap().unwrap().event else {
        panic!("the second message is not an ack");
    };
    match ack.outcome.unwrap() {
        Outcome::Response(_) => Ok(()),
        Outcome::Error(error) => Err(ApiError::from_proto(&error)),
    }
}

async fn write_as_kafka_client(
    logs: &ClusterLogs,
    caller: &Caller,
    request: v1::ProduceRequest,
) -> Result<(), ApiError> {
    let Some(Payload::RecordBatch(bytes)) = request.payload else {
        panic!("Kafka's clients send only batches");
    };
    let batches = vec![BatchToWrite {
        topic: &request.topic,
        topic_id: &[],
        partition: 0,
        bytes,
        may_start_anywhere: false,
    }];
    let mut results = match request.transactional_id.as_str() {
        "" => logs.append_batches(caller, batches, Acks::All).await,
        id => {
            logs.append_in_transaction(caller, TransactionalWrite { id, only_verifies: false, batches }).await
        }
    };
    results.remove(0).map(drop)
}

async fn write_as_feature(logs: &ClusterLogs, request: v1::ProduceRequest) -> Result<(), ApiError> {
    let records = match request.payload.unwrap() {
        Payload::Records(set) => NewRecords::Plain(set.records),
        Payload::RecordBatch(batch) => NewRecords::Batch(batch),
    };
    let partition = PartitionRef::named(request.topic, PartitionId(0));
    logs.append(AppendRequest { partition, records, deadline: None }).await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_valid_write_reaches_the_log_or_its_hook() {
    for route in routes() {
        let expected = match route.content {
            Content::Plain | Content::Batch | Content::ForOneQueue => (Ok(()), Offset(1)),
            Content::Transactional | Content::Delayed => (Err(ErrorCode::Unsupported), Offset(0)),
        };
        assert_eq!(write(route, client(), TOPIC).await, expected, "{route:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_brokers_write_a_batch_for_one_queue() {
    for Route { call, .. } in routes().into_iter().filter(|route| matches!(route.content, Content::Batch)) {
        let expected = match call {
            Call::Feature | Call::Forwarded => (Ok(()), Offset(1)),
            Call::Unary | Call::Stream(_) | Call::Kafka => (Err(ErrorCode::InvalidRequest), Offset(0)),
        };
        let route = Route { call, content: Content::ForOneQueue };
        assert_eq!(write(route, client(), TOPIC).await, expected, "{route:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_route_validates_its_records() {
    for route in routes() {
        let written = write(route, client(), STRICT_TOPIC).await;
        assert_eq!(written, (Err(ErrorCode::InvalidRecord), Offset(0)), "{route:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_route_reaches_an_internal_topic() {
    for topic in INTERNAL_TOPICS.map(|topic| topic.name) {
        for route in routes() {
            let written = write(route, client(), topic).await;
            assert_eq!(written, (Err(ErrorCode::PolicyViolation), Offset(0)), "{route:?} to {topic}");
        }
    }
}

/// The broker checks the permissions for the other calls before it makes them.
#[tokio::test(start_paused = true)]
async fn streams_and_kafka_requests_check_the_permission_to_write() {
    for route in routes().into_iter().filter(|route| matches!(route.call, Call::Stream(_) | Call::Kafka)) {
        let caller = client_denied(Operation::Write, Resource::topic(TOPIC));
        let written = write(route, caller, TOPIC).await;
        assert_eq!(written, (Err(ErrorCode::PermissionDenied), Offset(0)), "{route:?}");
    }
}
