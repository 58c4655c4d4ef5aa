//! A simulated disk whose fsync waits at a gate, so that a test decides when appended records become durable.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};
use thalweg_partition::storage::{DirEntry, DirLock, LogFile, Mapping, OpenMode, Storage};
use thalweg_sim_disk::SimStorage;

#[derive(Debug, Clone)]
pub struct GatedStorage {
    pub sim: SimStorage,
    gate: Arc<Gate>,
}

#[derive(Debug, Default)]
struct Gate {
    closed: Mutex<bool>,
    opened: Condvar,
    lists: Mutex<bool>,
    /// The folder whose segments are read only through the gate.
    reads: Mutex<Option<String>>,
}

impl Gate {
    fn pass(&self) {
        let closed = self.closed.lock().unwrap();
        drop(self.opened.wait_while(closed, |closed| *closed).unwrap());
    }
}

impl GatedStorage {
    pub fn new() -> GatedStorage {
        GatedStorage { sim: SimStorage::new(1), gate: Arc::default() }
    }

    /// From now on, no appended record becomes durable.
    pub fn close_gate(&self) {
        *self.gate.closed.lock().unwrap() = true;
    }

    /// Like [`close_gate`](GatedStorage::close_gate), and directory listings wait too. This simulates logs
    /// that take long to open.
    pub fn close_gate_for_lists(&self) {
        *self.gate.lists.lock().unwrap() = true;
        self.close_gate();
    }

    /// Like [`close_gate`](GatedStorage::close_gate), and reads of this partition's segments wait too.
    pub fn close_gate_for_reads(&self, partition: &str) {
        *self.gate.reads.lock().unwrap() = Some(partition.to_owned());
        self.close_gate();
    }

    pub fn open_gate(&self) {
        *self.gate.lists.lock().unwrap() = false;
        *self.gate.closed.lock().unwrap() = false;
        self.gate.opened.notify_all();
    }
}

#[derive(Debug)]
struct GatedFile {
    inner: Arc<dyn LogFile>,
    gate: Option<Arc<Gate>>,
    path: std::path::PathBuf,
}

impl GatedFile {
    /// The gate through which this file is read, if there is one.
    fn gate_for_reads(&self) -> Option<&Arc<Gate>> {
        let is_here = |folder: &String| self.path.parent().unwrap().ends_with(folder);
        self.gate.as_ref().filter(|gate| gate.reads.lock().unwrap().as_ref().is_some_and(is_here))
    }
}

impl LogFile for GatedFile {
    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.gate_for_reads().inspect(|gate| gate.pass());
        self.inner.read_at(buf, offset)
    }
    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        match self.gate_for_reads() {
            Some(_) => Err(io::ErrorKind::WouldBlock.into()),
            // All other partitions are in the page cache.
            None if self.gate.as_ref().is_some_and(|gate| gate.reads.lock().unwrap().is_some()) => {
                self.inner.read_exact_at(buf, offset)
            }
            None => self.inner.read_cached_at(buf, offset),
        }
    }
    fn write_all_at(&self, bufs: &mut [IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.inner.write_all_at(bufs, offset)
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner.set_len(len)
    }
    fn reserve(&self, offset: u64, len: u64) -> io::Result<()> {
        self.inner.reserve(offset, len)
    }
    fn release_reserved(&self) -> io::Result<()> {
        self.inner.release_reserved()
    }
    fn sync_data(&self) -> io::Result<()> {
        if let Some(gate) = &self.gate {
            gate.pass();
        }
        self.inner.sync_data()
    }
    fn map(&self, len: usize) -> io::Result<Mapping> {
        self.inner.map(len)
    }
}

impl Storage for GatedStorage {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.sim.create_dir_all(dir)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let held = *self.gate.lists.lock().unwrap();
        if held {
            self.gate.pass();
        }
        self.sim.list(dir)
    }
    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.sim.exists(path)
    }
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn LogFile>> {
        // Records become durable when a segment or the commit journal is synced.
        let has_records =
            path.extension().is_some_and(|extension| extension == "log" || extension == "journal");
        let gate = has_records.then(|| Arc::clone(&self.gate));
        Ok(Arc::new(GatedFile { inner: self.sim.open(path, mode)?, gate, path: path.to_owned() }))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.sim.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.sim.remove_file(path)
    }
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.sim.remove_dir_all(dir)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.sim.sync_dir(dir)
    }
    fn available_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.sim.available_bytes(dir)
    }
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirLock>> {
        self.sim.lock(path)
    }
}
