//! Topics are deleted, created again and grown while all kinds of readers read them.

use crate::harness::{Api, Dev, Member, RunningCommand, await_group, eventually, within};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use thalweg_proto::v1::{self, partition_data::Data, subscribe_request::Command, subscribe_response::Event};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;

const TOPIC: &str = "t";

/// The values that one reader has received, in order.
type Seen = Arc<Mutex<Vec<String>>>;

fn lock(seen: &Seen) -> MutexGuard<'_, Vec<String>> {
    seen.lock().unwrap_or_else(PoisonError::into_inner)
}

fn keep(seen: &Seen, records: Vec<v1::Record>) {
    let value = |record: v1::Record| String::from_utf8(record.value.unwrap().to_vec()).unwrap();
    lock(seen).extend(records.into_iter().map(value));
}

fn of_member(member: &Member) -> Vec<String> {
    member.seen().into_iter().map(|seen| String::from_utf8(seen.value).unwrap()).collect()
}

fn of_data(data: v1::PartitionData) -> Vec<v1::Record> {
    match data.data {
        Some(Data::Records(set)) => set.records,
        _ => Vec::new(),
    }
}

fn options(group: &str) -> v1::MemberOptions {
    v1::MemberOptions {
        group_id: group.to_owned(),
        subscription: Some(v1::GroupSubscription { topics: vec![TOPIC.into()], ..Default::default() }),
        auto_commit_interval_ms: Some(1_000),
        offset_reset: v1::OffsetReset::Latest.into(),
        ..Default::default()
    }
}

/// A member that joins and polls until the test ends.
async fn poll(api: Api, group: &'static str, seen: Seen) {
    let mut groups = api.groups.clone();
    let joining = v1::JoinRequest { options: Some(options(group)) };
    let v1::JoinResponse { member_id, mut cursor, .. } = groups.join(joining).await.unwrap().into_inner();
    loop {
        let request = v1::PollRequest {
            group_id: group.to_owned(),
            member_id: member_id.clone(),
            cursor,
            max_wait_ms: Some(5_000),
            ..Default::default()
        };
        let answer = groups.poll(request).await.unwrap().into_inner();
        cursor = answer.cursor;
        answer.partitions.into_iter().for_each(|data| keep(&seen, of_data(data)));
    }
}

/// A member on one Subscribe stream. It never confirms a revocation.
async fn subscribe(api: Api, group: &'static str, seen: Seen) {
    let (commands, queued) = mpsc::channel(16);
    let say = async |command| {
        commands.send(v1::SubscribeRequest { command: Some(command), dealt_with: None }).await.unwrap();
    };
    say(Command::Start(v1::SubscribeStart { options: Some(options(group)), ..Default::default() })).await;
    say(Command::Credit(v1::FetchStreamCredit { bytes: 1 << 40, records: None })).await;
    let mut events = api.groups.clone().subscribe(ReceiverStream::new(queued)).await.unwrap().into_inner();
    while let Some(message) = events.message().await.unwrap() {
        if let Some(Event::Records(data)) = message.event {
            keep(&seen, of_data(data));
            say(Command::Alive(v1::SubscribeAlive {})).await;
        }
    }
}

async fn tail(api: Api, seen: Seen) {
    let request = v1::TailRequest { topic: TOPIC.into(), ..Default::default() };
    let mut records = api.consumer.clone().tail(request).await.unwrap().into_inner();
    while let Some(message) = records.message().await.unwrap() {
        keep(&seen, message.records);
    }
}

/// Deletes the topic and creates it again with this number of partitions.
async fn recreate(api: &Api, partitions: i32) {
    let request = v1::DeleteTopicsRequest { names: vec![TOPIC.into()], ..Default::default() };
    within("DeleteTopics", api.admin.clone().delete_topics(request)).await.unwrap();
    api.create_topic(TOPIC, partitions, &[]).await;
}

