//! Clients that are generated from the protos, with the default settings of their gRPC library: answers are
//! at most 4 MiB, and a repeated unary call writes nothing twice.

use crate::harness::{Api, Dev, records, within};
use std::time::Duration;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::v1::group_service_client::GroupServiceClient;
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::v1::subscribe_request::Command;
use thalweg_proto::v1::subscribe_response::Event;
use thalweg_proto::v1::{self, ProducerSequence};
use tokio_stream::wrappers::ReceiverStream;

const PARTITIONS: i32 = 6;
/// 4 records of 512 KiB in each partition: 12 MiB in all.
const RECORDS: i32 = 4;

async fn filled(dev: &Dev) -> Api {
    let api = Api::connect(dev).await;
    api.create_topic("t", PARTITIONS, &[]).await;
    let value = "x".repeat(512 * 1024);
    for partition in 0..PARTITIONS {
        for _ in 0..RECORDS {
            api.produce_values("t", partition, &[&value]).await.unwrap();
        }
    }
    api
}

fn member() -> v1::MemberOptions {
    v1::MemberOptions {
        group_id: "g".into(),
        member_id: "m".into(),
        subscription: Some(v1::GroupSubscription { topics: vec!["t".into()], ..Default::default() }),
        offset_reset: v1::OffsetReset::Earliest.into(),
        ..Default::default()
    }
}

fn count(data: &v1::PartitionData) -> i32 {
    assert!(data.error.is_none(), "{:?}", data.error);
    match &data.data {
        Some(Data::Records(set)) => set.records.len() as i32,
        _ => 0,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow"]
async fn default_answers_fit_into_four_mebibytes() {
    let dev = Dev::start();
    let api = filled(&dev).await;

    // The limit of these clients is the library's default.
    let mut consumer = ConsumerServiceClient::new(api.channel.clone());
    let mut next = vec![0_i64; PARTITIONS as usize];
    while next.iter().any(|offset| *offset < i64::from(RECORDS)) {
        let partitions = (0..PARTITIONS).map(|partition| v1::FetchPartition {
            topic: "t".into(),
            partition,
            offset: next[partition as usize],
            ..Default::default()
        });
        let request = v1::FetchRequest { partitions: partitions.collect(), ..Default::default() };
        let answer = within("Fetch", consumer.fetch(request)).await.unwrap().into_inner();
        let fetched: i32 = answer.partitions.iter().map(count).sum();
        assert!(fetched > 0, "each answer has records");
        for data in &answer.partitions {
            next[data.partition as usize] += i64::from(count(data));
        }
    }

    let mut groups = GroupServiceClient::new(api.channel.clone());
    let join = v1::JoinRequest { options: Some(member()) };
    let mut cursor = within("Join", groups.join(join)).await.unwrap().into_inner().cursor;
    let mut polled = 0;
    while polled < PARTITIONS * RECORDS {
        let (group_id, member_id) = (member().group_id, member().member_id);
        let request = v1::PollRequest { group_id, member_id, cursor, ..Default::default() };
        let answer = within("Poll", groups.poll(request)).await.unwrap().into_inner();
        cursor = answer.cursor;
        polled += answer.partitions.iter().map(count).sum::<i32>();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_credit_for_records_needs_no_bytes() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic("t", 1, &[]).await;
    api.produce_values("t", 0, &["a", "b", "c"]).await.unwrap();

    let (commands, queued) = tokio::sync::mpsc::channel(4);
    let start = v1::SubscribeStart { options: Some(member()), ..Default::default() };
    let credit = v1::FetchStreamCredit { bytes: 0, records: Some(2) };
    for command in [Command::Start(start), Command::Credit(credit)] {
        let command = v1::SubscribeRequest { command: Some(command), ..Default::default() };
        commands.send(command).await.unwrap();
    }
    let mut groups = api.groups.clone();
    let mut events =
        within("Subscribe", groups.subscribe(ReceiverStream::new(queued))).await.unwrap().into_inner();
    let mut received = 0;
    while received < 2 {
        let message = within("records", events.message()).await.unwrap().unwrap();
        if let Some(Event::Records(records)) = message.event {
            received += count(&records);
        }
    }
    // The third record waits for more credit.
    assert_eq!(received, 2);
    let more = tokio::time::timeout(Duration::from_millis(300), async {
        loop {
            if let Some(Event::Records(records)) = events.message().await.unwrap().unwrap().event {
                return records;
            }
        }
    });
    assert!(more.await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn plain_records_are_written_once_however_often_they_are_sent() {
    let mut dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic("t", 1, &[]).await;
    let (producer_id, producer_epoch) = api.init_producer(None).await;
    let request = |sequence: i32, values: &[&str]| v1::ProduceRequest {
        topic: "t".into(),
        partition: Some(0),
        payload: Some(Payload::Records(records(values))),
        producer: Some(ProducerSequence { producer_id, producer_epoch, sequence }),
        ..Default::default()
    };
    let first = api.produce(request(0, &["a", "b"])).await.unwrap();
    assert!(!first.results[0].duplicate);
    for _ in 0..3 {
        let again = api.produce(request(0, &["a", "b"])).await.unwrap();
        assert!(again.results[0].duplicate);
        assert_eq!(again.positions, first.positions);
    }
    api.produce(request(2, &["c"])).await.unwrap();
    dev.kill();
    dev.restart();
    let api = Api::connect(&dev).await;
    assert!(api.produce(request(2, &["c"])).await.unwrap().results[0].duplicate);
    assert_eq!(api.values("t", 0).await, [b"a", b"b", b"c"]);

    // A gap means that an earlier request is missing.
    api.produce(request(9, &["d"])).await.unwrap_err();
    assert_eq!(api.values("t", 0).await.len(), 3);
}
