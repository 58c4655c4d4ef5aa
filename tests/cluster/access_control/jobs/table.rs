//! Parses the table of permissions.

use crate::harness::from_workspace;
use std::path::Path;
use std::sync::LazyLock;
use thalweg_types::access::Operation;

/// The rows of all sections.
pub static ROWS: LazyLock<Vec<Row>> = LazyLock::new(|| {
    let page = std::fs::read_to_string(from_workspace(Path::new("docs/reference/permissions.md"))).unwrap();
    let is_heading = |line: &str| line.starts_with("| job |") || line.starts_with("|---");
    page.lines().filter(|line| line.starts_with('|') && !is_heading(line)).map(Row::parse).collect()
});

/// One row of the table.
pub struct Row {
    /// The first cell, without the explanation that may follow a colon.
    pub job: String,
    pub needs: Needs,
    /// The names of the RPCs.
    pub calls: Vec<String>,
}

/// The second cell of a row.
pub enum Needs {
    /// All of these. Empty for `none`.
    Permissions(Vec<Permission>),
    /// No rule is enough.
    SuperUser,
}

/// One operation on one resource.
pub struct Permission {
    pub operation: Operation,
    /// The resource as `thalweg acl add` takes it, with placeholders.
    pub resource: String,
}

impl Row {
    fn parse(line: &str) -> Row {
        let [job, needs, calls] = Vec::from_iter(line.trim_matches('|').split('|').map(str::trim))[..] else {
            panic!("a row has three cells: {line}");
        };
        let needs = match needs {
            "super user" => Needs::SuperUser,
            "none" => Needs::Permissions(Vec::new()),
            list => Needs::Permissions(list.split(", ").flat_map(permissions).collect()),
        };
        let job = job.split_once(": ").map_or(job, |(name, _)| name).to_owned();
        Row { job, needs, calls: calls.split(", ").map(str::to_owned).collect() }
    }
}

/// Parses a text such as `create,write topic:TARGET`.
pub fn permissions(text: &str) -> Vec<Permission> {
    let Some((operations, resource)) = text.trim_matches('`').split_once(' ') else {
        panic!("expected `OPERATION,... RESOURCE`, got {text}");
    };
    let permission =
        |operation: &str| Permission { operation: operation.parse().unwrap(), resource: resource.to_owned() };
    operations.split(',').map(permission).collect()
}

/// Returns the index of a job's row in [`ROWS`].
pub fn index_of(job: &str) -> usize {
    ROWS.iter().position(|row| row.job == job).unwrap_or_else(|| panic!("the job {job:?} has no row"))
}
