//! Finds the files that the file of a schema uses.

mod json_files;

use super::file;
use json_files::JsonFiles;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use thalweg_cli_args::schemas::SchemaFile;
use thalweg_cli_common::error::CliError;
use thalweg_client::proto::{Schema, SchemaFormat, SchemaImport, SchemaReference};

/// The most files that a schema uses, and the most levels of them.
const MAX_FILES: (usize, usize) = (500, 32);

/// The schema in a command's file, and the schemas in the files that it uses, each after those that it needs. References
/// to them have the version -1. A name without a file gets no reference: the registry tells whether it needs one.
pub(super) fn read(args: &SchemaFile, text: String) -> Result<(Schema, Vec<SchemaImport>), CliError> {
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
        json_files: JsonFiles::default(),
    };
    Ok((search.schema(&args.file, text)?, search.imports))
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
    json_files: JsonFiles,
}

impl Search<'_> {
    fn schema(&mut self, path: &Path, text: String) -> Result<Schema, CliError> {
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
        let names = thalweg_schema_rules::imports(self.format, &text);
        // The command's own references keep their order, which counts for the id.
        let mut references = Vec::from_iter(
            self.args
                .references
                .iter()
                .filter(|given| self.open.len() == 1 || names.contains(&given.name))
                .cloned(),
        );
        let mut missing = Vec::new();
        for name in
            names.into_iter().filter(|name| self.args.references.iter().all(|given| given.name != *name))
        {
            if let Some(found) = self
                .find(&name, &path)
                .and_then(|found| found.canonicalize().ok())
                .filter(|found| *found != path)
            {
                references.push(SchemaReference { subject: self.import(&name, found)?, name, version: -1 });
            } else {
                missing.push(name);
            }
        }
        if self.format == SchemaFormat::Json {
            self.check_missing(&missing, &path)?;
        }
        self.open.pop();
        Ok(Schema { format: self.format.into(), text, references, ..Default::default() })
    }

    /// Adds a file to the imports, and returns its subject.
    fn import(&mut self, name: &str, path: PathBuf) -> Result<String, CliError> {
        if let Some(subject) = self.subjects.get(&path) {
            return Ok(subject.clone());
        }
        let schema = self.schema(&path, file::read_schema(&path)?)?;
        let subject = self.subject_of(name, &path);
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

    /// The subject is the name. In JSON Schema, one name can mean files in different folders. The later ones get as much
    /// of their path as sets them apart.
    fn subject_of(&self, name: &str, path: &Path) -> String {
        let mut subject = name.trim_start_matches(['.', '/']).to_owned();
        let mut folders = path.iter().rev().skip(subject.split('/').count());
        while self.format == SchemaFormat::Json
            && self.subjects.values().any(|taken| *taken == subject)
            && let Some(folder) = folders.next()
        {
            subject = format!("{}/{subject}", folder.display());
        }
        subject
    }

    /// Refuses a `$ref` without a file if another file has a reference with that name. The registry would take that one.
    fn check_missing(&self, missing: &[String], from: &Path) -> Result<(), CliError> {
        let mut used =
            self.imports.iter().flat_map(|import| &import.schema).flat_map(|schema| &schema.references);
        let plain = |name: &str| name.trim_start_matches("./").to_owned();
        match used.find(|other| {
            !other.name.contains(':') && missing.iter().any(|name| plain(name) == plain(&other.name))
        }) {
            Some(other) => Err(CliError::failed(format_args!(
                "there is no file for the $ref {} in {}",
                other.name,
                from.display()
            ))
            .with_hint("name its folder with --include, or its subject with --reference")),
            None => Ok(()),
        }
    }

    /// The file for a name in the file `from`.
    fn find(&mut self, name: &str, from: &Path) -> Option<PathBuf> {
        let (includes, own) = (self.args.includes.iter().map(PathBuf::as_path), self.open.first()?.parent()?);
        let with = |name: &str, folder: &Path| Some(folder.join(name)).filter(|path| path.is_file());
        match self.format {
            SchemaFormat::Protobuf => includes.chain(own.ancestors()).find_map(|folder| with(name, folder)),
            SchemaFormat::Json => self.json_files.find(name, from, &self.args.includes),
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
        let mut found = Vec::new();
        for path in files_in(folder, "avsc") {
            let stem = path.file_stem().unwrap_or_default().to_string_lossy().to_lowercase();
            let defined = thalweg_schema_rules::defined_types(&file::read_schema(&path).unwrap_or_default());
            found.extend(
                defined.into_iter().map(|name| (!name.to_lowercase().ends_with(&stem), name, path.clone())),
            );
        }
        found.sort_by_key(|(has_other_name, ..)| *has_other_name);
        found.into_iter().for_each(|(_, name, path)| _ = types.entry(name).or_insert(path));
    }
    types
}

/// The files of a folder that have this extension, in order.
fn files_in(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let has_extension =
        |path: &PathBuf| path.extension().is_some_and(|end| end.eq_ignore_ascii_case(extension));
    let mut paths = Vec::from_iter(entries.filter(has_extension));
    paths.sort_unstable();
    paths
}
