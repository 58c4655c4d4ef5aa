//! Filters of groups, and of reads without a group.

use crate::harness::{Api, Dev, eventually, fetch_request, refused, repeated, within};
use crate::kafka::connect;
use kafka_wire::OffsetFetchRequest;
use kafka_wire::offset_fetch_request::OffsetFetchRequestTopic;
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::v1::subscribe_request::Command;
use thalweg_proto::v1::subscribe_response::Event;
use thalweg_proto::v1::{self, TailStart};
use thalweg_tests::kafka::{codes, commit_request, join_request};
use thalweg_tests::kafka_message as message;
use thalweg_types::ErrorCode;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

const INCONSISTENT_GROUP_PROTOCOL: i16 = 23;
const INVALID_REQUEST: i16 = 42;

#[tokio::test(flavor = "multi_thread")]
async fn members_and_readers_get_only_the_records_that_match() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    polls_skip_records_and_a_new_filter_applies_from_the_committed_offsets(&api).await;
    a_stream_commits_the_records_that_it_skips(&api).await;
    clients_that_get_whole_batches_are_refused(&dev, &api).await;
    a_record_that_cannot_be_decided_is_delivered(&dev, &api).await;
    a_field_that_no_schema_has_stops_readers_and_queues(&dev, &api).await;
    readers_of_single_keys_get_each_of_their_records_once(&api).await;
    a_fetch_moves_past_the_records_that_it_skips(&api).await;
    tombstones_pass_a_filter_on_values_only_in_a_compacted_topic(&api).await;
}

async fn tombstones_pass_a_filter_on_values_only_in_a_compacted_topic(api: &Api) {
    for (policy, offsets) in [("compact", vec![0]), ("delete", vec![])] {
        api.create_topic(policy, 1, &[("cleanup.policy", policy)]).await;
        write(api, policy, &["u1", "u2"]).await;
        configure(api, policy, "value.region=eu AND key=u1").await.unwrap();
        let member = join(api, options(policy)).await.unwrap();
        assert_eq!(poll_and_leave(api, policy, member, 2).await, offsets, "{policy}");
    }
}

async fn a_fetch_moves_past_the_records_that_it_skips(api: &Api) {
    api.create_topic("fetched", 1, &[]).await;
    write(api, "fetched", &["b", "a", "b"]).await;
    let mut request = v1::FetchRequest {
        partitions: vec![v1::FetchPartition { topic: "fetched".into(), ..Default::default() }],
        filter: "key=a".into(),
        ..Default::default()
    };
    let answer = repeated(async || api.consumer.clone().fetch(request.clone()).await).await.unwrap();
    let found = &answer.partitions[0];
    let Some(Data::Records(set)) = &found.data else { panic!("{answer:?}") };
    assert_eq!(Vec::from_iter(set.records.iter().map(|record| record.offset)), [1]);
    assert_eq!((found.next_offset, answer.is_filtered), (3, true));

    let mistaken = v1::FetchRequest { filter: "key=a OR b".into(), ..request.clone() };
    refused(api.consumer.clone().fetch(mistaken).await, Code::InvalidArgument, ErrorCode::InvalidRequest);

    request.set_format(v1::RecordFormat::Batches);
    refused(api.consumer.clone().fetch(request).await, Code::InvalidArgument, ErrorCode::InvalidRequest);
}

async fn polls_skip_records_and_a_new_filter_applies_from_the_committed_offsets(api: &Api) {
    api.create_topic("polled", 1, &[]).await;
    write(api, "polled", &[&["12000"][..], &["12E3"; 50], &["a", "12000", "b"]].concat()).await;
    let mistake = configure(api, "polled", "key=12000 or key=a").await;
    refused(mistake, Code::InvalidArgument, ErrorCode::InvalidRequest);
    assert_eq!(configure(api, "polled", "key=12000 OR key=a").await.unwrap().offsets, []);

    let member = join(api, options("polled")).await.unwrap();
    refused(configure(api, "polled", "key=b").await, Code::FailedPrecondition, ErrorCode::GroupNotEmpty);
    assert_eq!(poll_and_leave(api, "polled", member, 54).await, [0, 51, 52]);

    let changed = configure(api, "polled", "NOT key=a").await.unwrap();
    assert_eq!((changed.filter.as_str(), changed.offsets[0].offset), ("NOT key=a", 54));
    write(api, "polled", &["a", "b"]).await;
    let member = join(api, options("polled")).await.unwrap();
    assert_eq!(poll_and_leave(api, "polled", member, 56).await, [55]);
}

