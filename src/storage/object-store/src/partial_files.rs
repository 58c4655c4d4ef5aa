//! The files that a crash leaves in a folder store.
//!
//! `object_store` writes an object to the file `KEY#NUMBER`, and then renames it. It can neither list nor
//! delete such a file, and a folder has no lifecycle rule that would.

use object_store::ObjectMeta;
use object_store::path::Path as Key;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

/// A partial file that has not changed for this long belongs to no running upload.
const ABANDONED_AFTER: Duration = Duration::from_secs(60 * 60);

/// Whether a file name or a key is that of a partial file.
pub fn is_partial(name: &str) -> bool {
    name.rsplit_once('#').is_some_and(|(_, number)| number.parse::<u32>().is_ok())
}

/// Removes the abandoned partial files below `prefix`. Returns the other partial files of partitions, so that
/// they can be deleted with their topic.
///
/// Errors are skipped: files vanish all the time, and the list of objects reports an unreadable folder.
pub fn sweep(root: &Path, prefix: &Key) -> Vec<ObjectMeta> {
    let mut remaining = Vec::new();
    let mut folders = vec![root.join(prefix.as_ref())];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                folders.push(entry.path());
            } else if entry.file_name().to_str().is_some_and(is_partial) {
                remaining.extend(sweep_file(root, &entry.path()));
            }
        }
    }
    remaining
}

fn sweep_file(root: &Path, file: &Path) -> Option<ObjectMeta> {
    let location = Key::parse(file.strip_prefix(root).ok()?.to_str()?).ok()?;
    let metadata = file.metadata().ok()?;
    let modified = metadata.modified().ok()?;
    if modified.elapsed().is_ok_and(|age| age >= ABANDONED_AFTER) && remove(root, &location).is_ok() {
        return None;
    }
    // The name of a partition's folder is its number.
    let is_of_partition = file.parent()?.file_name()?.to_str()?.parse::<u32>().is_ok();
    let size = metadata.len();
    is_of_partition.then(|| ObjectMeta {
        location,
        last_modified: modified.into(),
        size,
        e_tag: None,
        version: None,
    })
}

/// Removes a partial file if it exists, and the folders that become empty.
pub fn remove(root: &Path, key: &Key) -> io::Result<()> {
    let file = root.join(key.as_ref());
    if let Err(error) = fs::remove_file(&file)
        && error.kind() != io::ErrorKind::NotFound
    {
        return Err(error);
    }
    for folder in file.ancestors().skip(1) {
        if folder == root || fs::remove_dir(folder).is_err() {
            break;
        }
    }
    Ok(())
}
