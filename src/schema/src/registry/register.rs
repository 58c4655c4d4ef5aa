//! New versions: registrations, imports, and the check of compatibility.

use super::candidate::{Candidate, check_size};
use super::records::Key;
use super::{
    Change, LATEST, Registry, Rights, VersionKey, check_subject, check_version, forbidden, unknown_version,
};
use crate::compare::{Budget, MAX_PROBLEMS};
use crate::invalid;
use std::collections::HashMap;
use thalweg_core::ErrorCode;
use thalweg_core::access::{MAX_FREELY_IMPORTED_ID, Operation, Resource, Verdict};
use thalweg_core::planted::{Bug, planted};
use thalweg_proto::internal::v1::{StoredSchema, StoredSchemaVersion};
use thalweg_proto::v1::{Compatibility, SubjectMode};
use thalweg_proto::{ApiError, v1};

/// The most versions of one subject.
const MAX_VERSIONS: usize = 10_000;
/// The most imports of one check.
const MAX_IMPORTS: usize = 100;

impl Registry {
    /// Serves `RegisterSchema`. For an import, the caller has checked the right on the cluster.
    pub fn register(
        &self,
        request: &v1::RegisterSchemaRequest,
        rights: &dyn Rights,
    ) -> Result<Change<v1::RegisterSchemaResponse>, ApiError> {
        let subject = request.subject.as_str();
        check_subject(subject)?;
        if request.id.into_iter().chain(request.version).any(|number| number < 1) {
            return Err(ApiError::invalid("version", "an id and a version are numbers from 1 on"));
        }
        self.check_may_search(subject, Operation::Write, rights)?;
        let settings = self.effective_settings(subject);
        let mut candidate = self.candidate(request.schema.as_ref(), rights)?;
        if let Some(id) = request.id.filter(|_| settings.mode() == SubjectMode::Import) {
            return self.import(request, id, &candidate, rights);
        }
        let normalizes = request.normalize || settings.normalize();
        if normalizes {
            candidate.normalize();
        }
        // Generated code has lost the order of its source, or has written out the references. Another registry may
        // have sorted what it was sent.
        let is_inlined = |stored: &StoredSchema| {
            candidate.schema.references.is_empty()
                && stored.schema.as_ref().is_some_and(|other| !other.references.is_empty())
        };
        let found = self.find(subject, &candidate, false, |stored| {
            normalizes || candidate.parsed.forms.is_generated || is_inlined(stored) || stored.is_imported
        });
        let is_meant = |(key, version): &(&VersionKey, &StoredSchemaVersion)| {
            request.id.is_none_or(|id| id == version.id)
                && request.version.is_none_or(|number| number == key.1)
        };
        if let Some((key, version)) = found.filter(is_meant) {
            self.check_read(subject, Some(key), rights)?;
            let answer = v1::RegisterSchemaResponse {
                version: Some(self.describe(key, version, true)?),
                is_new: false,
            };
            return Ok(Change { records: Vec::new(), answer });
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
        self.add(request, candidate, settings.compatibility(), rights)
    }

    /// Adds the next version, if it is compatible.
    fn add(
        &self,
        request: &v1::RegisterSchemaRequest,
        mut candidate: Candidate,
        level: Compatibility,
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
        let problems = self.problems(&candidate, self.compared_versions(subject, level), level, rights)?;
        if !problems.is_empty() {
            let level = level.as_str_name().trim_start_matches("COMPATIBILITY_");
            let message = format!(
                "the schema is incompatible with subject {subject:?}, whose level is {level}: {}",
                problems.join("; ")
            );
            return Err(ApiError::new(ErrorCode::IncompatibleSchema, message).with_field("schema"));
        }
        if let Some(latest) = self
            .version(subject, LATEST, false)
            .and_then(|(_, latest)| self.schemas.get(&latest.id)?.schema.as_ref())
        {
            let own = &mut candidate.schema;
            for (own, kept) in [(&mut own.metadata, &latest.metadata), (&mut own.rule_set, &latest.rule_set)]
            {
                if own.is_empty() {
                    own.clone_from(kept);
                }
            }
        }
        let stored = candidate.to_stored(candidate.parsed.text());
        let same_text = self
            .by_fingerprint
            .range((stored.fingerprint.clone(), 0)..=(stored.fingerprint.clone(), i32::MAX));
        // A restore can leave a schema without its versions. Its references may mean other schemas by now.
        let has_same_references =
            |id: &i32| candidate.schema.references.is_empty() || self.versions_with(*id).next().is_some();
        let known = same_text
            .map(|(_, id)| *id)
            .filter(has_same_references)
            .find(|id| self.schemas.get(id).is_some_and(|other| is_same(other, &stored)));
        let highest = match planted(Bug::SchemaIdReturns) {
            true => self.schemas.get_max().map_or(0, |(id, _)| *id),
            false => self.highest_id,
        };
        let id = known.or(highest.checked_add(1)).ok_or_else(|| forbidden("all ids are used".to_owned()))?;
        self.write((subject.into(), number), id, stored)
    }

    /// Adds a version with the id, the text and the GUID that it has in another registry.
    fn import(
        &self,
        request: &v1::RegisterSchemaRequest,
        id: i32,
        candidate: &Candidate,
        rights: &dyn Rights,
    ) -> Result<Change<v1::RegisterSchemaResponse>, ApiError> {
        let subject = request.subject.as_str();
        rights.check(Operation::Write, subject)?;
        if id > self.highest_id.max(MAX_FREELY_IMPORTED_ID) {
            rights.check(Operation::Write, Resource::ALL_SUBJECTS.name).map_err(|error| {
                let message = format!("the id {id} leaves few ids to other subjects, and {}", error.message);
                ApiError { message, ..error }
            })?;
        }
        let is_descriptor = candidate.parsed.forms.is_generated;
        let mut stored =
            candidate.to_stored(if is_descriptor { candidate.parsed.text() } else { &candidate.schema.text });
        stored.is_imported = true;
        let sent = candidate.parsed.as_sent().map(|text| v1::Schema { text, ..candidate.schema.clone() });
        if let Some(sent) = sent.and_then(|sent| self.candidate(Some(&sent), rights).ok()) {
            stored.normal_fingerprint = sent.normal_fingerprint;
        }
        if !request.guid.is_empty() {
            let parts = Vec::from_iter(
                request
                    .guid
                    .split('-')
                    .map(|part| part.bytes().all(|digit| digit.is_ascii_hexdigit()).then_some(part.len())),
            );
            if parts != [8, 4, 4, 4, 12].map(Some) {
                return Err(ApiError::invalid("guid", "a GUID has the text form of a UUID"));
            }
            stored.guid = request.guid.to_ascii_lowercase();
        }
        if self.schemas.get(&id).is_some_and(|other| !is_same(other, &stored)) {
            return Err(forbidden(format!("the id {id} belongs to another schema")));
        }
        if let Some(other) =
            self.schemas.get(&id).filter(|other| !request.guid.is_empty() && other.guid != stored.guid)
        {
            return Err(forbidden(format!("the schema with id {id} has the GUID {}", other.guid)));
        }
        let imported =
            self.versions_of(subject, false).rfind(|(_, version)| version.id == id).map(|(key, _)| key.1);
        let key =
            (subject.into(), request.version.or(imported).map_or_else(|| self.next_number(subject), Ok)?);
        match self.versions.get(&key) {
            Some(version) if version.id != id => {
                Err(forbidden(format!("version {} of subject {subject:?} has the id {}", key.1, version.id)))
            }
            Some(version) if !version.is_deleted => {
                let answer = v1::RegisterSchemaResponse {
                    version: Some(self.describe(&key, version, true)?),
                    is_new: false,
                };
                Ok(Change { records: Vec::new(), answer })
            }
            _ => self.write(key, id, stored),
        }
    }

    fn next_number(&self, subject: &str) -> Result<i32, ApiError> {
        let last = self.versions_of(subject, true).next_back().map_or(0, |(key, _)| key.1);
        last.checked_add(1).ok_or_else(|| forbidden(format!("subject {subject:?} has used all numbers")))
    }

    /// The records of a version, and of its schema if that is new.
    fn write(
        &self,
        key: VersionKey,
        id: i32,
        new: StoredSchema,
    ) -> Result<Change<v1::RegisterSchemaResponse>, ApiError> {
        check_size(new.schema.as_ref())?;
        if self.versions_of(&key.0, true).count() >= MAX_VERSIONS {
            return Err(forbidden(format!(
                "a subject has at most {MAX_VERSIONS} versions; delete some permanently"
            )));
        }
        let (version, mut records) = (StoredSchemaVersion { id, is_deleted: false }, Vec::new());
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
            records.push(Key::HighestId.set(&StoredSchemaVersion { id: id.max(self.highest_id), ..version }));
            records.push(Key::Schema(id).set(&new));
        }
        records.push(Key::Version(key.clone()).set(&version));
        self.check_room(&records)?;
        let StoredSchema { schema, guid, .. } =
            self.stored(id).map_or(new, |stored| StoredSchema::clone(stored));
        let version = v1::SchemaVersion {
            subject: key.0.to_string(),
            version: key.1,
            id,
            guid,
            schema,
            is_deleted: false,
        };
        Ok(Change { records, answer: v1::RegisterSchemaResponse { version: Some(version), is_new: true } })
    }

