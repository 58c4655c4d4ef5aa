//! [`JsonFiles`]: finds the file for the address in a `$ref`. Nothing is fetched.

use crate::schema::file;
use std::collections::HashMap;
use std::path::{Path, PathBuf};

/// Remembers what it has read.
#[derive(Default)]
pub(super) struct JsonFiles {
    /// The `$id` of each file.
    ids: HashMap<PathBuf, Option<String>>,
}

impl JsonFiles {
    /// The file for an address in the file `from`.
    pub(super) fn find(&mut self, address: &str, from: &Path, includes: &[PathBuf]) -> Option<PathBuf> {
        let own_folder = from.parent()?;
        let folders = Vec::from_iter([own_folder].into_iter().chain(includes.iter().map(PathBuf::as_path)));
        let path = thalweg_schema_rules::path_of_address(address);
        if !address.contains(':') && !address.starts_with('/') {
            let mut files = folders.iter().flat_map(|folder| [folder.join(address), folder.join(&path)]);
            let found = files.find(|file| file.is_file());
            return found.or_else(|| {
                let (base, _) = self.id_of(from)?.rsplit_once('/')?;
                let id = format!("{base}/{}", address.trim_start_matches("./"));
                json_files_in(&folders).find(|file| self.id_of(file) == Some(&id))
            });
        }
        // The files whose path ends like that of the address, the longest first.
        let ends = path.match_indices('/').map(|(at, _)| path[at..].trim_start_matches('/'));
        let mut alike = Vec::new();
        for end in ends {
            alike.extend(folders.iter().map(|folder| folder.join(end)));
            if end.contains('/') {
                alike.extend(own_folder.ancestors().map(|folder| folder.join(end)));
            }
        }
        alike.retain(|file| file.is_file());
        let above =
            own_folder.ancestors().filter_map(|folder| Some(folder.join(Path::new(&path).file_name()?)));
        let mut candidates = alike.iter().cloned().chain(above).chain(json_files_in(&folders));
        let with_id = candidates.find(|file| self.id_of(file).is_some_and(|id| names(address, id)));
        with_id.or_else(|| alike.iter().find(|file| self.may_stand_for(file, address)).cloned())
    }

    fn id_of(&mut self, path: &Path) -> Option<&str> {
        if !path.is_file() {
            return None;
        }
        let read = || thalweg_schema_rules::declared_id(&file::read_schema(path).ok()?);
        self.ids.entry(path.to_owned()).or_insert_with(read).as_deref()
    }

    /// Whether a file does not belong to another folder than the address. One without an id gets this address, so that it
    /// cannot stand for two schemas.
    fn may_stand_for(&mut self, file: &Path, address: &str) -> bool {
        let Some(id) = self.id_of(file) else {
            self.ids.insert(file.to_owned(), Some(address.to_owned()));
            return true;
        };
        let folder = |address| Path::new(&thalweg_schema_rules::path_of_address(address)).with_file_name("");
        folder(address).ends_with(folder(id))
    }
}

/// Whether an address is this id. It can lack the host.
fn names(address: &str, id: &str) -> bool {
    address == id || address == thalweg_schema_rules::path_of_address(id)
}

fn json_files_in(folders: &[&Path]) -> impl Iterator<Item = PathBuf> {
    folders.iter().flat_map(|folder| super::files_in(folder, "json"))
}
