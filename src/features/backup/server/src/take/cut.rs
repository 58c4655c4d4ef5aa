//! Notes the ends of all logs at one moment, while all brokers hold their commits.

use super::{CutId, PartitionKey};
use crate::Backups;
use crate::peer::{self, BrokerState};
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_backup_format::increment::LogState;
use thalweg_metadata::{MetadataImage, TopicImage};
use thalweg_proto::ApiError;
use thalweg_types::{BrokerId, ErrorCode, LeaderEpoch, MetadataVersion, Offset, PartitionId, Timestamp};
use tokio::time::Instant;

/// The logs of the cluster at one moment.
pub struct Cut {
    pub id: CutId,
    pub time: Timestamp,
    /// For how long commits were held, at most.
    pub pause: Duration,
    /// The metadata before the hold.
    pub before: Arc<MetadataImage>,
    /// Confirmed metadata after the hold.
    pub after: Arc<MetadataImage>,
    /// The brokers that have held their commits throughout.
    pub brokers: BTreeSet<BrokerId>,
    /// Why the others have not.
    failures: BTreeMap<BrokerId, String>,
    /// The brokers' reports from before the hold.
    pub states: BTreeMap<BrokerId, BrokerState>,
    /// A former leader can note a partition too.
    logs: BTreeMap<(PartitionKey, BrokerId), LogState>,
}

/// Makes a cut. Each of the two steps during the hold may take `step_time`.
pub async fn cut(backups: &Backups, step_time: Duration) -> Result<Cut, ApiError> {
    let before = backups.current_image().await?;
    let id = rand::random();
    let mut brokers = Brokers {
        taking_part: before.brokers().filter(|broker| !broker.fenced).map(|broker| broker.id).collect(),
        failures: BTreeMap::new(),
    };
    // Commits must not wait for a broker that is known to be silent.
    let version = before.version();
    let states = brokers.ask(|broker| check_store(backups, broker, version)).await;
    let pinged = brokers.taking_part.clone();

    let begun = Instant::now();
    let time = backups.context.clock.now();
    brokers.ask(|broker| peer::hold(backups, broker, id, 3 * step_time, step_time)).await;
    brokers.ask(|broker| peer::note(backups, broker, id, step_time)).await;
    // A broker whose response was late may hold its commits too.
    let released = join_all(pinged.iter().map(|broker| peer::release(backups, *broker, id))).await;
    let pause = begun.elapsed();

    let mut logs = BTreeMap::new();
    for (broker, result) in pinged.into_iter().zip(released) {
        let noted = brokers.note(broker, result).unwrap_or_default();
        logs.extend(noted.into_iter().map(|one| ((one.at, broker), one.log)));
    }
    let after = backups.current_image().await?;
    Ok(Cut {
        id,
        time,
        pause,
        before,
        after,
        brokers: brokers.taking_part,
        failures: brokers.failures,
        states,
        logs,
    })
}

/// Checks that a broker responds, has the metadata, and writes to the same store.
async fn check_store(
    backups: &Backups,
    broker: BrokerId,
    version: MetadataVersion,
) -> Result<BrokerState, ApiError> {
    let state = peer::ping(backups, broker, version).await?;
    if state.written.as_deref() == Some(&*backups.store()?.location) {
        return Ok(state);
    }
    let message = format!("broker {broker} has another value of --backup than broker {}", backups.context.me);
    Err(ApiError::new(ErrorCode::InvalidConfig, message))
}

/// The brokers of a cut in progress.
struct Brokers {
    taking_part: BTreeSet<BrokerId>,
    failures: BTreeMap<BrokerId, String>,
}

impl Brokers {
    /// Takes a step at all brokers at the same time. Those that fail take no further part.
    async fn ask<T, F>(&mut self, step: impl Fn(BrokerId) -> F) -> BTreeMap<BrokerId, T>
    where
        F: Future<Output = Result<T, ApiError>>,
    {
        let asked = Vec::from_iter(self.taking_part.iter().copied());
        let results = join_all(asked.iter().copied().map(step)).await;
        asked
            .into_iter()
            .zip(results)
            .filter_map(|(broker, result)| Some((broker, self.note(broker, result)?)))
            .collect()
    }

    /// Returns the result of a broker that has not failed in any step.
    fn note<T>(&mut self, broker: BrokerId, result: Result<T, ApiError>) -> Option<T> {
        match result {
            Ok(value) => self.taking_part.contains(&broker).then_some(value),
            Err(error) => {
                self.taking_part.remove(&broker);
                self.failures.entry(broker).or_insert(error.message);
                None
            }
        }
    }
}

impl Cut {
    /// The topics of the point, ordered by name. One that was deleted during the cut is among them, because its
    /// records may have been copied elsewhere after the moment of the cut.
    pub fn topics(&self) -> Vec<&Arc<TopicImage>> {
        let mut topics = BTreeMap::from_iter(self.after.topics().map(|topic| (topic.name.as_str(), topic)));
        let deleted = self.before.topics().filter(|topic| self.after.topic_by_id(topic.id).is_none());
        topics.extend(deleted.map(|topic| (topic.name.as_str(), topic)));
        topics.into_values().filter(|topic| !topic.is_restoring()).collect()
    }

    /// The leader of a partition and its log, or why they are not known.
    pub fn log(&self, topic: &TopicImage, index: PartitionId) -> Result<(BrokerId, LogState), String> {
        let state = self.after.topic_by_id(topic.id).and_then(|topic| topic.partition(index));
        let state = state.ok_or("its topic was deleted meanwhile")?;
        if !state.is_online() {
            return Err("it has no leader".to_owned());
        }
        if let Some(failure) = self.failures.get(&state.leader) {
            return Err(failure.clone());
        }
        let is_new = state.leader_epoch == LeaderEpoch(0)
            && self.before.topic_by_id(topic.id).and_then(|topic| topic.partition(index)).is_none();
        match self.logs.get(&((topic.id, index), state.leader)) {
            Some(log) if log.leader_epoch == state.leader_epoch => Ok((state.leader, *log)),
            // It was opened too late to commit anything before the release.
            None if is_new && self.brokers.contains(&state.leader) => Ok((state.leader, EMPTY_LOG)),
            _ => Err("its leader has changed, or cannot serve it".to_owned()),
        }
    }
}

const EMPTY_LOG: LogState = LogState {
    leader_epoch: LeaderEpoch(0),
    start: Offset::ZERO,
    end: Offset::ZERO,
    last_epoch: None,
    compacted_bytes: None,
    has_message_ids: false,
    cleaned_end: None,
    committed: None,
};
