//! Keeps the table in `docs/reference/permissions.md` equal to the code.
//!
//! Each row has a job here, which does the row's work as a user would. The permissions come only from the table. A job
//! must succeed with them. Without any one of them, it must fail, name that permission and change nothing.

mod access;
mod backups;
mod cluster;
mod effect;
mod groups;
mod lost_objects;
mod mirrors;
mod queues;
mod records;
mod schemas;
mod scope;
mod set_aside;
mod store;
mod table;
mod topics;
mod transactions;
mod trial;

use super::Secured;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use thalweg_runtime::methods::MethodTable;
use trial::Trial;

/// The name of a row, and the function that does its work.
type Job = (&'static str, fn(&Trial));

/// The areas whose jobs need only a running server.
const EVERYDAY: [&[Job]; 10] = [
    records::JOBS,
    topics::JOBS,
    groups::JOBS,
    queues::JOBS,
    transactions::JOBS,
    schemas::JOBS,
    cluster::VIEWS,
    access::JOBS,
    backups::JOBS,
    mirrors::JOBS,
];

/// Runs the areas concurrently, and the jobs of each area in order. Continues after a failure, to report all wrong rows.
fn run(endpoint: &str, areas: &[&[Job]]) {
    let fails =
        |(name, work): &&Job| catch_unwind(AssertUnwindSafe(|| work(&Trial::new(endpoint, name)))).is_err();
    let failures = |jobs: &[Job]| Vec::from_iter(jobs.iter().filter(fails).map(|(name, _)| *name));
    let failed: Vec<&str> = std::thread::scope(|threads| {
        let running = Vec::from_iter(areas.iter().map(|jobs| threads.spawn(|| failures(jobs))));
        running.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    assert!(failed.is_empty(), "these jobs do not work as the table says: {failed:#?}");
}

#[test]
#[ignore = "slow"]
fn everyday_jobs_need_exactly_their_permissions() {
    let secured = Secured::start(&[]);
    run(&secured.dev.addr().to_string(), &EVERYDAY);
}

#[test]
fn each_row_has_one_job_and_each_job_has_a_row() {
    let special = [
        cluster::UPGRADES,
        transactions::HANGING,
        set_aside::JOBS,
        set_aside::REPLACED,
        store::RESTORES,
        store::OWN_TOPICS,
        store::CLAIMS,
        lost_objects::JOBS,
    ];
    let mut jobs = Vec::from_iter(EVERYDAY.into_iter().chain(special).flatten().map(|(name, _)| *name));
    jobs.extend(cluster::OPERATIONS.iter().map(|(name, _)| *name));
    for row in table::ROWS.iter() {
        let found = jobs.iter().position(|name| *name == row.job);
        jobs.remove(found.unwrap_or_else(|| panic!("the row {:?} has no job", row.job)));
    }
    assert!(jobs.is_empty(), "these jobs have no row: {jobs:?}");
}

#[test]
fn the_table_names_exactly_the_public_calls() {
    let mut methods = MethodTable::default();
    methods.add_descriptors(thalweg_proto::FILE_DESCRIPTOR_SET).unwrap();
    let paths = methods.iter().filter_map(|(path, _)| path.strip_prefix("/thalweg.v1."));
    let public = BTreeSet::from_iter(paths.map(|path| path.split_once('/').unwrap().1));
    let named = BTreeSet::from_iter(table::ROWS.iter().flat_map(|row| &row.calls).map(String::as_str));
    assert!(public.is_subset(&named), "these calls are in no row: {:?}", &public - &named);
    assert!(named.is_subset(&public), "these calls do not exist: {:?}", &named - &public);
}
