//! The setting that fences a topic after its mirror has been promoted.

use crate::{Timestamp, TopicId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The topic setting that makes a source read-only. Its value is a [`Successor`].
pub const REPLACED_BY: &str = "mirror.replaced.by";

/// How much of the features' state a planned promotion has given to a successor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum MovedState {
    /// The source may have the only copy of any of it.
    #[default]
    Unknown,
    /// All waiting delayed records, but only some groups and queues.
    Delays,
    /// All of it.
    All,
}

impl MovedState {
    /// The end of the setting's value.
    fn suffix(self) -> &'static str {
        match self {
            MovedState::Unknown => "",
            MovedState::Delays => "+delays",
            MovedState::All => "+state",
        }
    }

    /// Whether it is the default.
    pub fn is_unknown(&self) -> bool {
        *self == MovedState::Unknown
    }
}

/// Since when a topic is a mirror, and what it was before.
#[derive(Debug, Clone, Copy)]
pub struct MirrorEra {
    /// When its copy began.
    pub since: Timestamp,
    /// Set if clients wrote to it before: what its source had got from it.
    pub as_primary: Option<MovedState>,
}

impl MirrorEra {
    /// Whether the source had got the state that a group or queue had here at this time.
    pub fn has_moved(self, at: Timestamp) -> bool {
        self.as_primary == Some(MovedState::All) && at < self.since
    }

    /// Whether clients wrote to the topic before, and its source may never have got some of its groups and queues.
    pub fn may_have_unmoved_readers(self) -> bool {
        self.as_primary.is_some_and(|moved| moved != MovedState::All)
    }
}

/// The topic that has replaced a source: the value of [`REPLACED_BY`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Successor {
    /// The id of its cluster.
    pub cluster: String,
    /// Its id.
    pub topic: TopicId,
    /// It has accepted no write before this time.
    pub since: Timestamp,
    /// What it has got besides the records.
    pub moved_state: MovedState,
}

impl Successor {
    /// Reads `CLUSTER/TOPIC-ID/MILLISECONDS`, which `+delays` or `+state` can follow.
    pub fn parse(text: &str) -> Option<Successor> {
        let mut states = [MovedState::Delays, MovedState::All, MovedState::Unknown].into_iter();
        let (rest, moved_state) =
            states.find_map(|moved| Some((text.strip_suffix(moved.suffix())?, moved)))?;
        let mut parts = rest.rsplitn(3, '/');
        let since = Timestamp(parts.next()?.parse().ok()?);
        let topic = parts.next()?.parse().ok()?;
        let cluster = parts.next().filter(|cluster| !cluster.is_empty())?.to_owned();
        Some(Successor { cluster, topic, since, moved_state })
    }
}

impl fmt::Display for Successor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}{}", self.cluster, self.topic, self.since.as_millis(), self.moved_state.suffix())
    }
}
