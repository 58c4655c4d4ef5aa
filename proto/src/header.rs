//! Headers whose keys are any bytes.

use crate::v1::Header;
use bytes::Bytes;

impl Header {
    /// A header with this key, which need not be UTF-8.
    pub fn new(key: &[u8], value: Option<Bytes>) -> Header {
        match str::from_utf8(key) {
            Ok(text) => Header { key: text.to_owned(), value, raw_key: Bytes::new() },
            Err(_) => {
                Header { key: String::from_utf8_lossy(key).into_owned(), value, raw_key: key.to_vec().into() }
            }
        }
    }

    /// The key as it is stored. A program that has changed `key` may not know of `raw_key`, so `key` decides.
    pub fn stored_key(&self) -> &[u8] {
        let is_raw = !self.raw_key.is_empty() && String::from_utf8_lossy(&self.raw_key) == self.key;
        if is_raw { &self.raw_key } else { self.key.as_bytes() }
    }

    /// The bytes of all fields.
    pub fn payload_bytes(&self) -> usize {
        self.key.len() + self.raw_key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_keeps_its_bytes_until_it_is_changed() {
        let header = Header::new(b"a\xff", None);
        assert_eq!((header.key.as_str(), header.stored_key()), ("a\u{fffd}", &b"a\xff"[..]));
        assert_eq!(Header { key: "b".to_owned(), ..header }.stored_key(), b"b");
    }
}
