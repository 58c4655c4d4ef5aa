//! Finds waiting records by their ids, without locking the shard while it reads them.

use super::shard::{LedShard, Reader};
use std::collections::BTreeSet;
use std::ops::Range;
use thalweg_delay_rules::{Place, Target};
use thalweg_proto::ApiError;
use thalweg_types::Offset;

/// A record that a search has found.
pub struct Match<'a> {
    pub place: Place,
    /// Its id. `None` in a search for all records.
    pub id: Option<&'a str>,
}

/// A search among the records that wait for one partition.
pub struct IdSearch<'a> {
    shard: &'a LedShard,
    reader: Reader<'a>,
    target: Target,
    ids: &'a [String],
    /// The offsets that are not searched yet.
    rest: Range<Offset>,
}

impl<'a> IdSearch<'a> {
    /// A search for the records below `end` that have one of these ids, or any id if there are none.
    pub fn new(shard: &'a LedShard, target: Target, ids: &'a [String], end: Offset) -> IdSearch<'a> {
        IdSearch { shard, reader: shard.reader(), target, ids, rest: Offset::ZERO..end }
    }

    /// The matches among the next few thousand records, in the order of their offsets. `None` at the end.
    pub async fn next_matches(&mut self) -> Result<Option<Vec<Match<'a>>>, ApiError> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let state = self.shard.state().await?;
        let part =
            state.waiting(self.target).and_then(|waiting| waiting.next_part(self.rest.start, self.ids));
        drop(state);
        let Some((mut places, next)) = part else { return Ok(None) };
        self.rest.start = next;
        places.retain(|place| place.offset < self.rest.end);
        places.sort_unstable_by_key(|place| place.offset);
        tokio::task::yield_now().await;
        if self.ids.is_empty() {
            return Ok(Some(places.into_iter().map(|place| Match { place, id: None }).collect()));
        }
        let ids = BTreeSet::from_iter(self.ids.iter().map(String::as_str));
        let mut matches = Vec::new();
        for place in places {
            let Some(record) = self.reader.read(place).await? else { continue };
            if let Some(&id) = ids.get(record.message.id) {
                matches.push(Match { place, id: Some(id) });
            }
        }
        Ok(Some(matches))
    }
}
