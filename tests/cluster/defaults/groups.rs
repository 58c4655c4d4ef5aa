//! A group skips and repeats no records: when it is new, after a long pause, and after a change of the leader.

use crate::harness::{
    Api, Cluster, Commands, Dev, Setup, Transactional, eventually, refused, repeated, with_item_results,
    within,
};
use crate::kafka::{Kafka, connect};
use kafka_wire::OffsetFetchRequest;
use kafka_wire::offset_fetch_request::OffsetFetchRequestTopic;
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::v1::reset_offsets_request::To;
use thalweg_proto::v1::{self, subscribe_request::Command, subscribe_response::Event};
use thalweg_tests::kafka::{
    add_group_request, codes, commit_in_transaction_request, commit_request, end_request, init_request,
};
use thalweg_tests::kafka_message as message;
use thalweg_types::ErrorCode;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

const TOPIC: &str = "t";

fn options(group: &str) -> v1::MemberOptions {
    let subscription = Some(v1::GroupSubscription { topics: vec![TOPIC.into()], ..Default::default() });
    v1::MemberOptions { group_id: group.into(), member_id: "m".into(), subscription, ..Default::default() }
}

fn from_the_end(group: &str) -> v1::MemberOptions {
    v1::MemberOptions { offset_reset: v1::OffsetReset::Latest.into(), ..options(group) }
}

fn numbered(what: &str, count: usize) -> Vec<String> {
    (0..count).map(|n| format!("{what} {n}")).collect()
}

fn values(data: v1::PartitionData) -> Vec<String> {
    let Some(Data::Records(set)) = data.data else { return Vec::new() };
    let text = |record: v1::Record| String::from_utf8(record.value.unwrap().to_vec()).unwrap();
    set.records.into_iter().map(text).collect()
}

/// Joins, polls until a record has the value `last`, and leaves without a commit. Returns all values.
async fn poll_until(api: &Api, options: v1::MemberOptions, last: &str) -> Vec<String> {
    let (group_id, member_id) = (options.group_id.clone(), options.member_id.clone());
    let join = v1::JoinRequest { options: Some(options) };
    let cursor = repeated(async || api.groups.clone().join(join.clone()).await).await.unwrap().cursor;
    let leave =
        v1::LeaveRequest { group_id: group_id.clone(), member_id: member_id.clone(), ..Default::default() };
    let mut request = v1::PollRequest { group_id, member_id, cursor, ..Default::default() };
    let mut read: Vec<String> = Vec::new();
    let poll = async {
        while read.last().is_none_or(|value| value != last) {
            let response = repeated(async || api.groups.clone().poll(request.clone()).await).await.unwrap();
            request.cursor = response.cursor;
            read.extend(response.partitions.into_iter().flat_map(values));
        }
    };
    within("the last record", poll).await;
    repeated(async || api.groups.clone().leave(leave.clone()).await).await.unwrap();
    read
}

/// A member with a Subscribe stream.
struct Subscriber {
    events: Streaming<v1::SubscribeResponse>,
    commands: mpsc::Sender<v1::SubscribeRequest>,
}

impl Subscriber {
    async fn open(api: &Api, options: v1::MemberOptions) -> Subscriber {
        let (commands, queue) = mpsc::channel(4);
        let start = Command::Start(v1::SubscribeStart { options: Some(options), ..Default::default() });
        let credit = Command::Credit(v1::FetchStreamCredit { bytes: 1 << 20, records: None });
        for command in [start, credit] {
            commands.send(v1::SubscribeRequest { command: Some(command), dealt_with: None }).await.unwrap();
        }
        let events = api.groups.clone().subscribe(ReceiverStream::new(queue)).await.unwrap().into_inner();
        Subscriber { events, commands }
    }

    async fn next(&mut self) -> Event {
        within("an event", self.events.message()).await.unwrap().unwrap().event.unwrap()
    }

