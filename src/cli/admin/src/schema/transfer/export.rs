//! `thalweg schema export`: copies this cluster's registry to a file, or to another registry.

use super::changes::Changes;
use super::content::{Content, Settings, Version};
use super::rest::Rest;
use super::{Counts, own};
use crate::schema::{Output, warn};
use serde_json::json;
use std::collections::HashSet;
use thalweg_cli_args::schemas::TransferArgs;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::Global;
use thalweg_cli_common::output::print_json;
use thalweg_cli_common::permissions;
use thalweg_client::Admin;
use thalweg_types::access::{Operation, Resource};

/// The mode in which new versions bring their own ids.
const IMPORT: &str = "IMPORT";

/// Prints the content of the registry.
pub(in crate::schema) async fn print(admin: &Admin) -> Result<(), CliError> {
    print_json(&json!(read(admin).await?))
}

pub(in crate::schema) async fn export(global: &Global, admin: &Admin, args: &TransferArgs) -> Output {
    let other = Rest::of(global, args)?;
    let content = read(admin).await?;
    if let Some(other) = other {
        return Ok(write(&other, &content).await?.output(false));
    }
    let unwritable = |error| CliError::failed(format_args!("cannot write {}: {error}", args.place));
    std::fs::write(&args.place, format!("{:#}\n", json!(content))).map_err(unwritable)?;
    let count = content.versions.len();
    Ok((vec![format!("wrote {count} versions to {}", args.place)], json!({"versions": count})))
}

/// Reads this cluster's registry. Fails if a version uses one that the caller may not read.
async fn read(admin: &Admin) -> Result<Content, CliError> {
    if !permissions::may(admin, Operation::Read, Resource::ALL_SUBJECTS).await? {
        warn("you may not read all subjects; the export has only those that you may read");
    }
    let content = own::read(admin).await?;
    let keys: HashSet<_> = content.versions.iter().map(Version::key).collect();
    let missing = content.versions.iter().flat_map(Version::used_keys).find(|used| !keys.contains(used));
    if let Some((subject, number)) = missing {
        let message = format!(
            "a schema uses version {number} of subject {subject:?}, which the registry does not list"
        );
        return Err(CliError::failed(message).with_hint("use a credential that may read all subjects"));
    }
    Ok(content)
}

/// Adds what the other registry lacks of `content`, and deletes what is deleted in `content`.
async fn write(other: &Rest, content: &Content) -> Result<Counts, CliError> {
    let present = other.read().await?;
    let changes = Changes::between(&content.in_order(), &present.versions);
    if let Some((version, id)) = changes.conflict {
        let message = format!("{version} has the id {} here, and {id} in the other registry", version.id);
        return Err(CliError::failed(message));
    }
    if !changes.is_empty() {
        write_in_import_mode(other, &changes).await?;
    }
    for (subject, settings) in &content.settings {
        let copied = settings.copied();
        let is_there = present.settings.get(subject).is_some_and(|there| there.copied() == copied);
        if copied != Settings::default() && !is_there {
            other.configure(subject, &copied).await?;
        }
        if let Some(warning) = settings.uncopied(subject) {
            warn(&warning);
        }
    }
    Ok(changes.counts(content.versions.len()))
}

/// After a failure, the registry stays in the mode IMPORT. Otherwise it would give the remaining ids to new
/// schemas.
async fn write_in_import_mode(other: &Rest, changes: &Changes<'_>) -> Result<(), CliError> {
    let earlier_mode = other.replace_mode(IMPORT).await?;
    let still_closed =
        |_: &CliError| warn("the other registry stays in the mode import; end that with PUT /mode");
    write_versions(other, changes).await.inspect_err(still_closed)?;
    if earlier_mode == IMPORT {
        warn("the other registry was in the mode import, and stays in it; end that with PUT /mode");
        return Ok(());
    }
    other.replace_mode(&earlier_mode).await.inspect_err(still_closed).map(drop)
}

async fn write_versions(other: &Rest, changes: &Changes<'_>) -> Result<(), CliError> {
    for version in &changes.added {
        other.add(version).await.map_err(|error| error.with_detail(format_args!(" ({version})")))?;
    }
    for version in &changes.deleted {
        other.delete(version).await.map_err(|error| error.with_detail(format_args!(" ({version})")))?;
    }
    Ok(())
}
