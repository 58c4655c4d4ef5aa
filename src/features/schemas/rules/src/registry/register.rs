//! Registrations: finds the version that has a schema, or adds one.

use super::candidate::{Candidate, check_size};
use super::ids::{IdBlocks, NoIdBlocks};
use super::records::Key;
use super::writers::has_keys;
use super::{Change, Registry, Rights, VersionKey, check_subject, forbidden};
use crate::invalid;
use thalweg_proto::internal::v1::{StoredSchema, StoredSchemaVersion};
use thalweg_proto::v1::{Compatibility, SubjectMode};
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation;
use thalweg_types::planted::{Bug, planted};

/// The most versions of one subject.
pub const MAX_VERSIONS: usize = 10_000;

impl Registry {
    /// Serves `RegisterSchema`. For an import, the caller has checked the right on the cluster.
    pub fn register(
        &self,
        request: &v1::RegisterSchemaRequest,
        rights: &dyn Rights,
    ) -> Result<Change<v1::RegisterSchemaResponse>, ApiError> {
        self.register_in(None, request, rights)
    }

    /// Like [`Self::register`], in a cluster whose mirror copies, or has copied, the schemas of another one. An error
    /// in `blocks` refuses only a schema that needs a new id.
    pub fn register_beside_source(
        &self,
        blocks: Result<IdBlocks, NoIdBlocks>,
        request: &v1::RegisterSchemaRequest,
        rights: &dyn Rights,
    ) -> Result<Change<v1::RegisterSchemaResponse>, ApiError> {
        self.register_in(Some(blocks), request, rights)
    }

    /// Like [`Self::register`] for the subject of a topic that another cluster owns. It adds no version, because that
    /// cluster can give the same number to another one.
    pub fn register_without_change(
        &self,
        request: &v1::RegisterSchemaRequest,
        rights: &dyn Rights,
    ) -> Result<Change<v1::RegisterSchemaResponse>, ApiError> {
        let change = self.register(request, rights)?;
        if change.records.is_empty() {
            return Ok(change);
        }
        Err(forbidden(format!(
            "subject {:?} belongs to a mirror topic or a fenced topic; register the schema in the cluster that takes \
             its writes, or first create the topic that the subject is for",
            request.subject
        )))
    }

    fn register_in(
        &self,
        blocks: Option<Result<IdBlocks, NoIdBlocks>>,
        request: &v1::RegisterSchemaRequest,
        rights: &dyn Rights,
    ) -> Result<Change<v1::RegisterSchemaResponse>, ApiError> {
        let subject = request.subject.as_str();
        check_subject(subject)?;
        check_numbers(request.id.into_iter().chain(request.version))?;
        self.check_may_search(subject, Operation::Write, rights)?;
        let settings = self.effective_settings(subject);
        let is_meant = |(key, version): &(&VersionKey, &StoredSchemaVersion)| {
            request.id.is_none_or(|id| id == version.id)
                && request.version.is_none_or(|number| number == key.1)
        };
        let completed = self.with_latest_text(request, rights)?;
        let schema = self.prepare(completed.as_ref().or(request.schema.as_ref()), rights)?;
        if let (Some(id), SubjectMode::Import) = (request.id, settings.mode()) {
            return self.register_with_id(request, id, schema, rights);
        }
        let mut candidate = match self.parse_candidate(schema.clone()) {
            Ok(candidate) => candidate,
            Err(error) => {
                let (key, version) = self.find_text(subject, &schema, false).filter(is_meant).ok_or(error)?;
                self.check_read(subject, Some(key), rights)?;
                return self.unchanged(key, version);
            }
        };
        let normalizes = request.normalize || settings.normalize();
        if normalizes {
            candidate.normalize();
        }
        // Generated code has lost the order of its source, or has written out the references. Another registry may
        // have sorted what it was sent. Another order is no reason to move keys.
        let is_inlined = |stored: &StoredSchema| {
            candidate.schema.references.is_empty()
                && stored.schema.as_ref().is_some_and(|other| !other.references.is_empty())
        };
        let found = self.find(subject, &candidate, false, |stored| {
            normalizes
                || has_keys(subject)
                || candidate.parsed.forms.is_generated
                || is_inlined(stored)
                || stored.is_imported
        });
        if let Some((key, version)) = found.filter(is_meant) {
            self.check_read(subject, Some(key), rights)?;
            let mut change = self.unchanged(key, version)?;
            change.answer.warnings.extend(self.inexact_match_warning(&candidate, version.id));
            return Ok(change);
        }
        rights.check(Operation::Write, subject)?;
        self.check_writable(subject)?;
        if settings.mode() == SubjectMode::Import {
            return Err(forbidden(format!(
                "subject {subject:?} is in the mode IMPORT, so a new version needs an id"
            )));
        } else if request.id.is_some() || !request.guid.is_empty() {
            return Err(forbidden(format!(
                "subject {subject:?} is not in the mode IMPORT, so a new version cannot have an id"
            )));
        }
        self.add(request, candidate, settings.compatibility(), blocks, rights)
    }

