//! Refuses commands while the controller's disk is nearly full. A Raft node ends if it cannot write to its
//! store, so commands must be refused before that.

use crate::reserve::Reserve;
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use thalweg_metadata::Command;
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use tokio::time::Instant;

/// Bytes that must be available for commands that make the metadata larger, on a large disk.
const KEEP_FREE: u64 = 16 * 1024 * 1024;
/// On a small disk, the share of its capacity that must be available instead: 1/8.
const KEEP_FREE_DIVISOR: u64 = 8;
/// Bytes that must be available or reserved for all other commands. They keep the cluster running or free
/// space.
const KEEP_FREE_ESSENTIAL: u64 = 1024 * 1024;
/// How long the file system's answer is cached.
const CACHE_TIME: Duration = Duration::from_millis(100);

/// Bytes on a disk.
#[derive(Debug, Clone, Copy)]
struct Space {
    available: u64,
    /// Reserved for the metadata (see [`Reserve`]).
    reserved: u64,
    capacity: u64,
}

/// Asks the file system for the space; `None` if it is not known.
type Probe = Box<dyn Fn() -> Option<Space> + Send + Sync>;

/// The disk that holds the Raft store.
pub struct Disk {
    probe: Probe,
    known: Mutex<Option<(Instant, Option<Space>)>>,
}

impl fmt::Debug for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Disk").field("known", &self.known).finish_non_exhaustive()
    }
}

impl Disk {
    /// The disk that holds this reserve. Without a reserve the disk never counts as full.
    pub fn of(reserve: Arc<Reserve>) -> Disk {
        Disk::probed(Box::new(move || {
            let (available, capacity) = reserve.space()?;
            Some(Space { available, reserved: reserve.bytes(), capacity })
        }))
    }

    fn probed(probe: Probe) -> Disk {
        Disk { probe, known: Mutex::default() }
    }

    /// Checks that there is enough space for the command.
    ///
    /// Errors: `STORAGE_ERROR`; nothing was written.
    pub fn check(&self, command: &Command, now: Instant) -> Result<(), ApiError> {
        let Some(space) = self.space(now) else { return Ok(()) };
        let (usable, keep) = match grows_metadata(command) {
            true => (space.available, KEEP_FREE.min(space.capacity / KEEP_FREE_DIVISOR)),
            false => (space.available.saturating_add(space.reserved), KEEP_FREE_ESSENTIAL),
        };
        if usable >= keep {
            return Ok(());
        }
        Err(ApiError::new(
            ErrorCode::StorageError,
            format!(
                "nothing was changed, because {usable} bytes are available to the controller and it keeps {keep} free; \
                 free space on the controller's disk, as by deleting topics if it holds records, too"
            ),
        ))
    }

    /// Bytes that can still be written; `None` if the number is not known.
    pub fn available(&self, now: Instant) -> Option<u64> {
        self.space(now).map(|space| space.available)
    }

    fn space(&self, now: Instant) -> Option<Space> {
        let mut known = self.known.lock();
        match *known {
            Some((at, space)) if now.saturating_duration_since(at) < CACHE_TIME => space,
            _ => known.insert((now, (self.probe)())).1,
        }
    }
}

/// Whether the command makes the metadata larger and can wait until there is space. The other commands are
/// needed to let brokers and coordinators register after a restart, to replace leaders, and to free space by
/// deleting topics or shortening their retention.
fn grows_metadata(command: &Command) -> bool {
    matches!(command, Command::CreateTopic(_) | Command::CreatePartitions(_))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, Ordering};
    use thalweg_metadata::command::{BrokerRef, CreatePartitions, DeleteTopic, TopicRef};
    use thalweg_types::{BrokerEpoch, BrokerId, TopicName};

    fn name() -> TopicName {
        TopicName::new("t").unwrap()
    }

    fn grow() -> Command {
        let command = CreatePartitions { name: name(), new_total: 9, assignments: None, seed: 1 };
        Command::CreatePartitions(command)
    }

    #[test]
    fn a_full_disk_only_accepts_essential_commands() {
        let free = Arc::new(AtomicU64::new(KEEP_FREE));
        let disk = Disk::probed(Box::new({
            let free = Arc::clone(&free);
            move || {
                let available = free.load(Ordering::Relaxed);
                Some(Space { available, reserved: KEEP_FREE_ESSENTIAL / 2, capacity: 1 << 40 })
            }
        }));
        let delete = Command::DeleteTopic(DeleteTopic { topic: TopicRef::Name(name()) });
        let start = Instant::now();
        assert!(disk.check(&grow(), start).is_ok());
        free.store(KEEP_FREE - 1, Ordering::Relaxed);
        assert!(disk.check(&grow(), start).is_ok(), "the file system is not asked each time");
        let later = start + CACHE_TIME;
        let refused = disk.check(&grow(), later).unwrap_err();
        assert_eq!(refused.code, ErrorCode::StorageError);
        assert!(disk.check(&delete, later).is_ok());
        free.store(KEEP_FREE_ESSENTIAL / 2, Ordering::Relaxed);
        assert!(disk.check(&delete, later + CACHE_TIME).is_ok(), "the rest is held");
        free.store(KEEP_FREE_ESSENTIAL / 2 - 1, Ordering::Relaxed);
        assert!(disk.check(&delete, later + 2 * CACHE_TIME).is_err());
        free.store(u64::MAX, Ordering::Relaxed);
        assert!(disk.check(&grow(), later + 3 * CACHE_TIME).is_ok());
    }

    #[test]
    fn a_small_disk_needs_less_free_space() {
        let space = Space { available: 9 << 20, reserved: 0, capacity: 64 << 20 };
        let disk = Disk::probed(Box::new(move || Some(space)));
        assert!(disk.check(&grow(), Instant::now()).is_ok());
    }

    #[test]
    fn an_unknown_disk_refuses_nothing() {
        let broker = BrokerRef { id: BrokerId(0), epoch: BrokerEpoch(1) };
        for reserve in [Reserve::none(), Reserve::of("/no/such/folder".as_ref())] {
            let nowhere = Disk::of(Arc::new(reserve));
            assert!(nowhere.check(&Command::FenceBroker(broker), Instant::now()).is_ok());
        }
        let folder = tempfile::tempdir().unwrap();
        let here = Disk::of(Arc::new(Reserve::of(folder.path())));
        assert!(here.available(Instant::now()).is_some());
    }
}
