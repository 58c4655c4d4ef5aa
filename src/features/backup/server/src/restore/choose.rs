//! Chooses the point of a restore.

use crate::Backups;
use futures_util::{StreamExt, stream};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use thalweg_backup_format::select::{Candidates, Selector, invalid, storage_error};
use thalweg_backup_format::{Loss, Point, PointId, PointKey, SavedTopic, Series};
use thalweg_metadata::MetadataImage;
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
    /// Why newer points are not used. One sentence each.
    pub passed_over: Vec<String>,
}

/// Finds the newest allowed point that has all that the request needs. `image` must be current.
pub async fn choose(
    backups: &Backups,
    request: &v1::RestoreBackupRequest,
    image: &MetadataImage,
) -> Result<Chosen, ApiError> {
    let own_id = image.cluster_id().map(ToString::to_string).unwrap_or_default();
    let points = candidates(backups, request, &own_id).await?;
    let cluster_id = points[0].0.cluster_id.clone();
    // Naming a cluster is a choice of its history if there is only one, as `candidates` has checked.
    let is_history_chosen =
        request.point_id.is_some() || (request.topics.is_empty() && !request.cluster_id.is_empty());
    let load = |(series, key): &(Series, PointKey)| {
        let (series, key) = (series.clone(), *key);
        async move { series.load(key).await.map(|point| (series, key, point)) }
    };
    // The first point usually fits.
    let (first, rest) = points.split_at(1);
    let first = stream::iter(Vec::from_iter(first.iter().map(load))).buffered(1);
    let mut loaded =
        first.chain(stream::iter(Vec::from_iter(rest.iter().map(load))).buffered(PARALLEL_READS));
    let mut partial = Vec::new();
    let mut of_copy = None;
    while let Some(result) = loaded.next().await {
        let (series, key, point) = result.map_err(|error| {
            let is_loss = error.is_loss();
            let error = storage_error(error);
            if is_loss { invalid("point_id", error.message) } else { error }
        })?;
        if request.topics.iter().any(|name| find_topic(&point, name).is_none()) {
            continue;
        }
        if cluster_id == own_id && !is_history_chosen && !point.is_in_history_of(image) {
            if point.is_before_recovery_of(image) {
                return Err(of_other_history(key.id));
            }
            of_copy.get_or_insert(key.id);
            continue;
        }
        if !request.allow_partial
            && let Some(lack) = first_missing(&point, request)
        {
            partial.push(format!("point {} lacks {lack}", key.id));
            continue;
        }
        if request.point_id.is_none()
            && request.time_ms.is_none()
            && let Some(loss) = needed_losses(&point, request).next()
        {
            let message =
                format!("{loss}; choose that point, or point {} for the newest state without them", key.id);
            return Err(invalid("point_id", message));
        }
        let passed_over = [
            partial
                .first()
                .map(|newest| format!("newer points are not used, because they are partial: {newest}")),
            of_copy.map(|id| {
                format!("the newer point {id} is not used, because a copy of this cluster has taken it")
            }),
        ];
        return Ok(Chosen { series, key, point, passed_over: passed_over.into_iter().flatten().collect() });
    }
    Err(match (partial.first(), of_copy) {
        (Some(lack), _) => invalid("allow_partial", format!("no complete restore point is selected: {lack}")),
        (None, Some(id)) => of_other_history(id),
        (None, None) => {
            let names = request.topics.join(", ");
            let message = format!("no selected restore point of cluster {cluster_id} has all of: {names}");
            ApiError::new(ErrorCode::UnknownTopic, message).with_field("topics")
        }
    })
}

fn of_other_history(id: PointId) -> ApiError {
    let message = format!(
        "point {id} is from another history of this cluster: a copy has taken it, or the controllers have lost their \
         metadata since then"
    );
    invalid("point_id", message)
}

/// The points that the request can mean, the newest first. There is at least one, and all are of one cluster. Unless
/// the request says otherwise, topics come from the cluster's own points, and a whole cluster from another one's.
async fn candidates(
    backups: &Backups,
    request: &v1::RestoreBackupRequest,
    own_id: &str,
) -> Result<Vec<(Series, PointKey)>, ApiError> {
    let selector = Selector {
        cluster_id: Some(request.cluster_id.clone()).filter(|id| !id.is_empty()),
        point: request.point_id.map(PointId),
        time: request.time_ms.map(Timestamp),
    };
    let stores = backups.stores()?;
    let mut all = selector.candidates(&stores).await?;
    let wants_own = !request.topics.is_empty();
    let is_preferred = |one: &Candidates| (one.series.cluster_id == own_id) == wants_own;
    let has_preferred = all.iter().any(is_preferred);
    if has_preferred {
        let (preferred, others): (Vec<_>, Vec<_>) = all.into_iter().partition(is_preferred);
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
    // The cluster's own history can have several series. Its metadata tells which points belong to it.
    if !(wants_own && has_preferred) || all.iter().all(|one| one.points.is_empty()) {
        all = vec![selector.only(all, &stores)?];
    }
    let with_series =
        |Candidates { series, points }| points.into_iter().map(move |key| (series.clone(), key));
    let mut points = Vec::from_iter(all.into_iter().flat_map(with_series));
    points.sort_by_key(|(_, key)| Reverse(key.id));
    Ok(points)
}

/// The user's topic with this name, or else with this id.
pub fn find_topic<'a>(point: &'a Point, name: &str) -> Option<&'a SavedTopic> {
    let by_id = || {
        let id: TopicId = name.parse().ok()?;
        point.topics.iter().find(|topic| topic.id == id)
    };
    point.topic(name).or_else(by_id).filter(|topic| !topic.is_internal)
}

/// The topics of a point that the restore needs.
fn needed_topics<'a>(
    point: &'a Point,
    request: &'a v1::RestoreBackupRequest,
) -> impl Iterator<Item = &'a SavedTopic> {
    let chosen = Vec::from_iter(request.topics.iter().filter_map(|name| Some(find_topic(point, name)?.id)));
    point.topics.iter().filter(move |topic| {
        if topic.is_internal {
            return !(request.without_groups && topic.name.as_str() == OFFSETS_TOPIC);
        }
        let is_excepted = request.except_topics.iter().any(|name| name == topic.name.as_str());
        chosen.contains(&topic.id) || (request.topics.is_empty() && !is_excepted)
    })
}

/// The records that the restore would lack, although an earlier point has them.
pub fn needed_losses<'a>(
    point: &'a Point,
    request: &'a v1::RestoreBackupRequest,
) -> impl Iterator<Item = &'a Loss> {
    let needed = BTreeSet::from_iter(needed_topics(point, request).map(|topic| topic.id));
    let is_missing_in_whole = |loss: &Loss| {
        let is_excepted = request.except_topics.iter().any(|name| name == loss.topic.as_str());
        loss.is_set_aside && request.topics.is_empty() && !is_excepted
    };
    point.losses.iter().filter(move |loss| needed.contains(&loss.topic_id) || is_missing_in_whole(loss))
}

/// The first missing part that the restore needs.
pub fn first_missing(point: &Point, request: &v1::RestoreBackupRequest) -> Option<String> {
    let is_whole = request.topics.is_empty();
    let partition = needed_topics(point, request).flat_map(SavedTopic::missing).next();
    let lacks_access = is_whole && !request.without_access && point.access.is_none();
    partition
        .map(|(name, reason)| format!("{name}: {reason}"))
        .or(lacks_access.then(|| "the access data".to_owned()))
}
