//! Finds the subject whose right a read needs. A schema can be in several subjects, and its readers also need the
//! versions that it references. The caller's [`Rights`] then decide.

use super::{Registry, VersionKey};
use std::collections::{BTreeSet, HashSet};
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{DeniedReference, Operation, Verdict};

/// The rights of a caller.
pub trait Rights {
    /// Whether the caller may do this with a subject. Only for answers that leave something out.
    fn may(&self, operation: Operation, subject: &str) -> bool;

    /// Checks that the caller may do this with a subject, and notes that in the audit log.
    ///
    /// Errors: `PERMISSION_DENIED`.
    fn check(&self, operation: Operation, subject: &str) -> Result<(), ApiError>;

    /// What the rules say about reading a subject, also if they are not enforced.
    fn read_verdict(&self, subject: &str) -> Verdict;
}

/// The rights of a caller who may do everything.
#[derive(Debug, Clone, Copy)]
pub struct AllRights;

impl Rights for AllRights {
    fn may(&self, _: Operation, _: &str) -> bool {
        true
    }

    fn check(&self, _: Operation, _: &str) -> Result<(), ApiError> {
        Ok(())
    }

    fn read_verdict(&self, _: &str) -> Verdict {
        Verdict::Allowed
    }
}

impl Registry {
    /// The subjects that a rule denies the caller, each with the readable subjects whose schemas lead to it.
    pub fn denied_references(&self, rights: &dyn Rights) -> Vec<DeniedReference> {
        let referenced = BTreeSet::from_iter(self.referrers.iter().map(|((subject, _), _)| &**subject));
        let mut found = Vec::new();
        for denied in referenced.into_iter().filter(|subject| rights.read_verdict(subject) == Verdict::Denied)
        {
            let mut waiting = Vec::from_iter(self.versions_of(denied, true).map(|(key, _)| key));
            let mut seen = HashSet::new();
            let mut readable = BTreeSet::new();
            while let Some(key) = waiting.pop() {
                if rights.read_verdict(&key.0) == Verdict::Allowed {
                    readable.insert(&*key.0);
                }
                let referrers = self.referrers_of(key).filter(|id| seen.insert(*id));
                waiting.extend(referrers.flat_map(|id| self.versions_with(id)));
            }
            for referrer in readable {
                found.push(DeniedReference { referrer: referrer.to_owned(), denied: denied.to_owned() });
            }
        }
        found
    }

    /// A readable subject that has one of these versions, or a schema that references one. No reference leads to or
    /// through a subject that a rule denies.
    fn readable_subject<'a>(
        &'a self,
        keys: impl IntoIterator<Item = &'a VersionKey>,
        rights: &dyn Rights,
    ) -> Option<&'a str> {
        let (mut waiting, mut seen) = (Vec::new(), HashSet::new());
        let mut keys = keys.into_iter();
        while let Some(key) = keys.next().or_else(|| waiting.pop()) {
            match rights.read_verdict(&key.0) {
                Verdict::Allowed => return Some(&key.0),
                Verdict::NoRule => {
                    let referrers = self.referrers_of(key).filter(|id| seen.insert(*id));
                    waiting.extend(referrers.flat_map(|id| self.versions_with(id)));
                }
                Verdict::Denied => {}
            }
        }
        None
    }

    /// Of these schemas, the first readable one, or else the first that exists, with the subject that decides.
    pub(crate) fn choose_schema(&self, ids: &[i32], rights: &dyn Rights) -> Option<(i32, &str)> {
        let readable = |id: &i32| Some((*id, self.readable_subject(self.versions_with(*id), rights)?));
        let existing = |id: &i32| Some((*id, &*self.versions_with(*id).next()?.0));
        ids.iter().find_map(readable).or_else(|| ids.iter().find_map(existing))
    }

    /// The first of these schemas that the caller may read. The audit log has the decision.
    pub(crate) fn checked_schema(&self, ids: &[i32], rights: &dyn Rights) -> Option<i32> {
        let (id, subject) = self.choose_schema(ids, rights)?;
        rights.check(Operation::Read, subject).is_ok().then_some(id)
    }

    /// Whether the version exists, and a rule lets the caller read it.
    pub(super) fn has_readable_version(&self, key: &VersionKey, rights: &dyn Rights) -> bool {
        self.versions.contains_key(key) && self.readable_subject([key], rights).is_some()
    }

    /// Checks that the caller may read this version. If there is none, it needs the right for the subject.
    pub(super) fn check_read(
        &self,
        subject: &str,
        key: Option<&VersionKey>,
        rights: &dyn Rights,
    ) -> Result<(), ApiError> {
        rights.check(Operation::Read, self.readable_subject(key, rights).unwrap_or(subject))
    }

    /// Checks that the caller may read a version of the subject, or do this with it. Nothing is parsed for other callers.
    pub(super) fn check_may_search(
        &self,
        subject: &str,
        operation: Operation,
        rights: &dyn Rights,
    ) -> Result<(), ApiError> {
        let versions = self.versions_of(subject, true).map(|(key, _)| key);
        match rights.read_verdict(subject) {
            Verdict::Allowed => Ok(()),
            Verdict::NoRule if self.readable_subject(versions, rights).is_some() => Ok(()),
            Verdict::NoRule => rights.check(operation, subject),
            // A registration answers with what the subject has: its metadata, or why a schema is incompatible.
            Verdict::Denied => {
                rights.check(operation, subject).and_then(|()| rights.check(Operation::Read, subject))
            }
        }
    }

    /// Checks that no rule denies a subject that a schema references, directly or through others. Whoever decodes,
    /// encodes or compares with the schema sees their fields.
    pub(crate) fn check_references(&self, schema: &v1::Schema, rights: &dyn Rights) -> Result<(), ApiError> {
        let mut waiting = Vec::from_iter(&schema.references);
        let mut seen = HashSet::new();
        while let Some(v1::SchemaReference { subject, version, .. }) = waiting.pop() {
            if rights.read_verdict(subject) == Verdict::Denied {
                rights.check(Operation::Read, subject)?;
            }
            let found = self.version(subject, *version, true).filter(|(_, found)| seen.insert(found.id));
            if let Some(next) = found.and_then(|(_, found)| self.schema(found.id)) {
                waiting.extend(&next.references);
            }
        }
        Ok(())
    }

    /// Like [`check_references`](Self::check_references), for the schema with this id.
    pub(crate) fn check_references_of(&self, id: i32, rights: &dyn Rights) -> Result<(), ApiError> {
        self.schema(id).map_or(Ok(()), |schema| self.check_references(schema, rights))
    }
}