    /// Serves `CheckSchema`.
    pub fn check(
        &self,
        request: &v1::CheckSchemaRequest,
        rights: &dyn Rights,
    ) -> Result<v1::CheckSchemaResponse, ApiError> {
        let subject = request.subject.as_str();
        check_subject(subject)?;
        check_version(request.version)?;
        self.check_read(subject, None, rights)?;
        if !request.imports.is_empty() {
            return self.check_with_imports(request, rights);
        }
        let level = self.effective_settings(subject).compatibility();
        let versions = match request.version.map(|number| (number, self.version(subject, number, false))) {
            None => self.compared_versions(subject, level),
            Some((number, None)) if number != LATEST => return Err(unknown_version(subject, number)),
            Some((_, found)) => Vec::from_iter(found.map(|(key, version)| (key.1, version.id))),
        };
        let candidate = self.candidate(request.schema.as_ref(), rights)?;
        Ok(v1::CheckSchemaResponse { problems: self.problems(&candidate, versions, level, rights)? })
    }

    /// Registers the imports of a check in a copy of this state, and checks the schema there.
    fn check_with_imports(
        &self,
        request: &v1::CheckSchemaRequest,
        rights: &dyn Rights,
    ) -> Result<v1::CheckSchemaResponse, ApiError> {
        if request.imports.len() > MAX_IMPORTS {
            return Err(ApiError::invalid("imports", format!("a check has at most {MAX_IMPORTS} imports")));
        }
        let (mut copy, mut numbers) = (self.clone(), HashMap::new());
        let with_numbers = |schema: &Option<v1::Schema>, numbers: &HashMap<&str, i32>| {
            let mut schema = schema.clone()?;
            for reference in schema.references.iter_mut().filter(|one| one.version == LATEST) {
                reference.version = numbers.get(reference.subject.as_str()).copied().unwrap_or(LATEST);
            }
            Some(schema)
        };
        for v1::SchemaImport { subject, schema } in &request.imports {
            let (name, schema) = (subject.as_str(), with_numbers(schema, &numbers));
            let import = v1::RegisterSchemaRequest { subject: subject.clone(), schema, ..Default::default() };
            let Change { records, answer } = match copy.register(&import, &AsReader(rights)) {
                Err(error) if error.code == ErrorCode::IncompatibleSchema => {
                    return Ok(v1::CheckSchemaResponse { problems: vec![error.message] });
                }
                Err(error) => {
                    return Err(ApiError { message: format!("import {name:?}: {}", error.message), ..error });
                }
                Ok(change) => change,
            };
            records.iter().try_for_each(|record| copy.apply(record))?;
            numbers.insert(name, answer.version.unwrap_or_default().version);
        }
        let (subject, schema) = (request.subject.clone(), with_numbers(&request.schema, &numbers));
        copy.check(
            &v1::CheckSchemaRequest { subject, schema, version: request.version, imports: Vec::new() },
            rights,
        )
    }

