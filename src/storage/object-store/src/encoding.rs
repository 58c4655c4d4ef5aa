//! The encodings that all formats share. Numbers are big-endian. A list begins with its length, as a `u32`.

use crate::TierError;
use bytes::{Buf, BufMut, Bytes};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use thalweg_types::crc32c;

/// The most bytes that are read from the store at once.
pub const MAX_BYTES: usize = 256 << 20;
/// The format of manifests, pages and bundles.
const FORMAT: u8 = 1;

/// A range of an object, with the checksum of its bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Extent {
    /// The place of its first byte.
    pub position: u64,
    /// The number of its bytes.
    pub len: u32,
    /// Their CRC-32C.
    pub crc: u32,
}

impl Extent {
    /// The size of an encoded extent.
    pub const BYTES: usize = 16;

    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        out.put_u64(self.position);
        out.put_u32(self.len);
        out.put_u32(self.crc);
    }

    pub(crate) fn decode(bytes: &mut Bytes) -> Option<Extent> {
        let position = bytes.try_get_u64().ok()?;
        let len = bytes.try_get_u32().ok()?;
        let crc = bytes.try_get_u32().ok()?;
        (len as usize <= MAX_BYTES && position.checked_add(len.into()).is_some()).then_some(Extent {
            position,
            len,
            crc,
        })
    }

    /// Reads the range, and checks it.
    pub async fn get(self, store: &dyn ObjectStore, key: &Path) -> Result<Bytes, TierError> {
        let range = self.position..self.position + u64::from(self.len);
        let is_cut_off = |size: u64| size <= self.position;
        match store.get_range(key, range).await.map_err(|error| TierError::of_store(key, error)) {
            Ok(bytes) if bytes.len() == self.len as usize && crc32c::of(&bytes) == self.crc => Ok(bytes),
            Ok(_) => Err(TierError::Damaged(key.clone())),
            // A range behind the end of an object has no error of its own.
            Err(TierError::Unavailable(_))
                if store.head(key).await.is_ok_and(|found| is_cut_off(found.size)) =>
            {
                Err(TierError::Damaged(key.clone()))
            }
            Err(error) => Err(error),
        }
    }
}

/// Appends a list.
pub fn encode_list<T>(out: &mut Vec<u8>, items: &[T], mut encode: impl FnMut(&T, &mut Vec<u8>)) {
    out.put_u32(u32::try_from(items.len()).expect("a longer list does not fit into memory"));
    items.iter().for_each(|item| encode(item, out));
}

/// Reads a list whose items have at least `item_bytes` each.
pub fn decode_list<T>(
    bytes: &mut Bytes,
    item_bytes: usize,
    mut decode: impl FnMut(&mut Bytes) -> Option<T>,
) -> Option<Vec<T>> {
    let count = bytes.try_get_u32().ok().filter(|count| *count as usize <= bytes.len() / item_bytes)?;
    (0..count).map(|_| decode(bytes)).collect()
}

/// The bytes that [`seal`] adds.
pub const SEAL_BYTES: usize = 5;

/// Makes bytes check themselves: `| body | format | CRC-32C of key, body and format |`. Because of the key, an object in
/// the place of another one counts as damaged.
pub fn seal(key: &Path, mut body: Vec<u8>) -> Bytes {
    body.put_u8(FORMAT);
    body.put_u32(checksum(key, &body));
    body.into()
}

/// Checks the result of [`seal`], and decodes its body.
pub fn unseal<T>(key: &Path, bytes: &Bytes, decode: impl FnOnce(Bytes) -> Option<T>) -> Result<T, TierError> {
    let damaged = || TierError::Damaged(key.clone());
    let checked =
        bytes.split_last_chunk().filter(|(rest, crc)| checksum(key, rest) == u32::from_be_bytes(**crc));
    match checked.and_then(|(rest, _)| rest.split_last()) {
        Some((&FORMAT, body)) => decode(bytes.slice_ref(body)).ok_or_else(damaged),
        Some(_) => Err(TierError::NewerFormat(key.clone())),
        None => Err(damaged()),
    }
}

/// Writes a sealed object.
pub async fn put_checked(store: &dyn ObjectStore, key: &Path, body: Vec<u8>) -> Result<(), TierError> {
    store.put(key, seal(key, body).into()).await.map(drop).map_err(TierError::of_request)
}

/// Reads an object of [`put_checked`], and decodes its body.
pub async fn get_checked<T>(
    store: &dyn ObjectStore,
    key: &Path,
    decode: impl FnOnce(Bytes) -> Option<T>,
) -> Result<T, TierError> {
    unseal(key, &crate::objects::get(store, key).await?, decode)
}

fn checksum(key: &Path, bytes: &[u8]) -> u32 {
    crc32c::append(crc32c::of(key.as_ref().as_bytes()), bytes)
}
