//! `ImportSchemas`: copies versions and settings of another registry, all or none.

use super::records::Key;
use super::register::check_numbers;
use super::settings::{check_settings, merged, name_in_rules, settings_text};
use super::{AllRights, Change, Draft, MAX_BYTES, Registry, Rights, VersionKey, check_subject, forbidden};
use crate::invalid;
use prost::Message;
use thalweg_proto::internal::v1::{SchemaRecord, StoredSchema, StoredSchemaVersion};
use thalweg_proto::v1::SubjectMode;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Resource};

/// The most versions of one request, and the most settings.
const MAX_ENTRIES: usize = 1_000;
/// The most bytes of one request's records. They are one write.
const MAX_WRITTEN_BYTES: usize = 2 << 20;
/// The most bytes that one request parses. A referenced schema counts for each schema that uses it.
const MAX_PARSED_BYTES: usize = 256 << 20;

impl Registry {
    /// Serves `ImportSchemas`. The caller has checked the right on the cluster.
    pub fn import(
        &self,
        request: &v1::ImportSchemasRequest,
        rights: &dyn Rights,
    ) -> Result<Change<v1::ImportSchemasResponse>, ApiError> {
        if request.versions.len().max(request.settings.len()) > MAX_ENTRIES {
            let why = format!("a request has at most {MAX_ENTRIES} versions, and as many settings");
            return Err(ApiError::invalid("versions", why));
        }
        let highest_id = request.versions.iter().map(|version| version.id).fold(request.highest_id, i32::max);
        self.check_may_choose(highest_id, rights)?;
        let mut import = Import { request, rights, draft: Draft::new(self), parsed_bytes: 0 };
        import.draft.add(self.skip_ids(highest_id))?;

        let free_bytes = MAX_BYTES.saturating_sub(self.bytes) as u64;
        let mut answer = v1::ImportSchemasResponse { free_bytes, ..Default::default() };
        for version in &request.versions {
            answer.versions.push(import.copy_version(version).or_else(as_problem)?);
        }
        for settings in &request.settings {
            answer.settings.push(import.copy_settings(settings).or_else(as_problem)?);
        }
        let has_problem = answer.versions.iter().chain(&answer.settings).any(|one| !one.problem.is_empty());
        let records = if request.dry_run || has_problem { Vec::new() } else { import.draft.records };
        if records.iter().map(Message::encoded_len).sum::<usize>() > MAX_WRITTEN_BYTES {
            let why = format!("a request adds at most {} MiB; send fewer versions", MAX_WRITTEN_BYTES >> 20);
            return Err(ApiError::new(ErrorCode::MessageTooLarge, why).with_field("versions"));
        }
        Ok(Change { records, answer })
    }
}

/// Adds the entries of a request to a plan, with all rights. An error leaves the plan as it was.
pub(super) fn copy_one(draft: &mut Draft, request: &v1::ImportSchemasRequest) -> Result<(), ApiError> {
    let mut import = Import { request, rights: &AllRights, draft: Draft::new(&draft.state), parsed_bytes: 0 };
    request.versions.iter().try_for_each(|version| import.copy_version(version).map(drop))?;
    request.settings.iter().try_for_each(|settings| import.copy_settings(settings).map(drop))?;
    draft.state = import.draft.state;
    draft.records.extend(import.draft.records);
    Ok(())
}

/// A missing permission fails the whole request. Any other error is the problem of one entry.
fn as_problem(error: ApiError) -> Result<v1::ImportResult, ApiError> {
    match error.code {
        ErrorCode::PermissionDenied => Err(error),
        _ => Ok(v1::ImportResult { problem: error.message, ..Default::default() }),
    }
}

/// The plan of one request.
struct Import<'a> {
    request: &'a v1::ImportSchemasRequest,
    rights: &'a dyn Rights,
    draft: Draft,
    parsed_bytes: usize,
}

