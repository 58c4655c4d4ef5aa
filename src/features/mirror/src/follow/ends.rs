//! Reads the ends of the source's logs, and notes when the copy has reached them.

use super::Link;
use super::topics::{is_gone, source_of, view_all};
use crate::Mirrors;
use crate::problem::Problem;
use crate::source::{SourceCluster, View};
use crate::spec::wants_topic;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::logs::Isolation;
use thalweg_kafka::source::Bound;
use thalweg_metadata::TopicImage;
use thalweg_metadata::mirror::{Phase, TopicChange};
use thalweg_offset_import::{LogEnds, TopicEnds};
use thalweg_proto::ApiError;
use thalweg_types::Timestamp;
use tokio::time::{Instant, sleep, timeout_at};

/// The time at which a topic was last complete is stored at most this often, in milliseconds.
const MIN_STORE_MS: i64 = 60_000;
/// It is stored at least this often.
const MAX_STORE_MS: i64 = 3_600_000;
/// The time between two looks at a copy that must catch up.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Asks the source about these topics. Also returns the problem of each topic that is missing in the result.
pub async fn of_topics(
    link: Link<'_>,
    view: &View,
    topics: &[Arc<TopicImage>],
    bound: Bound,
) -> (LogEnds, Vec<Problem>) {
    let mut ends = LogEnds::default();
    let mut problems = Vec::new();
    let mut ids = Vec::new();
    let mut asked = Vec::new();
    for topic in topics {
        match source_of(topic, view) {
            Ok(source) => {
                ids.push(topic.id);
                asked.push((topic.name.as_str(), source));
            }
            Err(problem) => problems.push(problem.about(format_args!("topic {}", topic.name))),
        }
    }
    let results = link.source.bounds(view, &asked, bound).await;
    for ((id, (name, _)), result) in ids.into_iter().zip(asked).zip(results) {
        match result {
            Ok(offsets) => _ = ends.0.insert(name.to_owned(), TopicEnds { id, offsets }),
            Err(problem) => problems.push(problem),
        }
    }
    (ends, problems)
}

/// The high watermarks of all topics that are copied, and why group offsets must wait for other topics. A topic
/// that the source has deleted is left out, because nothing more will come.
pub async fn of_mirror(link: Link<'_>, view: &View) -> (LogEnds, Vec<Problem>) {
    let image = link.image();
    let mut topics = Vec::new();
    let mut blocking = Vec::new();
    for (topic, origin) in image.topics_of_mirror(link.name) {
        let name = topic.name.as_str();
        match origin.phase {
            Phase::Copying | Phase::Failed(_) if is_gone(topic, view) => {
                if view.topic(name).is_some() && wants_topic(link.spec, name) {
                    let message =
                        format!("group offsets wait for topic {name}, which the source has created again");
                    blocking.push(Problem::permanent(message));
                }
            }
            Phase::Copying => topics.push(Arc::clone(topic)),
            Phase::Failed(_) => {
                blocking.push(Problem::permanent(format!("group offsets wait for the failed topic {name}")));
            }
            Phase::Promoting { .. } | Phase::Promoted(_) | Phase::Released => {}
        }
    }
    let (ends, problems) = of_topics(link, view, &topics, Bound::End).await;
    (ends, [problems, blocking].concat())
}

/// See [`Mirrors::catch_up`].
pub async fn catch_up(mirrors: &Mirrors, until: Instant) -> Result<(), ApiError> {
    let image = mirrors.context.metadata.snapshot();
    for (name, mirror) in image.mirrors().iter().filter(|(_, mirror)| !mirror.is_promoted) {
        let source = SourceCluster::of_mirror(mirrors, name, &mirror.spec);
        let link = Link { mirrors, name, spec: &mirror.spec, source: &source };
        let reached = timeout_at(until, reach_ends(link)).await;
        let reached = reached.unwrap_or_else(|_| Err(Problem::transient("it is behind its source")));
        reached.map_err(|problem| problem.about(format_args!("mirror {name}")))?;
    }
    Ok(())
}

async fn reach_ends(link: Link<'_>) -> Result<(), Problem> {
    let (ends, problems) = of_mirror(link, &view_all(link).await?).await;
    problems.into_iter().next().map_or(Ok(()), Err)?;
    while !link.mirrors.offsets.behind(&ends, Isolation::ReadUncommitted).await.is_empty() {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Stores from time to time when each topic was last complete, so that a later leader can tell whether the source
/// may have removed tombstones meanwhile.
#[derive(Default)]
pub struct CatchUps {
    /// The ends that topics must reach.
    ends: LogEnds,
    /// A time before each of them was read.
    times: BTreeMap<String, Timestamp>,
    /// A time before the ends of the next round are read.
    last_round: Option<Timestamp>,
}

impl CatchUps {
    /// Takes the ends of one round.
    pub async fn note(&mut self, link: Link<'_>, current: &LogEnds) -> Result<(), Problem> {
        let image = link.image();
        let Some(time) = self.last_round.replace(link.mirrors.context.clock.now()) else { return Ok(()) };
        self.ends.0.retain(|name, topic| current.0.get(name).is_some_and(|now| now.id == topic.id));
        for (name, ends) in &current.0 {
            let is_due = image.topic_by_id(ends.id).is_some_and(|topic| {
                let interval = (topic.config.delete_retention_ms / 4).clamp(MIN_STORE_MS, MAX_STORE_MS);
                topic.mirror.as_ref().is_some_and(|origin| time.millis_since(origin.caught_up_at) >= interval)
            });
            if is_due && !self.ends.0.contains_key(name) {
                self.ends.0.insert(name.clone(), ends.clone());
                self.times.insert(name.clone(), time);
            }
        }
        let behind = link.mirrors.offsets.behind(&self.ends, Isolation::ReadUncommitted).await;
        let reached =
            Vec::from_iter(self.ends.0.keys().filter(|name| !behind.contains_key(name.as_str())).cloned());
        let change =
            |name| Some((self.ends.0.remove(&name)?.id, TopicChange::CaughtUp(self.times.remove(&name)?)));
        let changes = reached.into_iter().filter_map(change).collect();
        self.times.retain(|name, _| self.ends.0.contains_key(name));
        Ok(link.mirrors.change_topics(link.name, changes).await?)
    }
}
