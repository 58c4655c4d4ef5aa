//! A caller that checks only the status of a call learns of failed items, and can pass on the ids that it gets.

use crate::harness::{Api, Cluster, Dev, Setup, fetch_request, refused, within};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::Any;
use thalweg_proto::ApiError;
use thalweg_proto::error::{ITEM_ERRORS_HEADER, ITEM_ERRORS_IN_RESPONSE, MAYBE_WRITTEN_TRAILER};
use thalweg_proto::v1::{
    self, produce_request::Payload, produce_stream_ack::Outcome, produce_stream_response::Event,
};
use thalweg_types::partitioner::partition_for_key;
use thalweg_types::{ErrorCode, TopicId};
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Status};

const SMALL: usize = 5;
const TOO_LARGE: usize = 5_000;

/// A write to the topic `t` with a record of each size. Their keys select the partitions 0 and 1.
fn write(sizes: [usize; 2]) -> v1::ProduceRequest {
    let record = |(size, partition): (usize, i32)| {
        let key = (0..=u8::MAX).find(|key| partition_for_key(&[*key], 2).get() == partition).unwrap();
        v1::Record { key: Some(vec![key].into()), value: Some(vec![b'x'; size].into()), ..Default::default() }
    };
    let records = v1::RecordSet { records: sizes.into_iter().zip(0..).map(record).collect() };
    v1::ProduceRequest { topic: "t".into(), payload: Some(Payload::Records(records)), ..Default::default() }
}

fn with_header<T>(message: T, value: &str) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(ITEM_ERRORS_HEADER, value.parse().unwrap());
    request
}

fn values<'a>(metadata: &'a MetadataMap, name: &'static str) -> Vec<&'a str> {
    metadata.get_all(name).iter().map(|value| value.to_str().unwrap()).collect()
}

/// The message of `thalweg.v1` with this name in the details of a status.
fn detail<T: Message + Default>(status: &Status, name: &str) -> T {
    let details = tonic_types::pb::Status::decode(status.details()).unwrap().details;
    let is_wanted = |detail: &&Any| detail.type_url == format!("type.googleapis.com/thalweg.v1.{name}");
    T::decode(&details.iter().find(is_wanted).unwrap().value[..]).unwrap()
}

/// The code and the bitmap of each entry of the status's `FailedItems`.
fn failed_items(status: &Status) -> Vec<(ErrorCode, Vec<u8>)> {
    let failures = detail::<v1::FailedItems>(status, "FailedItems").failures.into_iter();
    failures.map(|one| (ApiError::from_proto(&one.error.unwrap()).code, one.items.to_vec())).collect()
}

/// The acknowledgement of a write on a stream.
async fn ack_on_stream(api: &Api, request: v1::ProduceRequest, header: Option<&str>) -> v1::ProduceStreamAck {
    let requests =
        tokio_stream::once(v1::ProduceStreamRequest { produce: Some(request), ..Default::default() });
    let call = match header {
        Some(value) => with_header(requests, value),
        None => Request::new(requests),
    };
    let mut answers = api.producer.clone().produce_stream(call).await.unwrap().into_inner();
    loop {
        if let Some(Event::Ack(ack)) = within("an ack", answers.message()).await.unwrap().unwrap().event {
            return ack;
        }
    }
}

fn error_of(ack: &v1::ProduceStreamAck) -> Option<ApiError> {
    match ack.outcome.as_ref().unwrap() {
        Outcome::Response(_) => None,
        Outcome::Error(error) => Some(ApiError::from_proto(error)),
    }
}

fn offsets(response: &v1::ProduceResponse) -> Vec<i64> {
    response.positions.iter().map(|position| position.offset).collect()
}

async fn check_write_without_success(api: &Api) {
    let error =
        refused(api.produce(write([TOO_LARGE; 2])).await, Code::InvalidArgument, ErrorCode::MessageTooLarge);
    assert!(!error.is_after_written(), "{error}");
    assert_eq!(error_of(&ack_on_stream(api, write([TOO_LARGE; 2]), None).await), Some(error));
    assert_eq!(api.end_offset("t", 0).await, 0);
}

async fn check_partial_write(api: &Api) {
    let mut producer = api.producer.clone();
    let partial = write([SMALL, TOO_LARGE]);
    let status = producer.produce(partial.clone()).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
    assert_eq!(values(status.metadata(), MAYBE_WRITTEN_TRAILER), ["true"]);
    assert_eq!(failed_items(&status), [(ErrorCode::MessageTooLarge, vec![0b10])]);
    assert_eq!(offsets(&detail(&status, "ProduceResponse")), [0, -1]);

    let ack = ack_on_stream(api, partial.clone(), None).await;
    assert_eq!(error_of(&ack), ApiError::from_status(&status));
    assert_eq!(offsets(&ack.partial_response.unwrap()), [1, -1]);

    let answer = producer.produce(with_header(partial.clone(), ITEM_ERRORS_IN_RESPONSE)).await.unwrap();
    assert_eq!(offsets(answer.get_ref()), [2, -1]);
    assert_eq!(error_of(&ack_on_stream(api, partial, Some(ITEM_ERRORS_IN_RESPONSE)).await), None);
    assert_eq!(api.end_offset("t", 0).await, 4, "each call has written its small record once");

    producer.produce(write([SMALL; 2])).await.unwrap();
    assert_eq!(api.end_offset("t", 1).await, 1);
}

