//! [`ImportPlan`]: the changes that an import makes, and the checks before the first of them.

use super::content::{Content, Settings, Version};
use super::register::require_reference;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::hints::schema_error;
use thalweg_cli_common::permissions::{may, require};
use thalweg_client::proto::SubjectMode;
use thalweg_client::{Admin, proto};
use thalweg_core::access::{MAX_FREELY_IMPORTED_ID, Operation, Resource};

/// The name that stands for the whole registry in place of a subject.
pub(super) const REGISTRY: &str = "";

/// The difference between the imported content and a registry.
pub(super) struct ImportPlan<'a> {
    content: &'a Content,
    /// The versions to add, in this order.
    pub(super) added: Vec<&'a Version>,
    /// The versions to mark as deleted, in this order.
    pub(super) deleted: Vec<&'a Version>,
    /// The settings to change, by subject.
    pub(super) settings: BTreeMap<&'a str, &'a Settings>,
    /// The subjects that are in the mode IMPORT while the versions are written, or only [`REGISTRY`].
    pub(super) locked: BTreeSet<&'a str>,
}

impl<'a> ImportPlan<'a> {
    /// Plans to add what `present` lacks of `content`, and to delete what is deleted in `content`.
    pub(super) fn new(content: &'a Content, present: &Content) -> ImportPlan<'a> {
        let by_key: HashMap<_, _> = present.versions.iter().map(|one| (one.key(), one)).collect();
        let is_deleted_here = |version: &Version| {
            by_key.get(&version.key()).filter(|own| own.is_same(version)).map(|own| own.deleted)
        };
        let all = content.in_order();
        let added = Vec::from_iter(
            all.iter()
                .filter(|one| is_deleted_here(one).is_none_or(|is_deleted| is_deleted && !one.deleted))
                .copied(),
        );
        // A version is deleted before those that it uses.
        let deleted = Vec::from_iter(
            all.iter().rev().filter(|one| one.deleted && is_deleted_here(one) != Some(true)).copied(),
        );
        let settings = content
            .settings
            .iter()
            .filter(|(subject, one)| present.settings.get(*subject) != Some(one))
            .map(|(subject, one)| (subject.as_str(), one))
            .collect();
        // While the whole registry is locked, no new schema takes an id that is still to come.
        let locked = BTreeSet::from_iter((!added.is_empty() || !deleted.is_empty()).then_some(REGISTRY));
        ImportPlan { content, added, deleted, settings, locked }
    }

    /// Checks that the caller may make all changes in this cluster. If the caller may not configure the whole registry,
    /// the plan is limited to its subjects.
    pub(super) async fn authorize(&mut self, admin: &Admin) -> Result<(), CliError> {
        if !self.added.is_empty() {
            require(admin, Operation::Alter, Resource::CLUSTER).await?;
        }
        require_on_subjects(admin, Operation::Write, subjects_of(&self.added)).await?;
        // The versions of a hidden subject only seem to be missing.
        require_on_subjects(admin, Operation::Read, subjects_of(&self.added)).await?;
        require_on_subjects(admin, Operation::Delete, subjects_of(&self.deleted)).await?;
        self.require_references(admin).await?;
        self.require_ids(admin).await?;
        if may(admin, Operation::Alter, Resource::CLUSTER).await?
            && may(admin, Operation::AlterConfigs, Resource::ALL_SUBJECTS).await?
        {
            return self.check_writable(admin).await;
        }
        self.locked = subjects_of(&self.added);
        self.put_highest_id_first();
        let skipped = self.settings.remove(REGISTRY);
        let configured = self.settings.keys().chain(&self.locked).copied().collect();
        require_on_subjects(admin, Operation::AlterConfigs, configured).await?;
        self.check_writable(admin).await?;
        if !self.locked.is_empty() {
            eprintln!(
                "note: if this import is interrupted, its subjects stay in the mode import; end that with: thalweg schema configure SUBJECT --unset mode"
            );
        }
        if skipped.is_some() {
            eprintln!(
                "warning: you may not change the settings of the whole registry, so they are not copied"
            );
        }
        Ok(())
    }

    /// Other subjects go on registering, and get ids above the highest one. So that version is added as early as its
    /// references allow, which reserves all lower ids.
    fn put_highest_id_first(&mut self) {
        let mut first = BTreeSet::from_iter(self.added.iter().max_by_key(|one| one.id).map(|one| one.key()));
        // Each version comes after those that it uses.
        for version in self.added.iter().rev() {
            if first.contains(&version.key()) {
                first.extend(version.used_keys());
            }
        }
        self.added.sort_by_key(|one| !first.contains(&one.key()));
    }

    /// Checks the references to versions that are not a part of the import.
    async fn require_references(&self, admin: &Admin) -> Result<(), CliError> {
        let imported = BTreeSet::from_iter(self.content.versions.iter().map(Version::key));
        let used = BTreeSet::from_iter(self.added.iter().flat_map(|one| one.used_keys()));
        for (subject, version) in used.difference(&imported) {
            require_reference(admin, subject, *version).await?;
        }
        Ok(())
    }

    /// Checks the permission for ids that are so high that few remain for other subjects.
    async fn require_ids(&self, admin: &Admin) -> Result<(), CliError> {
        let id = self.added.iter().map(|one| one.id).max().unwrap_or(0);
        if id <= MAX_FREELY_IMPORTED_ID || may(admin, Operation::Write, Resource::ALL_SUBJECTS).await? {
            return Ok(());
        }
        let usage =
            admin.describe_registry(&proto::DescribeRegistryRequest {}).await.map_err(schema_error)?;
        if id <= usage.highest_id {
            return Ok(());
        }
        let required = require(admin, Operation::Write, Resource::ALL_SUBJECTS).await;
        required.map_err(|error| error.with_detail(format_args!(" (for an id as high as {id})")))
    }

    /// Fails if the plan changes a read-only subject. Locking that subject would override its mode.
    async fn check_writable(&self, admin: &Admin) -> Result<(), CliError> {
        let is_read_only = |settings: Option<proto::SubjectSettings>| {
            matches!(
                settings.unwrap_or_default().mode(),
                SubjectMode::Readonly | SubjectMode::ReadonlyOverride
            )
        };
        let mut changed = &subjects_of(&self.added) | &subjects_of(&self.deleted);
        changed.extend(self.settings.keys());
        changed.remove(REGISTRY);
        for subject in changed {
            let request = proto::DescribeSubjectRequest { subject: subject.to_owned() };
            let settings = admin.describe_subject(&request).await.map_err(schema_error)?;
            if is_read_only(settings.own) {
                return Err(CliError::failed(format!(
                    "subject {subject:?} is read-only; change its mode first"
                )));
            }
            if is_read_only(settings.effective) && !self.locked.contains(REGISTRY) {
                return Err(CliError::failed("the registry is read-only; change its mode first"));
            }
        }
        Ok(())
    }
}

fn subjects_of<'a>(versions: &[&'a Version]) -> BTreeSet<&'a str> {
    versions.iter().map(|one| one.subject.as_str()).collect()
}

async fn require_on_subjects(
    admin: &Admin,
    operation: Operation,
    subjects: BTreeSet<&str>,
) -> Result<(), CliError> {
    if !may(admin, operation, Resource::ALL_SUBJECTS).await? {
        for subject in subjects {
            require(admin, operation, Resource::subject(subject)).await?;
        }
    }
    Ok(())
}
