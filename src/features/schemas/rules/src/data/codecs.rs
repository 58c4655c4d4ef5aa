//! [`Codecs`]: the schemas that are prepared for data.

use super::codec::Codec;
use super::turn::Turn;
use crate::Registry;
use crate::revision::Revision;
use lru::LruCache;
use parking_lot::Mutex;
use std::sync::Arc;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::StoredSchema;

/// The most bytes of the prepared schemas' texts, with those that they use.
const CACHE_BYTES: usize = 16 << 20;
/// The minimum size with which a schema counts against the limit.
const MIN_SCHEMA_BYTES: usize = 8 << 10;

/// A codec, or why its schema cannot be used. An import keeps schemas that do not parse.
pub(super) type Prepared = Result<Arc<Codec>, ApiError>;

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
    codec: Prepared,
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
    pub(super) fn known(&self, id: i32, stored: &Arc<StoredSchema>) -> Option<Prepared> {
        let mut cache = self.0.lock();
        let entry = cache.by_id.get(&id)?;
        // An import can give the id of a removed schema to another one.
        Arc::ptr_eq(&entry.schema, stored).then(|| entry.codec.clone())
    }

    /// The codec of a schema. This can take seconds.
    pub(super) fn prepare(&self, registry: &Registry, id: i32, turn: &mut Turn) -> Prepared {
        let stored = registry.stored(id)?;
        if let Some(known) = self.known(id, stored) {
            return known;
        }
        let schema = stored.schema.as_ref().ok_or_else(|| crate::invalid("the schema is empty"))?;
        let (used, bytes) = registry.used_by(schema)?;
        let bytes = bytes.max(MIN_SCHEMA_BYTES);
        if !turn.admit_schema(bytes) {
            return Err(crate::invalid("the records name too many large schemas"));
        }
        let codec = Codec::of(schema, &used, Revision::of(stored)).map(Arc::new);
        let bytes = bytes + codec.as_deref().map_or(0, Codec::extra_weight);
        let entry = Entry { schema: Arc::clone(stored), codec: codec.clone(), bytes };
        let removed = self.0.lock().insert(id, entry);
        // Freeing them takes time, so it happens without the lock.
        drop(removed);
        codec
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(bytes: usize) -> Entry {
        let codec = Codec::Json(Box::new(crate::json::Codec::of("{}", &[], Revision::Current).unwrap()));
        Entry { schema: Arc::default(), codec: Ok(Arc::new(codec)), bytes }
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