async fn check_other_items(api: &Api) {
    let mut admin = api.admin.clone();
    let create = |names: [&str; 3]| v1::CreateTopicsRequest {
        topics: names.map(|name| v1::NewTopic { name: name.into(), ..Default::default() }).into(),
        validate_only: false,
    };
    let misspelled = admin.create_topics(with_header(create(["a", "b", "c"]), "yes")).await;
    refused(misspelled, Code::InvalidArgument, ErrorCode::InvalidRequest);

    let status = admin.create_topics(create(["b\u{e4}d\n", "new", "t"])).await.unwrap_err();
    assert!(status.message().contains(" and 1 more failed: "), "{status}");
    let expected = [(ErrorCode::TopicAlreadyExists, vec![0b100]), (ErrorCode::InvalidTopicName, vec![0b1])];
    assert_eq!(failed_items(&status), expected);
    assert!(detail::<v1::CreateTopicsResponse>(&status, "CreateTopicsResponse").results[1].topic.is_some());
    admin.describe_topics(v1::DescribeTopicsRequest { names: vec!["new".into(), "t".into()] }).await.unwrap();

    let answer =
        admin.create_topics(with_header(create(["new", "other", "t"]), ITEM_ERRORS_IN_RESPONSE)).await;
    let results = answer.unwrap().into_inner().results;
    assert!(results.iter().map(|result| result.error.is_some()).eq([true, false, true]));
}

async fn check_index_of_record_without_key(api: &Api) {
    api.create_topic("compacted", 2, &[("cleanup.policy", "compact")]).await;
    let mut request = v1::ProduceRequest { topic: "compacted".into(), ..write([SMALL; 2]) };
    if let Some(Payload::Records(set)) = &mut request.payload {
        set.records.push(v1::Record::default());
    }
    let error = refused(api.produce(request).await, Code::InvalidArgument, ErrorCode::InvalidRequest);
    assert_eq!(error.record().map(|(index, _)| index), Some(2), "{error}");
}

/// The calls for a group's offsets refuse the id of another topic beside a name.
async fn check_id_of_another_topic(api: &Api) {
    let mut groups = api.groups.clone();
    let group_id = || "g".to_owned();
    let topics =
        || vec![v1::TopicPartitions { topic: "t".into(), topic_id: vec![7; 16].into(), partitions: vec![0] }];
    let to = Some(v1::reset_offsets_request::To::Offset(0));
    let reset = v1::ResetOffsetsRequest { group_id: group_id(), topics: topics(), to, ..Default::default() };
    refused(groups.reset_offsets(reset).await, Code::NotFound, ErrorCode::UnknownTopic);
    let fetch = v1::FetchOffsetsRequest { group_id: group_id(), topics: topics(), ..Default::default() };
    refused(groups.fetch_offsets(fetch).await, Code::NotFound, ErrorCode::UnknownTopic);
    let delete = v1::DeleteOffsetsRequest { group_id: group_id(), topics: topics() };
    refused(groups.delete_offsets(delete).await, Code::NotFound, ErrorCode::UnknownTopic);
}

async fn check_topic_ids(api: &Api) {
    let mut admin = api.admin.clone();
    let described = admin.describe_topics(v1::DescribeTopicsRequest { names: vec!["t".into()] }).await;
    let digits = described.unwrap().into_inner().results.remove(0).topic.unwrap().topic_id;
    let id: TopicId = digits.parse().unwrap();
    let write_to = |form: &[u8]| v1::ProduceRequest { topic_id: form.to_vec().into(), ..write([SMALL; 2]) };
    for form in [id.0.to_vec(), STANDARD.decode(&digits).unwrap(), digits.into_bytes()] {
        api.produce(write_to(&form)).await.unwrap();
        assert_eq!(error_of(&ack_on_stream(api, write_to(&form), None).await), None);
        let mut fetch = fetch_request("t", 0, 0);
        fetch.partitions[0].topic_id = form.into();
        api.consumer.clone().fetch(fetch).await.unwrap();
    }
    refused(api.produce(write_to(&[b'7'; 32])).await, Code::NotFound, ErrorCode::UnknownTopic);

    admin
        .delete_topics(v1::DeleteTopicsRequest { names: vec!["t".into()], ..Default::default() })
        .await
        .unwrap();
    let purge = v1::PurgeDeletedTopicRequest { name: "t".into(), topic_id: STANDARD.encode(id.0) };
    assert_eq!(admin.purge_deleted_topic(purge).await.unwrap().into_inner().topic_ids, [id.to_string()]);
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_items_give_a_status_with_each_result() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic("t", 2, &[("max.message.bytes", "2000")]).await;
    check_write_without_success(&api).await;
    check_partial_write(&api).await;
    check_other_items(&api).await;
    check_index_of_record_without_key(&api).await;
    check_id_of_another_topic(&api).await;
    check_topic_ids(&api).await;
}

#[test]
#[ignore = "slow"]
fn forwarded_writes_have_the_same_statuses() {
    let mut cluster = Cluster::start_with(Setup { controllers: 1, brokers: 2, ..Setup::default() });
    let create = "topic create t --partitions 2 --replication-factor 1 --config max.message.bytes=2000";
    cluster.cli(&Vec::from_iter(create.split(' '))).run().ok();
    let partitions = cluster.await_in_sync("t");
    assert_ne!(partitions[0].leader, partitions[1].leader);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let api = runtime.block_on(cluster.api(partitions[0].leader));
    runtime.block_on(check_write_without_success(&api));
    runtime.block_on(check_partial_write(&api));

    // The error of the partition without a leader would say that a retry is safe.
    cluster.broker(partitions[1].leader).kill();
    let request = v1::ProduceRequest { timeout_ms: 1_000, ..write([SMALL; 2]) };
    let status = runtime.block_on(api.produce(request)).unwrap_err();
    assert_eq!(values(status.metadata(), MAYBE_WRITTEN_TRAILER), ["true"], "{status:?}");
}
