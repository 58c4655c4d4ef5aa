//! The values of the records in a shard.

use crate::msgpack;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The maximum length of a value, in bytes. Enough for a member with all partitions of the largest topic.
pub const MAX_VALUE_BYTES: usize = 8 << 20;

const VALUE_FORMAT: u8 = 1;

/// A key or value that this version cannot decode.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// A newer version wrote the record.
    #[error("a key of kind {0} is not known; a newer version wrote it")]
    UnknownKind(i16),
    /// The bytes are damaged.
    #[error("a record of an internal topic is malformed: {0}")]
    Malformed(&'static str),
}

/// Encodes a value: a byte for the format, and MessagePack with field names.
pub fn pack<T: Serialize>(value: &T) -> Vec<u8> {
    let mut bytes = vec![VALUE_FORMAT];
    msgpack::write(&mut bytes, value);
    bytes
}

/// Decodes the result of [`pack`].
pub fn unpack<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, RecordError> {
    if bytes.len() > MAX_VALUE_BYTES {
        return Err(RecordError::Malformed("a value is too long"));
    }
    match bytes.split_first() {
        Some((&VALUE_FORMAT, body)) => msgpack::read(body)
            .map(|(value, _)| value)
            .map_err(|_| RecordError::Malformed("a value does not decode")),
        _ => Err(RecordError::Malformed("the format of a value")),
    }
}