    async fn read_until(&mut self, last: &str) -> Vec<String> {
        let mut read: Vec<String> = Vec::new();
        let receive = async {
            while read.last().is_none_or(|value| value != last) {
                if let Event::Records(data) = self.next().await {
                    read.extend(values(data));
                }
            }
        };
        within("the last record", receive).await;
        read
    }

    async fn await_start(&mut self) {
        while !matches!(self.next().await, Event::Assigned(_)) {}
    }

    async fn commit(&mut self, offset: i64) {
        let commit =
            v1::SubscribeCommit { commit_id: 1, offsets: commit_of("", offset).offsets, member_epoch: None };
        let request = v1::SubscribeRequest { command: Some(Command::Commit(commit)), dealt_with: None };
        self.commands.send(request).await.unwrap();
    }

    async fn leave(mut self) {
        drop(self.commands);
        while within("the end of the stream", self.events.message()).await.unwrap().is_some() {}
    }
}

fn commit_of(group: &str, offset: i64) -> v1::CommitOffsetsRequest {
    let offsets = vec![v1::OffsetToCommit { topic: TOPIC.into(), offset, ..Default::default() }];
    v1::CommitOffsetsRequest { group_id: group.into(), offsets, ..Default::default() }
}

async fn commit(api: &Api, group: &str, offset: i64) {
    repeated(async || api.groups.clone().commit_offsets(commit_of(group, offset)).await).await.unwrap();
}

async fn reset(api: &Api, group: &str, to: To) {
    let topics = vec![v1::TopicPartitions { topic: TOPIC.into(), partitions: vec![0], ..Default::default() }];
    let request =
        v1::ResetOffsetsRequest { group_id: group.into(), topics, to: Some(to), ..Default::default() };
    repeated(async || api.groups.clone().reset_offsets(request.clone()).await).await.unwrap();
}

fn position(spec: v1::OffsetSpec, timestamp_ms: i64) -> To {
    To::Position(v1::ListOffsetsPartition { spec: spec.into(), timestamp_ms, ..Default::default() })
}

/// The group's offset and its epoch.
async fn stored(api: &Api, group: &str) -> (i64, Option<i32>) {
    let request =
        v1::FetchOffsetsRequest { group_id: group.into(), require_stable: Some(true), ..Default::default() };
    let found = repeated(async || api.groups.clone().fetch_offsets(request.clone()).await).await.unwrap();
    (found.offsets[0].offset, found.offsets[0].leader_epoch)
}

/// The same as a Kafka client sees them.
async fn stored_for_kafka(kafka: &mut Kafka, group: &str) -> (i64, i32) {
    let topics = vec![message!(OffsetFetchRequestTopic { name: TOPIC.into(), partition_indexes: vec![0] })];
    let request = message!(OffsetFetchRequest { group_id: group.into(), topics: Some(topics) });
    let response = kafka.call(7, &request).await.unwrap();
    assert_eq!(codes(&response), [0; 0]);
    let found = &response.topics[0].partitions[0];
    (found.committed_offset, found.committed_leader_epoch)
}

async fn commit_in_transaction(api: &Api, group: &str, offset: i64) {
    let mut producer = Transactional::open(api, group).await;
    let add = v1::AddOffsetsRequest {
        transactional_id: producer.transactional_id.clone(),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        commit: Some(commit_of(group, offset)),
    };
    repeated(async || api.transactions.clone().add_offsets(add.clone()).await).await.unwrap();
    producer.commit().await.unwrap();
}

async fn commit_in_kafka_transaction(kafka: &mut Kafka, group: &str, offset: i64) {
    let given = kafka.call(4, &init_request(group, 60_000)).await.unwrap();
    let producer = (group, given.producer_id, given.producer_epoch);
    assert_eq!(kafka.call(3, &add_group_request(producer, group)).await.unwrap().error_code, 0);
    let request = commit_in_transaction_request(producer, group, (TOPIC, 0), offset);
    assert_eq!(codes(&kafka.call(3, &request).await.unwrap()), [0; 0]);
    assert_eq!(kafka.call(3, &end_request(producer, true)).await.unwrap().error_code, 0);
}

