//! Shows which subjects fill the registry.

use super::records::{Key, schema_bytes};
use super::{MAX_BYTES, Registry, Rights};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use thalweg_proto::v1;
use thalweg_types::access::Operation;

/// The most subjects in an answer.
const MAX_SUBJECTS: usize = 1_000;
/// The most subjects without versions in an answer.
const MAX_WITHOUT_VERSIONS: usize = 5_000;

/// The size of a registry.
#[derive(Debug, Clone, Copy)]
pub struct Totals {
    /// The number of schemas.
    pub schemas: usize,
    /// The number of versions, including the soft-deleted ones.
    pub versions: usize,
    /// The approximate memory.
    pub bytes: usize,
    /// The size at which new versions are refused.
    pub max_bytes: usize,
}

impl Registry {
    /// The size of this state. Takes constant time.
    pub fn totals(&self) -> Totals {
        Totals {
            schemas: self.schemas.len(),
            versions: self.versions.len(),
            bytes: self.bytes,
            max_bytes: MAX_BYTES,
        }
    }

    /// Serves `DescribeRegistry`. The caller has checked the right on the cluster.
    pub fn usage(&self, rights: &dyn Rights) -> v1::DescribeRegistryResponse {
        let mut by_subject = BTreeMap::<&str, v1::SubjectUsage>::new();
        for (key, version) in &self.versions {
            let of_schema = self.schemas.get(&version.id).map_or(0, |stored| schema_bytes(stored));
            let usage = by_subject.entry(&key.0).or_default();
            usage.bytes += (Key::Version(key.clone()).entry_bytes() + of_schema) as u64;
            usage.version_count += 1;
        }
        for subject in self.settings.keys().filter(|subject| !subject.is_empty()) {
            by_subject.entry(subject).or_default().bytes +=
                Key::Settings(subject.clone()).entry_bytes() as u64;
        }
        let subjects_without_versions = by_subject
            .iter()
            .filter(|(subject, usage)| {
                usage.version_count == 0 && rights.may(Operation::DescribeConfigs, subject)
            })
            .map(|(subject, _)| (*subject).to_owned())
            .take(MAX_WITHOUT_VERSIONS)
            .collect();
        let mut sorted = Vec::from_iter(by_subject);
        sorted.sort_by_key(|(_, usage)| Reverse(usage.bytes));
        let visible = sorted.into_iter().filter(|(subject, _)| rights.may(Operation::Describe, subject));
        let named = visible.map(|(subject, usage)| v1::SubjectUsage { subject: subject.to_owned(), ..usage });
        v1::DescribeRegistryResponse {
            bytes: self.bytes as u64,
            max_bytes: MAX_BYTES as u64,
            highest_id: self.highest_id,
            subjects: named.take(MAX_SUBJECTS).collect(),
            subjects_without_versions,
        }
    }
}
