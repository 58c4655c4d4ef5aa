//! Functions for log files on disk.

use super::cli::Cli;
use std::path::{Path, PathBuf};
use thalweg_types::internal_topics::OFFSETS_TOPIC;

/// Returns the folder of a partition in the data folder of a `thalweg dev`.
pub fn partition_dir(data_dir: &Path, topic: &str, partition: i32) -> PathBuf {
    data_dir.join("logs").join(format!("{topic}-{partition}"))
}

/// Returns the segment files of a broker's replica, sorted by offset.
pub fn segments(broker_dir: &Path, topic: &str, partition: i32) -> Vec<PathBuf> {
    let folder = broker_dir.join(format!("{topic}-{partition}"));
    let entries = std::fs::read_dir(&folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let mut found: Vec<PathBuf> = entries
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|ending| ending == "log"))
        .collect();
    found.sort();
    found
}

/// Returns all files of user topics with one of these extensions, sorted by name.
pub fn log_files(data_dir: &Path, endings: &[&str]) -> Vec<PathBuf> {
    let internal = |path: &PathBuf| {
        let folder = path.parent().and_then(Path::file_name).unwrap_or_default();
        folder.to_string_lossy().starts_with(OFFSETS_TOPIC)
    };
    let mut files = all_log_files(data_dir, endings);
    files.retain(|path| !internal(path));
    files
}

fn all_log_files(data_dir: &Path, endings: &[&str]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![data_dir.join("logs")];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).unwrap() {
            let entry = entry.unwrap();
            let path = entry.path();
            if entry.file_type().unwrap().is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|ending| endings.iter().any(|wanted| ending == *wanted)) {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

/// Runs `log dump --verify` on all log files. Returns the number of files.
#[track_caller]
pub fn dump_verify_all(data_dir: &Path) -> usize {
    let files = all_log_files(data_dir, &["log", "index", "timeindex"]);
    for file in &files {
        let output = Cli::new(&["log", "dump", "--verify"]).args([file]).run();
        assert_eq!(output.code, 0, "{}:\n{}\n{}", file.display(), output.stderr, output.text());
    }
    files.len()
}
