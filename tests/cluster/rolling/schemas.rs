//! The schema registry needs a feature level that older releases do not have.

use crate::harness::Cluster;
use crate::queues::json_of;
use crate::schemas::{numbered, try_register};
use serde_json::json;
use thalweg_core::metadata::features::{SCHEMAS_LEVEL, VALIDATION_LEVEL};

/// Checks that a schema is registered and validation is turned on if the cluster's level allows it, and is refused if not.
pub fn follow_the_level(cluster: &Cluster, level: u64) {
    let registered = try_register(cluster.cli(&[]), "s", &numbered(1));
    if level < u64::from(SCHEMAS_LEVEL) {
        registered.refused(&["thalweg cluster features upgrade"]);
    } else {
        registered.ok();
    }
    let created = cluster.cli(&["topic", "create", "typed", "--config", "value.schema.validation=id"]).run();
    if level < u64::from(VALIDATION_LEVEL) {
        created.refused(&["value.schema.validation"]);
    } else {
        created.ok();
        cluster.cli(&["topic", "delete", "typed"]).run().ok();
    }
}

/// Checks that this command line imports the subject `imported-ID`, also through brokers that cannot check an import.
pub fn import(cluster: &Cluster, level: u64, id: i32) {
    if level < u64::from(SCHEMAS_LEVEL) {
        return;
    }
    let subject = format!("imported-{id}");
    let file = json!({"subject": subject, "version": 3, "id": id, "schema": r#""int""#}).to_string();
    let import = || cluster.cli(&["schema", "import"]).input(file.clone());
    let is_checked = import().args(["--dry-run"]).run().code == 0;
    let result = json_of(import());
    assert_eq!(result["copied"], 1, "the dry run has written nothing");
    assert_eq!(result["warnings"].is_null(), is_checked, "{result}");
    assert_eq!(json_of(import())["copied"], 0);
    assert_eq!(json_of(cluster.cli(&["schema", "show", &subject]))["id"], id);
}
