//! Damages the stored files of one partition, or of a whole disk.

use crate::dice::Dice;
use crate::kinds::FaultKind;
use crate::run_state::all_partitions;
use crate::workload::conditions::COUNTER;
use crate::workload::delays::LATER;
use crate::workload::message_ids::ONCE;
use std::io;
use std::path::{Path, PathBuf};
use thalweg_log::storage::{OpenMode, Storage};
use thalweg_sim_disk::{DiskCopy, SimStorage};
use thalweg_types::internal_topics::DELAYED_TOPIC;

/// Data folder of a simulated broker.
const DATA: &str = "/data";
/// The unit in which a disk or file system loses data.
const PAGE: u64 = 4096;

/// The kinds of faults that damage files.
pub const KINDS: [FaultKind; 11] = [
    FaultKind::DerivedFile,
    FaultKind::LostFolder,
    FaultKind::LostNewestSegment,
    FaultKind::LostOlderSegment,
    FaultKind::LostOldestSegment,
    FaultKind::FlippedBit,
    FaultKind::ZeroedPage,
    FaultKind::TruncatedFile,
    FaultKind::SwappedSegments,
    FaultKind::OldCopy,
    FaultKind::OldCopyLeads,
];

/// A segment with records.
struct Segment {
    path: PathBuf,
    len: u64,
}

/// Damages the files of a random partition, or restores an old copy of the disk. Returns a description, or
/// `None` if no files can be damaged in this way.
pub fn damage(
    disk: &SimStorage,
    kind: FaultKind,
    copy: Option<&DiskCopy>,
    spared_topic: Option<&str>,
    dice: &mut Dice,
) -> Option<String> {
    if matches!(kind, FaultKind::OldCopy | FaultKind::OldCopyLeads) {
        disk.restore(copy?);
        return Some("the whole disk".to_owned());
    }
    if kind == FaultKind::DerivedFile {
        return damage_derived(disk, dice).expect("the files are there");
    }
    let mut folders = folders(disk);
    if let Some(topic) = spared_topic
        && kind != FaultKind::LostFolder
    {
        folders.retain(|folder| !folder.ends_with(format!("{topic}-0")));
    }
    while !folders.is_empty() {
        let folder = folders.swap_remove(dice.below(folders.len() as u64) as usize);
        // Ignore partitions that the broker does not have.
        let Ok(segments) = segments(disk, &folder) else { continue };
        if let Some(done) = damage_one(disk, kind, &folder, &segments, dice) {
            return Some(done.expect("the files are there"));
        }
    }
    None
}

/// The folders that can be damaged: those of the usual topics, and those for delays and conditions if the disk has them.
fn folders(disk: &SimStorage) -> Vec<PathBuf> {
    let folder = |topic: &str, index: i32| Path::new(DATA).join(format!("{topic}-{index}"));
    let more = [
        folder(DELAYED_TOPIC, 0),
        folder(DELAYED_TOPIC, 1),
        folder(LATER.name, 0),
        folder(COUNTER.name, 0),
        folder(ONCE.name, 0),
    ];
    let more = more.into_iter().filter(|folder| disk.list(folder).is_ok_and(|files| !files.is_empty()));
    all_partitions().map(|(_, topic, index)| folder(topic, index)).chain(more).collect()
}

