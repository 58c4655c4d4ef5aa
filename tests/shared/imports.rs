//! Finds import cycles between the top-level modules of a crate. The crate's tests include this file with `#[path]`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// For each top-level module, the other modules that its code names.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// Returns the code of a file, or of all files below a folder, without comment lines.
pub fn code(path: &Path) -> String {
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

/// Asserts that the crate under test has no import cycle. `upper` must be a module that imports `lower`. It
/// shows that the check finds imports, and that it would find a cycle.
pub fn assert_no_cycles(upper: &str, lower: &str) {
    let entries = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("src")).unwrap();
    let mut imports = Imports::new();
    for path in entries.map(|entry| entry.unwrap().path()) {
        let module = path.file_stem().unwrap().to_str().unwrap().to_owned();
        imports.entry(module).or_default().extend(named_modules(&code(&path)));
    }
    assert!(imports[upper].contains(lower));
    assert_eq!(in_cycles(imports.clone()), Imports::new());

    let reverse_import = format!("use crate::{{config, {upper}}};");
    imports.get_mut(lower).unwrap().extend(named_modules(&reverse_import));
    assert!(in_cycles(imports).contains_key(lower));
}
