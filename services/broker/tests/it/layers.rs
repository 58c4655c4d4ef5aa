//! The layers inside of the broker. `deny.toml` enforces those between its crates.

#[path = "../../../../tests/shared/imports.rs"]
mod imports;

use imports::code;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

#[test]
fn no_modules_import_each_other() {
    imports::assert_no_cycles("operations", "access");
}

/// The code of the server side of each feature in `src/features`, by its name.
fn features() -> BTreeMap<String, String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../src/features");
    let mut features = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let entry = entry.unwrap();
        let source =
            ["server/src", "src"].map(|path| entry.path().join(path)).into_iter().find(|path| path.exists());
        features.insert(entry.file_name().into_string().unwrap(), code(&source.unwrap()));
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

/// Returns the first name in the code that gives access to the whole partition engine.
fn engine_access(code: &str) -> Option<&'static str> {
    // Formatting can break a chain of fields into lines. The crate base64 has an `Engine` too.
    let code = code.replace("base64::Engine", "").replace("base64::engine", "");
    let code = Vec::from_iter(code.split('.').map(str::trim)).join(".");
    ["Engine", ".engine", "ReplicaManager", "TierContext", "local.tier"]
        .into_iter()
        .find(|name| code.contains(name))
}

#[test]
fn no_feature_reaches_the_partition_engine() {
    for (name, code) in features() {
        assert_eq!(engine_access(&code), None, "{name} must use BrokerContext and LocalPartitions");
    }
    assert_eq!(engine_access("use thalweg_partition::{Engine, errors};"), Some("Engine"));
    assert_eq!(engine_access("self.local\n    .engine\n    .replicas"), Some(".engine"));
    assert_eq!(engine_access("self.local\n    .tier"), Some("local.tier"));
}

#[test]
fn only_features_that_work_on_single_logs_use_the_crate_of_the_partitions() {
    let mut features = features();
    features.retain(|_, code| code.contains("thalweg_partition::"));
    assert_eq!(Vec::from_iter(features.keys()), ["backup", "delays", "mirror", "tiering", "transactions"]);
}
