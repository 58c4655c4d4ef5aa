//! The layers inside of the broker. `deny.toml` enforces those between its crates.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// For each top-level module, the other modules that its code names.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// Returns the code of a file, or of all files below a folder, without comment lines.
fn code(path: &Path) -> String {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().map(|entry| code(&entry.unwrap().path())).collect();
    }
    let text = fs::read_to_string(path).unwrap();
    text.split_inclusive('\n').filter(|line| !line.trim_start().starts_with("//")).collect()
}

/// Returns the modules in paths such as `crate::a::B` and `crate::{a, b}`.
fn named_modules(code: &str) -> BTreeSet<String> {
    let paths = code.split("crate::").skip(1).flat_map(|rest| match rest.strip_prefix('{') {
        Some(list) => list.split(';').next().unwrap().split(',').collect(),
        None => vec![rest],
    });
    let first_name =
        |path: &str| path.trim().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
    paths.map(first_name).collect()
}

/// Returns the modules that are in a cycle or import one.
fn in_cycles(mut imports: Imports) -> Imports {
    loop {
        let left: BTreeSet<_> = imports.keys().cloned().collect();
        imports.retain(|module, used| {
            used.retain(|other| other != module && left.contains(other));
            !used.is_empty()
        });
        if imports.len() == left.len() {
            return imports;
        }
    }
}

#[test]
fn no_modules_import_each_other() {
    let entries = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("src")).unwrap();
    let mut imports = Imports::new();
    for path in entries.map(|entry| entry.unwrap().path()) {
        let module = path.file_stem().unwrap().to_str().unwrap().to_owned();
        imports.entry(module).or_default().extend(named_modules(&code(&path)));
    }
    assert!(imports["grpc"].contains("operations"));
    assert_eq!(in_cycles(imports.clone()), Imports::new());

    imports.get_mut("access").unwrap().extend(named_modules("use crate::{config, operations};"));
    assert!(in_cycles(imports).contains_key("access"));
}

/// The code of each crate in `src/features`, by its name.
fn features() -> BTreeMap<String, String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../src/features");
    let mut features = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let entry = entry.unwrap();
        features.insert(entry.file_name().into_string().unwrap(), code(&entry.path().join("src")));
    }
    assert!(features["queues"].contains("thalweg_cluster_logs::"));
    features
}

#[test]
fn no_feature_imports_another() {
    let features = features();
    for (name, code) in &features {
        for other in features.keys() {
            assert!(!code.contains(&format!("thalweg_{other}::")), "{name} imports {other}; declare a trait");
        }
    }
}

#[test]
fn features_reach_records_through_the_logs_and_not_with_requests_of_the_api() {
    for (name, code) in features() {
        for request in ["ProduceRequest", "FetchRequest", "ListOffsetsRequest"] {
            assert!(!code.contains(request), "{name} builds a {request}; use the trait Logs");
        }
    }
}
