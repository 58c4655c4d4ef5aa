//! The setting that fences a topic after its mirror has been promoted.

use crate::{Timestamp, TopicId, wildcard};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The topic setting that makes a source read-only. Its value is a [`Successor`].
pub const REPLACED_BY: &str = "mirror.replaced.by";

/// The longest value of [`REPLACED_BY`], in bytes.
pub const MAX_SUCCESSOR_LEN: usize = 16 << 10;
/// The longest text of a [`MovedState`], in bytes. It leaves room for the rest of the value.
pub const MAX_MOVED_STATE_LEN: usize = 16_000;
/// The characters that the value's patterns cannot contain, each with its replacement.
const ESCAPES: [(&str, &str); 3] = [("%", "%25"), (",", "%2C"), ("/", "%2F")];

/// How much of the features' state a planned promotion has given to a successor.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum MovedState {
    /// The source may have the only copy of any of it.
    #[default]
    Unknown,
    /// All waiting delayed records, and the groups and queues that match one of these patterns.
    Groups(Vec<String>),
    /// All of it.
    All,
}

impl MovedState {
    /// Reads the end of the setting's value.
    fn parse(text: &str) -> Option<MovedState> {
        match text {
            "" => Some(MovedState::Unknown),
            "+state" => Some(MovedState::All),
            _ => {
                let patterns = text.strip_prefix("+state(")?.strip_suffix(')')?;
                Some(MovedState::Groups(patterns.split(',').map(unescape).collect()))
            }
        }
    }

    /// Whether it is the default.
    pub fn is_unknown(&self) -> bool {
        *self == MovedState::Unknown
    }

    /// Whether the successor has got the group or queue with this id.
    pub fn of_reader(&self, id: &str) -> Handover {
        match self {
            MovedState::Unknown => Handover::Unknown,
            MovedState::Groups(patterns) if !wildcard::matches_one_of(patterns, id) => Handover::LeftOut,
            MovedState::Groups(_) | MovedState::All => Handover::Moved,
        }
    }
}

impl fmt::Display for MovedState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MovedState::Unknown => Ok(()),
            MovedState::Groups(patterns) => {
                let escaped = Vec::from_iter(patterns.iter().map(|pattern| escape(pattern)));
                write!(f, "+state({})", escaped.join(","))
            }
            MovedState::All => f.write_str("+state"),
        }
    }
}

fn escape(pattern: &str) -> String {
    ESCAPES.iter().fold(pattern.to_owned(), |text, (plain, escaped)| text.replace(plain, escaped))
}

fn unescape(pattern: &str) -> String {
    ESCAPES.iter().rfold(pattern.to_owned(), |text, (plain, escaped)| text.replace(escaped, plain))
}

/// Whether a successor has got one group or queue of its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Handover {
    /// A planned promotion has moved it.
    Moved,
    /// The mirror has not selected it.
    LeftOut,
    /// The promotion was forced.
    Unknown,
}

/// Since when a topic is a mirror, and what it was before to one group or queue.
#[derive(Debug, Clone, Copy)]
pub struct MirrorEra {
    /// When its copy began.
    pub since: Timestamp,
    /// Set if clients wrote to it before: whether its source had got the group or queue from it.
    pub as_primary: Option<Handover>,
}

impl MirrorEra {
    /// Whether the source had got the state that the group or queue had here at this time.
    pub fn has_moved(self, at: Timestamp) -> bool {
        self.as_primary == Some(Handover::Moved) && at < self.since
    }

    /// Whether the source has, or has had, an offset that was committed here at this time. `is_mirrored` says that a
    /// mirror has committed it. Before a failback, that was another mirror.
    pub fn shares_offset(self, at: Timestamp, is_mirrored: bool) -> bool {
        match self.as_primary {
            Some(handover) if at < self.since => handover == Handover::Moved,
            _ => is_mirrored,
        }
    }

    /// Whether clients wrote to the topic before, and nobody knows whether its source has got the group or queue.
    pub fn follows_failover(self) -> bool {
        self.as_primary == Some(Handover::Unknown)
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
    /// Reads `CLUSTER/TOPIC-ID/MILLISECONDS`, which `+state` or `+state(PATTERN,PATTERN)` can follow.
    pub fn parse(text: &str) -> Option<Successor> {
        let mut parts = text.rsplitn(3, '/');
        let last = parts.next()?;
        let (since, moved_state) = last.split_at(last.find('+').unwrap_or(last.len()));
        let since = Timestamp(since.parse().ok()?);
        let moved_state = MovedState::parse(moved_state)?;
        let topic = parts.next()?.parse().ok()?;
        let cluster = parts.next().filter(|cluster| !cluster.is_empty())?.to_owned();
        Some(Successor { cluster, topic, since, moved_state })
    }
}

impl fmt::Display for Successor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}{}", self.cluster, self.topic, self.since.as_millis(), self.moved_state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fence_tells_which_groups_have_moved() {
        let patterns = MovedState::Groups(["app-*", "a/b,c+%2C) "].map(str::to_owned).to_vec());
        assert_eq!(patterns.of_reader("app-1"), Handover::Moved);
        assert_eq!(patterns.of_reader("other"), Handover::LeftOut);
        for moved_state in [MovedState::Unknown, MovedState::All, patterns] {
            let cluster = "a/b+c".to_owned();
            let successor = Successor { cluster, topic: TopicId([1; 16]), since: Timestamp(7), moved_state };
            assert_eq!(Successor::parse(&successor.to_string()), Some(successor));
        }
    }

    #[test]
    fn an_offset_of_an_earlier_mirror_belongs_to_the_source_only_if_its_group_has_moved() {
        let era = |handover| MirrorEra { since: Timestamp(10), as_primary: Some(handover) };
        assert!(era(Handover::Moved).shares_offset(Timestamp(9), false));
        assert!(!era(Handover::Moved).shares_offset(Timestamp(10), false));
        assert!(!era(Handover::LeftOut).shares_offset(Timestamp(9), true));
        assert!(era(Handover::LeftOut).shares_offset(Timestamp(10), true));
    }
}
