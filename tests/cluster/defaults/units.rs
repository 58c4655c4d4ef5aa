//! Generated stubs cannot pass a time in the wrong unit, or a delay without one.

use crate::harness::{Api, Dev, refused};
use thalweg_proto::v1;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::v1::group_service_client::GroupServiceClient;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::v1::reset_offsets_request::To;
use thalweg_types::ErrorCode;
use tonic::Code;

const SECONDS: i64 = 1_800_000_000;

fn write(record: v1::Record, partition: Option<i32>) -> v1::ProduceRequest {
    let payload = Some(Payload::Records(v1::RecordSet { records: vec![record] }));
    v1::ProduceRequest { topic: "t".into(), partition, payload, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_in_seconds_is_refused() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic("t", 1, &[]).await;
    for partition in [None, Some(0)] {
        let record = v1::Record { timestamp_ms: Some(SECONDS), ..Default::default() };
        let result = api.produce(write(record, partition)).await;
        let error = refused(result, Code::InvalidArgument, ErrorCode::InvalidTimestamp);
        assert!(error.message.contains("not seconds"), "{error}");
    }
    assert_eq!(api.end_offset("t", 0).await, 0);

    let mut consumer = ConsumerServiceClient::new(api.channel.clone());
    let position = v1::ListOffsetsPartition {
        spec: v1::OffsetSpec::Timestamp.into(),
        timestamp_ms: SECONDS,
        ..Default::default()
    };
    let partitions = vec![v1::ListOffsetsPartition { topic: "t".into(), ..position.clone() }];
    let list = v1::ListOffsetsRequest { partitions, ..Default::default() };
    let tail = v1::TailRequest {
        topic: "t".into(),
        start: v1::TailStart::Timestamp.into(),
        timestamp_ms: SECONDS,
        ..Default::default()
    };
    let to = Some(To::Position(position));
    let reset = v1::ResetOffsetsRequest { group_id: "g".into(), to, ..Default::default() };
    for result in [
        consumer.list_offsets(list).await.map(drop),
        consumer.tail(tail).await.map(drop),
        GroupServiceClient::new(api.channel.clone()).reset_offsets(reset).await.map(drop),
    ] {
        let error = refused(result, Code::InvalidArgument, ErrorCode::InvalidRequest);
        assert!(error.message.contains("not seconds"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delay_header_needs_a_unit() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic("t", 1, &[("delay.header.enable", "true")]).await;
    let headers = vec![v1::Header::new(b"thalweg-delay", Some("30".into()))];
    let result = api.produce(write(v1::Record { headers, ..Default::default() }, None)).await;
    let error = refused(result, Code::InvalidArgument, ErrorCode::InvalidRecord);
    assert!(error.message.contains("with a unit"), "{error}");
    assert_eq!(api.end_offset("t", 0).await, 0);
}
