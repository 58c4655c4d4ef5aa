//! Checks a schema against its subject: the problems that refuse it as a new version, and the warnings.

use super::candidate::Candidate;
use super::meaning::MAX_CHECKED_VERSIONS;
use super::writers::has_keys;
use super::{Change, LATEST, Registry, Rights, check_subject, check_version, unknown_version};
use crate::compare::{Budget, MAX_PROBLEMS};
use crate::parsed::Parsed;
use std::collections::HashMap;
use thalweg_proto::v1::Compatibility;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Verdict};

/// The most imports of one check.
const MAX_IMPORTS: usize = 100;

impl Registry {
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
        let mut response = self.review(subject, &candidate, versions, rights)?;
        if let Some((_, found)) = self.find(subject, &candidate, false, |_| true) {
            response.warnings.extend(self.inexact_match_warning(&candidate, found.id));
        }
        Ok(response)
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
        let mut copy = self.clone();
        let mut numbers = HashMap::new();
        let mut warnings = Vec::new();
        let with_numbers = |schema: &Option<v1::Schema>, numbers: &HashMap<&str, i32>| {
            let mut schema = schema.clone()?;
            for reference in schema.references.iter_mut().filter(|one| one.version == LATEST) {
                reference.version = numbers.get(reference.subject.as_str()).copied().unwrap_or(LATEST);
            }
            Some(schema)
        };
        for v1::SchemaImport { subject, schema } in &request.imports {
            let name = subject.as_str();
            let schema = with_numbers(schema, &numbers);
            let import = v1::RegisterSchemaRequest { subject: subject.clone(), schema, ..Default::default() };
            let Change { records, answer } = match copy.register(&import, &AsReader(rights)) {
                Err(error) if error.code == ErrorCode::IncompatibleSchema => {
                    return Ok(v1::CheckSchemaResponse { problems: vec![error.message], warnings });
                }
                Err(error) => {
                    return Err(ApiError { message: format!("import {name:?}: {}", error.message), ..error });
                }
                Ok(change) => change,
            };
            records.iter().try_for_each(|record| copy.apply(record))?;
            warnings.extend(answer.warnings.iter().map(|warning| format!("import {name:?}: {warning}")));
            warnings.truncate(MAX_PROBLEMS);
            numbers.insert(name, answer.version.unwrap_or_default().version);
        }
        let subject = request.subject.clone();
        let schema = with_numbers(&request.schema, &numbers);
        let alone = v1::CheckSchemaRequest { subject, schema, version: request.version, imports: Vec::new() };
        let mut response = copy.check(&alone, rights)?;
        response.warnings.extend(warnings);
        response.warnings.truncate(MAX_PROBLEMS);
        Ok(response)
    }

    /// The numbers and ids of the versions with which a new one is compared, the latest first.
    pub(super) fn compared_versions(&self, subject: &str, level: Compatibility) -> Vec<(i32, i32)> {
        use Compatibility::{BackwardTransitive, ForwardTransitive, FullTransitive};
        let most = if matches!(level, BackwardTransitive | ForwardTransitive | FullTransitive) {
            usize::MAX
        } else {
            1
        };
        self.versions_of(subject, false).rev().take(most).map(|(key, version)| (key.1, version.id)).collect()
    }

    /// The problems with the first of these versions that has some, and the warnings.
    ///
    /// Errors: `INVALID_SCHEMA` if the schema breaks a rule for new schemas.
    pub(super) fn review(
        &self,
        subject: &str,
        candidate: &Candidate,
        versions: Vec<(i32, i32)>,
        rights: &dyn Rights,
    ) -> Result<v1::CheckSchemaResponse, ApiError> {
        self.check_rules(subject, candidate, rights)?;
        let level = self.effective_settings(subject).compatibility();
        let mut budget = Budget::default();
        let mut problems = Vec::new();
        let mut warnings = warnings_of(&candidate.parsed);
        for &(number, id) in versions.iter().filter(|_| level != Compatibility::None) {
            let Some(old) = &self.stored(id)?.schema else { continue };
            problems = self.compare_with(&candidate.parsed, old, number, level, &mut budget)?;
            if !problems.is_empty() {
                // The messages name the fields of referenced schemas.
                self.check_references(old, rights)?;
                break;
            }
        }
        if problems.is_empty() {
            let found = self.check_effects(subject, candidate, &versions, level, rights);
            if level == Compatibility::None {
                let found = found.unwrap_or_default();
                warnings.extend(found.problems);
                warnings.extend(found.warnings);
            } else {
                let found = found?;
                problems = found.problems;
                warnings.extend(found.warnings);
            }
            warnings.truncate(MAX_PROBLEMS);
        }
        Ok(v1::CheckSchemaResponse { problems, warnings })
    }

    /// Finds the harm that a schema does although it can be read: misread values, and changes for writers.
    fn check_effects(
        &self,
        subject: &str,
        candidate: &Candidate,
        compared: &[(i32, i32)],
        level: Compatibility,
        rights: &dyn Rights,
    ) -> Result<v1::CheckSchemaResponse, ApiError> {
        let new = &candidate.parsed;
        let live = self.versions_of(subject, false).rev().map(|(key, version)| (key.1, version.id));
        let live = Vec::from_iter(live.take(MAX_CHECKED_VERSIONS));
        // A check against an earlier version is about that version alone.
        let follows_latest = compared.first() == live.first();
        let mut found = v1::CheckSchemaResponse::default();
        if new.can_misread() {
            found = self.check_meaning(new, if follows_latest { &live } else { compared }, level, rights)?;
            if follows_latest && found.problems.is_empty() {
                found.warnings.extend(self.misreadings_of_deleted(subject, new, rights));
            }
        }
        let is_new = || {
            self.find(subject, candidate, false, |_| has_keys(subject)).is_none()
                && self.id_of_deleted_keys(subject, candidate).is_none()
        };
        if follows_latest
            && let Some(change) = self.change_for_writers(subject, new, rights)?
            && is_new()
        {
            found.problems.insert(0, change);
            found.problems.truncate(MAX_PROBLEMS);
        }
        Ok(found)
    }

    /// Refuses a schema that breaks a rule for new schemas. It passes if the caller can read it already. An Avro
    /// schema also passes if the latest version breaks the same rule: it cannot change its names and stay
    /// compatible, and its records can be validated in spite of them.
    fn check_rules(&self, subject: &str, candidate: &Candidate, rights: &dyn Rights) -> Result<(), ApiError> {
        let Some(broken) = &candidate.parsed.forms.broken_rule else { return Ok(()) };
        let known = Vec::from_iter(self.ids_of_fingerprint(&candidate.fingerprint));
        if self.choose_schema(&known, rights).is_some_and(|(_, owner)| rights.may(Operation::Read, owner)) {
            return Ok(());
        }
        let is_avro = candidate.schema.format() == v1::SchemaFormat::Avro;
        let latest =
            self.latest_schema(subject).and_then(|latest| self.parse(latest, &mut Budget::default()).ok());
        match latest.and_then(|latest| latest.forms.broken_rule) {
            Some(earlier) if is_avro && earlier.message == broken.message => Ok(()),
            _ => Err(broken.clone()),
        }
    }

    /// The problems between a new schema and the version `number`, in the directions of the level.
    fn compare_with(
        &self,
        new: &Parsed,
        old: &v1::Schema,
        number: i32,
        level: Compatibility,
        budget: &mut Budget,
    ) -> Result<Vec<String>, ApiError> {
        use Compatibility::{Backward, BackwardTransitive, Forward, ForwardTransitive};
        let version = format!("version {number}");
        let old = match self.parse(old, budget) {
            Ok(old) => old,
            Err(error) if budget.is_spent() => return Err(error),
            Err(error) => {
                return Ok(vec![format!(
                    "{version} cannot be parsed, so it cannot be compared: {}",
                    error.message
                )]);
            }
        };
        let new = (new, "the new schema");
        let old = (&old, version.as_str());
        let directions = match level {
            Backward | BackwardTransitive => vec![(new, old)],
            Forward | ForwardTransitive => vec![(old, new)],
            _ => vec![(new, old), (old, new)],
        };
        let mut problems = Vec::new();
        for ((reader, reader_name), (writer, writer_name)) in directions {
            for problem in reader.compare(writer, budget)?.0 {
                problems.push(format!("{reader_name} cannot read data of {writer_name}: {problem}"));
            }
        }
        problems.truncate(MAX_PROBLEMS);
        Ok(problems)
    }
}

/// The warnings about a schema that is accepted.
pub(super) fn warnings_of(parsed: &Parsed) -> Vec<String> {
    let broken = parsed.forms.broken_rule.iter();
    let legacy = broken.map(|rule| format!("accepted only as a legacy schema: {}", rule.message));
    legacy.chain(parsed.forms.warnings.iter().cloned()).take(MAX_PROBLEMS).collect()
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
