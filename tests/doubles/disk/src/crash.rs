//! What is left on the simulated disk after a power failure.

use super::rng::Rng;
use super::state::{Dir, File, FileChange, Inode, State, apply_names, put};
use std::io;

/// Disks write whole sectors. A write within one sector is done completely or not at all.
pub(super) const SECTOR: u64 = 512;

/// How much of an unsynced change reaches the disk.
enum Survival {
    All,
    None,
    /// A random choice for each sector.
    Torn,
    /// All sectors up to a random one.
    Prefix,
}

fn survival(rng: &mut Rng) -> Survival {
    match rng.below(4) {
        0 => Survival::All,
        1 => Survival::None,
        2 => Survival::Torn,
        _ => Survival::Prefix,
    }
}

/// Applies a random part of an unsynced write to `content`.
fn apply_partly(content: &mut Vec<u8>, offset: u64, data: &[u8], rng: &mut Rng) {
    let sectors = (offset + data.len() as u64).div_ceil(SECTOR) - offset / SECTOR;
    let survival = survival(rng);
    let stop = rng.below(sectors.max(1));
    let mut at = 0;
    let mut index = 0;
    while at < data.len() {
        let position = offset + at as u64;
        let piece = ((SECTOR - position % SECTOR) as usize).min(data.len() - at);
        let survives = match survival {
            Survival::All => true,
            Survival::None => false,
            Survival::Torn => rng.coin(),
            Survival::Prefix => index < stop,
        };
        if survives {
            put(content, position, &data[at..at + piece]);
        }
        at += piece;
        index += 1;
    }
}

/// Applies a random part of the pending changes to the stable content.
fn apply_randomly(file: &mut File, rng: &mut Rng) {
    for change in std::mem::take(&mut file.pending) {
        match change {
            FileChange::Write { offset, data } => apply_partly(&mut file.stable, offset, &data, rng),
            FileChange::SetLen(len) => {
                if rng.coin() {
                    file.stable.resize(len as usize, 0);
                }
            }
        }
    }
}

impl State {
    /// Simulates a failed `sync_data`. As on Linux, some dirty pages reach the disk, and the others are
    /// marked as clean and never written. A later sync succeeds but does not write them, so a caller that
    /// repeats the sync loses data.
    pub fn lose_pages(&mut self, id: u64) -> io::Result<()> {
        let mut rng = self.rng.clone();
        apply_randomly(self.file_mut(id)?, &mut rng);
        self.rng = rng;
        Ok(())
    }

    /// Simulates a power failure and a restart of the machine.
    pub fn power_cut(&mut self, strict: bool) {
        let mut rng = self.rng.clone();
        for change in std::mem::take(&mut self.pending_names) {
            if !strict && rng.coin() {
                apply_names(&mut self.inodes, &change, |dir| &mut dir.stable);
            }
        }
        let mut ids: Vec<_> = self.inodes.keys().copied().collect();
        ids.sort_unstable(); // the map's order is random, but the result may only depend on the seed
        for id in ids {
            match self.inodes.get_mut(&id) {
                Some(Inode::Dir(Dir { written, stable })) => *written = stable.clone(),
                Some(Inode::File(file)) => {
                    if !strict {
                        apply_randomly(file, &mut rng);
                    }
                    file.pending.clear();
                    file.written = file.stable.clone();
                    file.reserved_end = 0;
                    file.handles = 0;
                }
                None => {}
            }
        }
        self.rng = rng;
        self.generation += 1;
        self.locks.clear();
        self.plan.power_on();
        self.collect_garbage();
    }
}
