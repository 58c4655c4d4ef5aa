//! Splits an import into requests.
//!
//! A dry run stores nothing. So each request repeats the earlier versions on which its result depends: those that
//! it references, and those that have the same number, id or GUID.

use super::content::Version;
use serde_json::json;
use std::collections::{BTreeSet, HashMap};
use thalweg_client::proto;

/// The most entries of a request, unless one version needs more.
pub(super) const MAX_ENTRIES: usize = 200;
/// The same for the bytes that a broker parses. A referenced schema counts for each schema that uses it.
const MAX_BYTES: usize = 512 << 10;

/// The content of one request.
#[derive(Debug, Default)]
pub(super) struct Batch<'a> {
    /// The versions of earlier batches that this one depends on.
    pub(super) repeated: Vec<&'a Version>,
    pub(super) versions: &'a [&'a Version],
    pub(super) settings: &'a [proto::ImportedSettings],
}

impl Batch<'_> {
    pub(super) fn to_request(&self, highest_id: i32, dry_run: bool) -> proto::ImportSchemasRequest {
        let versions = self.repeated.iter().chain(self.versions).map(|one| one.to_proto()).collect();
        proto::ImportSchemasRequest { versions, settings: self.settings.to_vec(), highest_id, dry_run }
    }
}

/// Returns at least one batch. Each of the `versions` must come after those that it references.
pub(super) fn split<'a>(
    versions: &'a [&'a Version],
    settings: &'a [proto::ImportedSettings],
) -> Vec<Batch<'a>> {
    let dependencies = dependencies(versions);
    let sizes = Vec::from_iter(versions.iter().map(|version| json!(version).to_string().len()));
    let batch = |members: &BTreeSet<usize>, start: usize, end: usize| Batch {
        repeated: members.range(..start).map(|index| versions[*index]).collect(),
        versions: &versions[start..end],
        settings: &[],
    };
    let mut batches = Vec::new();
    let mut members = BTreeSet::new();
    let mut start = 0;
    let mut bytes = 0;
    for index in 0..versions.len() {
        let needed = with_dependencies(index, &dependencies);
        let needed_bytes: usize = needed.iter().map(|index| sizes[*index]).sum();
        if index > start && (members.len() + needed.len() > MAX_ENTRIES || bytes + needed_bytes > MAX_BYTES) {
            batches.push(batch(&members, start, index));
            members.clear();
            start = index;
            bytes = 0;
        }
        members.extend(needed);
        bytes += needed_bytes;
    }
    batches.push(batch(&members, start, versions.len()));
    batches.extend(settings.chunks(MAX_ENTRIES).map(|settings| Batch { settings, ..Batch::default() }));
    batches
}

/// For each version: the indexes of those on which it depends directly. They can include its own.
fn dependencies(versions: &[&Version]) -> Vec<Vec<usize>> {
    let mut first_with_key = HashMap::new();
    let mut first_with_id = HashMap::new();
    let mut first_with_guid = HashMap::new();
    let mut all = Vec::new();
    for (index, version) in versions.iter().enumerate() {
        let mut direct = vec![*first_with_key.entry(version.key()).or_insert(index)];
        direct.extend(version.used_keys().filter_map(|used| first_with_key.get(&used).copied()));
        direct.push(*first_with_id.entry(version.id).or_insert(index));
        if let Some(guid) = &version.guid {
            direct.push(*first_with_guid.entry(guid.to_ascii_lowercase()).or_insert(index));
        }
        all.push(direct);
    }
    all
}

/// The index of a version, and those of all on which it depends, also through others.
fn with_dependencies(index: usize, dependencies: &[Vec<usize>]) -> BTreeSet<usize> {
    let mut found = BTreeSet::new();
    let mut waiting = vec![index];
    while let Some(index) = waiting.pop() {
        if found.insert(index) {
            waiting.extend(&dependencies[index]);
        }
    }
    found
}
