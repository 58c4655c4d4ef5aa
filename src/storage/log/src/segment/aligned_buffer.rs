//! A buffer for direct I/O.

use crate::storage::DIRECT_ALIGN;

/// A buffer of fixed size that begins at an address that direct I/O accepts. It never grows, because growing
/// could move it to another address.
#[derive(Debug)]
pub(super) struct AlignedBuffer {
    bytes: Vec<u8>,
    /// The start of the aligned part.
    start: usize,
    size: usize,
}

impl AlignedBuffer {
    /// An empty buffer for `size` bytes, rounded up to a multiple of [`DIRECT_ALIGN`].
    pub fn new(size: usize) -> AlignedBuffer {
        let size = size.next_multiple_of(DIRECT_ALIGN);
        let mut bytes: Vec<u8> = Vec::with_capacity(size + DIRECT_ALIGN);
        let start = bytes.as_ptr().align_offset(DIRECT_ALIGN).min(DIRECT_ALIGN);
        bytes.resize(start, 0);
        AlignedBuffer { bytes, start, size }
    }

    /// The number of bytes in the buffer.
    pub fn len(&self) -> usize {
        self.bytes.len() - self.start
    }

    pub fn is_full(&self) -> bool {
        self.len() == self.size
    }

    /// Copies as many bytes as fit into the buffer. Returns the others.
    pub fn take<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        let (mine, others) = bytes.split_at(bytes.len().min(self.size - self.len()));
        self.bytes.extend_from_slice(mine);
        others
    }

    /// The bytes in two parts: the part for a direct write, and the rest of less than [`DIRECT_ALIGN`] bytes.
    pub fn parts(&self) -> (&[u8], &[u8]) {
        let bytes = &self.bytes[self.start..];
        bytes.split_at(bytes.len() - bytes.len() % DIRECT_ALIGN)
    }

    pub fn clear(&mut self) {
        self.bytes.truncate(self.start);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_keeps_its_address_whatever_it_takes() {
        let mut aligned_buffer = AlignedBuffer::new(2 * DIRECT_ALIGN - 1);
        let bytes: Vec<u8> = (0..3 * DIRECT_ALIGN + 5).map(|i| i as u8).collect();
        for round in 0..3 {
            let first = aligned_buffer.take(&bytes[..7]);
            assert!(
                first.is_empty() && aligned_buffer.len() == 7 && !aligned_buffer.is_full(),
                "round {round}"
            );
            let left = aligned_buffer.take(&bytes[7..]);
            assert!(aligned_buffer.is_full());
            assert_eq!(left.len(), DIRECT_ALIGN + 5);
            let (whole, rest) = aligned_buffer.parts();
            assert_eq!(whole.as_ptr().align_offset(DIRECT_ALIGN), 0);
            assert_eq!((whole, rest), (&bytes[..2 * DIRECT_ALIGN], &[][..]));
            aligned_buffer.clear();
        }
        aligned_buffer.take(&bytes[..DIRECT_ALIGN + 3]);
        let (whole, rest) = aligned_buffer.parts();
        assert_eq!((whole.len(), rest), (DIRECT_ALIGN, &bytes[DIRECT_ALIGN..DIRECT_ALIGN + 3]));
    }
}