/// Stores the end of the log, which is `end`, in each way that names no epoch. Returns the groups.
async fn store_the_end_in_every_way(api: &Api, kafka: &mut Kafka, end: i64, last: &str) -> Vec<&'static str> {
    commit(api, "commit", end).await;
    commit_in_transaction(api, "transaction", end).await;
    reset(api, "reset-offset", To::Offset(end)).await;
    reset(api, "reset-latest", position(v1::OffsetSpec::Latest, 0)).await;
    reset(api, "reset-time", position(v1::OffsetSpec::Timestamp, 4_000_000_000_000)).await;
    let mut member = Subscriber::open(api, from_the_end("latest")).await;
    member.await_start().await;
    member.leave().await;
    let mut member = Subscriber::open(api, options("subscribe")).await;
    member.read_until(last).await;
    member.commit(end).await;
    member.leave().await;
    let committed = kafka.call(8, &commit_request(("kafka", "", -1), TOPIC, 0, end)).await.unwrap();
    assert_eq!(codes(&committed), [0; 0]);
    commit_in_kafka_transaction(kafka, "kafka-transaction", end).await;
    let groups = vec![
        "commit",
        "transaction",
        "reset-offset",
        "reset-latest",
        "reset-time",
        "latest",
        "subscribe",
        "kafka",
        "kafka-transaction",
    ];
    for group in &groups {
        let found = stored(api, group).await;
        assert!(found.0 == end && found.1.is_some(), "{group}: {found:?}");
    }
    groups
}

/// A cluster whose topic has its replicas on the brokers 1 and 2, and is led by broker 1.
fn cluster_with_two_replicas() -> Cluster {
    let cluster = Cluster::start_with(Setup {
        coordinators: 2,
        controller_flags: vec!["--offsets-topic-partitions", "2", "--transactions-topic-partitions", "2"],
        broker_flags: vec!["--kafka-listen", "127.0.0.1:0"],
        ..Setup::default()
    });
    cluster.cli(&["topic", "create", TOPIC, "--replication-factor", "2"]).run().ok();
    cluster.cli(&["topic", "reassign", TOPIC, "--partition", "0", "--replicas", "1,2", "--wait"]).run().ok();
    cluster.cli(&["topic", "elect-leaders", TOPIC]).run().ok();
    cluster.await_topic(TOPIC, "led by broker 1", |partitions| partitions[0].leader == 1);
    cluster
}

