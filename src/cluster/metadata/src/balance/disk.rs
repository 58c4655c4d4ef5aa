//! The room on a broker's disks.
//!
//! A disk's use is measured against the space that the broker can have: its logs plus the free space. So other
//! programs' files make a disk smaller, not fuller.

use super::{BrokerLoad, Directory, Loads};
use thalweg_types::BrokerId;
use thalweg_types::limits::UNMOVED_DISK_PART;

/// A broker with a fuller disk gives up replicas, and new partitions avoid it.
const CROWDED: f64 = 0.80;

/// The need for a move. It decides how full the destination may get.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    /// An even load.
    Balance,
    /// Disk space on the source, or the spread over racks.
    Safety,
    /// The source is about to refuse records.
    Emergency,
    /// The source is drained or dead. Only these moves may go to a broker without a report.
    Evacuation,
}

impl Need {
    /// The highest use of the destination's disk after the move.
    fn limit(self) -> f64 {
        match self {
            Need::Balance => 0.70,
            Need::Safety => 0.75,
            Need::Emergency | Need::Evacuation => 0.90,
        }
    }
}

/// One disk, in bytes.
#[derive(Debug, Clone, Copy)]
struct Space {
    size: f64,
    free: f64,
    /// The free bytes at which the broker pauses arriving replicas.
    unmoved: f64,
}

impl Space {
    /// For a broker whose file system does not tell its size.
    const UNLIMITED: Space = Space { size: f64::MAX, free: f64::MAX, unmoved: 0.0 };

    fn new(directory: &Directory, log_bytes: f64) -> Space {
        let free = directory.free as f64;
        let size = (directory.capacity as f64).min(log_bytes + free);
        Space { size: size.max(1.0), free, unmoved: (directory.capacity / UNMOVED_DISK_PART) as f64 }
    }

    fn used(&self) -> f64 {
        1.0 - self.free / self.size
    }

    /// The bytes that fit until the use reaches `limit`. Negative if it is above the limit.
    fn room(&self, limit: f64) -> f64 {
        self.free - (1.0 - limit) * self.size
    }
}

/// The disks of one broker.
#[derive(Debug, Clone)]
pub(super) struct Disks {
    /// The disk with the most free bytes. The broker puts a new replica there.
    roomiest: Space,
    /// The disk with the highest use.
    fullest: Space,
    /// The bytes that the broker has yet to copy.
    pub(super) arriving: f64,
    /// The bytes that moves will free. They make no room for other replicas before they are gone.
    pub(super) leaving: f64,
}

impl Disks {
    /// `None` if the broker has no report.
    pub(super) fn new(load: &BrokerLoad) -> Option<Disks> {
        let usage = load.usage.as_ref()?;
        let listed: f64 = usage.replicas.iter().map(|(_, replica)| replica.bytes as f64).sum();
        let log_bytes = listed + usage.rest.bytes as f64;
        let spaces = usage.directories.iter().map(|directory| Space::new(directory, log_bytes));
        let roomiest = spaces.clone().max_by(|a, b| a.free.total_cmp(&b.free)).unwrap_or(Space::UNLIMITED);
        let mut fullest = spaces.max_by(|a, b| a.used().total_cmp(&b.used())).unwrap_or(Space::UNLIMITED);
        if load.has_full_disk {
            fullest = Space { size: fullest.size.min(log_bytes).max(1.0), free: 0.0, ..fullest };
        }
        Some(Disks { roomiest, fullest, arriving: 0.0, leaving: 0.0 })
    }

    /// The bytes of new replicas that fit. Negative if not even an empty replica is welcome.
    pub(super) fn room(&self, need: Need) -> f64 {
        if self.is_crowded() && matches!(need, Need::Balance | Need::Safety) {
            return -1.0;
        }
        let room = self.roomiest.room(need.limit()).min(self.roomiest.free - self.roomiest.unmoved);
        room - self.arriving
    }

    /// Whether the broker should give up replicas.
    pub(super) fn is_crowded(&self) -> bool {
        self.fullest.used() > CROWDED
    }

    /// Whether a disk will be crowded after it has received `bytes`.
    pub(super) fn would_be_crowded(&self, bytes: f64) -> bool {
        self.is_crowded() || self.roomiest.room(CROWDED) < self.arriving + bytes
    }

    /// Whether even the replicas that are already arriving must go elsewhere.
    pub(super) fn is_exhausted(&self) -> bool {
        self.roomiest.room(Need::Evacuation.limit()) < 0.0
    }

    /// The bytes by which the fullest disk will exceed the limit of `need` after all moves.
    pub(super) fn excess(&self, need: Need) -> f64 {
        self.arriving - self.leaving - self.fullest.room(need.limit())
    }
}

/// The brokers that should get no new partitions, because they are slow or low on disk space.
pub fn avoided_brokers(loads: &Loads) -> Vec<BrokerId> {
    let is_avoided = |load: &BrokerLoad| {
        // The broker puts new partitions on a disk with room.
        let is_low = Disks::new(load).is_some_and(|disks| disks.roomiest.used() > CROWDED);
        load.has_full_disk || load.slow || is_low
    };
    loads.brokers.iter().filter(|(_, load)| is_avoided(load)).map(|(id, _)| *id).collect()
}