/// Writes `count` values to each of these partitions, such as "2 new 7".
async fn write(api: &Api, partitions: Range<i32>, what: &str, count: usize) {
    for partition in partitions {
        let values: Vec<String> = (0..count).map(|n| format!("{partition} {what} {n}")).collect();
        let values: Vec<&str> = values.iter().map(String::as_str).collect();
        assert_eq!(api.produce_values(TOPIC, partition, &values).await.unwrap().error, None);
    }
}

/// Returns the numbers of the values in each partition, in order.
fn numbers(seen: &[String], what: &str) -> BTreeMap<i32, Vec<usize>> {
    let mut numbers: BTreeMap<i32, Vec<usize>> = BTreeMap::new();
    for value in seen {
        let mut parts = value.split(' ');
        let (partition, kind, number) = (parts.next(), parts.next(), parts.next());
        if kind == Some(what) {
            let number = number.unwrap().parse().unwrap();
            numbers.entry(partition.unwrap().parse().unwrap()).or_default().push(number);
        }
    }
    numbers
}

fn all(partitions: Range<i32>, count: usize) -> BTreeMap<i32, Vec<usize>> {
    partitions.map(|partition| (partition, (0..count).collect())).collect()
}

/// All readers start at the end of the topic, and continue while the topic is deleted, created again with
/// fewer partitions, and grown.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_reader_follows_its_topic() {
    let dev = Dev::start();
    let (api, bootstrap) = (Api::connect(&dev).await, dev.addr().to_string());
    api.create_topic(TOPIC, 3, &[]).await;
    let mut alone = RunningCommand::start(&["consume", TOPIC, "--bootstrap", &bootstrap]);
    let member = Member::start(&bootstrap, TOPIC, "sdk", &[]);
    let [alone_saw, polled, shared, subscribed, tailed] = [(); 5].map(|()| Seen::default());
    let mut tasks = JoinSet::new();
    tasks.spawn(poll(api.clone(), "polls", Arc::clone(&polled)));
    tasks.spawn(poll(api.clone(), "shares", Arc::clone(&shared)));
    tasks.spawn(poll(api.clone(), "shares", Arc::clone(&shared)));
    tasks.spawn(subscribe(api.clone(), "subscribes", Arc::clone(&subscribed)));
    tasks.spawn(tail(api.clone(), Arc::clone(&tailed)));
    for (group, members) in [("sdk", 1), ("polls", 1), ("shares", 2), ("subscribes", 1)] {
        await_group(&bootstrap, group, "stable", |found| {
            found["state"] == "stable" && found["members"].as_array().unwrap().len() == members
        });
    }
    let mut print = || {
        let lines = std::iter::from_fn(|| alone.line_within(Duration::ZERO));
        lock(&alone_saw).extend(lines.map(|line| String::from_utf8(line).unwrap()));
    };
    let readers = [&alone_saw, &polled, &shared, &subscribed, &tailed];
    // The readers must have reached the end first: write until all of them receive a record.
    for round in 0.. {
        let kind = format!("begin{round}");
        write(&api, 0..3, &kind, 1).await;
        tokio::time::sleep(Duration::from_millis(300)).await;
        print();
        if readers.into_iter().all(|seen| numbers(&lock(seen), &kind).len() == 3) {
            break;
        }
        assert!(round < 100, "some readers receive nothing");
    }
    let mut await_all = |what: &str, wanted: &BTreeMap<i32, Vec<usize>>| {
        eventually(&format!("all readers have read {wanted:?} of {what}"), || {
            print();
            let have = readers.into_iter().all(|seen| numbers(&lock(seen), what) == *wanted);
            (have && numbers(&of_member(&member), what) == *wanted).then_some(())
        });
    };
    write(&api, 0..3, "old", 5).await;
    await_all("old", &all(0..3, 5));
    recreate(&api, 2).await;
    write(&api, 0..2, "new", 20).await;
    await_all("new", &all(0..2, 20));
    let grow = v1::CreatePartitionsRequest { topic: TOPIC.into(), total_partitions: 4, ..Default::default() };
    within("CreatePartitions", api.admin.clone().create_partitions(grow)).await.unwrap();
    write(&api, 0..4, "more", 3).await;
    await_all("more", &all(0..4, 3));
}

