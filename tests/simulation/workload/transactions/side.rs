//! Transactions also write to side topics, which may lose records: one allows unclean elections, and one is deleted
//! and created again.

use super::drain::{READ_LIMIT, read_all};
use super::producer::Producer;
use crate::checker::{SideReading, Value};
use crate::dice::Dice;
use crate::run_state::{PASSING, Phase, RunState, Topic};
use crate::workload::api::Api;
use crate::workload::read::View;
use crate::workload::{admin, connect};
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::Client;
use thalweg_types::{ErrorCode, TopicId};
use tokio::time::{sleep, timeout};

/// How long the topic exists.
const LIFE: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(25));
/// Time between two writes, so that faults and deletions fall into transactions.
const PAUSE: Duration = Duration::from_millis(1_200);
/// Time limit for reading a partition before its deletion.
const LAST_READ: Duration = Duration::from_secs(3);
/// Time between two attempts.
const RETRY: Duration = Duration::from_millis(200);

/// Adds records in side topics to some transactions.
pub async fn write(producer: &mut Producer, dice: &mut Dice) -> Result<(), ErrorCode> {
    for topic in producer.run_state.side_topics.clone() {
        for _ in 0..dice.below(3) {
            producer.write_to_side(topic.name, dice.below(topic.partitions.into()) as i32).await?;
            sleep(dice.time(Duration::ZERO, PAUSE)).await;
        }
    }
    Ok(())
}

/// Deletes and creates [`PASSING`] until the faults end, if the run has it.
pub async fn replace_topic(run_state: Rc<RunState>, bootstrap: Vec<String>) {
    if run_state.side_topics.iter().all(|topic| topic.name != PASSING.name) {
        return;
    }
    let mut dice = run_state.dice();
    run_state.reached(Phase::Faults).await;
    let (client, api) = (connect(&bootstrap).await, Api::new(&bootstrap, 0));
    while run_state.phase() < Phase::Healed {
        // This is repeated, because a deletion without an answer may be carried out later.
        if admin::create(&run_state, &client, PASSING, bootstrap.len().min(3) as i32).await {
            sleep(dice.time(LIFE.0, LIFE.1)).await;
            if run_state.phase() < Phase::Healed {
                read(&run_state, &client, &api, PASSING, false).await;
                let _ = client.admin().delete_topic(PASSING.name).await;
            }
        } else {
            sleep(RETRY).await;
        }
    }
    while !admin::create(&run_state, &client, PASSING, bootstrap.len().min(3) as i32).await {
        sleep(RETRY).await;
    }
}

/// Reads the side topics after all faults have ended.
pub async fn drain(run_state: &RunState, bootstrap: &[String]) {
    let (client, api) = (connect(bootstrap).await, Api::new(bootstrap, 0));
    for topic in &run_state.side_topics {
        while !read(run_state, &client, &api, *topic, true).await {
            sleep(RETRY).await;
        }
    }
}

/// Reads the topic that has this name now. Returns whether it was found. Only the last reading waits for open
/// transactions.
async fn read(run_state: &RunState, client: &Client, api: &Api, topic: Topic, is_last: bool) -> bool {
    let described = client.admin().describe_topics(&[topic.name.to_owned()]).await;
    let Some(id) = described
        .ok()
        .and_then(|mut topics| topics.pop())
        .and_then(|topic| topic.topic_id.parse::<TopicId>().ok())
        .map(|id| id.0.to_vec())
    else {
        return false;
    };
    for index in 0..topic.partitions as i32 {
        let values = async |view, limit| {
            let mut records = Vec::new();
            let is_complete =
                timeout(limit, read_all(api, (topic.name, &id), index, view, &mut records)).await.is_ok();
            (records.into_iter().map(|(_, value)| value).collect::<Vec<Value>>(), is_complete)
        };
        let (stored, _) = values(View::Uncommitted, if is_last { READ_LIMIT } else { LAST_READ }).await;
        let committed = if is_last { Some(values(View::Committed, READ_LIMIT).await) } else { None };
        let reading = SideReading {
            place: format!("{}-{index}", topic.name),
            topic: (topic.name, id.clone()),
            stored,
            committed,
        };
        run_state.transactions.borrow_mut().side.readings.push(reading);
    }
    true
}
