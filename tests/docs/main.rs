//! Checks that links between pages, and the paths of pages in code, charts and alerts, lead somewhere.

mod examples;
mod kafka;
mod layers;
mod markdown;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::LazyLock;

/// Directories with downloaded or generated files, at any depth.
const SKIPPED: &[&str] = &["target", "node_modules", "__pycache__", "gen", "dist", "thalweg-data"];
/// Other paths that `.gitignore` lists, by their beginning.
const SKIPPED_PATHS: &[&str] = &["bench-", "tests/fuzz/corpus", "tests/fuzz/artifacts", "examples/go/bin"];
/// The only directories with a leading dot that belong to the repository.
const HIDDEN: &[&str] = &[".ci", ".cargo", ".config", ".github"];
/// A larger file is not read: it is data or a program.
const MAX_FILE_BYTES: u64 = 4 << 20;

static REPOSITORY: LazyLock<Repository> = LazyLock::new(Repository::read);

/// The files and directories of a checkout, by their path from its root.
///
/// Paths are compared as text, so a wrong case is found on a file system that ignores case too.
#[derive(Default)]
struct Repository {
    /// The text is empty for a directory and for a file that is not text.
    entries: BTreeMap<String, String>,
}

impl Repository {
    fn read() -> Self {
        let mut repository = Self::default();
        repository.add_directory(&Path::new(env!("CARGO_MANIFEST_DIR")).join(".."), "");
        repository
    }

    fn add_directory(&mut self, directory: &Path, prefix: &str) {
        for entry in fs::read_dir(directory).expect("a readable directory") {
            let entry = entry.expect("a readable directory");
            let name = entry.file_name().to_string_lossy().into_owned();
            let path = format!("{prefix}{name}");
            let metadata = entry.metadata().expect("the metadata of a file");
            let mut text = String::new();
            if metadata.is_dir() {
                if SKIPPED.contains(&name.as_str())
                    || SKIPPED_PATHS.iter().any(|skipped| path.starts_with(skipped))
                    || (name.starts_with('.') && !HIDDEN.contains(&name.as_str()))
                    // Cargo marks a target directory with this file, whatever the directory's name is.
                    || entry.path().join("CACHEDIR.TAG").exists()
                {
                    continue;
                }
                self.add_directory(&entry.path(), &format!("{path}/"));
            } else if metadata.is_file() && metadata.len() <= MAX_FILE_BYTES {
                text =
                    String::from_utf8(fs::read(entry.path()).expect("a readable file")).unwrap_or_default();
            }
            self.entries.insert(path, text);
        }
    }

    /// Returns every relative link of every Markdown file, as the file and the link's target.
    fn links(&self) -> Vec<(&str, String)> {
        let pages = self.entries.iter().filter(|(path, _)| path.ends_with(".md"));
        pages
            .flat_map(|(path, text)| markdown::links(text).into_iter().map(|link| (path.as_str(), link)))
            .filter(|(_, link)| !link.contains("://") && !link.starts_with("mailto:"))
            .collect()
    }

    /// Returns every path of a page that a file contains, as the file and the path.
    fn page_paths(&self) -> Vec<(&str, String)> {
        // The tests in this directory contain wrong paths on purpose.
        let files = self.entries.iter().filter(|(path, _)| !path.starts_with("tests/docs/"));
        files
            .flat_map(|(path, text)| page_paths(text).into_iter().map(|page| (path.as_str(), page)))
            .collect()
    }

    fn broken_links(&self) -> Vec<String> {
        self.broken(self.links(), |file, link| match link.starts_with('#') {
            true => format!("{file}{link}"),
            false => format!("{file}/../{link}"),
        })
    }

    fn broken_page_paths(&self) -> Vec<String> {
        self.broken(self.page_paths(), |_, page| page.to_owned())
    }

