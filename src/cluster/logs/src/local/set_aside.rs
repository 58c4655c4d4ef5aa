//! Which topics are set aside. Kafka's clients must not take such a topic for a deleted one.

use super::LocalBroker;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::topic_changes::{KnownTopic, SetAsideTopics};
use thalweg_types::{MetadataVersion, TopicId};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// How long an answer of the controllers is used.
const KEPT: Duration = Duration::from_secs(1);
/// How long a folder still counts when the controllers no longer list it. They lack the folders of a broker
/// that restarts, until it reports them again.
const REMEMBERED: Duration = Duration::from_secs(15);

/// What was found last. The lock lets callers share one call to the controllers.
#[derive(Default)]
pub struct LastSetAside(Mutex<Found>);

#[derive(Default)]
struct Found {
    at: Option<Instant>,
    /// Whether the controllers have told the folders of the other brokers.
    is_complete: bool,
    /// The topic, its id and a partition, for each folder on another broker, and when it was last listed.
    elsewhere: BTreeMap<(String, TopicId, i32), Instant>,
    topics: Arc<SetAsideTopics>,
}

impl LocalBroker {
    /// The topics that are set aside on any broker. While the controllers do not answer, their last answer
    /// counts.
    pub async fn set_aside_topics(&self) -> Arc<SetAsideTopics> {
        self.find_set_aside().await.0
    }

    /// Like [`set_aside_topics`](Self::set_aside_topics), but `None` if topics may be missing.
    pub async fn all_set_aside_topics(&self) -> Option<Arc<SetAsideTopics>> {
        let (topics, is_complete) = self.find_set_aside().await;
        is_complete.then_some(topics)
    }

    async fn find_set_aside(&self) -> (Arc<SetAsideTopics>, bool) {
        let mut found = self.last_set_aside.0.lock().await;
        if found.at.is_some_and(|at| at.elapsed() < KEPT) {
            return (Arc::clone(&found.topics), found.is_complete);
        }
        found.is_complete = self.engine.metadata.image().brokers().len() <= 1;
        // Requests of clients wait for this.
        let within = self.config.intervals.controller_call.min(KEPT);
        if !found.is_complete
            && self.controller.is_confirmed()
            && let Ok(answer) = self.controller.set_aside_data(within).await
        {
            let now = Instant::now();
            let others = answer
                .data
                .into_iter()
                .filter(|one| one.broker_id != self.engine.me.get() && !one.removed_records);
            let others =
                others.filter_map(|one| Some(((one.topic, one.topic_id.parse().ok()?, one.partition), now)));
            found.elsewhere.extend(others);
            found.elsewhere.retain(|_, listed| now - *listed < REMEMBERED);
            found.is_complete = true;
        }
        let image = self.engine.metadata.snapshot();
        found
            .elsewhere
            .retain(|(name, id, _), _| image.topic(name).is_none() && image.deleted_topic(*id).is_none());
        // A copy of records that an unclean election has removed has the version 0. It is no topic.
        let here = self.engine.replicas.logs().set_aside().into_iter();
        let here =
            here.filter(|one| one.topic.as_ref().is_none_or(|topic| topic.known_at > MetadataVersion(0)));
        let here = here.filter_map(|one| {
            Some((one.partition.topic.to_string(), one.topic_id?, one.partition.partition.get()))
        });
        let mut topics = SetAsideTopics::new();
        let mut ambiguous = BTreeSet::new();
        for (name, id, partition) in here.chain(found.elsewhere.keys().cloned()) {
            if self.engine.known_topic(&name).is_none() {
                let topic = topics.entry(name.clone()).or_insert(KnownTopic { id, partitions: 0 });
                topic.partitions = topic.partitions.max(partition.saturating_add(1));
                ambiguous.extend((topic.id != id).then_some(name));
            }
        }
        // Without partitions, no offset is committed for what may be the wrong topic of that name.
        topics
            .iter_mut()
            .filter(|(name, _)| ambiguous.contains(*name))
            .for_each(|(_, topic)| topic.partitions = 0);
        found.at = Some(Instant::now());
        found.topics = Arc::new(topics);
        (Arc::clone(&found.topics), found.is_complete)
    }
}
