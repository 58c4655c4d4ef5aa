//! [`Ends`]: where the source's logs ended at some time, and whether the copy has reached that.

use super::Link;
use super::topics::{is_gone, source_of};
use crate::Mirrors;
use crate::problem::Problem;
use crate::source::View;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::logs::{
    Deadlines, Isolation, MAX_PARTITIONS, OffsetQuery, OffsetsRequest, PartitionRef,
};
use thalweg_core::metadata::TopicImage;
use thalweg_core::metadata::mirror::{Phase, TopicChange};
use thalweg_core::{Offset, PartitionId, Timestamp, TopicId};
use thalweg_kafka::source::Bound;
use tokio::time::Instant;

/// The time limit for the ends of this cluster's logs.
const LOOKUP_TIME: Duration = Duration::from_secs(2);
/// The time at which a topic was last complete is stored at most this often, in milliseconds.
const MIN_STORE_MS: i64 = 60_000;
/// It is stored at least this often.
const MAX_STORE_MS: i64 = 3_600_000;

/// Bounds of the source's partitions, by the name of the topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ends(pub BTreeMap<String, TopicEnds>);

/// The bounds of one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicEnds {
    /// The id of the mirror topic.
    pub id: TopicId,
    /// The bound of each partition of the source.
    pub offsets: Vec<Offset>,
}

impl Ends {
    /// Asks the source about these topics. Also returns the problem of each topic that is missing in the result.
    pub async fn read(
        link: Link<'_>,
        view: &View,
        topics: &[Arc<TopicImage>],
        bound: Bound,
    ) -> (Ends, Vec<Problem>) {
        let mut ends = Ends::default();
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

    /// The high watermarks of all topics that are copied. A topic that the source has deleted is left out, because
    /// nothing more will come.
    pub async fn of_mirror(link: Link<'_>, view: &View) -> (Ends, Vec<Problem>) {
        let image = link.image();
        let mut topics = Vec::new();
        let mut failed = Vec::new();
        for (topic, origin) in image.topics_of_mirror(link.name) {
            match origin.phase {
                Phase::Copying | Phase::Failed(_) if is_gone(topic, view) => {}
                Phase::Copying => topics.push(Arc::clone(topic)),
                Phase::Failed(_) => failed.push(Problem::lasting(format!(
                    "group offsets wait for the failed topic {}",
                    topic.name
                ))),
                Phase::Promoting { .. } | Phase::Promoted(_) | Phase::Released => {}
            }
        }
        let (ends, problems) = Ends::read(link, view, &topics, Bound::End).await;
        (ends, [problems, failed].concat())
    }

    /// Whether these ends have all topics of earlier ones.
    pub fn has_topics_of(&self, earlier: &Ends) -> bool {
        earlier.0.iter().all(|(name, topic)| self.0.get(name).is_some_and(|own| own.id == topic.id))
    }

    /// The first topic of `other` in which one of these bounds is lower or missing.
    pub fn first_below<'a>(&self, other: &'a Ends) -> Option<&'a str> {
        let is_reached = |name: &str, wanted: &TopicEnds| {
            let own = self.0.get(name).map_or(&[][..], |topic| &topic.offsets);
            own.len() >= wanted.offsets.len() && own.iter().zip(&wanted.offsets).all(|(own, end)| own >= end)
        };
        other.0.iter().find(|(name, topic)| !is_reached(name, topic)).map(|(name, _)| name.as_str())
    }

    /// The topics that have not reached their ends, each with the offsets that it lacks, as far as that is known.
    pub async fn behind(&self, mirrors: &Mirrors, isolation: Isolation) -> BTreeMap<&str, i64> {
        let mut wanted = Vec::new();
        for (name, topic) in &self.0 {
            for (index, end) in (0..).zip(&topic.offsets) {
                let at =
                    PartitionRef { topic: name.clone(), topic_id: Some(topic.id), index: PartitionId(index) };
                wanted.push((name.as_str(), *end, at));
            }
        }
        let mut behind: BTreeMap<&str, i64> = BTreeMap::new();
        for some in wanted.chunks(MAX_PARTITIONS) {
            let request = OffsetsRequest {
                partitions: some.iter().map(|(.., at)| at.clone()).collect(),
                query: OffsetQuery::Latest,
                isolation,
                deadlines: Deadlines::at(Instant::now() + LOOKUP_TIME),
            };
            let mut found = mirrors.logs.offsets(request).await.unwrap_or_default().into_iter();
            for (name, end, _) in some {
                let own = found.next().and_then(|result| result.ok()?.offset);
                if own.is_none_or(|own| own < *end) {
                    let lag = behind.entry(name).or_default();
                    *lag = lag.saturating_add(own.map_or(0, |own| end.get() - own.get()));
                }
            }
        }
        behind
    }
}

/// Stores from time to time when each topic was last complete, so that a later leader can tell whether the source
/// may have removed tombstones meanwhile.
#[derive(Default)]
pub struct CatchUps {
    /// The ends that topics must reach.
    ends: Ends,
    /// A time before each of them was read.
    times: BTreeMap<String, Timestamp>,
    /// A time before the ends of the next round are read.
    last_round: Option<Timestamp>,
}

impl CatchUps {
    /// Takes the ends of one round.
    pub async fn note(&mut self, link: Link<'_>, current: &Ends) -> Result<(), Problem> {
        let image = link.image();
        let Some(time) = self.last_round.replace(link.mirrors.engine.clock.now()) else { return Ok(()) };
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
        let behind = self.ends.behind(link.mirrors, Isolation::ReadUncommitted).await;
        let reached =
            Vec::from_iter(self.ends.0.keys().filter(|name| !behind.contains_key(name.as_str())).cloned());
        let change =
            |name| Some((self.ends.0.remove(&name)?.id, TopicChange::CaughtUp(self.times.remove(&name)?)));
        let changes = reached.into_iter().filter_map(change).collect();
        self.times.retain(|name, _| self.ends.0.contains_key(name));
        Ok(link.mirrors.change_topics(link.name, changes).await?)
    }
}
