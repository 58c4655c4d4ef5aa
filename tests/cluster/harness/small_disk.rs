//! A small disk that tests can fill.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Size of the small disk.
const DISK: &str = "size=64m";

/// A small disk in memory, which is unmounted at the end.
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts the disk. This needs root.
    pub fn mount(at: &Path) -> SmallDisk {
        std::fs::create_dir_all(at).unwrap();
        let output = Command::new("mount").args(["-t", "tmpfs", "-o", DISK, "tmpfs"]).arg(at).output();
        let output = output.expect("this test needs the command mount");
        assert!(output.status.success(), "this test needs root: {}", String::from_utf8_lossy(&output.stderr));
        SmallDisk(at.to_owned())
    }

    /// Returns the folder.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Uses up all remaining space.
    pub fn fill(&self) {
        let mut file = File::create(self.0.join("ballast")).unwrap();
        for size in [1 << 20, 4096, 1] {
            while file.write_all(&vec![1; size]).is_ok() {}
        }
    }

    /// Frees this space again.
    pub fn free(&self) {
        std::fs::remove_file(self.0.join("ballast")).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("-l").arg(&self.0).status());
    }
}
