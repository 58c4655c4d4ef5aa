//! [`Codecs`]: the schemas that are prepared for data.

use super::framing::Framed;
use super::{Fault, Steps};
use crate::compare::Budget;
use crate::parsed::without_marks;
use crate::{Registry, avro, json, protobuf};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use thalweg_proto::internal::v1::StoredSchema;
use thalweg_proto::{ApiError, v1};

/// The most bytes of the prepared schemas' texts, with those that they use. Each counts for at least 8 KiB.
const CACHE_BYTES: (usize, usize) = (16 << 20, 8 << 10);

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

/// Keeps prepared schemas for all requests. When it is full, it forgets all.
#[derive(Default)]
pub struct Codecs(Mutex<Cache>);

#[derive(Default)]
struct Cache {
    by_id: HashMap<i32, (Arc<StoredSchema>, Arc<Codec>)>,
    bytes: usize,
}

impl Codecs {
    fn cache(&self) -> MutexGuard<'_, Cache> {
        // The cache is valid after each step, so a poisoned lock can be used.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The codec of a schema, if it is prepared.
    pub(super) fn known(&self, id: i32, stored: &Arc<StoredSchema>) -> Option<Arc<Codec>> {
        // An import can give the id of a removed schema to another one.
        self.cache()
            .by_id
            .get(&id)
            .filter(|(of, _)| Arc::ptr_eq(of, stored))
            .map(|(_, codec)| Arc::clone(codec))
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
        let bytes = bytes.max(CACHE_BYTES.1);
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
        let mut cache = self.cache();
        let forgotten = (cache.bytes + bytes > CACHE_BYTES.0).then(|| std::mem::take(&mut *cache));
        cache.by_id.insert(id, (Arc::clone(stored), Arc::clone(&codec)));
        cache.bytes += bytes;
        // Freeing them takes time, so it happens without the lock.
        drop((cache, forgotten));
        Ok(codec)
    }
}
