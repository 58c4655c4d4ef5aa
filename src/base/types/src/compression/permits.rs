//! Limits the memory that all threads of a process use for decompressed data.
//!
//! A typical batch has a few megabytes when decompressed, and each thread may have one such batch. If a batch
//! exceeds this size, its decompression starts again with a permit. The number of permits does not depend on
//! the number of threads. Threads only wait for the computations of others, never for I/O or a peer.

use super::{Compression, InflateError};
use parking_lot::{Condvar, Mutex};

/// The maximum decompressed size of a batch without a permit: 8 MiB.
pub const INFLATED_BYTES_WITHOUT_PERMIT: usize = 8 << 20;
/// The number of permits: how many larger batches may be decompressed at the same time in the process.
pub const MAX_INFLATE_PERMITS: usize = 2;

static PERMITS: Permits = Permits::new(MAX_INFLATE_PERMITS);

/// The permit to hold decompressed data. Free the memory of the data before you drop the permit.
#[derive(Debug)]
#[must_use = "the memory of the decompressed data is only counted while the permit exists"]
pub struct InflatePermit {
    _large: Option<LargePermit<'static>>,
}

impl Compression {
    /// Like [`inflate`](Compression::inflate), but waits for a permit if the result exceeds
    /// [`INFLATED_BYTES_WITHOUT_PERMIT`] and [`MAX_INFLATE_PERMITS`] others have one. A thread must never
    /// wait for a second permit while it has one.
    ///
    /// After an error, `out` has at most the capacity that is allowed without a permit.
    pub fn inflate_with_permit(
        self,
        input: &[u8],
        out: &mut Vec<u8>,
        limit: usize,
    ) -> Result<InflatePermit, InflateError> {
        match self.inflate(input, out, limit.min(INFLATED_BYTES_WITHOUT_PERMIT)) {
            Ok(()) => return Ok(InflatePermit { _large: None }),
            Err(InflateError::TooLarge { .. }) if limit > INFLATED_BYTES_WITHOUT_PERMIT => {}
            Err(error) => return Err(error),
        }
        // A waiting thread must not hold memory.
        *out = Vec::new();
        let permit = InflatePermit { _large: Some(PERMITS.take()) };
        self.inflate(input, out, limit).inspect_err(|_| {
            out.clear();
            out.shrink_to(INFLATED_BYTES_WITHOUT_PERMIT);
        })?;
        Ok(permit)
    }
}

#[derive(Debug)]
struct Permits {
    left: Mutex<usize>,
    freed: Condvar,
}

#[derive(Debug)]
struct LargePermit<'a>(&'a Permits);

impl Permits {
    const fn new(count: usize) -> Permits {
        Permits { left: Mutex::new(count), freed: Condvar::new() }
    }

    fn take(&self) -> LargePermit<'_> {
        let mut left = self.left.lock();
        self.freed.wait_while(&mut left, |left| *left == 0);
        *left -= 1;
        LargePermit(self)
    }
}

impl Drop for LargePermit<'_> {
    fn drop(&mut self) {
        *self.0.left.lock() += 1;
        self.0.freed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[test]
    fn the_number_of_permits_is_limited() {
        let (permits, now, most) = (Permits::new(2), AtomicUsize::new(0), AtomicUsize::new(0));
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    for _ in 0..50 {
                        let permit = permits.take();
                        most.fetch_max(now.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                        std::thread::yield_now();
                        now.fetch_sub(1, Ordering::SeqCst);
                        drop(permit);
                    }
                });
            }
        });
        assert!(most.into_inner() <= 2);
        assert_eq!(*permits.left.lock(), 2);
    }

    #[test]
    fn only_large_data_needs_a_permit_and_a_failure_frees_the_memory() {
        let mut packed = Vec::new();
        Compression::Lz4.compress(&vec![0; INFLATED_BYTES_WITHOUT_PERMIT + 1], &mut packed).unwrap();
        let mut out = Vec::new();
        let limit = 2 * INFLATED_BYTES_WITHOUT_PERMIT;
        let permit = Compression::Lz4.inflate_with_permit(&packed, &mut out, limit).unwrap();
        assert!(permit._large.is_some());
        assert_eq!(out.len(), INFLATED_BYTES_WITHOUT_PERMIT + 1);
        drop(permit);

        let mut bomb = Vec::new();
        Compression::Lz4.compress(&vec![0; limit + 1], &mut bomb).unwrap();
        let refused = Compression::Lz4.inflate_with_permit(&bomb, &mut out, limit).unwrap_err();
        assert_eq!(refused, InflateError::TooLarge { limit });
        assert!(out.capacity() <= INFLATED_BYTES_WITHOUT_PERMIT);

        let mut small = Vec::new();
        Compression::Lz4.compress(b"small", &mut small).unwrap();
        let permit = Compression::Lz4.inflate_with_permit(&small, &mut out, limit).unwrap();
        assert!(permit._large.is_none());
        assert_eq!(out, b"small");
    }
}
