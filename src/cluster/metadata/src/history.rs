//! Detects metadata that has gone back in time, by tracking which history an image belongs to.
//!
//! A controller that becomes the leader draws a random id, and commits this id before any other command. So
//! each image has a [`Position`]: its version, and the id of the leadership that made it. If the controllers
//! are restored from an older copy, or set up from scratch, a second history begins. An image that does not
//! contain a known position belongs to such another history. The version alone cannot show this, because the
//! new history may already have reached a higher version.
//!
//! ```text
//!   copied at 100:   1 ── 50 [A] ── 100
//!   lost since:                     100 ── 150 [A] ── 180 [B]      a broker holds 180 [B]
//!   restored:                       100 ── 102 [C] ── 200 [C]      never had 180 [B], nor 150 [A]
//! ```

use super::command::{BeginLeadership, Response};
use super::image::MetadataImage;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use thalweg_types::MetadataVersion;
use thalweg_types::feature_level::OWNERS_LEVEL;
use thalweg_types::limits::MAX_LEADERSHIPS;

/// The random id of one leadership of one controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LeadershipId(pub [u8; 16]);

/// A leadership in the past of an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leadership {
    /// The leadership's id.
    pub id: LeadershipId,
    /// The version of the last command before this leadership.
    pub after: MetadataVersion,
}

/// A version of the metadata, and the history that it belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Position {
    /// The version.
    pub version: MetadataVersion,
    /// The leadership that made this version; `None` below feature level 3.
    pub leadership: Option<LeadershipId>,
}

/// Whether an image continues the metadata of an earlier position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Continuity {
    /// The position is in the image's past. Anything that the image lacks since then was removed by a
    /// command.
    Continues,
    /// The image never was at that position: the metadata has gone back in time, or belongs to another
    /// cluster.
    OtherHistory,
    /// Not known: the position is from a feature level without leaderships, or older than the remembered
    /// leaderships.
    Unknown,
}

impl MetadataImage {
    /// The position of this image.
    pub fn position(&self) -> Position {
        let leadership = self.leaderships.last().map(|last| last.id);
        Position { version: self.version, leadership }
    }

    /// The last version before the current leadership.
    pub fn version_before_leadership(&self) -> MetadataVersion {
        self.leaderships.last().map(|last| last.after).unwrap_or_default()
    }

    /// The last position of each remembered leadership, the oldest first.
    pub fn positions(&self) -> impl Iterator<Item = Position> {
        let ends = self.leaderships.iter().skip(1).map(|next| next.after).chain([self.version]);
        let position =
            |(leadership, version): (&Leadership, _)| Position { version, leadership: Some(leadership.id) };
        self.leaderships.iter().zip(ends).map(position)
    }

    /// Whether this image continues the metadata of `earlier`. This image must be up to date: an image that
    /// only lags behind is reported as another history.
    pub fn continues(&self, earlier: Position) -> Continuity {
        if earlier.version == MetadataVersion(0) {
            return Continuity::Continues;
        }
        let Some(id) = earlier.leadership else {
            let went_back = self.version < earlier.version;
            return if went_back { Continuity::OtherHistory } else { Continuity::Unknown };
        };
        let is_forgotten = |oldest: &Leadership| {
            self.leaderships.len() >= MAX_LEADERSHIPS && earlier.version <= oldest.after
        };
        match self.end_of(id) {
            Some(end) if earlier.version <= end => Continuity::Continues,
            None if self.leaderships.first().is_some_and(is_forgotten) => Continuity::Unknown,
            _ => Continuity::OtherHistory,
        }
    }

    /// The newest version that both histories have in common, according to their leaderships; 0 if there is
    /// none.
    pub fn last_common_version(&self, other: &MetadataImage) -> MetadataVersion {
        let common = self.leaderships.iter().rev().find_map(|leadership| {
            let theirs = other.end_of(leadership.id)?;
            Some(self.end_of(leadership.id)?.min(theirs))
        });
        common.unwrap_or_default()
    }

    /// Whether the replicas of all partitions must be compared. This is necessary if the metadata has gone
    /// back from `known` to this image, because the ISRs may have changed after the copy was taken, and if no
    /// recovery has begun since.
    pub fn needs_recovery(&self, known: &MetadataImage) -> bool {
        self.cluster_id == known.cluster_id
            && self.continues(known.position()) == Continuity::OtherHistory
            && self.recovered <= self.last_common_version(known)
    }

    /// Whether the cluster has ever lost metadata. Only then can a missing topic be set aside and not deleted.
    pub fn was_recovered(&self) -> bool {
        self.recovered > MetadataVersion(0)
    }

    /// The version at which the last recovery began; 0 if there was none.
    pub fn recovered_at(&self) -> MetadataVersion {
        self.recovered
    }

    /// The last version of a leadership.
    fn end_of(&self, id: LeadershipId) -> Option<MetadataVersion> {
        let at = self.leaderships.iter().rposition(|leadership| leadership.id == id)?;
        Some(self.leaderships.get(at + 1).map_or(self.version, |next| next.after))
    }
}

/// `before` is the version of the previous command.
pub(super) fn begin_leadership(
    image: &mut MetadataImage,
    command: BeginLeadership,
    before: MetadataVersion,
) -> Response {
    let leaderships = Arc::make_mut(&mut image.leaderships);
    if leaderships.len() >= MAX_LEADERSHIPS {
        leaderships.drain(..=leaderships.len() - MAX_LEADERSHIPS);
    }
    leaderships.push(Leadership { id: command.id, after: before });
    choose_owners_key(image);
    Response::Done
}

/// Sets [`MetadataImage::owners_key`] as soon as the feature level allows it. The id of a leadership is random, and
/// only servers know it.
pub(super) fn choose_owners_key(image: &mut MetadataImage) {
    if image.owners_key.is_none() && image.feature_level >= OWNERS_LEVEL {
        image.owners_key = image.leaderships.last().map(|last| last.id.0);
    }
}
