//! MessagePack with field names: the encoding of metadata, of the records of groups and of restore points.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The maximum nesting depth of values. Known types need less than half of it. The library's default (1,024)
/// can overflow a thread's stack.
const MAX_DEPTH: usize = 32;

/// Appends the encoded value to `bytes`.
pub fn write(bytes: &mut Vec<u8>, value: &impl Serialize) {
    rmp_serde::encode::write_named(bytes, value)
        .expect("writing to memory cannot fail, and every list and map of ours knows its length");
}

/// Decodes the first value of `bytes`. Also returns the bytes after it.
pub fn read<T: DeserializeOwned>(mut bytes: &[u8]) -> Result<(T, &[u8]), rmp_serde::decode::Error> {
    // Lengths in the input cannot be trusted. serde allocates at most 1 MiB before it has read the elements.
    let mut reader = rmp_serde::Deserializer::new(&mut bytes);
    reader.set_max_depth(MAX_DEPTH);
    let value = T::deserialize(&mut reader)?;
    Ok((value, bytes))
}

#[cfg(test)]
mod tests;
