//! [`Codecs`]: the schemas that are prepared for data.

use super::framing::Framed;
use super::{Fault, Steps};
use crate::compare::Budget;
use crate::parsed::without_marks;
use crate::{Registry, avro, json, protobuf};
use lru::LruCache;
use parking_lot::Mutex;
use std::sync::Arc;
use thalweg_proto::internal::v1::StoredSchema;
use thalweg_proto::{ApiError, v1};

/// The most bytes of the prepared schemas' texts, with those that they use.
const CACHE_BYTES: usize = 16 << 20;
/// The minimum size with which a schema counts against the limit.
const MIN_SCHEMA_BYTES: usize = 8 << 10;

/// A schema that is prepared for data.
pub(super) enum Codec {
    Avro(Box<avro::Codec>),
    Protobuf(protobuf::Codec),
    Json(json::Codec),
}

impl Codec {
    /// Checks that the data fits the schema, with no bytes left.
    pub(super) fn check(&self, data: &Framed<'_>, steps: &mut Steps) -> Result<(), Fault> {
        match self {
            Codec::Avro(codec) => codec.check(data.payload(), steps),
            Codec::Protobuf(codec) => {
                let (indexes, payload) = data.message()?;
                codec.check(codec.message_at(&indexes, payload, steps)?, payload, steps)
            }
            Codec::Json(codec) => codec.check(data.payload(), steps),
        }
    }

    /// The data as JSON in one line.
    pub(super) fn decode(&self, data: &Framed<'_>, steps: &mut Steps) -> Result<String, Fault> {
        match self {
            Codec::Avro(codec) => codec.decode(data.payload(), steps),
            Codec::Protobuf(codec) => {
                let (indexes, payload) = data.message()?;
                codec.decode(codec.message_at(&indexes, payload, steps)?, payload, steps)
            }
            Codec::Json(_) => json::Codec::decode(data.payload(), steps),
        }
    }
}

/// Keeps prepared schemas for all requests. When it is full, it evicts the least recently used ones.
#[derive(Default)]
pub struct Codecs(Mutex<Cache>);

struct Cache {
    by_id: LruCache<i32, Entry>,
    /// The sum of the entries' sizes.
    bytes: usize,
}

struct Entry {
    schema: Arc<StoredSchema>,
    codec: Arc<Codec>,
    bytes: usize,
}

impl Default for Cache {
    fn default() -> Cache {
        Cache { by_id: LruCache::unbounded(), bytes: 0 }
    }
}

impl Cache {
    /// Adds an entry, even if it alone exceeds the limit. Returns the entries that it replaced or evicted.
    fn insert(&mut self, id: i32, entry: Entry) -> Vec<Entry> {
        let mut removed = Vec::new();
        self.bytes += entry.bytes;
        if let Some(replaced) = self.by_id.put(id, entry) {
            self.bytes -= replaced.bytes;
            removed.push(replaced);
        }
        while self.bytes > CACHE_BYTES
            && self.by_id.len() > 1
            && let Some((_, oldest)) = self.by_id.pop_lru()
        {
            self.bytes -= oldest.bytes;
            removed.push(oldest);
        }
        removed
    }
}

impl Codecs {
    /// The codec of a schema, if it is prepared.
    pub(super) fn known(&self, id: i32, stored: &Arc<StoredSchema>) -> Option<Arc<Codec>> {
        let mut cache = self.0.lock();
        let entry = cache.by_id.get(&id)?;
        // An import can give the id of a removed schema to another one.
        Arc::ptr_eq(&entry.schema, stored).then(|| Arc::clone(&entry.codec))
    }

    /// The codec of a schema. This can take seconds.
    pub(super) fn prepare(
        &self,
        registry: &Registry,
        id: i32,
        budget: &mut Budget,
    ) -> Result<Arc<Codec>, ApiError> {
        let stored = registry.stored(id)?;
        if let Some(known) = self.known(id, stored) {
            return Ok(known);
        }
        let schema = stored.schema.as_ref().ok_or_else(|| crate::invalid("the schema is empty"))?;
        let (used, bytes) = registry.used_by(schema)?;
        let bytes = bytes.max(MIN_SCHEMA_BYTES);
        budget.spend(bytes / 2).map_err(|_| crate::invalid("the records name too many large schemas"))?;
        let (text, used) = without_marks(&schema.text, &used);
        let codec = Arc::new(match schema.format() {
            v1::SchemaFormat::Unspecified | v1::SchemaFormat::Avro => {
                Codec::Avro(Box::new(avro::Codec::of(text, &used)?))
            }
            v1::SchemaFormat::Protobuf => Codec::Protobuf(protobuf::Codec::of(text, &used)?),
            v1::SchemaFormat::Json => Codec::Json(json::Codec::of(text, &used)?),
        });
        let bytes = bytes + if let Codec::Json(codec) = &*codec { codec.weight() } else { 0 };
        let entry = Entry { schema: Arc::clone(stored), codec: Arc::clone(&codec), bytes };
        let removed = self.0.lock().insert(id, entry);
        // Freeing them takes time, so it happens without the lock.
        drop(removed);
        Ok(codec)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(bytes: usize) -> Entry {
        let codec = Codec::Json(json::Codec::of("{}", &[]).unwrap());
        Entry { schema: Arc::default(), codec: Arc::new(codec), bytes }
    }

    #[test]
    fn a_full_cache_evicts_the_least_recently_used_schema() {
        let codecs = Codecs::default();
        let first = entry(CACHE_BYTES / 2);
        let schema = Arc::clone(&first.schema);
        codecs.0.lock().insert(1, first);
        codecs.0.lock().insert(2, entry(CACHE_BYTES / 2));
        assert!(codecs.known(1, &schema).is_some());

        assert_eq!(codecs.0.lock().insert(3, entry(1)).len(), 1);
        assert!(codecs.known(1, &schema).is_some());
    }

    #[test]
    fn a_replaced_schema_frees_its_bytes_and_an_oversized_one_is_kept() {
        let mut cache = Cache::default();
        cache.insert(1, entry(100));
        cache.insert(1, entry(30));
        assert_eq!(cache.bytes, 30);

        cache.insert(2, entry(CACHE_BYTES + 1));
        assert_eq!(cache.bytes, CACHE_BYTES + 1);
        assert!(cache.by_id.contains(&2));
    }
}
