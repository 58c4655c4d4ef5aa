//! The schema registry needs a feature level that older releases do not have.

use crate::harness::Cluster;
use crate::schemas::{numbered, try_register};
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