async fn a_stream_commits_the_records_that_it_skips(api: &Api) {
    api.create_topic("streamed", 1, &[]).await;
    configure(api, "streamed", "key=a").await.unwrap();
    write(api, "streamed", &["b", "a", "b"]).await;
    let (commands, outbound) = mpsc::channel(4);
    let options = v1::MemberOptions { auto_commit_interval_ms: Some(10), ..options("streamed") };
    let send = async |command, dealt_with| {
        commands.send(v1::SubscribeRequest { command: Some(command), dealt_with }).await.unwrap();
    };
    send(Command::Start(v1::SubscribeStart { options: Some(options), ..Default::default() }), None).await;
    // The skipped records must not use up this credit.
    send(Command::Credit(v1::FetchStreamCredit { bytes: 0, records: Some(2) }), None).await;
    let mut groups = api.groups.clone();
    let mut events = groups.subscribe(ReceiverStream::new(outbound)).await.unwrap().into_inner();
    let data = loop {
        let message = within("records", events.message()).await.unwrap().unwrap();
        if let Some(Event::Records(data)) = message.event {
            break data;
        }
    };
    assert_eq!(offsets_in(&data), [1]);
    send(Command::Alive(v1::SubscribeAlive {}), Some(1)).await;
    write(api, "streamed", &["b"; 100]).await;
    let request = v1::DescribeGroupsRequest { group_ids: vec!["streamed".into()] };
    let no_lag = async {
        loop {
            let described =
                repeated(async || api.groups.clone().describe_groups(request.clone()).await).await;
            let group = described.unwrap().groups.remove(0).group.unwrap();
            assert_eq!(group.filter, "key=a");
            if group.partitions[0].committed_offset == Some(103) {
                break;
            }
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    within("the commit of the skipped records", no_lag).await;
}

async fn clients_that_get_whole_batches_are_refused(dev: &Dev, api: &Api) {
    api.create_topic("batches", 1, &[]).await;
    write(api, "batches", &["a", "b"]).await;
    configure(api, "batches", "key=a").await.unwrap();
    let batches = v1::MemberOptions { format: v1::RecordFormat::Batches.into(), ..options("batches") };
    refused(join(api, batches).await, Code::InvalidArgument, ErrorCode::InvalidRequest);
    dev.cli(&["consume", "batches", "--group", "batches", "-n", "1"]).run().refused(&["has a filter"]);
    let mut kafka = connect(api).await;
    let joined = kafka.call(9, &join_request("batches", "")).await.unwrap();
    assert_eq!(joined.error_code, INCONSISTENT_GROUP_PROTOCOL);
    let commit = commit_request(("batches", "", -1), "batches", 0, 2);
    assert_eq!(codes(&kafka.call(9, &commit).await.unwrap()), [INVALID_REQUEST]);

    let named = message!(OffsetFetchRequestTopic { name: "batches".into(), partition_indexes: vec![0] });
    let of_java = (Some(vec![named.clone()]), true, INVALID_REQUEST);
    let of_kafka_python = (Some(vec![named]), false, INVALID_REQUEST);
    let of_monitor = (None, false, 0);
    let of_mirror = (None, true, 0);
    for (topics, is_stable, code) in [of_java, of_kafka_python, of_monitor, of_mirror] {
        let request = message!(OffsetFetchRequest {
            group_id: "batches".into(),
            topics: topics,
            require_stable: is_stable
        });
        assert_eq!(kafka.call(7, &request).await.unwrap().error_code, code, "{request:?}");
    }
}

async fn a_record_that_cannot_be_decided_is_delivered(dev: &Dev, api: &Api) {
    api.create_topic("typed", 1, &[]).await;
    let schema = r#"{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}"#;
    dev.cli(&["schema", "register", "typed-value", "-", "--format", "avro"]).input(schema).run().ok();
    dev.cli(&["produce", "typed", "--encode"]).input("{\"id\":7}\n{\"id\":8}\n").run().ok();
    let with_unknown_schema = "\0\0\0\0\x63?";
    let values = [with_unknown_schema, r#"{"id":7}"#, r#"{"id":8}"#, r#"{"id":{}}"#, r#"{"id":7,"kg":NaN}"#];
    api.produce_values("typed", 0, &values).await.unwrap();
    configure(api, "typed", "value.id=7").await.unwrap();
    let member = join(api, options("typed")).await.unwrap();
    assert_eq!(poll_and_leave(api, "typed", member, 7).await, [0, 2, 3, 5, 6]);
}

async fn a_field_that_no_schema_has_stops_readers_and_queues(dev: &Dev, api: &Api) {
    api.create_topic("orders", 1, &[]).await;
    let register = |fields: &str| {
        let schema = format!("syntax = \"proto3\"; message Order {{ {fields} }}");
        dev.cli(&["schema", "register", "orders-value", "-", "--format", "protobuf"])
            .input(schema)
            .run()
            .ok();
    };
    register("string order_id = 1;");
    dev.cli(&["produce", "orders", "--encode"]).input("{\"order_id\":\"a\"}\n").run().ok();
    let fetch = async |filter: &str| {
        let request = v1::FetchRequest { filter: filter.to_owned(), ..fetch_request("orders", 0, 0) };
        repeated(async || api.consumer.clone().fetch(request.clone()).await).await
    };
    for filter in ["value.orderId=a", "value.order_id=a AND value.is_urgent=true"] {
        let status = fetch(filter).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument);
        assert!(status.message().contains("no version of that schema has the field"), "{status:?}");
    }
    // Another topic can have the field, or records without a schema.
    for filter in ["value.order_id=b OR value.is_urgent=true", "value.is_urgent: AND value.is_urgent=true"] {
        assert_eq!(fetch(filter).await.unwrap().partitions[0].next_offset, 1);
    }

    let configure =
        |filter| dev.cli(&["queue", "configure", "packers", "--topic", "orders", "--filter", filter]);
    configure("value.orderId=a").run().ok();
    eventually("the queue names the field", || {
        let described = dev.cli(&["queue", "describe", "packers"]).run().text();
        described.contains("has the field in value.orderId=a").then_some(())
    });
    configure("value.order_id=a").run().ok();
    let worked = dev.cli(&["queue", "work", "packers", "orders", "-n", "1", "--decode"]).run().ok().text();
    assert_eq!(worked.trim(), r#"{"order_id":"a"}"#);

    register("string order_id = 1; bool is_urgent = 2;");
    let found = fetch("value.is_urgent=true").await.unwrap();
    assert_eq!(offsets_in(&found.partitions[0]), [0; 0], "older records just lack the field");
}

async fn readers_of_single_keys_get_each_of_their_records_once(api: &Api) {
    const KEYS: [&str; 3] = ["a", "b", "c"];
    const ROUNDS: i64 = 20;
    api.create_topic("tailed", 1, &[]).await;
    let open = async |key: &str| {
        let request = v1::TailRequest {
            topic: "tailed".into(),
            start: TailStart::Earliest.into(),
            filter: format!("key={key}"),
            ..Default::default()
        };
        within("Tail", api.consumer.clone().tail(request)).await.unwrap().into_inner()
    };
    // The readers reach the end of the topic at different times.
    let mut readers = Vec::new();
    for round in 0..ROUNDS {
        if round % 2 == 0 {
            let index = readers.len() % KEYS.len();
            readers.push((index as i64, open(KEYS[index]).await, Vec::new()));
        }
        write(api, "tailed", &KEYS).await;
        for (index, stream, offsets) in &mut readers {
            read_until(stream, 3 * round + *index, offsets).await;
        }
    }
    for (index, _, offsets) in readers {
        assert_eq!(offsets, Vec::from_iter((0..ROUNDS).map(|round| 3 * round + index)));
    }
}

/// Collects the offsets of a stream's records, until it has passed `offset`.
async fn read_until(stream: &mut Streaming<v1::TailResponse>, offset: i64, offsets: &mut Vec<i64>) {
    while offsets.last().is_none_or(|last| *last < offset) {
        let message = within("a record", stream.message()).await.unwrap().unwrap();
        assert!(message.next_offset.is_some(), "{message:?}");
        offsets.extend(message.records.iter().map(|record| record.offset));
    }
}

/// Writes one record for each key to partition 0.
async fn write(api: &Api, topic: &str, keys: &[&'static str]) {
    let record = |key: &&'static str| v1::Record { key: Some((*key).into()), ..Default::default() };
    let request = v1::ProduceRequest {
        topic: topic.to_owned(),
        partition: Some(0),
        payload: Some(Payload::Records(v1::RecordSet { records: keys.iter().map(record).collect() })),
        ..Default::default()
    };
    api.produce(request).await.unwrap();
}

async fn configure(api: &Api, group: &str, filter: &str) -> Result<v1::ConfigureGroupResponse, Status> {
    let request = v1::ConfigureGroupRequest { group_id: group.to_owned(), filter: Some(filter.to_owned()) };
    repeated(async || api.groups.clone().configure_group(request.clone()).await).await
}

/// The options of a member whose group and topic have the same name.
fn options(name: &str) -> v1::MemberOptions {
    v1::MemberOptions {
        group_id: name.to_owned(),
        member_id: "member".to_owned(),
        subscription: Some(v1::GroupSubscription { topics: vec![name.to_owned()], ..Default::default() }),
        ..Default::default()
    }
}

async fn join(api: &Api, options: v1::MemberOptions) -> Result<v1::JoinResponse, Status> {
    let request = v1::JoinRequest { options: Some(options) };
    repeated(async || api.groups.clone().join(request.clone()).await).await
}

/// Polls single records up to the offset `end`, commits and leaves. Returns the offsets of the records.
async fn poll_and_leave(api: &Api, group: &str, member: v1::JoinResponse, end: i64) -> Vec<i64> {
    let v1::JoinResponse { member_id, mut member_epoch, cursor } = member;
    let group_id = group.to_owned();
    let mut request = v1::PollRequest {
        group_id: group_id.clone(),
        member_id: member_id.clone(),
        cursor,
        max_records: Some(1),
        ..Default::default()
    };
    let (mut offsets, mut next) = (Vec::new(), 0);
    let polling = async {
        while next < end {
            let answer = repeated(async || api.groups.clone().poll(request.clone()).await).await.unwrap();
            for data in &answer.partitions {
                assert!(offsets_in(data).len() <= 1, "{data:?}");
                offsets.extend(offsets_in(data));
                next = data.next_offset;
            }
            (request.cursor, member_epoch) = (answer.cursor, answer.member_epoch);
        }
    };
    within("the last record", polling).await;
    let commit = v1::CommitOffsetsRequest {
        group_id: group_id.clone(),
        member_id: member_id.clone(),
        member_epoch,
        cursor: request.cursor,
        ..Default::default()
    };
    repeated(async || api.groups.clone().commit_offsets(commit.clone()).await).await.unwrap();
    let leave = v1::LeaveRequest { group_id, member_id, ..Default::default() };
    repeated(async || api.groups.clone().leave(leave.clone()).await).await.unwrap();
    offsets
}

fn offsets_in(data: &v1::PartitionData) -> Vec<i64> {
    match &data.data {
        Some(Data::Records(set)) => set.records.iter().map(|record| record.offset).collect(),
        _ => Vec::new(),
    }
}
