//! Chooses the data directory of each new log: first the file system, by its free space, and then its directory with
//! the fewest logs.

use super::LogManager;
use super::dir::DataDir;
use crate::disk_space::DiskUsage;
use std::cmp::Reverse;
use std::path::PathBuf;

/// A file system with less than 1 / `SHORT_PART` of free space gets empty logs only if all are so full.
const SHORT_PART: u64 = 4;

/// A log that is still copying its records from another broker.
#[derive(Debug, Clone)]
pub struct Arrival {
    /// Its data directory.
    pub dir: PathBuf,
    /// About how many bytes are still to come. `None` if that is not known yet.
    pub bytes: Option<u64>,
}

/// The state from which directories are chosen. Each choice counts in the next ones.
pub(super) struct DirChoice<'a> {
    disks: Vec<Disk>,
    /// The directories of each disk, with their numbers of logs.
    dirs: Vec<Vec<(&'a DataDir, usize)>>,
}

/// One file system.
#[derive(Debug)]
struct Disk {
    /// The free bytes exclude those that are known to arrive.
    usage: DiskUsage,
    logs: u64,
    /// The number of logs that will copy a backlog of an unknown size.
    unknown_arrivals: u64,
}

impl LogManager {
    /// Measures the disks. `arrivals` is called only if there are several.
    pub(super) fn dir_choice(&self, arrivals: impl FnOnce() -> Vec<Arrival>) -> DirChoice<'_> {
        let groups = self.dirs_by_file_system();
        let arrivals = if groups.len() > 1 { arrivals() } else { Vec::new() };
        let mut choice = DirChoice { disks: Vec::new(), dirs: Vec::new() };
        for group in groups {
            let dirs = Vec::from_iter(group.iter().map(|dir| (*dir, dir.volume.log_count())));
            let logs = dirs.iter().map(|(_, logs)| *logs as u64).sum();
            let mut disk = Disk { usage: self.usage_of(group[0]), logs, unknown_arrivals: 0 };
            for arrival in arrivals.iter().filter(|arrival| group.iter().any(|dir| dir.path() == arrival.dir))
            {
                disk.expect(arrival.bytes);
            }
            choice.disks.push(disk);
            choice.dirs.push(dirs);
        }
        choice
    }
}

impl<'a> DirChoice<'a> {
    /// The directory of the next log. `None` if all have failed.
    pub fn choose(&mut self, has_backlog: bool) -> Option<&'a DataDir> {
        let disk = choose_disk(&mut self.disks, has_backlog)?;
        let (dir, logs) = self.dirs[disk].iter_mut().min_by_key(|(_, logs)| *logs)?;
        *logs += 1;
        Some(*dir)
    }
}

impl Disk {
    fn expect(&mut self, bytes: Option<u64>) {
        match bytes {
            Some(bytes) => self.usage.free_bytes = self.usage.free_bytes.saturating_sub(bytes),
            None => self.unknown_arrivals += 1,
        }
    }

    /// How well the disk suits a new log. The greatest value wins.
    fn rank(&self, has_backlog: bool) -> (bool, u64) {
        let DiskUsage { capacity_bytes, free_bytes } = self.usage;
        if has_backlog {
            // The backlog may be of any size, so the log gets as many bytes as possible.
            (true, free_bytes / (self.unknown_arrivals + 1))
        } else {
            // Any log may grow, so all of them share the free bytes.
            (free_bytes >= capacity_bytes / SHORT_PART, free_bytes / (self.logs + 1))
        }
    }
}

/// Chooses the disk of a new log, counts the log there, and returns the disk's index.
fn choose_disk(disks: &mut [Disk], has_backlog: bool) -> Option<usize> {
    let all = disks.iter_mut().enumerate();
    let (index, disk) = all.min_by_key(|(_, disk)| (Reverse(disk.rank(has_backlog)), disk.logs))?;
    disk.logs += 1;
    if has_backlog {
        disk.expect(None);
    }
    Some(index)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(capacity_gib: u64, free_gib: u64, logs: u64) -> Disk {
        let usage = DiskUsage { capacity_bytes: capacity_gib << 30, free_bytes: free_gib << 30 };
        Disk { usage, logs, unknown_arrivals: 0 }
    }

    /// How many of `count` new logs each disk gets.
    fn spread(mut disks: [Disk; 2], count: usize, has_backlog: bool) -> [usize; 2] {
        let mut got = [0; 2];
        for _ in 0..count {
            got[choose_disk(&mut disks, has_backlog).unwrap()] += 1;
        }
        got
    }

    #[test]
    fn empty_logs_are_spread_in_proportion_to_the_free_space() {
        assert_eq!(spread([disk(100, 90, 0), disk(100, 90, 0)], 40, false), [20, 20]);
        assert_eq!(spread([disk(300, 300, 0), disk(100, 100, 0)], 40, false), [30, 10]);
        assert_eq!(spread([disk(0, 0, 10), disk(0, 0, 0)], 40, false), [15, 25], "the sizes are unknown");
    }

    #[test]
    fn a_nearly_full_disk_gets_no_empty_logs_although_it_has_the_fewest() {
        assert_eq!(spread([disk(100, 20, 1), disk(100, 50, 500)], 40, false), [0, 40]);
        assert_eq!(spread([disk(100, 20, 0), disk(100, 20, 0)], 40, false), [20, 20]);
    }

    #[test]
    fn a_moved_replica_goes_where_most_bytes_are_free_after_the_other_arrivals() {
        assert_eq!(spread([disk(50, 50, 0), disk(1_000, 200, 500)], 1, true), [0, 1]);
        assert_eq!(spread([disk(100, 80, 0), disk(100, 90, 0)], 4, true), [2, 2]);
        let mut filling = disk(100, 90, 1);
        filling.expect(Some(70 << 30));
        assert_eq!(spread([disk(100, 50, 9), filling], 2, true), [2, 0]);
    }
}