fn damage_one(
    disk: &SimStorage,
    kind: FaultKind,
    folder: &Path,
    segments: &[Segment],
    dice: &mut Dice,
) -> Option<io::Result<String>> {
    let (newest, others) = segments.split_last()?;
    let any = dice.pick(segments);
    let said = |what: String| move |()| what;
    Some(match kind {
        FaultKind::LostFolder => disk.lose(folder).map(said(folder.display().to_string())),
        FaultKind::LostNewestSegment => lose(disk, newest, dice),
        FaultKind::LostOlderSegment if others.len() < 2 => return None,
        FaultKind::LostOlderSegment => lose(disk, dice.pick(&others[1..]), dice),
        FaultKind::LostOldestSegment if others.is_empty() => return None,
        FaultKind::LostOldestSegment if dice.chance(50) => swap(disk, &segments[0], &segments[1]),
        FaultKind::LostOldestSegment => lose(disk, &segments[0], dice),
        FaultKind::FlippedBit => {
            let (at, bit) = (dice.below(any.len), dice.below(8) as u8);
            disk.flip_bit(&any.path, at, bit).map(said(format!("{} at {at}", any.path.display())))
        }
        FaultKind::ZeroedPage => {
            let at = dice.below(any.len) / PAGE * PAGE;
            disk.zero(&any.path, at, PAGE).map(said(format!("{} from {at} on", any.path.display())))
        }
        FaultKind::TruncatedFile => {
            let len = dice.below(any.len);
            disk.cut(&any.path, len).map(said(format!("{} to {len} of {}", any.path.display(), any.len)))
        }
        FaultKind::SwappedSegments if others.len() < 2 => return None,
        FaultKind::SwappedSegments => {
            let at = dice.between(1, others.len() as u64 - 1) as usize;
            swap(disk, &segments[at], &segments[at + 1])
        }
        FaultKind::OldCopy
        | FaultKind::OldCopyLeads
        | FaultKind::ClockDrift
        | FaultKind::WrongClock
        | FaultKind::RecreatedTopic
        | FaultKind::ReadingOn
        | FaultKind::DerivedFile
        | FaultKind::UncleanElection
        | FaultKind::LostControllers
        | FaultKind::OldControllers
        | FaultKind::LossyLink => return None,
    })
}

/// Damages a third of the files besides the segments, in all partitions. They can all be built again.
fn damage_derived(disk: &SimStorage, dice: &mut Dice) -> io::Result<Option<String>> {
    const DERIVED: [&str; 4] = ["index", "snapshot", "leader-epoch-checkpoint", "partition.metadata"];
    let mut done = Vec::new();
    for folder in folders(disk) {
        let mut names: Vec<String> =
            disk.list(&folder).unwrap_or_default().into_iter().map(|entry| entry.name).collect();
        names.retain(|name| DERIVED.iter().any(|end| name.ends_with(end)));
        names.sort();
        for path in names.iter().map(|name| folder.join(name)) {
            let len = disk.open(&path, OpenMode::Read)?.len()?;
            match dice.below(12) {
                _ if len == 0 => continue,
                0 => disk.lose(&path)?,
                1 => disk.cut(&path, 0)?,
                2 => disk.cut(&path, dice.below(len))?,
                3 => disk.flip_bit(&path, dice.below(len), dice.below(8) as u8)?,
                _ => continue,
            }
            done.push(path.display().to_string());
        }
    }
    Ok(Some(done.join(", ")).filter(|done| !done.is_empty()))
}

/// Deletes a segment, with or without its indexes.
fn lose(disk: &SimStorage, segment: &Segment, dice: &mut Dice) -> io::Result<String> {
    disk.lose(&segment.path)?;
    if dice.chance(50) {
        for index in ["index", "timeindex", "txnindex"] {
            let path = segment.path.with_extension(index);
            if disk.exists(&path)? {
                disk.lose(&path)?;
            }
        }
    }
    Ok(segment.path.display().to_string())
}

/// Swaps the names of two segments.
fn swap(disk: &SimStorage, one: &Segment, other: &Segment) -> io::Result<String> {
    disk.swap(&one.path, &other.path)?;
    Ok(format!("{} and {}", one.path.display(), other.path.display()))
}

/// Returns the segments with records, oldest first.
fn segments(disk: &SimStorage, folder: &Path) -> io::Result<Vec<Segment>> {
    let mut found = Vec::new();
    for entry in disk.list(folder)? {
        let path = folder.join(&entry.name);
        if path.extension().is_some_and(|extension| extension == "log") {
            let len = disk.open(&path, OpenMode::Read)?.len()?;
            found.push(Segment { path, len });
        }
    }
    found.retain(|segment| segment.len > 0);
    found.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(found)
}