impl Import<'_> {
    fn copy_version(&mut self, source: &v1::SchemaVersion) -> Result<v1::ImportResult, ApiError> {
        let v1::SchemaVersion { ref subject, version: number, id, is_deleted, .. } = *source;
        check_subject(subject)?;
        check_numbers([id, number])?;
        let key: VersionKey = (subject.as_str().into(), number);
        // To the caller, a hidden version must look like a missing one.
        if !self.draft.state.has_readable_version(&key, self.rights) {
            self.rights.check(Operation::Write, subject)?;
        }
        self.draft.state.check_read(subject, Some(&key), self.rights)?;

        let present = self.draft.state.present_version(&key, id)?.copied();
        let (stored, mut warnings) = self.stored_form(source)?;
        let state = &self.draft.state;
        let stored = state.with_identity(stored, id, &source.guid)?;
        let version = StoredSchemaVersion { id, is_deleted };
        if present == Some(version) {
            return Ok(v1::ImportResult::default());
        }
        let is_copied = present.is_none() || !is_deleted;
        if is_copied {
            self.rights.check(Operation::Write, subject)?;
            // Like the mode IMPORT, this bypasses the subject's level of compatibility.
            self.rights.check(Operation::AlterConfigs, subject)?;
        }
        if is_deleted {
            self.rights.check(Operation::Delete, subject)?;
            self.check_unused(&key)?;
        }
        self.check_writable(subject)?;
        if present.is_some() && !is_deleted {
            warnings.push("it is deleted here but not in the source, so the import restores it".to_owned());
        }
        if state.contradicts(id, &stored) {
            warnings.push(format!(
                "the id {id} belonged to a deleted schema, whose records will be read with this one"
            ));
        }
        let Change { records, answer } = state.write(key, version, stored, warnings)?;
        let added_bytes = self.add(records)?;
        Ok(v1::ImportResult {
            problem: String::new(),
            warnings: answer.warnings,
            is_copied,
            is_deleted,
            added_bytes,
        })
    }

    /// The form in which a version's schema is stored, and the warnings about it.
    fn stored_form(&mut self, source: &v1::SchemaVersion) -> Result<(StoredSchema, Vec<String>), ApiError> {
        let state = &self.draft.state;
        // The latest version here need not be the one that the other registry has meant.
        if source.schema.iter().flat_map(|schema| &schema.references).any(|reference| reference.version < 1) {
            return Err(invalid("each reference of an imported schema needs the number of its version"));
        }
        let schema = state.prepare(source.schema.as_ref(), self.rights)?;
        let (_, bytes) = state.used_by(&schema)?;
        self.parsed_bytes += bytes;
        if self.parsed_bytes > MAX_PARSED_BYTES {
            return Err(invalid(
                "the schemas of this request are too large with their references; send fewer",
            ));
        }
        state.imported_form(&schema, source.id).or_else(|error| state.text_form(schema, error))
    }

    /// Refuses to delete a version that a schema still needs. Only schemas that were registered here count: a
    /// later request may delete the imported ones.
    fn check_unused(&self, key: &VersionKey) -> Result<(), ApiError> {
        let state = &self.draft.state;
        let is_deleted_too = |(subject, number): &VersionKey| {
            self.request
                .versions
                .iter()
                .any(|one| one.is_deleted && one.version == *number && *one.subject == **subject)
        };
        let own =
            state.referrers_of(key).filter(|id| state.schemas.get(id).is_some_and(|one| !one.is_imported));
        if own
            .flat_map(|id| state.versions_with(id))
            .any(|other| state.is_live(other) && !is_deleted_too(other))
        {
            return Err(forbidden(
                "the source has deleted it, but a version that was registered here references it".to_owned(),
            ));
        }
        Ok(())
    }

    fn copy_settings(&mut self, source: &v1::ImportedSettings) -> Result<v1::ImportResult, ApiError> {
        let subject = source.subject.as_str();
        let set = source.settings.unwrap_or_default();
        check_settings(subject, set)?;
        if set.mode() != SubjectMode::Unspecified {
            return Err(ApiError::invalid("mode", "an import does not set modes"));
        }
        let before = self.draft.state.own_settings(subject);
        let after = merged(set, before);
        if after == before && (subject.is_empty() || self.rights.may(Operation::DescribeConfigs, subject)) {
            return Ok(v1::ImportResult::default());
        }
        if subject.is_empty() && !self.may_configure_all() {
            let warning = format!("not copied, because you may not change them: {}", settings_text(&set));
            return Ok(v1::ImportResult { warnings: vec![warning], ..Default::default() });
        }
        self.rights.check(Operation::AlterConfigs, name_in_rules(subject))?;
        self.check_writable(subject)?;
        let records = vec![Key::Settings(subject.into()).set(&after)];
        self.draft.state.check_room(&records)?;
        let mut warnings = Vec::new();
        if merged(before, set) != after {
            warnings.push(format!("the import replaces what is set here by: {}", settings_text(&set)));
        }
        Ok(v1::ImportResult {
            is_copied: true,
            added_bytes: self.add(records)?,
            warnings,
            ..Default::default()
        })
    }

    /// A read-only registry takes imports from a caller who could change its mode, so that it can stay closed to
    /// producers during a move. A read-only subject takes none.
    fn check_writable(&self, subject: &str) -> Result<(), ApiError> {
        let own_mode = self.draft.state.own_settings(subject).mode();
        let is_read_only = matches!(own_mode, SubjectMode::Readonly | SubjectMode::ReadonlyOverride);
        if (subject.is_empty() || !is_read_only) && self.may_configure_all() {
            return Ok(());
        }
        self.draft.state.check_writable(subject)
    }

    fn may_configure_all(&self) -> bool {
        self.rights.may(Operation::AlterConfigs, Resource::ALL_SUBJECTS.name)
    }

    /// Adds records to the plan, and returns by how many bytes the registry grows.
    fn add(&mut self, records: Vec<SchemaRecord>) -> Result<u64, ApiError> {
        let before = self.draft.state.bytes;
        self.draft.add(records)?;
        Ok(self.draft.state.bytes.saturating_sub(before) as u64)
    }
}
