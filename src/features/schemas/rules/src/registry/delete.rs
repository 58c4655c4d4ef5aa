//! Soft and permanent deletions.

use super::records::Key;
use super::{
    Change, Registry, Rights, VersionKey, check_subject, forbidden, unknown_subject, unknown_version,
};
use std::collections::BTreeSet;
use thalweg_proto::internal::v1::StoredSchemaVersion;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation;

impl Registry {
    /// Serves `DeleteSchemaVersions`. The caller has checked the right.
    pub fn delete(
        &self,
        request: &v1::DeleteSchemaVersionsRequest,
        rights: &dyn Rights,
    ) -> Result<Change<v1::DeleteSchemaVersionsResponse>, ApiError> {
        check_subject(&request.subject)?;
        // With -1 for the latest version, a repeated request would delete another one.
        if request.version.is_some_and(|number| number < 1) {
            return Err(ApiError::invalid("version", "a version is a number from 1 on"));
        }
        self.check_writable(&request.subject)?;
        self.delete_in_any_mode(request, rights)
    }

    /// Like [`Self::delete`] for a valid request, also in a subject that is read-only.
    pub(super) fn delete_in_any_mode(
        &self,
        request: &v1::DeleteSchemaVersionsRequest,
        rights: &dyn Rights,
    ) -> Result<Change<v1::DeleteSchemaVersionsResponse>, ApiError> {
        let versions = self.to_delete(request)?;
        let keys = BTreeSet::from_iter(versions.iter().map(|(key, _)| *key));
        for key in &keys {
            // A soft-deleted schema can still be read by its id, so it needs its references until it is removed.
            let holds =
                |other: &VersionKey| !keys.contains(other) && (request.permanent || self.is_live(other));
            if let Some((subject, number)) =
                self.referrers_of(key).flat_map(|id| self.versions_with(id)).find(|other| holds(other))
            {
                let other = if rights.may(Operation::Describe, subject) {
                    format!("version {number} of subject {subject:?}")
                } else {
                    "another subject".to_owned()
                };
                let how = if request.permanent { " permanently" } else { "" };
                let message = format!(
                    "{other} has a reference to version {} of subject {:?}; delete it{how} first",
                    key.1, key.0
                );
                return Err(ApiError::new(ErrorCode::SchemaInUse, message));
            }
        }
        let mut records = if request.permanent { self.remember_removal(&versions) } else { Vec::new() };
        // A version can have a reference to an earlier one.
        records.extend(versions.iter().rev().map(|(key, version)| match request.permanent {
            true => Key::Version((*key).clone()).delete(),
            false => Key::Version((*key).clone()).set(&StoredSchemaVersion { is_deleted: true, ..**version }),
        }));
        let ids =
            BTreeSet::from_iter(versions.iter().filter(|_| request.permanent).map(|(_, version)| version.id));
        let unused = ids.into_iter().filter(|id| self.versions_with(*id).all(|key| keys.contains(key)));
        records.extend(unused.map(|id| Key::Schema(id).delete()));
        if request.permanent
            && request.version.is_none()
            && self.settings.contains_key(request.subject.as_str())
        {
            records.push(Key::Settings(request.subject.as_str().into()).delete());
        }
        Ok(Change {
            records,
            answer: v1::DeleteSchemaVersionsResponse { versions: keys.iter().map(|key| key.1).collect() },
        })
    }

    /// The versions that a request names, in order.
    fn to_delete(
        &self,
        request: &v1::DeleteSchemaVersionsRequest,
    ) -> Result<Vec<(&VersionKey, &StoredSchemaVersion)>, ApiError> {
        let subject = request.subject.as_str();
        self.versions_of(subject, true).next().ok_or_else(|| unknown_subject(subject))?;
        let (mut versions, what, code) = match request.version {
            None => (
                Vec::from_iter(self.versions_of(subject, true)),
                format!("subject {subject:?}"),
                ErrorCode::UnknownSubject,
            ),
            Some(number) => {
                let found =
                    self.version(subject, number, true).ok_or_else(|| unknown_version(subject, number))?;
                (
                    vec![found],
                    format!("version {} of subject {subject:?}", found.0.1),
                    ErrorCode::UnknownSchema,
                )
            }
        };
        match (request.permanent, versions.iter().any(|(_, version)| !version.is_deleted)) {
            (true, true) => {
                Err(forbidden(format!("{what} must be soft-deleted before it is deleted permanently"))
                    .with_field("permanent"))
            }
            (false, false) => {
                Err(ApiError::new(code, format!("{what} is soft-deleted; it can be deleted permanently"))
                    .with_field("permanent"))
            }
            _ => {
                versions.retain(|(_, version)| request.permanent || !version.is_deleted);
                Ok(versions)
            }
        }
    }
}
