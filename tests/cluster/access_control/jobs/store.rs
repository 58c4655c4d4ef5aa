//! The jobs with the object store.

use super::effect::{lacks, shows};
use super::groups::GROUP_AT_END;
use super::records::{FILLED_TOPIC, IN_TARGET, IN_TOPIC};
use super::scope::Scope;
use super::{Job, Secured, run, schemas};
use crate::harness::eventually;
use crate::transactions::lost_outcomes::lose_controller;
use std::time::UNIX_EPOCH;

/// The jobs that begin with `TOPIC` and `SOURCE` in the store. `TOPIC` has a group, and a subject with settings.
pub const RESTORES: &[Job] = &[
    ("list stored topics", |job| job.lists("cluster store", "TOPIC")),
    ("restore a stored topic", |job| {
        job.changes("cluster store restore TOPIC --skip-denied-groups --without-schemas", &[IN_TOPIC]);
    }),
    ("restore a stored topic with its groups and schemas", |job| {
        let schema = shows("schema list", "TOPIC-value");
        let settings = shows("schema configure TOPIC-value", "full");
        job.changes("cluster store restore TOPIC", &[IN_TOPIC, GROUP_AT_END, schema, settings]);
    }),
    ("restore a stored topic under a new name", |job| {
        job.changes("cluster store restore SOURCE --as TARGET", &[IN_TARGET]);
    }),
];

/// The jobs in a cluster that has saved its own topics.
pub const OWN_TOPICS: &[Job] = &[("restore earlier offsets of an existing topic", |job| {
    fill(job);
    eventually("the offsets are saved", || {
        (is_saved(job, "TOPIC", 1) && is_saved(job, "SOURCE", 0)).then_some(())
    });
    let now = UNIX_EPOCH.elapsed().unwrap().as_millis();
    job.prepare(&["group delete-offsets GROUP --topic TOPIC"]);
    let restore = format!("cluster store restore TOPIC --offsets-before {now}");
    job.changes(&restore, &[GROUP_AT_END]);
})];

/// The jobs that begin after a cluster with a store has lost its controller.
pub const CLAIMS: &[Job] = &[("claim the store's folder", |job| {
    job.repeat("cluster set-aside restore");
    job.prepare(FILLED_TOPIC);
    lacks("cluster health", "set-aside").wait(job);
    shows("cluster health", "store claim").wait(job);
    job.changes("cluster store claim", &[lacks("cluster health", "store claim")]);
})];

/// Creates the resources of a job in [`RESTORES`].
fn fill(job: &Scope) {
    schemas::register(job, "TOPIC-value", "saved");
    job.prepare(&[
        "schema configure TOPIC-value --compatibility full",
        "topic create TOPIC SOURCE --config remote.storage.enable=true --config remote.max.lag.ms=100",
        "produce TOPIC",
        "produce SOURCE",
        "group reset-offsets GROUP --topic TOPIC --to-latest --execute",
    ]);
}

/// Whether the store has the records of a topic, and the offsets of this number of groups.
fn is_saved(job: &Scope, topic: &str, groups: u32) -> bool {
    let stored = job.json("cluster store");
    let found = stored.as_array().unwrap().iter().find(|one| one["name"] == job.expand(topic));
    found.is_some_and(|one| one["bytes"] != 0 && one["groups"] == groups)
}

/// The first topic is not restored if the caller lacks a permission for the second one's group or subject.
fn check_restore_of_several(new: &Secured, names: &Scope) {
    new.user("ann");
    new.admin(&["acl", "add", "ann", "alter", "cluster"]);
    new.admin(&["acl", "add", "ann", "all", "*"]);
    for (flag, lacking) in [("--without-schemas", "group"), ("--skip-denied-groups", "subject")] {
        let line = names.expand(&format!("cluster store restore SOURCE TOPIC {flag}"));
        new.by("ann", &[]).args(line.split(' ')).run().refused(&[lacking]);
        assert!(!new.by("ann", &["topic", "list"]).run().ok().text().contains(&names.expand("SOURCE")));
    }
}

#[test]
#[ignore = "slow"]
fn jobs_with_the_store_need_exactly_their_permissions() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("file://{}", folder.path().display());
    let settings = [("THALWEG_OBJECT_STORE", url.as_str()), ("THALWEG_OBJECT_STORE_INTERVAL", "200ms")];
    let mut old = Secured::start(&settings);
    let old_endpoint = old.dev.addr().to_string();
    let scopes = Vec::from_iter(RESTORES.iter().map(|(name, _)| Scope::new(&old_endpoint, name)));
    scopes.iter().for_each(fill);
    for scope in &scopes {
        eventually("the topics are saved", || {
            (is_saved(scope, "TOPIC", 1) && is_saved(scope, "SOURCE", 0)).then_some(())
        });
    }
    let new = Secured::start(&settings);
    check_restore_of_several(&new, &scopes[0]);
    run(&new.dev.addr().to_string(), &[RESTORES]);
    run(&old_endpoint, &[OWN_TOPICS]);
    lose_controller(&mut old.dev, None);
    run(&old_endpoint, &[CLAIMS]);
}
