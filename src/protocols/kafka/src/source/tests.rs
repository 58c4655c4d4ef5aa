use super::*;
use kafka_wire::api_versions_response::ApiVersion as ServedApi;
use kafka_wire::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as QueueGroup,
    DescribeShareGroupOffsetsResponsePartition as QueuePartition,
    DescribeShareGroupOffsetsResponseTopic as QueueTopic,
};
use kafka_wire::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_wire::{ApiVersionsResponse, DescribeShareGroupOffsetsResponse, MetadataRequest, MetadataResponse};
use kafka_wire_core::KafkaEncode;
use std::time::Duration;
use thalweg_types::{LeaderEpoch, Offset, PartitionId, TopicId};

fn response(change: impl FnOnce(&mut MetadataResponse)) -> Bytes {
    let partition =
        |partition_index| message!(MetadataResponsePartition { partition_index, leader_epoch: 4 });
    let mut response = message!(MetadataResponse {
        cluster_id: Some("source".into()),
        brokers: vec![message!(MetadataResponseBroker { node_id: 1, host: "::1".into(), port: 9092 })],
        topics: vec![message!(MetadataResponseTopic {
            name: Some("orders".into()),
            partitions: vec![partition(1), partition(0)],
        })],
    });
    change(&mut response);
    encoded(&response, 12, 5)
}

/// The header has the correlation id 0. With 5 bytes, it also has an empty list of tagged fields.
fn encoded(response: &impl KafkaEncode, version: i16, header_bytes: usize) -> Bytes {
    let mut bytes = BytesMut::zeroed(header_bytes);
    response.encode_into(&mut bytes, ApiVersion::new(version)).unwrap();
    bytes.freeze()
}

#[test]
fn thalweg_serves_every_request() {
    let at = Position {
        topic: "orders",
        topic_id: TopicId([7; 16]),
        partition: PartitionId(0),
        leader_epoch: LeaderEpoch(3),
    };
    let frames = [
        api_versions().encode(1),
        handshake("PLAIN").encode(1),
        authenticate(Bytes::from("x")).encode(1),
        metadata(Some(&["orders"])).encode(1),
        describe_configs(&["orders"], &["retention.ms"]).encode(1),
        set_configs("retention.ms", &[("orders", "1".to_owned())], false).encode(1),
        describe_acls().encode(1),
        fetch(&[(at, Offset(5))], 100, Duration::ZERO).encode(1),
        list_offsets(&[at], Bound::StableEnd).encode(1),
        epoch_ends(&[(at, LeaderEpoch(2))]).encode(1),
        list_groups().encode(1),
        group_offsets(&["billing"], true).encode(1),
        queue_offsets(&["jobs"]).encode(1),
    ];
    for frame in frames {
        crate::check_request(frame.unwrap()).unwrap();
    }
}

#[test]
fn asking_for_metadata_creates_no_topic() {
    let (header, body) = crate::frame::Header::decode(metadata(Some(&["new"])).encode(1).unwrap()).unwrap();
    let request: MetadataRequest = crate::apis::decode(&header, body).unwrap();
    assert!(!request.allow_auto_topic_creation);
}

#[test]
fn metadata_is_checked_before_it_is_used() {
    let request = metadata(None);
    let found = request.decode(0, response(|_| {})).unwrap();
    assert_eq!(found.brokers[&1], "[::1]:9092");
    assert_eq!(found.topics["orders"].as_ref().unwrap().partitions.len(), 2);

    let faults: [fn(&mut MetadataResponse); 6] = [
        |response| response.cluster_id = None,
        |response| response.cluster_id = Some("a\nb".into()),
        |response| response.brokers[0].port = 70_000,
        |response| response.brokers[0].host = "user@host/path".into(),
        |response| response.topics[0].partitions[0].partition_index = i32::MAX,
        |response| response.topics[0].partitions.clear(),
    ];
    for (index, fault) in faults.into_iter().enumerate() {
        assert!(request.decode(0, response(fault)).is_err(), "fault {index}");
    }
    assert!(request.decode(1, response(|_| {})).is_err(), "another correlation id");
}

#[test]
fn a_response_that_is_cut_or_too_large_is_refused() {
    let (request, whole) = (metadata(None), response(|_| {}));
    assert!(check_response(&whole) >= 1);
    for len in 0..whole.len() {
        assert!(request.decode(0, whole.slice(..len)).is_err(), "{len} bytes");
    }
    assert_eq!(request.response_len(100_i32.to_be_bytes()), Ok(100));
    for prefix in [(-1_i32).to_be_bytes(), i32::MAX.to_be_bytes(), *b"HTTP", [0x15, 3, 3, 0]] {
        assert!(request.response_len(prefix).is_err(), "{prefix:?}");
    }
}

#[test]
fn only_a_source_that_tells_the_lag_of_a_queue_can_say_that_it_is_drained() {
    let request = queue_offsets(&["jobs"]);
    let is_drained = |max_version, lag| {
        let api = message!(ServedApi { api_key: request.key, min_version: 0, max_version });
        let served = encoded(&message!(ApiVersionsResponse { api_keys: vec![api] }), 0, 4);
        let request = api_versions().decode(0, served).unwrap().served(&request).unwrap();
        assert_eq!(request.version, max_version);
        let partitions = vec![message!(QueuePartition { start_offset: 5, lag })];
        let topics = vec![message!(QueueTopic { topic_name: "t".into(), partitions })];
        let groups = vec![message!(QueueGroup { group_id: "jobs".into(), topics })];
        let response = encoded(&message!(DescribeShareGroupOffsetsResponse { groups }), max_version, 5);
        request.decode(0, response).unwrap()["jobs"].as_ref().unwrap()[0].is_drained
    };
    assert!(is_drained(1, 0));
    assert!(!is_drained(1, 3) && !is_drained(1, -1) && !is_drained(0, -1));
}
