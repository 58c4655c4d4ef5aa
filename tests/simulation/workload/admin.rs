//! Creates the topics of a run, and restores them.

use super::connect;
use super::queue::{COMPACTED, held};
use crate::run_state::{PASSING, RunState, TOPICS, TRANSACTION_TOPICS, Topic, UNCLEAN};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::{Client, NewTopic, proto};
use thalweg_types::ErrorCode;
use tokio::time::sleep;

/// The settings of a topic that keeps its old records in the object store.
pub const TIERED: [(&str, &str); 3] =
    [("remote.storage.enable", "true"), ("remote.max.lag.ms", "6000"), ("local.retention.ms", "3000")];

/// Creates the topics with one replica per broker, but at most three. Retries until all exist.
pub async fn create_topics(
    run_state: &Rc<RunState>,
    bootstrap: &[String],
    brokers: usize,
    transactions: bool,
) {
    let client = connect(bootstrap).await;
    let replicas = brokers.min(3) as i32;
    let more = TRANSACTION_TOPICS.into_iter().filter(|_| transactions);
    for topic in TOPICS.into_iter().chain(more).chain(run_state.side_topics.iter().copied()) {
        while !create(run_state, &client, topic, replicas).await {
            sleep(Duration::from_millis(500)).await;
        }
    }
    tracing::info!(target: "thalweg_simulation", now = ?run_state.now(), "topics created");
}

/// Restores topics that the metadata has lost, as an operator does. Does not end.
pub async fn restore_topics(run_state: Rc<RunState>, bootstrap: Vec<String>) {
    run_state.sets_aside.set(true);
    let admin = connect(&bootstrap).await.admin();
    loop {
        sleep(Duration::from_secs(5)).await;
        if admin.list_set_aside().await.is_ok_and(|data| !data.is_empty()) {
            let restored = admin.restore_set_aside(proto::RestoreSetAsideRequest::default()).await;
            tracing::info!(target: "thalweg_simulation", ?restored, "restore");
        } else if run_state.uses_store.get() && rand::random_ratio(1, 6) {
            let claimed = admin.claim_store().await;
            tracing::info!(target: "thalweg_simulation", ?claimed, "claim");
        }
    }
}

/// Tries once to create a topic with at most this many replicas. Returns whether it exists.
pub(super) async fn create(
    run_state: &RunState,
    client: &Client,
    Topic { name, partitions, min_insync }: Topic,
    replicas: i32,
) -> bool {
    let is_unclean = name == UNCLEAN.name;
    let replicas = if is_unclean { replicas.min(2) } else { replicas };
    let mut configs = BTreeMap::from([
        ("min.insync.replicas".to_owned(), min_insync.min(replicas as u32).to_string()),
        ("unclean.leader.election.enable".to_owned(), is_unclean.to_string()),
        // Short-lived segments, so that segments roll and are synced during the run.
        ("segment.ms".to_owned(), "20000".to_owned()),
    ]);
    if name == COMPACTED.name {
        let settings = [
            ("cleanup.policy", "compact,delete"),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("segment.ms", "3000"),
        ];
        configs.extend(settings.map(|(key, value)| (key.to_owned(), value.to_owned())));
    // A restore can bring this one back after its objects were deleted.
    } else if run_state.uses_store.get() && name != PASSING.name {
        configs.extend(TIERED.map(|(key, value)| (key.to_owned(), value.to_owned())));
    }
    if name == held::TOPIC.name {
        configs.extend(held::SETTINGS.map(|(key, value)| (key.to_owned(), value.to_owned())));
    }
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: Some(partitions as i32),
        replication_factor: Some(replicas),
        configs,
    };
    match client.admin().create_topic(topic).await {
        Ok(_) => true,
        Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => true,
        Err(error) => {
            tracing::info!(target: "thalweg_simulation", name, %error, "topic not created yet");
            false
        }
    }
}
