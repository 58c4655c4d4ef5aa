//! Resolves a schema with the files that it imports. Nothing is read from a disk.

use super::source::{Import, ProtoSource};
use super::{OWN_NAME, known_files};
use crate::invalid;
use crate::parsed::Referenced;
use prost_reflect::{DescriptorPool, FileDescriptor};
use std::collections::{BTreeSet, HashMap};
use thalweg_proto::ApiError;

/// A schema whose names are resolved.
#[derive(Debug)]
pub(crate) struct Linked {
    /// Its descriptor. That lists all files that it can see as its imports, and its [names](super::names) can have suffixes.
    pub(super) file: FileDescriptor,
    pub(super) imports: Vec<Import>,
    /// The file that has the messages of its records. A file without messages stands for its only public import.
    pub(super) file_of_records: FileDescriptor,
    /// Why the descriptor lacks the annotations of the text.
    pub(super) option_error: Option<ApiError>,
}

pub(super) fn link(text: &str, referenced: &[Referenced<'_>]) -> Result<Linked, ApiError> {
    let mut linker = Linker {
        texts: referenced.iter().rev().map(|one| (one.name, one.text)).collect(),
        pool: DescriptorPool::new(),
        public_imports: HashMap::new(),
        under_way: vec![OWN_NAME.to_owned()],
    };
    let mut source = ProtoSource::parse(OWN_NAME, text)?;
    let visible = linker.add_imports(OWN_NAME, &mut source)?;
    source.check_options(&linker.pool, &visible)?;
    let without_file = linker.pool.clone();
    // Confluent's registry does not resolve options, and a current `protoc` knows more of them than the library.
    let option_error = match source.add_to(&mut linker.pool, &visible) {
        Ok(()) => None,
        Err(error) if source.drop_annotations() => {
            linker.pool = without_file;
            source.add_to(&mut linker.pool, &visible)?;
            Some(error)
        }
        Err(error) => return Err(error),
    };
    let file = linker.pool.get_file_by_name(OWN_NAME).ok_or_else(|| invalid("the schema has no file"))?;
    let file_of_records = linker.file_with_messages(OWN_NAME).unwrap_or_else(|| file.clone());
    Ok(Linked { file, imports: source.imports, file_of_records, option_error })
}

struct Linker<'a> {
    /// The texts of the references, by path.
    texts: HashMap<&'a str, &'a str>,
    pool: DescriptorPool,
    /// The paths of the public imports of each file. The library would not follow a chain of them.
    public_imports: HashMap<String, Vec<String>>,
    /// The files that wait for their imports.
    under_way: Vec<String>,
}

impl Linker<'_> {
    /// Adds an imported file to the pool, after its own imports.
    fn add(&mut self, path: &str) -> Result<(), ApiError> {
        if self.pool.get_file_by_name(path).is_some() {
            return Ok(());
        }
        if self.under_way.iter().any(|waiting| waiting == path) {
            return Err(invalid(format!("import cycle detected: {} -> {path}", self.under_way.join(" -> "))));
        }
        self.under_way.push(path.to_owned());
        if let Some(&text) = self.texts.get(path) {
            self.add_text(path, text)?;
        } else if let Some(text) = known_files::source(path) {
            self.add_text(path, &text)?;
        } else {
            self.add_built_in(path)?;
        }
        self.under_way.pop();
        Ok(())
    }

    fn add_text(&mut self, path: &str, text: &str) -> Result<(), ApiError> {
        let mut source = ProtoSource::parse(path, text)?;
        source.drop_annotations();
        let visible = self.add_imports(path, &mut source)?;
        source.check_options(&self.pool, &visible)?;
        source.add_to(&mut self.pool, &visible)
    }

    fn add_built_in(&mut self, path: &str) -> Result<(), ApiError> {
        let not_found = || invalid(format!("import '{path}' not found; add a reference for it"));
        let file = known_files::built_in(path).ok_or_else(not_found)?;
        file.dependency.iter().try_for_each(|import| self.add(import))?;
        self.pool.add_file_descriptor_proto(file).map_err(invalid)
    }

    /// Adds the imports of a file to the pool. Returns the files whose names it can use.
    fn add_imports(&mut self, path: &str, source: &mut ProtoSource) -> Result<Vec<String>, ApiError> {
        source.imports.iter().try_for_each(|import| self.add(&import.path))?;
        let public = source.imports.iter().filter(|import| import.is_public);
        self.public_imports.insert(path.to_owned(), public.map(|import| import.path.clone()).collect());
        let mut visible = self.visible_through(&source.imports);
        // Kafka Connect uses Confluent's options without an import.
        if let Some(option) = source.confluent_option() {
            let path = self.file_that_defines(&option);
            if !visible.contains(&path) {
                self.add(&path)?;
                visible.push(path.clone());
                source.imports.push(Import { path, is_public: false });
            }
        }
        Ok(visible)
    }

    /// The path for one of Confluent's options. A schema can import a copy of their file under another path or package.
    fn file_that_defines(&self, option: &str) -> String {
        let in_package = format!(".{option}");
        let copy = || self.pool.all_extensions().find(|one| one.full_name().ends_with(&in_package));
        match self.pool.get_extension_by_name(option).or_else(copy) {
            Some(extension) => extension.parent_file().name().to_owned(),
            None => "confluent/meta.proto".to_owned(),
        }
    }

    /// The imports, their public imports, and so on.
    fn visible_through(&self, imports: &[Import]) -> Vec<String> {
        let mut visible = BTreeSet::new();
        let mut waiting = Vec::from_iter(imports.iter().map(|import| &import.path));
        while let Some(path) = waiting.pop() {
            if visible.insert(path) {
                waiting.extend(self.public_imports.get(path).into_iter().flatten());
            }
        }
        visible.into_iter().cloned().collect()
    }

    /// Follows single public imports to the first file that has a message.
    fn file_with_messages(&self, path: &str) -> Option<FileDescriptor> {
        let file = self.pool.get_file_by_name(path)?;
        if file.messages().len() > 0 {
            return Some(file);
        }
        let [only] = &self.public_imports.get(path)?[..] else { return None };
        self.file_with_messages(only)
    }
}
