//! Finds what the records of a batch replace: the earlier records with the same key and the same id. The tombstones
//! go into the shard's batch of the replacing record, so each leader has either the old records or the new one.

use super::shard::LedShard;
use std::collections::{BTreeMap, BTreeSet};
use thalweg_delay_rules::{Place, Waiting};
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use thalweg_types::batch::{BatchHeader, Records, record_size_bound};
use thalweg_types::delay::Delay;
use thalweg_types::feature_level::REPLACED_DELAYS_LEVEL;

/// The most waiting records that are read for one batch. The shard is locked meanwhile.
const MAX_READ: usize = 10_000;

/// A delayed record of a batch that has a key and an id.
#[derive(Debug)]
struct NamedRecord {
    index: i32,
    id: String,
    key: Vec<u8>,
    replaces: bool,
}

/// The records of a batch that have a key and an id. It is empty unless one of them replaces others.
#[derive(Debug, Default)]
pub struct NamedRecords(Vec<NamedRecord>);

/// A waiting record that is replaced.
#[derive(Debug)]
pub struct OldRecord {
    pub place: Place,
    /// Its [`record_size_bound`].
    pub size: usize,
}

/// What the records of a batch replace.
#[derive(Debug, Default)]
pub struct Replaced {
    /// The waiting records, by the index of the record that replaces them.
    pub waiting: BTreeMap<i32, Vec<OldRecord>>,
    /// The indexes of the records that a later record of the batch replaces.
    pub in_batch: BTreeSet<i32>,
}

/// Whether a delayed record asks to replace others. `default` is the delay of the request.
pub fn is_requested(records: Records<'_>, default: Option<Delay<'_>>) -> bool {
    records.map_while(Result::ok).any(|record| {
        let is_delayed = default.is_some() || Delay::is_named(record.headers.iter());
        let delay = default.unwrap_or_default().of(record.headers.iter());
        is_delayed && delay.is_ok_and(|delay| delay.replaces)
    })
}

/// Checks that all servers of a cluster at this feature level can replace records.
pub fn check_level(level: u16) -> Result<(), ApiError> {
    if level >= REPLACED_DELAYS_LEVEL {
        return Ok(());
    }
    let message = format!(
        "replacing a delayed record needs feature level {REPLACED_DELAYS_LEVEL}, and the cluster is at level \
         {level}; upgrade all servers, then run `thalweg cluster features upgrade`"
    );
    Err(ApiError::new(ErrorCode::IncompatibleFeatureLevel, message))
}

impl NamedRecords {
    /// Collects the records. `default` is the delay of the request. Wrong delays are refused later.
    pub fn of(records: Records<'_>, default: Option<Delay<'_>>) -> NamedRecords {
        let default = default.unwrap_or_default();
        let records = records.map_while(Result::ok);
        let mut headers = records.clone().flat_map(|record| record.headers.iter());
        if !default.replaces && !headers.any(Delay::asks_to_replace) {
            return NamedRecords::default();
        }
        let mut named = Vec::new();
        for (index, record) in (0..).zip(records) {
            if let Ok(Delay { due: Some(_), id: Some(id), replaces }) = default.of(record.headers.iter())
                && let Some(key) = record.key
            {
                named.push(NamedRecord { index, id: id.to_owned(), key: key.to_vec(), replaces });
            }
        }
        if named.iter().any(|record| record.replaces) { NamedRecords(named) } else { NamedRecords::default() }
    }

    /// Whether a record of the batch replaces others.
    pub fn replaces_any(&self) -> bool {
        !self.0.is_empty()
    }

    /// Checks that the batch with this header may replace records, at this feature level.
    pub fn check(&self, batch: &BatchHeader, level: u16) -> Result<(), ApiError> {
        if !self.replaces_any() {
            return Ok(());
        }
        if batch.attributes.is_transactional() {
            // An abort would not bring the old records back.
            return Err(ApiError::invalid("delay", "a transaction cannot replace delayed records"));
        }
        check_level(level)
    }

    /// Finds what the records replace, except for the `repeats`. Hold the shard's state from this call until the
    /// append.
    pub async fn find_replaced(
        &self,
        shard: &LedShard,
        waiting: Option<&Waiting>,
        repeats: &BTreeSet<i32>,
    ) -> Result<Replaced, ApiError> {
        let mut replaced = Replaced::default();
        // The index of the last replacing record, by its id and its key.
        let mut last = BTreeMap::<&str, BTreeMap<&[u8], i32>>::new();
        for record in self.0.iter().rev() {
            if repeats.contains(&record.index) {
                continue;
            }
            if last.get(record.id.as_str()).is_some_and(|keys| keys.contains_key(record.key.as_slice())) {
                replaced.in_batch.insert(record.index);
            } else if record.replaces {
                last.entry(record.id.as_str()).or_default().insert(record.key.as_slice(), record.index);
            }
        }
        let Some(waiting) = waiting else { return Ok(replaced) };
        let mut candidates = BTreeSet::new();
        for id in last.keys() {
            let places =
                waiting.with_id(id, Place::FIRST).filter(|place| !waiting.is_being_delivered(*place));
            candidates.extend(places.take(MAX_READ + 1));
            if candidates.len() > MAX_READ {
                let message = format!(
                    "more than {MAX_READ} waiting records have the delay ids of this write, which is too many to \
                     search; give each reminder its own delay id, for example by adding its key, or replace \
                     fewer records in one write"
                );
                return Err(ApiError::invalid("delay", message));
            }
        }
        let mut reader = shard.reader();
        for place in candidates {
            let Some(record) = reader.read(place).await? else { continue };
            if let Some(keys) = last.get(record.message.id)
                && let Some(index) = record.message.key.and_then(|key| keys.get(key))
            {
                let headers = Vec::from_iter(record.headers.iter());
                let size = record_size_bound(record.message.key, record.message.value, &headers);
                replaced.waiting.entry(*index).or_default().push(OldRecord { place, size });
            }
        }
        Ok(replaced)
    }
}
