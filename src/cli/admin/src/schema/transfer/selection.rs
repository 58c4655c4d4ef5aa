//! [`Selection`]: the part of a source that an import copies, and the checks that need no broker.

use super::content::{Content, REGISTRY, Settings, Version, settings_name};
use serde_json::json;
use std::collections::{BTreeMap, HashMap, HashSet};
use thalweg_cli_args::schemas::{self, SubjectFilter};
use thalweg_client::proto;
use thalweg_schema_rules::MAX_VERSIONS;

/// The messages of an import's checks.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// Each of them stops the import.
    pub(super) problems: Vec<String>,
    pub(super) warnings: Vec<String>,
}

/// The versions and settings to copy.
#[derive(Debug, Default)]
pub(super) struct Selection<'a> {
    /// Each comes after those that it references.
    pub(super) versions: Vec<&'a Version>,
    /// The other versions of the source.
    pub(super) left_out: Vec<&'a Version>,
    pub(super) settings: Vec<proto::ImportedSettings>,
    pub(super) findings: Findings,
}

impl<'a> Selection<'a> {
    /// Selects the subjects of the filter, and the versions that they reference.
    pub(super) fn new(content: &'a Content, filter: &SubjectFilter) -> Selection<'a> {
        let mut selection = Selection::default();
        selection.check_patterns(content, filter);
        selection.add_versions(content, filter);
        selection.check_version_counts();
        for (subject, settings) in &content.settings {
            if subject == REGISTRY || selects(filter, subject) {
                selection.add_settings(subject, settings, filter);
            }
        }
        selection
    }

    /// A pattern without a match is probably a typing error.
    fn check_patterns(&mut self, content: &Content, filter: &SubjectFilter) {
        for pattern in filter.subjects.iter().chain(&filter.excluded) {
            let mut subjects = content.versions.iter().map(|one| &one.subject).chain(content.settings.keys());
            if !subjects.any(|subject| matches(pattern, subject)) {
                self.findings.problems.push(format!("no subject of the source matches {pattern:?}"));
            }
        }
    }

    fn add_versions(&mut self, content: &'a Content, filter: &SubjectFilter) {
        let ordered = content.in_order();
        let mut wanted = HashSet::new();
        for version in ordered.iter().rev() {
            if selects(filter, &version.subject) || wanted.contains(&version.key()) {
                wanted.insert(version.key());
                wanted.extend(version.used_keys().filter(|(subject, _)| !excludes(filter, subject)));
            }
        }
        let mut added = HashSet::new();
        for &version in &ordered {
            if wanted.contains(&version.key()) && self.check_references(version, &added) {
                added.insert(version.key());
                self.versions.push(version);
            } else {
                self.left_out.push(version);
            }
        }
    }

    /// Whether the import has all versions that this one references. A version of this cluster with the same
    /// subject and number is no substitute: it can have another schema.
    fn check_references(&mut self, version: &Version, added: &HashSet<(&str, i32)>) -> bool {
        let Some((subject, number)) = version.used_keys().find(|used| !added.contains(used)) else {
            return true;
        };
        let reason =
            format!("it references version {number} of subject {subject:?}, which the import does not have");
        // Confluent's registry lets a soft-deleted version lose its references.
        if version.deleted {
            self.findings
                .warnings
                .push(format!("{version}: not copied, because it is soft-deleted and {reason}"));
        } else {
            self.findings.problems.push(format!("{version}: {reason}"));
        }
        false
    }

    fn check_version_counts(&mut self) {
        let mut counts = BTreeMap::<&str, usize>::new();
        for version in &self.versions {
            *counts.entry(&version.subject).or_default() += 1;
        }
        for (subject, count) in counts.into_iter().filter(|(_, count)| *count > MAX_VERSIONS) {
            let problem =
                format!("subject {subject:?} has {count} versions, and at most {MAX_VERSIONS} are allowed");
            self.findings.problems.push(problem);
        }
    }

    fn add_settings(&mut self, subject: &str, settings: &Settings, filter: &SubjectFilter) {
        self.findings.warnings.extend(settings.uncopied(subject));
        let name = settings_name(subject);
        let copied = settings.copied();
        if copied == Settings::default() {
            return;
        }
        if subject == REGISTRY && !filter.subjects.is_empty() {
            self.findings.warnings.push(format!("{name}: not copied with --subject: {}", json!(copied)));
            return;
        }
        match copied.compatibility.as_deref().map(schemas::compatibility).transpose() {
            Ok(level) => {
                let compatibility = level.unwrap_or_default().into();
                let settings = proto::SubjectSettings { compatibility, normalize: copied.normalize, mode: 0 };
                self.settings
                    .push(proto::ImportedSettings { subject: subject.to_owned(), settings: Some(settings) });
            }
            Err(why) => self.findings.problems.push(format!("{name}: the level is not valid: {why}")),
        }
    }

    /// Warns of each left-out version whose id cannot be reserved, because a `present` or a selected version has
    /// it with another text.
    pub(super) fn check_left_out_ids(&mut self, present: &[Version]) {
        let owners: HashMap<_, _> =
            self.versions.iter().copied().chain(present).map(|one| (one.id, one)).collect();
        for version in &self.left_out {
            if let Some(owner) =
                owners.get(&version.id).filter(|owner| owner.schema.text != version.schema.text)
            {
                self.findings.warnings.push(format!(
                    "{version} is left out, and its id {} belongs to {owner} here; its records would be read with that schema",
                    version.id
                ));
            }
        }
    }
}

fn selects(filter: &SubjectFilter, subject: &str) -> bool {
    let is_named =
        filter.subjects.is_empty() || filter.subjects.iter().any(|pattern| matches(pattern, subject));
    is_named && !excludes(filter, subject)
}

fn excludes(filter: &SubjectFilter, subject: &str) -> bool {
    filter.excluded.iter().any(|pattern| matches(pattern, subject))
}

/// A pattern is a name, or a prefix and `*`, as in an access rule.
fn matches(pattern: &str, subject: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == subject, |prefix| subject.starts_with(prefix))
}