    /// Describes the references that lead nowhere. `from_root` returns a reference's path from the root.
    fn broken(&self, references: Vec<(&str, String)>, from_root: fn(&str, &str) -> String) -> Vec<String> {
        let mut anchors: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        let mut broken = Vec::new();
        for (file, reference) in references {
            let target = from_root(file, &reference);
            let (path, anchor) = target.split_once('#').unwrap_or((&target, ""));
            match normalize(path).and_then(|path| self.entries.get_key_value(&path)) {
                None => broken.push(format!("{file}: {reference}: no such file")),
                Some((path, text)) if !anchor.is_empty() => {
                    if !anchors.entry(path).or_insert_with(|| markdown::anchors(text)).contains(anchor) {
                        broken.push(format!("{file}: {reference}: no such heading"));
                    }
                }
                Some(_) => {}
            }
        }
        broken
    }
}

/// Removes `.` and `..` from a path. Returns `None` if the path leaves the repository.
fn normalize(path: &str) -> Option<String> {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => _ = parts.pop()?,
            _ => parts.push(part),
        }
    }
    Some(parts.join("/"))
}

/// Returns the paths in `text` that begin with `docs/` and name a Markdown file, with their anchors.
fn page_paths(text: &str) -> Vec<String> {
    // Most files have no such path, and a search is much quicker than the split.
    if !text.contains("docs/") {
        return Vec::new();
    }
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"/.-_#".contains(c));
    words
        .map(|word| word.trim_start_matches(['.', '/']).trim_end_matches('.'))
        .filter(|word| word.starts_with("docs/") && (word.ends_with(".md") || word.contains(".md#")))
        .map(str::to_owned)
        .collect()
}

#[track_caller]
fn assert_none(broken: &[String]) {
    assert!(broken.is_empty(), "\n{}", broken.join("\n"));
}

#[test]
fn relative_links_resolve() {
    let repository = &*REPOSITORY;
    assert!(repository.links().iter().any(|(file, _)| *file == "docs/README.md"));
    assert_none(&repository.broken_links());
}

#[test]
fn paths_of_pages_in_code_charts_and_alerts_resolve() {
    let repository = &*REPOSITORY;
    for kind in [".rs", "values.yaml", "alerts.yaml"] {
        assert!(repository.page_paths().iter().any(|(file, _)| file.ends_with(kind)), "{kind}");
    }
    assert_none(&repository.broken_page_paths());
}

/// The chart's own alerts name a runbook without its directory: `"page" "pod-down.md"`.
#[test]
fn runbooks_of_the_chart_exist() {
    let repository = &*REPOSITORY;
    let templates = repository.entries.iter().filter(|(path, _)| path.starts_with("helm/"));
    let pages: Vec<_> = templates
        .flat_map(|(_, text)| text.split(r#""page" ""#).skip(1).filter_map(|rest| rest.split('"').next()))
        .collect();
    assert!(!pages.is_empty());
    for page in pages {
        assert!(repository.entries.contains_key(&format!("docs/runbooks/{page}")), "{page}");
    }
}

#[test]
fn broken_references_are_reported() {
    let files = [
        ("README.md", "[a](docs/a.md#one) [b](docs/A.md) [c](../README.md) [d](https://example.com/x.md)"),
        ("docs/a.md", "# One\n[a](#one) [b](#two) [c](../README.md) [d](../README.md#one)"),
        ("main.rs", "// See docs/a.md#one, docs/*.md, ../docs/b.md and docs/a.md#two."),
    ];
    let repository = Repository { entries: files.map(|(path, text)| (path.into(), text.into())).into() };
    assert_eq!(
        repository.broken_links(),
        [
            "README.md: docs/A.md: no such file",
            "README.md: ../README.md: no such file",
            "docs/a.md: #two: no such heading",
            "docs/a.md: ../README.md#one: no such heading",
        ]
    );
    assert_eq!(
        repository.broken_page_paths(),
        [
            "README.md: docs/A.md: no such file",
            "main.rs: docs/b.md: no such file",
            "main.rs: docs/a.md#two: no such heading",
        ]
    );
}