    /// For a request with only metadata or rules: the subject's latest schema with these.
    fn with_latest_text(
        &self,
        request: &v1::RegisterSchemaRequest,
        rights: &dyn Rights,
    ) -> Result<Option<v1::Schema>, ApiError> {
        let Some(v1::Schema { text, metadata, rule_set, .. }) = &request.schema else { return Ok(None) };
        if !text.is_empty() || (metadata.is_empty() && rule_set.is_empty()) {
            return Ok(None);
        }
        rights.check(Operation::Read, &request.subject)?;
        let Some(latest) = self.latest_schema(&request.subject) else { return Ok(None) };
        let mut schema =
            v1::Schema { metadata: metadata.clone(), rule_set: rule_set.clone(), ..latest.clone() };
        inherit(&mut schema, latest);
        Ok(Some(schema))
    }

    /// The response to a registration of a version that exists.
    pub(super) fn unchanged(
        &self,
        key: &VersionKey,
        version: &StoredSchemaVersion,
    ) -> Result<Change<v1::RegisterSchemaResponse>, ApiError> {
        let version = Some(self.describe(key, version, true)?);
        Ok(Change {
            records: Vec::new(),
            answer: v1::RegisterSchemaResponse { version, ..Default::default() },
        })
    }

    /// Adds the next version, if it is compatible.
    fn add(
        &self,
        request: &v1::RegisterSchemaRequest,
        mut candidate: Candidate,
        level: Compatibility,
        blocks: Option<Result<IdBlocks, NoIdBlocks>>,
        rights: &dyn Rights,
    ) -> Result<Change<v1::RegisterSchemaResponse>, ApiError> {
        let (subject, number) = (request.subject.as_str(), self.next_number(&request.subject)?);
        if let Some(wanted) = request.version.filter(|wanted| *wanted != number) {
            return Err(invalid(format!(
                "the next version of subject {subject:?} is {number}, and not {wanted}"
            )));
        }
        for v1::SchemaReference { name, subject, version } in &candidate.schema.references {
            if !self.is_live(&(subject.as_str().into(), *version)) {
                return Err(invalid(format!(
                    "reference {name:?}: version {version} of subject {subject:?} is deleted"
                )));
            }
        }
        let v1::CheckSchemaResponse { problems, mut warnings } =
            self.review(subject, &candidate, self.compared_versions(subject, level), rights)?;
        if !problems.is_empty() {
            let level = level.as_str_name().trim_start_matches("COMPATIBILITY_");
            let message = format!(
                "the schema is incompatible with subject {subject:?}, whose level is {level}: {}",
                problems.join("; ")
            );
            return Err(ApiError::new(ErrorCode::IncompatibleSchema, message).with_field("schema"));
        }
        if let Some(latest) = self.latest_schema(subject) {
            inherit(&mut candidate.schema, latest);
        }
        let stored = candidate.to_stored(candidate.parsed.text());
        // A restore can leave a schema without its versions. Its references may mean other schemas by now.
        let has_same_references =
            |id: &i32| candidate.schema.references.is_empty() || self.versions_with(*id).next().is_some();
        let known = candidate.identities().find_map(|identity| {
            let hashed = StoredSchema { fingerprint: identity.fingerprint.clone(), ..stored.clone() };
            self.ids_of_fingerprint(&identity.fingerprint).filter(has_same_references).find(|id| {
                self.schemas
                    .get(id)
                    .is_some_and(|other| candidate.may_match(other, identity) && is_same(other, &hashed))
            })
        });
        let known = self.id_of_deleted_keys(subject, &candidate).or(known);
        warnings.extend(known.and_then(|id| self.inexact_match_warning(&candidate, id)));
        let id = match known {
            Some(id) => id,
            None => self.new_id(blocks)?,
        };
        let version = StoredSchemaVersion { id, is_deleted: false };
        self.write((subject.into(), number), version, stored, warnings)
    }

