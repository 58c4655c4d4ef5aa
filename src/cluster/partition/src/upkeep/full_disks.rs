//! Handles full disks: other replicas lead and take the writes, data that need not be kept is deleted, and
//! the full disk is reported.
//!
//! ```text
//!   a refused write or a check of the disk ──► full ─┬► partitions led here: another replica should lead
//!                                                    ├► partitions followed here: paused, no write waits
//!                                                    └► retention and deletions: at once
//!   space again ──► paused replicas follow again, from their log end
//! ```
//! A replica that a reassignment adds is paused earlier, by its stream, and is resumed here too.

use crate::engine::Engine;
use crate::problems::ProblemKind;
use crate::replicas::HandOverReason;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use thalweg_log::DiskSpaceState;
use thalweg_runtime::blocking;
use tokio::sync::Notify;
use tokio::task::JoinError;
use tokio::time::Instant;

/// The pause between two checks while a disk is full.
const FULL_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two checks while no disk is full. Other programs may fill a disk.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long a disk counts as full if it refused a write although it seems to have space, for example because
/// of a quota.
const REFUSAL_COUNTS_FOR: Duration = Duration::from_secs(10);
/// The least space for records that a full disk must have again before it takes records, in bytes. If a
/// quarter of the reserved space is more, that counts instead.
const MIN_ROOM: u64 = 64 << 10;
/// The space that a paused move must have again before it continues, in bytes.
const MIN_ROOM_FOR_MOVES: u64 = 2 << 20;

/// One disk, as it was at the last check.
#[derive(Debug, Clone, Copy, Default)]
struct Disk {
    is_full: bool,
    refusals: u64,
    refused_until: Option<Instant>,
}

impl Disk {
    /// Updates the state from a new check. Returns whether the disk is full.
    fn update(&mut self, room: &DiskSpaceState, now: Instant) -> bool {
        let was_refused = std::mem::replace(&mut self.refusals, room.refusals) != room.refusals;
        let available = room.available_bytes.unwrap_or(u64::MAX);
        // Ask for more space than the limit at which a disk is full. Otherwise the next record would fill it
        // again.
        let has_room = available >= room.kept_bytes + (room.kept_bytes / 4).max(MIN_ROOM);
        if was_refused && has_room {
            self.refused_until = Some(now + REFUSAL_COUNTS_FOR);
        }
        let has_refused_lately = self.refused_until.is_some_and(|until| now < until);
        self.is_full = match self.is_full {
            true => !has_room || has_refused_lately,
            false => was_refused || available < room.kept_bytes,
        };
        self.is_full
    }
}

/// Checks the data directories as long as the broker runs.
pub async fn watch(engine: Arc<Engine>) -> Result<(), JoinError> {
    let refused = Arc::new(Notify::new());
    let notify = Arc::clone(&refused);
    engine.replicas.logs().on_disk_full(Arc::new(move || notify.notify_one()));
    let mut disks: BTreeMap<PathBuf, Disk> = BTreeMap::new();
    loop {
        let some_full = disks.values().any(|disk| disk.is_full);
        let pause = if some_full { FULL_CHECK_INTERVAL } else { CHECK_INTERVAL };
        tokio::select! {
            // While a disk is full, the timer is enough, however many writes are refused.
            () = refused.notified(), if !some_full => {}
            () = tokio::time::sleep(pause) => {}
            () = engine.shutdown.triggered() => return Ok(()),
        }
        for room in engine.replicas.logs().disk_spaces() {
            let disk = disks.entry(room.path.clone()).or_default();
            if disk.update(&room, Instant::now()) {
                handle_full_disk(&engine, &room).await?;
            } else {
                handle_free_space(&engine, &room.path);
            }
        }
    }
}

/// Call this after each check that finds the disk full: meanwhile, other replicas may be able to lead, and
/// more data may be deleted.
async fn handle_full_disk(engine: &Arc<Engine>, room: &DiskSpaceState) -> Result<(), JoinError> {
    let dir = room.path.as_path();
    let why = Arc::new(format!("the disk of broker {} is full, at {}", engine.me, dir.display()));
    engine.problems.set(
        ProblemKind::FullDisk,
        &dir.to_string_lossy(),
        format!("the disk at {} is full, so the broker accepts no records there", dir.display()),
        "delete a topic, or keep less of one (thalweg topic alter TOPIC --config retention.bytes=N; if queues hold \
         its records, also retention.queues.max.bytes=N), or enlarge the disk",
    );
    for partition in engine.replicas.served() {
        if partition.log().data_dir() != dir {
            continue;
        }
        if partition.log().may_use_spare_space() && has_spare_space(room) {
            engine.replicas.pause(&partition, None);
        } else {
            engine.replicas.pause(&partition, Some(&why));
            engine.hand_overs.request(&partition, HandOverReason::FullDisk);
        }
    }
    tokio::select! {
        () = engine.clock.first_comparison() => {}
        () = engine.shutdown.triggered() => return Ok(()),
    }
    let (logs, dir, now) = (Arc::clone(engine.replicas.logs()), dir.to_owned(), engine.clock.latest());
    blocking::run(move || logs.free_disk_space(&dir, now)).await
}

/// Whether a full disk still takes the records of coordinators. Not if it has refused a write although it seems to have
/// space.
fn has_spare_space(room: &DiskSpaceState) -> bool {
    let is_nearly_full = |available| (MIN_ROOM..2 * room.kept_bytes).contains(&available);
    room.spare_bytes > 0 && room.available_bytes.is_some_and(is_nearly_full)
}

fn handle_free_space(engine: &Engine, dir: &Path) {
    engine.problems.clear(ProblemKind::FullDisk, &dir.to_string_lossy());
    let has_room_for_moves = engine.replicas.logs().room_for_moves(dir) >= MIN_ROOM_FOR_MOVES;
    for partition in engine.replicas.paused() {
        if partition.log().data_dir() == dir
            && (has_room_for_moves || !partition.role().is_arriving(engine.me))
        {
            engine.replicas.pause(&partition, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn room(available: u64, refusals: u64) -> DiskSpaceState {
        DiskSpaceState {
            path: "/d".into(),
            available_bytes: Some(available),
            kept_bytes: 4 * MIB,
            spare_bytes: 0,
            refusals,
        }
    }

    #[test]
    fn a_full_disk_needs_more_space_than_the_limit() {
        let (mut disk, now) = (Disk::default(), Instant::now());
        assert!(!disk.update(&room(4 * MIB, 0), now));
        assert!(disk.update(&room(4 * MIB - 1, 0), now), "other programs filled it");
        assert!(disk.update(&room(4 * MIB + 1, 0), now));
        assert!(!disk.update(&room(5 * MIB, 0), now));
        // A record did not fit.
        assert!(disk.update(&room(4 * MIB + 1, 1), now));
        assert!(!disk.update(&room(5 * MIB, 1), now));
    }

    #[test]
    fn a_disk_that_refuses_writes_despite_space_counts_as_full_for_a_while() {
        let (mut disk, now) = (Disk::default(), Instant::now());
        assert!(disk.update(&room(50 * MIB, 1), now));
        assert!(disk.update(&room(50 * MIB, 1), now + REFUSAL_COUNTS_FOR / 2));
        assert!(disk.update(&room(50 * MIB, 2), now + REFUSAL_COUNTS_FOR / 2));
        assert!(disk.update(&room(50 * MIB, 2), now + REFUSAL_COUNTS_FOR));
        assert!(!disk.update(&room(50 * MIB, 2), now + 2 * REFUSAL_COUNTS_FOR));
    }
}
