//! Chooses the point of a restore.

use crate::Backups;
use futures_util::{StreamExt, stream};
use thalweg_backup_format::select::{Candidates, Selector, invalid, storage_error};
use thalweg_backup_format::{Point, PointId, PointKey, SavedTopic, Series};
use thalweg_proto::{ApiError, v1};
use thalweg_types::internal_topics::OFFSETS_TOPIC;
use thalweg_types::{ErrorCode, Timestamp, TopicId};

/// How many points are read at the same time in the search for a topic.
const PARALLEL_READS: usize = 4;

/// The point for a request.
pub struct Chosen {
    pub series: Series,
    pub key: PointKey,
    pub point: Point,
    /// How many newer points were passed over, because they lack a partition that the restore needs.
    pub newer_partial: usize,
}

/// Finds the newest allowed point that has all that the request needs.
pub async fn choose(backups: &Backups, request: &v1::RestoreBackupRequest) -> Result<Chosen, ApiError> {
    let own = backups.own_series().await?;
    let is_own = |series: &Series| own.as_ref().is_some_and(|own| own.is_same(series));
    let Candidates { series, points } = candidates(backups, request, is_own).await?;
    let load = |key: &PointKey| {
        let (series, key) = (series.clone(), *key);
        async move { series.load(key).await.map(|point| (key, point)) }
    };
    // The first point usually fits.
    let (first, rest) = points.split_at(1);
    let first = stream::iter(Vec::from_iter(first.iter().map(load))).buffered(1);
    let mut loaded =
        first.chain(stream::iter(Vec::from_iter(rest.iter().map(load))).buffered(PARALLEL_READS));
    let mut newer_partial = 0;
    let mut newest_lack = None;
    while let Some(result) = loaded.next().await {
        let (key, point) = result.map_err(|error| {
            let is_loss = error.is_loss();
            let error = storage_error(error);
            if is_loss { invalid("point_id", error.message) } else { error }
        })?;
        if request.topics.iter().any(|name| find_topic(&point, name).is_none()) {
            continue;
        }
        match first_missing(&point, request).filter(|_| !request.allow_partial) {
            None => return Ok(Chosen { series: series.clone(), key, point, newer_partial }),
            Some(lack) => newest_lack.get_or_insert(format!("point {} lacks {lack}", key.id)),
        };
        newer_partial += 1;
    }
    Err(match newest_lack {
        Some(lack) => invalid("allow_partial", format!("no complete restore point is selected: {lack}")),
        None => {
            let names = request.topics.join(", ");
            let message =
                format!("no selected restore point of cluster {} has all of: {names}", series.cluster_id);
            ApiError::new(ErrorCode::UnknownTopic, message).with_field("topics")
        }
    })
}

/// The series that the request means. Unless it says otherwise, topics come from the cluster's own points, and a
/// whole cluster from another one's.
async fn candidates(
    backups: &Backups,
    request: &v1::RestoreBackupRequest,
    is_own: impl Fn(&Series) -> bool,
) -> Result<Candidates, ApiError> {
    let selector = Selector {
        cluster_id: Some(request.cluster_id.clone()).filter(|id| !id.is_empty()),
        point: request.point_id.map(PointId),
        time: request.time_ms.map(Timestamp),
    };
    let stores = backups.stores()?;
    let mut all = selector.candidates(&stores).await?;
    let wants_own = !request.topics.is_empty();
    if all.iter().any(|one| is_own(&one.series) == wants_own) {
        let (preferred, others): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|one| is_own(&one.series) == wants_own);
        let other = others
            .iter()
            .filter_map(|one| Some((one.points.first()?, &one.series)))
            .max_by_key(|(key, _)| key.time);
        if let Some((key, series)) = other
            && preferred.iter().all(|one| one.points.is_empty())
        {
            let whose = if wants_own { "this cluster has no" } else { "no other cluster has a" };
            let cluster = &series.cluster_id;
            let message = format!(
                "{whose} restore point up to that time, but there is point {} of cluster {cluster}",
                key.id
            );
            return Err(invalid("point_id", message));
        }
        all = preferred;
    }
    selector.only(all, &stores)
}

/// The user's topic with this name, or else with this id.
pub fn find_topic<'a>(point: &'a Point, name: &str) -> Option<&'a SavedTopic> {
    let by_id = || {
        let id: TopicId = name.parse().ok()?;
        point.topics.iter().find(|topic| topic.id == id)
    };
    point.topic(name).or_else(by_id).filter(|topic| !topic.is_internal)
}

/// The first missing part that the restore needs.
pub fn first_missing(point: &Point, request: &v1::RestoreBackupRequest) -> Option<String> {
    let is_whole = request.topics.is_empty();
    let chosen = Vec::from_iter(request.topics.iter().filter_map(|name| Some(find_topic(point, name)?.id)));
    let is_needed = |topic: &&SavedTopic| {
        let is_excepted = request.except_topics.iter().any(|name| name == topic.name.as_str());
        if topic.is_internal {
            return !(request.without_groups && topic.name.as_str() == OFFSETS_TOPIC);
        }
        chosen.contains(&topic.id) || (is_whole && !is_excepted)
    };
    let partition = point.topics.iter().filter(is_needed).flat_map(SavedTopic::missing).next();
    let lacks_access = is_whole && !request.without_access && point.access.is_none();
    partition
        .map(|(name, reason)| format!("{name}: {reason}"))
        .or(lacks_access.then(|| "the access data".to_owned()))
}
