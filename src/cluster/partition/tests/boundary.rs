//! The engine must not know the public API, so that other protocols can be served on top of it.

#![allow(
    clippy::unwrap_used,
    reason = "a test's helper fails the test by panicking, as the test itself does"
)]

use std::fs;
use std::path::Path;

/// Counts the source files below `folder`, and fails if one of them names a message of the public API.
fn check(folder: &Path) -> usize {
    let mut files = 0;
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files += check(&path);
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        let without_internal = text.replace("internal::v1", "");
        for name in ["thalweg_proto::v1", "v1::", "thalweg_proto::{ApiError, v1"] {
            assert!(!without_internal.contains(name), "{} uses the public API ({name})", path.display());
        }
        files += 1;
    }
    files
}

#[test]
fn the_engine_uses_no_message_of_the_public_api() {
    let files = check(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
    assert!(files > 30, "only {files} files were found");
}