    /// The numbers and ids of the versions with which a new one is compared, the latest first.
    fn compared_versions(&self, subject: &str, level: Compatibility) -> Vec<(i32, i32)> {
        use Compatibility::{BackwardTransitive, ForwardTransitive, FullTransitive};
        let most = if matches!(level, BackwardTransitive | ForwardTransitive | FullTransitive) {
            usize::MAX
        } else {
            1
        };
        self.versions_of(subject, false).rev().take(most).map(|(key, version)| (key.1, version.id)).collect()
    }

    /// The problems with the first of these versions that has some.
    fn problems(
        &self,
        candidate: &Candidate,
        versions: Vec<(i32, i32)>,
        level: Compatibility,
        rights: &dyn Rights,
    ) -> Result<Vec<String>, ApiError> {
        use Compatibility::{Backward, BackwardTransitive, Forward, ForwardTransitive};
        let (mut budget, mut problems) = (Budget::default(), Vec::new());
        for (number, id) in versions.into_iter().filter(|_| level != Compatibility::None) {
            let Some(schema) = &self.stored(id)?.schema else { continue };
            let (old, new) = (&self.parse(schema, &mut budget)?, &candidate.parsed);
            if !matches!(level, Forward | ForwardTransitive) {
                let found = new.compare(old, &mut budget)?.0.into_iter();
                problems.extend(found.map(|problem| {
                    format!("the new schema cannot read data of version {number}: {problem}")
                }));
            }
            if !matches!(level, Backward | BackwardTransitive) {
                let found = old.compare(new, &mut budget)?.0.into_iter();
                problems.extend(found.map(|problem| {
                    format!("version {number} cannot read data of the new schema: {problem}")
                }));
            }
            if !problems.is_empty() {
                self.check_references(schema, rights)?;
                break;
            }
        }
        problems.truncate(MAX_PROBLEMS);
        Ok(problems)
    }
}

/// The rights for changes that are not written: to read a subject is enough.
struct AsReader<'a>(&'a dyn Rights);

impl Rights for AsReader<'_> {
    fn may(&self, operation: Operation, subject: &str) -> bool {
        self.0.may(operation, subject)
    }

    fn check(&self, _: Operation, subject: &str) -> Result<(), ApiError> {
        self.0.check(Operation::Read, subject)
    }

    fn read_verdict(&self, subject: &str) -> Verdict {
        self.0.read_verdict(subject)
    }
}

/// Whether two schemas may share an id.
pub(super) fn is_same(one: &StoredSchema, other: &StoredSchema) -> bool {
    let [own, others] =
        [one, other].map(|stored| stored.schema.as_ref().map(|schema| (&schema.metadata, &schema.rule_set)));
    one.fingerprint == other.fingerprint && own == others
}
