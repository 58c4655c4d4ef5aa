//! The producer's buffer memory: limits the total size of batches, and reuses their buffers.

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The buffer memory of one producer.
#[derive(Debug)]
pub(crate) struct Memory {
    total: usize,
    buffer_size: usize,
    permits: Semaphore,
    /// Buffers to reuse, at most `total / buffer_size`. Allocating a new buffer costs more time than copying
    /// the records into it.
    free: Mutex<Vec<Vec<u8>>>,
}

/// Reserved memory. Dropping it releases the memory.
#[derive(Debug)]
pub(crate) struct Reserved {
    memory: Arc<Memory>,
    bytes: usize,
}

impl Memory {
    pub(crate) fn new(total: usize, buffer_size: usize) -> Arc<Memory> {
        let total = total.min(Semaphore::MAX_PERMITS);
        Arc::new(Memory { total, buffer_size, permits: Semaphore::new(total), free: Mutex::default() })
    }

    pub(crate) fn total(&self) -> usize {
        self.total
    }

    /// Reserves `bytes` if they are free and no other caller waits.
    pub(crate) fn try_reserve(self: &Arc<Memory>, bytes: usize) -> Option<Reserved> {
        let permits = self.permits.try_acquire_many(u32::try_from(bytes).ok()?).ok()?;
        permits.forget();
        Some(Reserved { memory: Arc::clone(self), bytes })
    }

    /// Waits for `bytes` in the order of the calls. `bytes` must not exceed the total.
    pub(crate) async fn reserve(self: &Arc<Memory>, bytes: usize) -> Option<Reserved> {
        let permits = self.permits.acquire_many(u32::try_from(bytes).ok()?).await.ok()?;
        permits.forget();
        Some(Reserved { memory: Arc::clone(self), bytes })
    }

    /// Returns a buffer, reused if possible.
    pub(crate) fn buffer(&self, size: usize) -> Vec<u8> {
        // A buffer that does not fit is freed, so that the kept ones do not add to the memory of smaller batches.
        let kept = self.lock().pop();
        match kept {
            Some(buffer) if size == self.buffer_size => buffer,
            _ => Vec::with_capacity(size),
        }
    }

    /// Keeps a batch's buffer for reuse, unless another handle to the bytes exists.
    pub(crate) fn recycle(&self, mut batch: Bytes) {
        if !batch.is_unique() {
            return;
        }
        // Clear first, so that the conversion copies no bytes.
        batch.clear();
        let buffer = Vec::from(batch);
        let mut free = self.lock();
        if buffer.capacity() >= self.buffer_size
            && buffer.capacity() <= self.buffer_size * 2
            && free.len() < self.total / self.buffer_size
        {
            free.push(buffer);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Vec<u8>>> {
        self.free.lock()
    }
}

impl Reserved {
    pub(crate) fn memory(&self) -> &Arc<Memory> {
        &self.memory
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.memory.permits.add_permits(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_bounded_and_released() {
        let memory = Memory::new(100, 60);
        let first = memory.try_reserve(60).unwrap();
        assert!(memory.try_reserve(41).is_none());
        let second = memory.try_reserve(40).unwrap();
        drop(first);
        assert!(memory.try_reserve(61).is_none());
        drop(second);
        assert!(memory.try_reserve(100).is_some());
    }

    #[test]
    fn buffers_are_reused() {
        let memory = Memory::new(1 << 20, 1 << 10);
        let mut buffer = memory.buffer(1 << 10);
        let at = buffer.as_ptr();
        buffer.extend_from_slice(&[1; 700]);
        let batch = Bytes::from(buffer);
        let held = batch.clone();
        memory.recycle(batch);
        assert!(memory.lock().is_empty(), "somebody still holds it");
        memory.recycle(held);
        let again = memory.buffer(1 << 10);
        assert_eq!((again.as_ptr(), again.len()), (at, 0));
        assert!(memory.buffer(5000).capacity() >= 5000);
    }

    #[tokio::test]
    async fn waiting_callers_get_memory_before_new_ones() {
        let memory = Memory::new(100, 60);
        let held = memory.try_reserve(100).unwrap();
        let waiter = tokio::spawn({
            let memory = Arc::clone(&memory);
            async move { memory.reserve(80).await }
        });
        tokio::task::yield_now().await;
        drop(held);
        assert!(memory.try_reserve(80).is_none());
        assert!(waiter.await.unwrap().is_some());
    }
}
