//! The job with a lost object.

use super::effect::{lacks, shows};
use super::scope::Scope;
use super::{Job, Secured, run};
use crate::harness::Store;

/// The jobs that begin after `TOPIC` has lost its only segment.
pub const JOBS: &[Job] = &[("skip a lost segment", |job| {
    shows("cluster health", "store skip").wait(job);
    job.changes(
        "cluster store skip TOPIC --partition 0 --offset 0",
        &[lacks("cluster health", "store skip")],
    );
})];

#[test]
#[ignore = "slow"]
fn skipping_a_lost_segment_needs_exactly_its_permissions() {
    let store = Store::folder();
    let secured = Secured::start(&[
        ("THALWEG_OBJECT_STORE", store.url.as_str()),
        ("THALWEG_OBJECT_STORE_INTERVAL", "50ms"),
    ]);
    let endpoint = secured.dev.addr().to_string();
    let scope = Scope::new(&endpoint, JOBS[0].0);
    let create = format!("topic create TOPIC --partitions 1 -c {}", crate::tiered::AT_ONCE.join(" -c "));
    scope.prepare(&[&create, "produce TOPIC"]);
    shows("topic usage TOPIC", r#""log_bytes":0"#).wait(&scope);
    std::fs::remove_file(store.objects("log").remove(0)).unwrap();
    run(&endpoint, &[JOBS]);
}