fn produce(cluster: &Cluster, values: &[String]) {
    cluster.cli(&["produce", TOPIC]).input(values.join("\n") + "\n").run().ok();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_group_of_stubs_gets_the_committed_records_from_the_earliest_on() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic(TOPIC, 1, &[]).await;
    api.produce_values(TOPIC, 0, &["first"]).await.unwrap();
    let mut producer = Transactional::open(&api, "a").await;
    producer.write(TOPIC, 0, &["aborted"]).await.unwrap();
    producer.abort().await.unwrap();
    api.produce_values(TOPIC, 0, &["last"]).await.unwrap();
    assert_eq!(poll_until(&api, options("polls"), "last").await, ["first", "last"]);
    let mut member = Subscriber::open(&api, options("subscribes")).await;
    assert_eq!(member.read_until("last").await, ["first", "last"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_offset_beyond_the_end_is_refused_however_it_is_stored() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic(TOPIC, 2, &[]).await;
    api.produce_values(TOPIC, 0, &["read"]).await.unwrap();
    commit(&api, "g", 1).await;
    let epoch = stored(&api, "g").await.1;
    for leader_epoch in [None, epoch, Some(99)] {
        let mut request = commit_of("g", 2);
        request.offsets[0].leader_epoch = leader_epoch;
        refused(
            api.groups.clone().commit_offsets(request).await,
            Code::OutOfRange,
            ErrorCode::OffsetOutOfRange,
        );
    }

    let mut both = commit_of("g", 2);
    both.offsets.push(v1::OffsetToCommit { topic: TOPIC.into(), partition: 1, ..Default::default() });
    let results =
        api.groups.clone().commit_offsets(with_item_results(both)).await.unwrap().into_inner().results;
    let outcomes =
        Vec::from_iter(results.iter().map(|one| (one.partition, one.error.as_ref().map(v1::Error::code))));
    assert_eq!(outcomes, [(0, Some(v1::ErrorCode::OffsetOutOfRange)), (1, None)]);

    let producer = Transactional::open(&api, "a").await;
    let add = v1::AddOffsetsRequest {
        transactional_id: producer.transactional_id.clone(),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        commit: Some(commit_of("g", 2)),
    };
    refused(api.transactions.clone().add_offsets(add).await, Code::OutOfRange, ErrorCode::OffsetOutOfRange);

    dev.command("group reset-offsets g --topic t:0 --to-offset 2 --execute").run().refused(&["out of range"]);

    let mut member = Subscriber::open(&api, options("g")).await;
    member.await_start().await;
    member.commit(2).await;
    let failures = loop {
        if let Event::Committed(committed) = member.next().await {
            break committed.failures;
        }
    };
    assert_eq!(failures[0].error.as_ref().unwrap().code(), v1::ErrorCode::OffsetOutOfRange);
    member.leave().await;

    api.produce_values(TOPIC, 0, &["second", "third"]).await.unwrap();
    assert_eq!(poll_until(&api, options("g"), "third").await, ["second", "third"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_broker_without_a_replica_refuses_offsets_beyond_the_end() {
    let cluster = cluster_with_two_replicas();
    let api = cluster.api(3).await;
    produce(&cluster, &numbered("read", 10));
    commit(&api, "g", 5).await;
    let mut request = commit_of("g", 10);
    request.offsets[0].leader_epoch = stored(&api, "g").await.1;
    api.groups.clone().commit_offsets(request.clone()).await.unwrap();
    request.offsets[0].offset = 11;
    refused(api.groups.clone().commit_offsets(request).await, Code::OutOfRange, ErrorCode::OffsetOutOfRange);
    assert_eq!(stored(&api, "g").await.0, 10);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_finds_an_offset_of_a_kafka_client_beyond_the_end_starts_at_the_earliest_record() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic(TOPIC, 1, &[]).await;
    commit(&api, "g", 0).await;
    let mut kafka = connect(&api).await;
    assert_eq!(codes(&kafka.call(8, &commit_request(("g", "", -1), TOPIC, 0, 99)).await.unwrap()), [0; 0]);
    assert_eq!(stored_for_kafka(&mut kafka, "g").await, (99, -1));
    api.produce_values(TOPIC, 0, &["a", "b"]).await.unwrap();
    assert_eq!(poll_until(&api, options("g"), "b").await, ["a", "b"]);
    assert_eq!(dev.ok("consume t --group g -n 2"), "a\nb\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn an_idle_group_keeps_its_offsets_until_its_topic_is_deleted() {
    let dev = Dev::start_with_variables(vec![("THALWEG_OFFSETS_RETENTION", "1s".into())]);
    let api = Api::connect(&dev).await;
    api.create_topic(TOPIC, 1, &[]).await;
    api.produce_values(TOPIC, 0, &["read"]).await.unwrap();
    commit(&api, "monthly", 1).await;
    // This group shows when the retention has passed.
    api.create_topic("deleted", 1, &[]).await;
    let mut witness = commit_of("witness", 0);
    witness.offsets[0].topic = "deleted".into();
    api.groups.clone().commit_offsets(witness).await.unwrap();
    dev.cli(&["topic", "delete", "deleted", "--purge"]).run().ok();
    let has_witness = || dev.cli(&["group", "list"]).run().ok().text().contains("witness");
    eventually("the offsets of the deleted topic expire", || (!has_witness()).then_some(()));
    api.produce_values(TOPIC, 0, &["unread"]).await.unwrap();
    assert_eq!(stored_for_kafka(&mut connect(&api).await, "monthly").await, (1, -1));
    for options in [options("monthly"), from_the_end("monthly")] {
        assert_eq!(poll_until(&api, options, "unread").await, ["unread"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn offsets_that_were_stored_without_an_epoch_skip_nothing_after_an_unclean_election() {
    let mut cluster = cluster_with_two_replicas();
    let api = cluster.api(3).await;
    produce(&cluster, &numbered("kept", 10));
    // Create the internal topics while all brokers run.
    commit_in_transaction(&api, "first", 0).await;
    cluster.broker(2).kill();
    cluster.await_topic(TOPIC, "in sync on broker 1 alone", |partitions| partitions[0].isr == [1]);
    produce(&cluster, &numbered("lost", 20));
    let mut groups = store_the_end_in_every_way(&api, &mut connect(&api).await, 30, "lost 19").await;
    commit(&api, "shifted", 30).await;

    cluster.broker(1).kill();
    cluster.broker(2).start();
    cluster.await_topic(TOPIC, "without a leader", |partitions| partitions[0].leader < 0);
    commit(&api, "without-leader", 30).await;
    cluster.cli(&["topic", "elect-leaders", TOPIC, "--partition", "0", "--unclean"]).run().ok();
    cluster.await_topic(TOPIC, "led by broker 2", |partitions| partitions[0].leader == 2);
    // The log has no record of the stored epoch, nor of a later one.
    let mut early = Subscriber::open(&api, options("without-leader")).await;
    early.await_start().await;
    produce(&cluster, &numbered("new", 1));
    assert_eq!(early.read_until("new 0").await, ["new 0"]);
    let mut late = commit_of("after-election", 30);
    let without_epoch = repeated(async || api.groups.clone().commit_offsets(late.clone()).await).await;
    refused(without_epoch, Code::OutOfRange, ErrorCode::OffsetOutOfRange);
    late.offsets[0].leader_epoch = stored(&api, "commit").await.1;
    repeated(async || api.groups.clone().commit_offsets(late.clone()).await).await.unwrap();
    groups.push("after-election");

    let new = numbered("new", 50);
    produce(&cluster, &new[1..]);
    reset(&api, "shifted", To::ShiftBy(-1)).await;
    assert_eq!(stored(&api, "shifted").await.0, 9, "the group would have continued at 10");
    let mut kafka = connect(&api).await;
    for group in ["kafka", "kafka-transaction", "reset-latest"] {
        assert_eq!(stored_for_kafka(&mut kafka, group).await, (10, -1), "{group}");
    }
    for group in groups {
        assert_eq!(poll_until(&api, from_the_end(group), "new 49").await, new, "{group}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn offsets_that_were_stored_without_an_epoch_repeat_nothing_after_a_clean_election() {
    let mut cluster = cluster_with_two_replicas();
    let api = cluster.api(3).await;
    produce(&cluster, &numbered("read", 10));
    let groups = store_the_end_in_every_way(&api, &mut connect(&api).await, 10, "read 9").await;
    cluster.broker(1).kill();
    cluster.await_topic(TOPIC, "led by broker 2", |partitions| partitions[0].leader == 2);
    let new = numbered("new", 5);
    produce(&cluster, &new);
    for group in groups {
        assert_eq!(poll_until(&api, options(group), "new 4").await, new, "{group}");
    }
    assert_eq!(stored_for_kafka(&mut connect(&api).await, "kafka").await, (10, -1));
}
