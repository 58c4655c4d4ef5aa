//! Which topics are set aside. Kafka's clients must not take such a topic for a deleted one.

use super::Local;
use std::sync::Arc;
use std::time::Duration;
use thalweg_core::TopicId;
use thalweg_core::topic_changes::{KnownTopic, SetAsideTopics};
use thalweg_proto::v1;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// How long an answer of the controllers is used.
const KEPT: Duration = Duration::from_secs(1);

/// What was found last. The lock lets callers share one call to the controllers.
#[derive(Default)]
pub struct LastSetAside(Mutex<Found>);

#[derive(Default)]
struct Found {
    at: Option<Instant>,
    /// The topic, its id and a partition, for each folder on another broker.
    elsewhere: Vec<(String, TopicId, i32)>,
    topics: Arc<SetAsideTopics>,
}

impl Local {
    /// The topics that are set aside on any broker. While the controllers do not answer, their last answer counts.
    pub async fn set_aside_topics(&self) -> Arc<SetAsideTopics> {
        let mut found = self.last_set_aside.0.lock().await;
        if found.at.is_some_and(|at| at.elapsed() < KEPT) {
            return Arc::clone(&found.topics);
        }
        let has_others = self.engine.metadata.image().brokers().len() > 1;
        // Requests of clients wait for this.
        let within = self.config.intervals.controller_call.min(KEPT);
        if has_others
            && self.controller.is_confirmed()
            && let Ok(answer) = self.controller.list_set_aside(v1::ListSetAsideRequest {}, within).await
        {
            let others = answer.data.into_iter().filter(|one| one.broker_id != self.engine.me.get());
            found.elsewhere = others
                .filter_map(|one| Some((one.topic, one.topic_id.parse().ok()?, one.partition)))
                .collect();
        }
        let here = self.engine.replicas.logs().set_aside().into_iter().filter_map(|one| {
            Some((one.partition.topic.to_string(), one.topic_id?, one.partition.partition.get()))
        });
        let mut topics = SetAsideTopics::new();
        for (name, id, partition) in here.chain(found.elsewhere.iter().cloned()) {
            if self.engine.known_topic(&name).is_none() {
                let topic = topics.entry(name).or_insert(KnownTopic { id, partitions: 0 });
                topic.partitions = topic.partitions.max(partition.saturating_add(1));
            }
        }
        (found.at, found.topics) = (Some(Instant::now()), Arc::new(topics));
        Arc::clone(&found.topics)
    }
}
