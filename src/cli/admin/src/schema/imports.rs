//! Finds the files that the file of a schema uses.

use super::file::{self, SCHEMA_MIB};
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use thalweg_cli_args::schemas::SchemaFile;
use thalweg_cli_common::error::CliError;
use thalweg_client::proto::{Schema, SchemaFormat, SchemaImport, SchemaReference};

/// The most files that a schema uses, and the most levels of them.
const MAX_FILES: (usize, usize) = (500, 32);

/// The schema in a command's file, and the schemas in the files that it uses, each after those that it needs. References
/// to them have the version -1. A name without a file gets no reference: the registry tells whether it needs one.
pub(super) fn read(args: &SchemaFile) -> Result<(Schema, Vec<SchemaImport>), CliError> {
    if let Some(missing) = args.includes.iter().find(|folder| !folder.is_dir()) {
        return Err(CliError::failed(format_args!("there is no folder {}", missing.display())));
    }
    let format = file::format_of(args)?;
    let mut search = Search {
        args,
        format,
        imports: Vec::new(),
        subjects: HashMap::new(),
        open: Vec::new(),
        avro_files: None,
    };
    Ok((search.schema(&args.file)?, search.imports))
}

struct Search<'a> {
    args: &'a SchemaFile,
    format: SchemaFormat,
    imports: Vec<SchemaImport>,
    /// The subject of each file that is done.
    subjects: HashMap<PathBuf, String>,
    /// The files that wait for the present one.
    open: Vec<PathBuf>,
    /// For Avro: the file of each type, once it is needed.
    avro_files: Option<HashMap<String, PathBuf>>,
}

impl Search<'_> {
    fn schema(&mut self, path: &Path) -> Result<Schema, CliError> {
        let text = file::read(path, SCHEMA_MIB)?;
        let path = path.canonicalize().or_else(|_| std::path::absolute(path)).map_err(CliError::failed)?;
        if self.open.contains(&path) {
            return Err(CliError::failed(format_args!(
                "{} uses itself through other files; a reference cannot do that",
                path.display()
            )));
        } else if self.imports.len() >= MAX_FILES.0 || self.open.len() > MAX_FILES.1 {
            return Err(CliError::failed(format_args!(
                "a schema can use {} files, in {} levels",
                MAX_FILES.0, MAX_FILES.1
            )));
        }
        self.open.push(path.clone());
        let names = thalweg_schema::imports(self.format, &text);
        // The command's own references keep their order, which counts for the id.
        let mut references = Vec::from_iter(
            self.args
                .references
                .iter()
                .filter(|given| self.open.len() == 1 || names.contains(&given.name))
                .cloned(),
        );
        for name in
            names.into_iter().filter(|name| self.args.references.iter().all(|given| given.name != *name))
        {
            if let Some(found) = self
                .find(&name, &path)
                .and_then(|found| found.canonicalize().ok())
                .filter(|found| *found != path)
            {
                references.push(SchemaReference { subject: self.import(&name, found)?, name, version: -1 });
            }
        }
        self.open.pop();
        Ok(Schema { format: self.format.into(), text, references, ..Default::default() })
    }

    /// Adds a file to the imports, and returns its subject.
    fn import(&mut self, name: &str, path: PathBuf) -> Result<String, CliError> {
        if let Some(subject) = self.subjects.get(&path) {
            return Ok(subject.clone());
        }
        let (schema, subject) = (self.schema(&path)?, name.trim_start_matches(['.', '/']).to_owned());
        if let Some((other, _)) = self.subjects.iter().find(|(_, taken)| **taken == subject) {
            let message =
                format!("{} and {} would both be subject {subject}", other.display(), path.display());
            return Err(CliError::failed(message)
                .with_hint("register one of them first, and name it with --reference"));
        }
        self.imports.push(SchemaImport { subject: subject.clone(), schema: Some(schema) });
        self.subjects.insert(path, subject.clone());
        Ok(subject)
    }

    /// The file for a name in the file `from`.
    fn find(&mut self, name: &str, from: &Path) -> Option<PathBuf> {
        let (includes, own) = (self.args.includes.iter().map(PathBuf::as_path), self.open.first()?.parent()?);
        let with = |name: &str, folder: &Path| Some(folder.join(name)).filter(|path| path.is_file());
        match self.format {
            SchemaFormat::Protobuf => includes.chain(own.ancestors()).find_map(|folder| with(name, folder)),
            SchemaFormat::Json => {
                // Nothing is fetched: an address stands for the file with its last segment.
                let name =
                    if name.contains(':') || name.starts_with('/') { name.rsplit('/').next()? } else { name };
                from.parent().into_iter().chain(includes).find_map(|folder| with(name, folder))
            }
            SchemaFormat::Unspecified | SchemaFormat::Avro => {
                self.avro_files.get_or_insert_with(|| avro_files(includes.chain([own]))).get(name).cloned()
            }
        }
    }
}

/// The types that the files `*.avsc` in these folders define. A file with the type's name comes first.
fn avro_files<'a>(folders: impl Iterator<Item = &'a Path>) -> HashMap<String, PathBuf> {
    let mut types = HashMap::new();
    for folder in folders {
        let entries = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
        let mut paths = Vec::from_iter(
            entries.filter(|path| path.extension().is_some_and(|end| end.eq_ignore_ascii_case("avsc"))),
        );
        paths.sort_unstable();
        let mut found = Vec::new();
        for path in paths {
            let stem = path.file_stem().unwrap_or_default().to_string_lossy().to_lowercase();
            let defined = thalweg_schema::defined_types(&file::read(&path, SCHEMA_MIB).unwrap_or_default());
            found.extend(
                defined.into_iter().map(|name| (!name.to_lowercase().ends_with(&stem), name, path.clone())),
            );
        }
        found.sort_by_key(|(has_other_name, ..)| *has_other_name);
        found.into_iter().for_each(|(_, name, path)| _ = types.entry(name).or_insert(path));
    }
    types
}
