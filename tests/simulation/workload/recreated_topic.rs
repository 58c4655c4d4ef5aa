//! A topic that is repeatedly deleted, and then undeleted or created again, while clients write to it and
//! read from it. An undeleted topic continues its life, so the checker expects all its records.

use super::drain::drain_one;
use super::read::records;
use super::{connect, encode};
use crate::checker::{Life, Outcome, Partition, Process, Reading, new_send};
use crate::credentials::{ADMIN_TOKEN, with_token};
use crate::run_state::{Phase, RunState};
use futures_util::FutureExt;
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::proto;
use thalweg_client::{
    Client, NewTopic, PartitionReader, Producer, ProducerConfig, ProducerRecord, ReaderConfig, Start,
};
use thalweg_proto::v1::cluster_service_client::ClusterServiceClient;
use thalweg_types::{ErrorCode, PartitionId, TopicId};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// The name of the topic.
pub const NAME: &str = "anew";
const PARTITIONS: i32 = 2;
/// How long the topic exists each time.
const LIFE: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(60));
/// The longest time between a deletion and an undelete.
const MAX_TIME_DELETED: Duration = Duration::from_secs(15);
/// Time between two attempts.
const TRY_AGAIN: Duration = Duration::from_millis(500);
/// A deletion without an answer may be applied later. Wait for this time before creating the topic again.
const LATE_DELETION: Duration = Duration::from_secs(40);
/// Delivery timeout of a record.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(25);

/// Creates and deletes the topic until the producers must finish. The topic exists at the end.
pub async fn create_and_delete(run_state: Rc<RunState>, bootstrap: Vec<String>, brokers: usize) {
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    let client = connect(&bootstrap).await;
    let mut id = TopicId::default();
    let mut is_undeleted = false;
    loop {
        if !is_undeleted {
            create(&client, brokers).await;
            // A broker that does not know the new topic yet may still write to the deleted one.
            id = known_everywhere(&bootstrap, id).await;
            run_state.lives.borrow_mut().lives.push(Life { id, created: run_state.now(), deleted: None });
        }
        let end = Instant::now() + dice.time(LIFE.0, LIFE.1);
        while Instant::now() < end && run_state.phase() < Phase::Healed {
            sleep(TRY_AGAIN).await;
        }
        if run_state.phase() >= Phase::Healed {
            return;
        }
        if let Some(life) = run_state.lives.borrow_mut().lives.last_mut() {
            life.deleted = Some(run_state.now());
        }
        delete(&client).await;
        is_undeleted = false;
        if dice.below(2) == 0 {
            sleep(dice.time(Duration::ZERO, MAX_TIME_DELETED)).await;
            is_undeleted = undelete(&client, id).await;
        }
        if is_undeleted && let Some(life) = run_state.lives.borrow_mut().lives.last_mut() {
            life.deleted = None;
        }
    }
}

/// Returns `false` if the cluster says that it no longer has all records of the topic.
async fn undelete(client: &Client, id: TopicId) -> bool {
    let request =
        proto::UndeleteTopicRequest { name: NAME.to_owned(), topic_id: id.to_string(), accept_loss: false };
    loop {
        let Err(error) = client.admin().undelete_topic(request.clone()).await else { return true };
        tracing::info!(target: "thalweg_simulation", %error, "topic not undeleted");
        if matches!(error.code(), Some(ErrorCode::UnknownTopic | ErrorCode::PolicyViolation)) {
            return false;
        }
        sleep(TRY_AGAIN).await;
    }
}

async fn create(client: &Client, brokers: usize) {
    let replicas = brokers.min(3) as i32;
    let topic = || NewTopic {
        name: NAME.to_owned(),
        partitions: Some(PARTITIONS),
        replication_factor: Some(replicas),
        configs: [("min.insync.replicas".to_owned(), replicas.min(2).to_string())].into(),
    };
    loop {
        match client.admin().create_topic(topic()).await {
            Ok(_) => return,
            // An earlier attempt without an answer has succeeded: the topic was deleted before, and nobody
            // else creates it.
            Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => return,
            Err(error) => tracing::info!(target: "thalweg_simulation", %error, "topic not recreated yet"),
        }
        sleep(TRY_AGAIN).await;
    }
}

/// Waits until every broker knows the topic that replaces the topic with the id `before`. Returns the new id.
async fn known_everywhere(bootstrap: &[String], before: TopicId) -> TopicId {
    let dialer = crate::net::dialer();
    let mut known = before;
    for endpoint in bootstrap {
        let channel = dialer.channel(endpoint).expect("the host names are valid");
        let mut service = ClusterServiceClient::new(with_token(channel, ADMIN_TOKEN));
        loop {
            let request = proto::MetadataRequest { topics: vec![NAME.to_owned()] };
            let answer = timeout(Duration::from_secs(2), service.metadata(request)).await;
            let topics = answer.ok().and_then(Result::ok).map(|answer| answer.into_inner().topics);
            let topic = topics.into_iter().flatten().find_map(|result| result.topic);
            let id = topic.map(|topic| topic.topic_id.parse().expect("a broker sends valid ids"));
            if let Some(id) = id.filter(|id| *id != before) {
                known = id;
                break;
            }
            sleep(TRY_AGAIN).await;
        }
    }
    known
}