    fn new_id(&self, blocks: Option<Result<IdBlocks, NoIdBlocks>>) -> Result<i32, ApiError> {
        let blocks = blocks.transpose().map_err(|NoIdBlocks| {
            let why = "this cluster could give out the same schema ids as one of its sources; let only one mirror copy \
                       schemas";
            forbidden(why.to_owned())
        })?;
        let highest = match planted(Bug::SchemaIdReturns) {
            true => self.schemas.get_max().map_or(0, |(id, _)| *id),
            false => self.id_before_new(blocks),
        };
        highest.checked_add(1).ok_or_else(|| forbidden("all ids are used".to_owned()))
    }

    pub(super) fn next_number(&self, subject: &str) -> Result<i32, ApiError> {
        let last = self.versions_of(subject, true).next_back().map_or(0, |(key, _)| key.1);
        last.checked_add(1).ok_or_else(|| forbidden(format!("subject {subject:?} has used all numbers")))
    }

    /// The records of a version, and of its schema if that is new.
    pub(super) fn write(
        &self,
        key: VersionKey,
        version: StoredSchemaVersion,
        new: StoredSchema,
        warnings: Vec<String>,
    ) -> Result<Change<v1::RegisterSchemaResponse>, ApiError> {
        check_size(new.schema.as_ref())?;
        if !self.versions.contains_key(&key) && self.versions_of(&key.0, true).count() >= MAX_VERSIONS {
            return Err(forbidden(format!(
                "a subject has at most {MAX_VERSIONS} versions; delete some permanently"
            )));
        }
        let StoredSchemaVersion { id, is_deleted } = version;
        let mut records = Vec::new();
        if !self.schemas.contains_key(&id) {
            if let Some(other) = self
                .ids_of_guid(&new.guid)
                .find(|id| self.schemas.get(id).is_some_and(|other| !is_same(other, &new)))
            {
                return Err(forbidden(format!(
                    "the GUID {} belongs to the schema with id {other}",
                    new.guid
                )));
            }
            records.push(
                Key::HighestId.set(&StoredSchemaVersion { id: id.max(self.highest_id), is_deleted: false }),
            );
            records.push(Key::Schema(id).set(&new));
        }
        records.push(Key::Version(key.clone()).set(&version));
        self.check_room(&records)?;
        let StoredSchema { schema, guid, .. } =
            self.stored(id).map_or(new, |stored| StoredSchema::clone(stored));
        let version =
            v1::SchemaVersion { subject: key.0.to_string(), version: key.1, id, guid, schema, is_deleted };
        Ok(Change {
            records,
            answer: v1::RegisterSchemaResponse { version: Some(version), is_new: true, warnings },
        })
    }
}

/// Checks the id and the version's number that a request brings.
pub(super) fn check_numbers(numbers: impl IntoIterator<Item = i32>) -> Result<(), ApiError> {
    if numbers.into_iter().any(|number| number < 1) {
        return Err(ApiError::invalid("version", "an id and a version are numbers from 1 on"));
    }
    Ok(())
}

/// A schema without metadata or rules keeps those of the latest version.
fn inherit(schema: &mut v1::Schema, latest: &v1::Schema) {
    for (own, kept) in [(&mut schema.metadata, &latest.metadata), (&mut schema.rule_set, &latest.rule_set)] {
        if own.is_empty() {
            own.clone_from(kept);
        }
    }
}

/// Whether two schemas may share an id.
pub(super) fn is_same(one: &StoredSchema, other: &StoredSchema) -> bool {
    let [own, others] =
        [one, other].map(|stored| stored.schema.as_ref().map(|schema| (&schema.metadata, &schema.rule_set)));
    // An earlier release may have computed another hash for the same text.
    (one.fingerprint == other.fingerprint && own == others) || one.schema == other.schema
}
