//! Queues. One reads the topics of the other clients, also those with transactions and those that lose records. One
//! keeps the order of keys, in a plain topic and in one that is compacted and trimmed. Both have priorities and
//! fairness, and the second has a filter.

pub mod held;
mod workers;

use super::api::{Api, deadline};
use super::{admin, connect, decode, encode, recreated_topic};
use crate::checker::Queued;
use crate::run_state::{ORDERS, Phase, RunState, TOPICS, Topic};
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::proto;
use thalweg_client::proto::produce_request::Payload;
use thalweg_types::queue::{DEAD_LETTER_HEADER, settings};
use tokio::task::spawn_local;
use tokio::time::sleep;

/// Records with keys.
const KEYED: Topic = Topic { name: "keyed", partitions: 2, min_insync: 2 };
/// Records with keys, which are compacted and deleted while the queue reads them.
pub const COMPACTED: Topic = Topic { name: "compacted", partitions: 1, min_insync: 2 };
/// The dead letters of both queues.
const DEAD: Topic = Topic { name: "dead-letters", partitions: 2, min_insync: 2 };
const KEYS: u64 = 12;
/// The header of the records that the filter skips.
const SKIP_HEADER: &str = "skip";
const RETRY: Duration = Duration::from_millis(300);

/// A queue of the simulation.
#[derive(Debug, Clone)]
struct QueuePlan {
    name: &'static str,
    is_ordered: bool,
    topics: Vec<String>,
    /// The settings that select and order its records.
    selection: Vec<(&'static str, String)>,
}

/// Which topics a run has besides the usual ones.
#[derive(Debug, Clone, Copy)]
pub struct Extras {
    /// Those of transactions.
    pub transactions: bool,
    /// The one that is deleted and created again.
    pub recreated_topic: bool,
}

fn lossy_topics(run_state: &RunState, extras: Extras) -> impl Iterator<Item = String> {
    let side = run_state.side_topics.iter().map(|topic| topic.name);
    side.chain(extras.recreated_topic.then_some(recreated_topic::NAME)).map(str::to_owned)
}

fn plans(run_state: &RunState, extras: Extras) -> [QueuePlan; 2] {
    let usual =
        TOPICS.into_iter().chain(extras.transactions.then_some(ORDERS)).map(|topic| topic.name.to_owned());
    [
        QueuePlan {
            name: "shared",
            is_ordered: false,
            topics: usual.chain(lossy_topics(run_state, extras)).collect(),
            selection: vec![
                (settings::PRIORITY, TOPICS[0].name.to_owned()),
                (settings::FAIR_BY, "key".to_owned()),
            ],
        },
        QueuePlan {
            name: "by-key",
            is_ordered: true,
            topics: [KEYED, COMPACTED].map(|topic| topic.name.to_owned()).into(),
            selection: vec![
                (settings::FILTER, format!("NOT header.{SKIP_HEADER}=yes")),
                (settings::PRIORITY, format!("{}:3,{}:1", KEYED.name, COMPACTED.name)),
                (settings::FAIR_BY, "header.tenant".to_owned()),
            ],
        },
    ]
}

/// Creates the queues and their own topics.
pub async fn create(run_state: &RunState, bootstrap: &[String], extras: Extras) {
    let client = connect(bootstrap).await;
    for topic in [KEYED, COMPACTED, DEAD, held::TOPIC] {
        while !admin::create(run_state, &client, topic, bootstrap.len().min(3) as i32).await {
            sleep(RETRY).await;
        }
    }
    for plan in plans(run_state, extras).into_iter().chain([held::plan()]) {
        let mut set = vec![
            (settings::LOCK_DURATION, "6s"),
            (settings::JOB_TIMEOUT, "15s"),
            (settings::MAX_DELIVERIES, "4"),
            (settings::FIRST_PAUSE, "700ms"),
            (settings::DEAD_LETTER_TOPIC, DEAD.name),
            (settings::ORDER_BY_KEY, if plan.is_ordered { "true" } else { "false" }),
        ];
        set.extend(plan.selection.iter().map(|(name, value)| (*name, value.as_str())));
        while client.admin().configure_queue(plan.name, set.clone(), &[]).await.is_err() {
            sleep(RETRY).await;
        }
    }
    run_state.queues.borrow_mut().lossy_topics = lossy_topics(run_state, extras).collect();
}

/// Starts the clients of one machine. `kafka` has the brokers' addresses for Kafka's protocol, if they serve it.
pub fn start(
    run_state: &Rc<RunState>,
    bootstrap: &[String],
    kafka: Option<&[String]>,
    extras: Extras,
    index: usize,
) {
    for plan in plans(run_state, extras) {
        if index == 1 {
            spawn_local(pause_once(Rc::clone(run_state), bootstrap.to_vec(), plan.name));
        }
        spawn_local(workers::work(Rc::clone(run_state), bootstrap.to_vec(), kafka.map(<[_]>::to_vec), plan));
    }
    if index == 1 {
        held::start(run_state, bootstrap);
        spawn_local(Rc::clone(run_state).producing(produce(Rc::clone(run_state), bootstrap.to_vec())));
    }
}

/// Pauses a queue for a while. It does so only once, because a delayed request to resume could end a second pause.
async fn pause_once(run_state: Rc<RunState>, bootstrap: Vec<String>, queue: &'static str) {
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    sleep(dice.time(Duration::ZERO, Duration::from_secs(60))).await;
    let admin = connect(&bootstrap).await.admin();
    if admin.pause_queue(queue).await.is_ok() {
        let since = run_state.now();
        sleep(dice.time(Duration::from_secs(1), Duration::from_secs(8))).await;
        // After the faults, `settle` resumes the queue too.
        if run_state.phase() == Phase::Faults {
            run_state.queues.borrow_mut().pauses.insert(queue, since..run_state.now());
        }
    }
    while admin.resume_queue(queue).await.is_err() {
        sleep(RETRY).await;
    }
}

/// Writes records with keys, and now and then deletes the older ones of the compacted topic.
async fn produce(run_state: Rc<RunState>, bootstrap: Vec<String>) {
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    let api = Api::new(&bootstrap, 0);
    while run_state.phase() < Phase::Finish {
        let (topic, count) = (*dice.pick(&[KEYED, COMPACTED]), dice.between(1, 5));
        let record = |_| {
            let key = vec![dice.below(KEYS) as u8];
            // The records of one key have several tenants.
            let value = run_state.value();
            let mut headers = vec![proto::Header::new(b"tenant", Some((value.0 % 3).to_string().into()))];
            if value.0.is_multiple_of(5) {
                headers.push(proto::Header::new(SKIP_HEADER.as_bytes(), Some("yes".into())));
                run_state.queues.borrow_mut().skipped_values.insert(value);
            }
            let value = Some(encode(value, 60).into());
            proto::Record { key: Some(key.into()), value, headers, ..Default::default() }
        };
        let records = Payload::Records(proto::RecordSet { records: (0..count).map(record).collect() });
        let request = proto::ProduceRequest {
            topic: topic.name.to_owned(),
            payload: Some(records),
            acks: proto::Acks::All.into(),
            ..Default::default()
        };
        let written = api.within(Duration::ZERO, api.producer().produce(deadline(request))).await;
        if let Some(result) = written
            .ok()
            .and_then(|mut answer| answer.results.pop())
            .filter(|_| topic.name == COMPACTED.name && dice.chance(3))
        {
            let before = proto::DeleteRecordsPartition {
                topic: topic.name.to_owned(),
                partition: 0,
                before_offset: result.base_offset.max(0),
            };
            let request = proto::DeleteRecordsRequest { partitions: vec![before], ..Default::default() };
            let _ = api.within(Duration::ZERO, api.admin().delete_records(deadline(request))).await;
        }
        sleep(dice.time(Duration::from_millis(100), Duration::from_secs(1))).await;
    }
}

/// After all faults have ended: waits until the queues have nothing to do, and reads what their topics have.
pub async fn settle(run_state: &RunState, bootstrap: &[String], extras: Extras) {
    let (client, api) = (connect(bootstrap).await, Api::new(bootstrap, 0));
    for plan in plans(run_state, extras).into_iter().chain([held::plan()]) {
        let mut remaining = Vec::new();
        for topic in &plan.topics {
            let records = read_topic(&api, topic).await.into_iter();
            remaining.extend(records.map(|(partition, record)| queued(plan.name, topic, partition, &record)));
        }
        loop {
            let described = client.admin().describe_queue(plan.name).await;
            // A delayed request to pause can arrive after the one to resume.
            if described.as_ref().is_ok_and(|queue| queue.is_paused) {
                let _ = client.admin().resume_queue(plan.name).await;
            }
            let described = described.map(|queue| queue.partitions);
            let is_done = |one: &proto::QueuePartition| {
                one.log_end_offset.is_some() && one.start_offset == one.log_end_offset && one.uncopied == 0
            };
            let has_all = |partitions: &[proto::QueuePartition]| {
                plan.topics.iter().all(|topic| partitions.iter().any(|one| one.topic == *topic))
            };
            if described
                .as_ref()
                .is_ok_and(|partitions| has_all(partitions) && partitions.iter().all(is_done))
            {
                run_state.queues.borrow_mut().descriptions.insert(plan.name, described.unwrap_or_default());
                break;
            }
            let behind = described
                .map(|partitions| Vec::from_iter(partitions.into_iter().filter(|one| !is_done(one))));
            *run_state.unsettled.borrow_mut() = format!("queue {}: {behind:?}", plan.name);
            sleep(RETRY).await;
        }
        let letters = read_topic(&api, DEAD.name).await;
        let queues = &mut *run_state.queues.borrow_mut();
        queues.dead_letters.extend(letters.iter().filter_map(|(_, letter)| origin(plan.name, letter)));
        queues.remaining.extend(remaining);
        let complete = plan
            .topics
            .into_iter()
            .filter(|topic| topic != COMPACTED.name && topic != held::TOPIC.name)
            .filter(|topic| !queues.lossy_topics.contains(topic));
        queues.complete_topics.extend(Vec::from_iter(complete));
    }
}

fn queued(queue: &'static str, topic: &str, partition: i32, record: &proto::Record) -> Queued {
    Queued {
        queue,
        topic: topic.to_owned(),
        partition,
        offset: record.offset,
        value: decode(record.value.as_deref()),
    }
}

/// The record of a dead letter, if it is of this queue.
fn origin(queue: &'static str, letter: &proto::Record) -> Option<Queued> {
    let header = |name| {
        str::from_utf8(
            letter
                .headers
                .iter()
                .find(|one| one.key == format!("{DEAD_LETTER_HEADER}{name}"))?
                .value
                .as_deref()?,
        )
        .ok()
    };
    let record = Queued {
        offset: header("offset")?.parse().ok()?,
        ..queued(queue, header("topic")?, header("partition")?.parse().ok()?, letter)
    };
    (header("group") == Some(queue)).then_some(record)
}

/// The committed records of a topic, each with its partition.
pub(super) async fn read_topic(api: &Api, topic: &str) -> Vec<(i32, proto::Record)> {
    let request = proto::TailRequest {
        topic: topic.to_owned(),
        start: proto::TailStart::Earliest.into(),
        until_end: true,
        isolation_level: proto::IsolationLevel::ReadCommitted.into(),
        ..Default::default()
    };
    loop {
        let reading = async {
            let (mut records, mut stream) =
                (Vec::new(), api.consumer().tail(request.clone()).await?.into_inner());
            while let Some(message) = stream.message().await? {
                records.extend(message.records.into_iter().map(|record| (message.partition, record)));
            }
            Ok(tonic::Response::new(records))
        };
        match api.within(Duration::from_secs(10), reading).await {
            Ok(records) => return records,
            Err(error) => tracing::info!(target: "thalweg_simulation", topic, %error, "not read yet"),
        }
        sleep(RETRY).await;
    }
}