/// Returns when the topic is deleted and no late deletion can affect the next one.
async fn delete(client: &Client) {
    let mut sure = true;
    loop {
        match client.admin().delete_topic(NAME).await {
            Ok(()) => break,
            Err(error) if error.code() == Some(ErrorCode::UnknownTopic) => break,
            Err(error) => {
                sure = false;
                tracing::info!(target: "thalweg_simulation", %error, "topic not deleted yet");
            }
        }
        sleep(TRY_AGAIN).await;
    }
    if !sure {
        sleep(LATE_DELETION).await;
    }
}

/// Writes to the topic until producers must finish, whether the topic exists or not.
pub async fn produce(run_state: Rc<RunState>, bootstrap: Vec<String>) {
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    let client = connect(&bootstrap).await;
    run_state.working.set(run_state.working.get() + 1);
    while run_state.phase() < Phase::Finish {
        let config = ProducerConfig {
            request_timeout: Duration::from_secs(8),
            delivery_timeout: DELIVERY_TIMEOUT,
            max_block: Duration::from_secs(5),
            ..ProducerConfig::default()
        };
        let Ok(producer) = client.producer(config).await else {
            sleep(TRY_AGAIN).await;
            continue;
        };
        let (process, mut deliveries) = (run_state.process(), JoinSet::new());
        let end = Instant::now() + dice.time(Duration::from_secs(10), Duration::from_secs(90));
        while Instant::now() < end && run_state.phase() < Phase::Finish {
            let partition = dice.below(PARTITIONS as u64) as i32;
            // The cache answers, or the id is not known.
            let known = client.metadata(NAME).now_or_never().and_then(Result::ok).map(|topic| topic.id);
            send(&run_state, &producer, process, partition, known, &mut deliveries).await;
            sleep(dice.time(Duration::from_millis(20), Duration::from_millis(400))).await;
            while deliveries.try_join_next().is_some() {}
        }
        if let Err(error) = producer.close().await {
            tracing::info!(target: "thalweg_simulation", %error, "producer closed");
        }
        while deliveries.join_next().await.is_some() {}
    }
    run_state.working.set(run_state.working.get() - 1);
}

async fn send(
    run_state: &Rc<RunState>,
    producer: &Producer,
    process: Process,
    partition: i32,
    known: Option<TopicId>,
    deliveries: &mut JoinSet<()>,
) {
    let value = run_state.value();
    let bytes = encode(value, 60);
    let id = {
        let lives = &mut run_state.lives.borrow_mut();
        lives.known.extend(known.map(|id| (value, id)));
        lives.sends.push(new_send(process, Partition(partition as u32), value, run_state.now()));
        lives.sends.len() - 1
    };
    let record = ProducerRecord {
        topic: NAME,
        partition: Some(partition),
        key: None,
        value: Some(&bytes),
        headers: &[],
        timestamp: None,
    };
    match producer.send(record).await {
        Ok(delivery) => {
            let run_state = Rc::clone(run_state);
            deliveries.spawn_local(async move {
                // After an error, the record may or may not have been written.
                if let Ok(written) = delivery.await {
                    let offset = Some(written.offset.get()).filter(|offset| *offset >= 0);
                    run_state.lives.borrow_mut().sends[id].outcome =
                        Outcome::Ok { at: run_state.now(), offset };
                }
            });
        }
        // The record was never sent.
        Err(_) => run_state.lives.borrow_mut().sends[id].outcome = Outcome::Fail { at: run_state.now() },
    }
}

/// Reads the topic repeatedly from its start until the run must finish.
pub async fn read(run_state: Rc<RunState>, bootstrap: Vec<String>) {
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    let client = connect(&bootstrap).await;
    while run_state.phase() < Phase::Finish {
        let Ok(mut reader) = client.reader(ReaderConfig::default()).await else { return };
        let partition = dice.below(PARTITIONS as u64) as i32;
        let from = run_state.now();
        if reader.assign(NAME, PartitionId(partition), Start::Earliest).await.is_err() {
            sleep(TRY_AGAIN).await;
            continue;
        }
        let reading = {
            let readings = &mut run_state.lives.borrow_mut().readings;
            let (process, partition) = (run_state.process(), Partition(partition as u32));
            readings.push(Reading { process, partition, from, records: Vec::new() });
            readings.len() - 1
        };
        let end = Instant::now() + dice.time(Duration::from_secs(5), Duration::from_secs(90));
        read_until(&run_state, &mut reader, reading, end).await;
    }
}

async fn read_until(run_state: &RunState, reader: &mut PartitionReader, reading: usize, end: Instant) {
    while Instant::now() < end && run_state.phase() < Phase::Finish {
        match timeout(TRY_AGAIN, reader.next()).await {
            Ok(Ok(chunk)) => {
                let at = run_state.now();
                let records = records(&chunk).into_iter().map(|(offset, value)| (at, offset, value));
                run_state.lives.borrow_mut().readings[reading].records.extend(records);
            }
            // The topic was deleted or replaced. The caller starts again.
            Ok(Err(error)) => {
                tracing::info!(target: "thalweg_simulation", %error, "reading stopped");
                return;
            }
            Err(_) => {}
        }
    }
}

/// After all faults have ended: reads the whole topic.
pub async fn drain(run_state: &RunState, bootstrap: &[String]) {
    let client = connect(bootstrap).await;
    for index in 0..PARTITIONS {
        let drain = drain_one(&client, NAME, PartitionId(index), Partition(index as u32)).await;
        run_state.lives.borrow_mut().drains.push(drain);
    }
}