fn consume(dev: &Dev, more: &[&str]) -> (Vec<String>, String) {
    let consume = ["consume", TOPIC, "--group", "g", "--until-end"];
    let output = dev.cli(&consume).args(more).run().ok();
    (output.text().lines().map(str::to_owned).collect(), output.stderr)
}

/// The group has no members while its topic changes. Its next member would start at the end without a
/// committed offset.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_stopped_group_misses_no_record_of_a_changed_topic() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic(TOPIC, 2, &[]).await;
    write(&api, 0..2, "old", 5).await;
    assert_eq!(consume(&dev, &["--from-beginning"]).0.len(), 10);
    let latest = ["--auto-offset-reset", "latest"];
    let grow = v1::CreatePartitionsRequest { topic: TOPIC.into(), total_partitions: 3, ..Default::default() };
    within("CreatePartitions", api.admin.clone().create_partitions(grow)).await.unwrap();
    write(&api, 2..3, "added", 5).await;
    assert_eq!(numbers(&consume(&dev, &latest).0, "added"), all(2..3, 5));
    recreate(&api, 1).await;
    write(&api, 0..1, "new", 12).await;
    assert_eq!(numbers(&consume(&dev, &latest).0, "new"), all(0..1, 12));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn deleted_records_are_reported_and_do_not_count_as_lag() {
    let dev = Dev::start();
    let (api, bootstrap) = (Api::connect(&dev).await, dev.addr().to_string());
    api.create_topic(TOPIC, 1, &[]).await;
    write(&api, 0..1, "old", 10).await;
    assert_eq!(consume(&dev, &["--from-beginning", "--max-records", "1"]).0.len(), 1);
    let delete = async |before_offset| {
        let partition = v1::DeleteRecordsPartition { topic: TOPIC.into(), partition: 0, before_offset };
        let request = v1::DeleteRecordsRequest { partitions: vec![partition], ..Default::default() };
        within("DeleteRecords", api.admin.clone().delete_records(request)).await.unwrap();
    };
    let lag = |lag: i64| {
        await_group(&bootstrap, "g", &format!("{lag} behind"), |found| found["lag"] == lag);
    };
    delete(7).await;
    lag(3);
    let (read, said) = consume(&dev, &[]);
    assert_eq!(numbers(&read, "old")[&0], [7, 8, 9]);
    assert!(said.contains("t-0: 6 records were deleted before they were read, offsets 1 to 6"), "{said}");
    // One group has no members. The member of the other group waits at the end.
    write(&api, 0..1, "late", 4).await;
    delete(14).await;
    lag(0);
    let member = Member::start(&bootstrap, TOPIC, "g", &[]);
    eventually("the member reports the deleted records", || {
        member.has_printed_error("t-0: 4 records").then_some(())
    });
    lag(0);
}

/// The member is killed and its topic is created again. A new process with the same instance id takes over
/// the partitions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_static_member_returns_to_a_recreated_topic() {
    let dev = Dev::start();
    let (api, bootstrap) = (Api::connect(&dev).await, dev.addr().to_string());
    api.create_topic(TOPIC, 2, &[]).await;
    write(&api, 0..2, "old", 5).await;
    let start = || Member::start(&bootstrap, TOPIC, "g", &["--instance-id", "i"]);
    let mut first = start();
    eventually("it reads", || (first.count() == 10).then_some(()));
    first.kill();
    recreate(&api, 2).await;
    write(&api, 0..2, "new", 10).await;
    let second = start();
    eventually("the member reads the new topic", || {
        (numbers(&of_member(&second), "new") == all(0..2, 10)).then_some(())
    });
}
