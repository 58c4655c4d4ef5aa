//! Counters of one partition since its replica came to this broker, for metrics and the balancer. They need no locks.

use std::sync::atomic::{AtomicU64, Ordering};

/// The counters of one replica.
#[derive(Debug, Default)]
pub struct Traffic {
    records_in: AtomicU64,
    bytes_in: AtomicU64,
    copied_in: AtomicU64,
    bytes_read: AtomicU64,
    backlog: AtomicU64,
    replicated_in: AtomicU64,
    replicated_out: AtomicU64,
    isr_shrinks: AtomicU64,
    isr_expands: AtomicU64,
}

macro_rules! counters {
    ($( $(#[$doc:meta])* $field:ident; )*) => {
        $(
            $(#[$doc])*
            pub fn $field(&self) -> u64 {
                self.$field.load(Ordering::Relaxed)
            }
        )*
    };
}

impl Traffic {
    /// A producer's batch was appended.
    pub fn appended(&self, records: u64, bytes: usize) {
        self.records_in.fetch_add(records, Ordering::Relaxed);
        self.bytes_in.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Batches of a mirror or a restore were appended.
    pub fn copied(&self, bytes: usize) {
        self.copied_in.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Bytes that this broker appended as the leader: for producers, mirrors and restores.
    pub fn written(&self) -> u64 {
        self.bytes_in() + self.copied_in.load(Ordering::Relaxed)
    }

    /// Batches were read, but not for a follower. `bytes` is their size as stored, or the size of the decoded
    /// records.
    pub fn read(&self, bytes: usize) {
        self.bytes_read.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Batches from the leader were appended. The leader has about `backlog` more bytes.
    pub fn followed(&self, bytes: u64, backlog: u64) {
        self.backlog.store(backlog, Ordering::Relaxed);
        self.replicated_in.fetch_add(bytes, Ordering::Relaxed);
    }

    /// About how many bytes this follower has still to copy. `None` before the first batches.
    pub fn backlog(&self) -> Option<u64> {
        (self.replicated_in() > 0).then(|| self.backlog.load(Ordering::Relaxed))
    }

    /// Batches were read for a follower.
    pub fn sent(&self, bytes: usize) {
        self.replicated_out.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// The size of the ISR changed from `from` to `to`, while this broker leads.
    pub fn isr_moved(&self, from: usize, to: usize) {
        let counter = if to < from { &self.isr_shrinks } else { &self.isr_expands };
        if to != from {
            counter.fetch_add(1, Ordering::Relaxed);
        }
    }

    counters! {
        /// Records that producers wrote.
        records_in;
        /// Bytes of the batches that producers wrote, as stored.
        bytes_in;
        /// Bytes that were read for consumers, queues and searches.
        bytes_read;
        /// Bytes that came from the leader.
        replicated_in;
        /// Bytes that went to followers.
        replicated_out;
        /// How often the ISR shrank while this broker led.
        isr_shrinks;
        /// How often the ISR grew while this broker led.
        isr_expands;
    }
}

/// How many bytes this broker, as a follower, requested for catch-up within `replication.throttled.rate`.
#[derive(Debug, Default)]
pub struct CatchUpCounts {
    given: AtomicU64,
    held_back: AtomicU64,
}

impl CatchUpCounts {
    /// Bytes that streams were allowed to ask for.
    pub fn given_bytes(&self) -> u64 {
        self.given.load(Ordering::Relaxed)
    }

    /// How often a stream had to wait for the rate.
    pub fn held_back(&self) -> u64 {
        self.held_back.load(Ordering::Relaxed)
    }

    /// A stream may ask for this many bytes.
    pub fn add_given(&self, bytes: u64) {
        self.given.fetch_add(bytes, Ordering::Relaxed);
    }

    /// A stream has to wait.
    pub fn add_held_back(&self) {
        self.held_back.fetch_add(1, Ordering::Relaxed);
    }
}
