//! Damage to the files on a simulated disk that no call reports and no sync prevents. Real disks and users
//! cause such damage.
//!
//! The damage applies to the present content, synced or not. It stays after a power failure.

use super::SimStorage;
use super::state::{Dir, Entries, File, Inode, InodeId, NameChange, ROOT, State};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// The content of a disk at one moment: the path of each file with its bytes, and the path of each directory
/// with `None`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DiskCopy(BTreeMap<PathBuf, Option<Vec<u8>>>);

impl SimStorage {
    /// Flips one bit of a file.
    pub fn flip_bit(&self, path: &Path, offset: u64, bit: u8) -> io::Result<()> {
        self.damage(path, |bytes| {
            let byte = usize::try_from(offset).ok().and_then(|at| bytes.get_mut(at));
            *byte.ok_or(io::ErrorKind::UnexpectedEof)? ^= 1 << (bit % 8);
            Ok(())
        })
    }

    /// Overwrites a part of a file with zeros. Does not extend the file.
    pub fn zero(&self, path: &Path, offset: u64, len: u64) -> io::Result<()> {
        self.damage(path, |bytes| {
            let at = |offset: u64| usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
            let range = at(offset)..at(offset.saturating_add(len));
            bytes[range].fill(0);
            Ok(())
        })
    }

    /// Shortens a file.
    pub fn cut(&self, path: &Path, len: u64) -> io::Result<()> {
        self.damage(path, |bytes| {
            bytes.truncate(usize::try_from(len).unwrap_or(usize::MAX));
            Ok(())
        })
    }

    /// Swaps the content of two files.
    pub fn swap(&self, one: &Path, other: &Path) -> io::Result<()> {
        let mut kept = Vec::new();
        self.damage(one, |bytes| {
            kept.clone_from(bytes);
            Ok(())
        })?;
        self.damage(other, |bytes| {
            std::mem::swap(bytes, &mut kept);
            Ok(())
        })?;
        self.damage(one, |bytes| {
            *bytes = kept;
            Ok(())
        })
    }

    /// Removes a file, or a directory with its content.
    pub fn lose(&self, path: &Path) -> io::Result<()> {
        let mut state = self.shared.lock();
        let id = state.lookup(path)?;
        let (parent, name) = state.lookup_parent(path)?;
        state.change_names(NameChange { remove: Some((parent, name, id)), add: None });
        state.sync_names(parent);
        Ok(())
    }

    /// The present content of the disk, as a running process sees it.
    pub fn copy(&self) -> DiskCopy {
        let state = self.shared.lock();
        let mut copy = DiskCopy::default();
        let mut todo = vec![(PathBuf::from("/"), ROOT)];
        while let Some((path, id)) = todo.pop() {
            let content = match &state.inodes[&id] {
                Inode::Dir(dir) => {
                    todo.extend(dir.written.iter().map(|(name, id)| (path.join(name), *id)));
                    None
                }
                Inode::File(file) => Some(file.written.clone()),
            };
            copy.0.insert(path, content);
        }
        copy
    }

    /// Replaces the content of the disk by the copy. The files get the present time. Existing handles and
    /// locks no longer work.
    pub fn restore(&self, copy: &DiskCopy) {
        let mut state = self.shared.lock();
        state.pending_names.clear();
        state.locks.clear();
        state.generation += 1;
        state.inodes.clear();
        state.inodes.insert(ROOT, Inode::Dir(Dir::default()));
        let modified = state.time;
        // A directory's path comes before the paths of its content.
        for (path, content) in copy.0.iter().filter(|(path, _)| path.as_path() != Path::new("/")) {
            let inode = match content {
                None => Inode::Dir(Dir::default()),
                Some(bytes) => {
                    let (written, stable) = (bytes.clone(), bytes.clone());
                    Inode::File(File { written, stable, modified, ..File::default() })
                }
            };
            let (parent, name) = state.lookup_parent(path).expect("its folder was put back before");
            let id = state.insert(inode);
            if let Some(Inode::Dir(dir)) = state.inodes.get_mut(&parent) {
                add(&mut dir.written, &name, id);
                add(&mut dir.stable, &name, id);
            }
        }
    }

    /// Changes the content of a file, both written and stable.
    fn damage(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>) -> io::Result<()>) -> io::Result<()> {
        let mut state = self.shared.lock();
        damage(&mut state, path, change)
    }
}

fn damage(
    state: &mut State,
    path: &Path,
    change: impl FnOnce(&mut Vec<u8>) -> io::Result<()>,
) -> io::Result<()> {
    let id = state.lookup(path)?;
    // Otherwise a power failure could apply a pending write and undo the damage.
    state.sync_file(id)?;
    let file = state.file_mut(id)?;
    change(&mut file.written)?;
    file.stable.clone_from(&file.written);
    Ok(())
}

fn add(entries: &mut Entries, name: &str, id: InodeId) {
    entries.insert(name.to_owned(), id);
}
