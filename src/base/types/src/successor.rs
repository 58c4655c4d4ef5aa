//! The setting that fences a topic after its mirror has been promoted.

use crate::{Timestamp, TopicId};
use std::fmt;

/// The topic setting that makes a source read-only. Its value is a [`Successor`].
pub const REPLACED_BY: &str = "mirror.replaced.by";

/// Ends the value if [`Successor::has_all_state`] is set.
const WITH_STATE: &str = "+state";

/// The topic that has replaced a source: the value of [`REPLACED_BY`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Successor {
    /// The id of its cluster.
    pub cluster: String,
    /// Its id.
    pub topic: TopicId,
    /// It has accepted no write before this time.
    pub since: Timestamp,
    /// Whether a planned promotion has given it the state of the features, such as all waiting delayed records.
    pub has_all_state: bool,
}

impl Successor {
    /// Reads `CLUSTER/TOPIC-ID/MILLISECONDS[+state]`.
    pub fn parse(text: &str) -> Option<Successor> {
        let without_mark = text.strip_suffix(WITH_STATE);
        let mut parts = without_mark.unwrap_or(text).rsplitn(3, '/');
        let since = Timestamp(parts.next()?.parse().ok()?);
        let topic = parts.next()?.parse().ok()?;
        let cluster = parts.next().filter(|cluster| !cluster.is_empty())?.to_owned();
        Some(Successor { cluster, topic, since, has_all_state: without_mark.is_some() })
    }
}

impl fmt::Display for Successor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = if self.has_all_state { WITH_STATE } else { "" };
        write!(f, "{}/{}/{}{mark}", self.cluster, self.topic, self.since.as_millis())
    }
}
