//! The setting that fences a topic after its mirror has been promoted.

use crate::{Timestamp, TopicId};
use std::fmt;

/// The topic setting that makes a source read-only. Its value is a [`Successor`].
pub const REPLACED_BY: &str = "mirror.replaced.by";

/// The topic that has replaced a source: the value of [`REPLACED_BY`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Successor {
    /// The id of its cluster.
    pub cluster: String,
    /// Its id.
    pub topic: TopicId,
    /// It has accepted no write before this time.
    pub since: Timestamp,
}

impl Successor {
    /// Reads `CLUSTER/TOPIC-ID/MILLISECONDS`.
    pub fn parse(text: &str) -> Option<Successor> {
        let mut parts = text.rsplitn(3, '/');
        let since = Timestamp(parts.next()?.parse().ok()?);
        let topic = parts.next()?.parse().ok()?;
        let cluster = parts.next().filter(|cluster| !cluster.is_empty())?.to_owned();
        Some(Successor { cluster, topic, since })
    }
}

impl fmt::Display for Successor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.cluster, self.topic, self.since.as_millis())
    }
}
