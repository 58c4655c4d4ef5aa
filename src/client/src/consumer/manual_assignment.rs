//! Partitions that the application assigns itself. No group gives or revokes them.

use super::error::ConsumerError;
use super::{Consumer, Mode, Owned};
use crate::client::{Client, unknown_partition};
use crate::{ClientError, ConfigError};
use std::collections::BTreeMap;
use thalweg_types::{TopicId, TopicName, TopicPartition};

impl Consumer {
    /// Reads these partitions, and stops reading all others. Partitions that the consumer has already
    /// continue at their position. Fails while the consumer is subscribed, and if a partition does not exist.
    ///
    /// The consumer is not a member of a group: no [`RebalanceListener`](super::RebalanceListener) is called,
    /// and several consumers may read the same partitions. If [`group`](super::ConsumerConfig::group) is set,
    /// a partition starts at the group's committed offset. Without one it starts where
    /// [`offset_reset`](super::ConsumerConfig::offset_reset) says. A [`seek`](Self::seek) overrides both.
    ///
    /// Like every call for records, this call marks all records returned so far as processed.
    ///
    /// ```no_run
    /// # async fn example(client: thalweg_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use thalweg_client::{ConsumerConfig, Start};
    /// use thalweg_types::TopicPartition;
    ///
    /// let mut consumer = client.consumer(ConsumerConfig::without_group())?;
    /// let partitions: [TopicPartition; 2] = ["greetings-0".parse()?, "greetings-1".parse()?];
    /// consumer.assign(&partitions).await?;
    /// consumer.seek(&partitions[0], Start::Earliest).await?;
    /// println!("{:?}", consumer.next().await?.value);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn assign(&mut self, partitions: &[TopicPartition]) -> Result<(), ConsumerError> {
        if matches!(self.mode, Mode::Subscribed(_)) {
            return Err(ConsumerError::AlreadySubscribed);
        }
        if partitions.is_empty() {
            return Err(ConfigError::new("partitions", "name at least one; to have none, unsubscribe").into());
        }
        let wanted = look_up(&self.client, partitions).await?;
        self.mark_processed();
        // Also drops partitions of a former membership whose end nobody waited for.
        let stale = |at: &TopicPartition, owned: &Owned| {
            owned.since.is_some() || wanted.get(at) != Some(&owned.topic_id)
        };
        let gone = self.owned.iter().filter(|(at, owned)| stale(at, owned));
        let gone: Vec<TopicPartition> = gone.map(|(at, _)| at.clone()).collect();
        if !gone.is_empty()
            && let Err(error) = self.commit_last(&gone).await
        {
            let group = self.identity.group_text();
            tracing::warn!(group, %error, "the last commit of dropped partitions failed");
        }
        self.drop_without_revocation(&gone);
        let new = wanted.into_iter().filter(|(at, _)| !self.owned.contains_key(at));
        let new: Vec<(TopicPartition, TopicId)> = new.collect();
        for (at, topic_id) in &new {
            self.assignment.add(at.clone(), *topic_id, None);
            let owned = Owned { topic_id: *topic_id, since: None, high_watermark: None, begin: None };
            self.owned.insert(at.clone(), owned);
        }
        self.mode = Mode::Assigned;
        self.reader.set_group_managed(false);
        self.start_offsets.search(new);
        Ok(())
    }

    /// Drops all partitions after a last automatic commit. They are dropped even if the commit fails.
    pub(super) async fn release_assigned(&mut self) -> Result<(), ConsumerError> {
        self.apply_waiting_durable();
        let partitions = self.assignment();
        let outcome = self.commit_last(&partitions).await;
        self.forget_all();
        self.mode = Mode::Idle;
        Ok(outcome?)
    }
}

/// Adds the topic ids from fresh metadata. A commit with the id of a deleted topic of the same name would be
/// refused.
async fn look_up(
    client: &Client,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, TopicId>, ClientError> {
    let mut names: Vec<&TopicName> = partitions.iter().map(|at| &at.topic).collect();
    names.sort_unstable();
    names.dedup();
    let mut found = BTreeMap::new();
    for name in names {
        let topic = client.refresh(name.as_str()).await?;
        for at in partitions.iter().filter(|at| at.topic == *name) {
            if topic.partition(at.partition).is_none() {
                return Err(unknown_partition(&topic, at.partition).into());
            }
            found.insert(at.clone(), topic.id);
        }
    }
    Ok(found)
}
