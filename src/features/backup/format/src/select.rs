//! Finds the series and the points that a user means.

use crate::{PointId, PointKey, Series, Store};
use thalweg_object_store::TierError;
use thalweg_proto::ApiError;
use thalweg_types::{ErrorCode, Timestamp};

/// The most series that an error names.
const MAX_NAMED: usize = 10;

/// What a user has said about a point.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selector {
    /// The cluster that has taken it.
    pub cluster_id: Option<String>,
    /// Its id.
    pub point: Option<PointId>,
    /// It is not later than this.
    pub time: Option<Timestamp>,
}

/// A series with those of its points that a selector allows.
#[derive(Debug, Clone)]
pub struct Candidates {
    /// The series.
    pub series: Series,
    /// The points, the newest first.
    pub points: Vec<PointKey>,
}

/// The error for a user.
pub fn storage_error(error: TierError) -> ApiError {
    ApiError::new(ErrorCode::StorageError, error.to_string())
}

impl Selector {
    /// The series that may have the point. One without a point before the time is among them, so that a time
    /// never decides between clusters.
    pub async fn candidates(&self, stores: &[Store]) -> Result<Vec<Candidates>, ApiError> {
        let mut all = Vec::new();
        for store in stores {
            for series in store.series(self.cluster_id.as_deref()).await.map_err(storage_error)? {
                let mut points = series.points().await.map_err(storage_error)?;
                points.retain(|key| self.point.is_none_or(|id| id == key.id));
                if !points.is_empty() {
                    points.retain(|key| self.time.is_none_or(|time| key.time <= time));
                    points.reverse();
                    all.push(Candidates { series, points });
                }
            }
        }
        Ok(all)
    }

    /// The only one of `all`. It has at least one point.
    ///
    /// Errors: `INVALID_REQUEST`, with the field that the user can change.
    pub fn only(&self, mut all: Vec<Candidates>, stores: &[Store]) -> Result<Candidates, ApiError> {
        let is_one_cluster =
            all.windows(2).all(|pair| pair[0].series.cluster_id == pair[1].series.cluster_id);
        if is_one_cluster {
            all.retain(|candidates| !candidates.points.is_empty());
        }
        if all.len() > 1 {
            let named = Vec::from_iter(all.iter().take(MAX_NAMED).map(Candidates::describe)).join(", ");
            let (field, kind) = if is_one_cluster {
                ("point_id", "histories of this cluster")
            } else {
                ("cluster_id", "clusters")
            };
            return Err(invalid(field, format!("there are restore points of several {kind}: {named}")));
        }
        all.pop().ok_or_else(|| {
            let locations = Vec::from_iter(stores.iter().map(|store| &*store.location)).join(" or ");
            let id = self.point.map(|id| format!(" {id}")).unwrap_or_default();
            let cluster = self.cluster_id.as_ref().map(|id| format!(" of cluster {id}")).unwrap_or_default();
            let time = if self.time.is_some() { " up to that time" } else { "" };
            invalid("point", format!("there is no restore point{id}{cluster}{time} in {locations}"))
        })
    }
}

/// An `INVALID_REQUEST` whose message is a whole sentence.
pub fn invalid(field: &str, message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message).with_field(field)
}

impl Candidates {
    fn describe(&self) -> String {
        match self.points.first() {
            Some(newest) => format!("{} (newest point {})", self.series.cluster_id, newest.id),
            None => self.series.cluster_id.clone(),
        }
    }
}
