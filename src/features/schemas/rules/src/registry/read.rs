//! The requests that read schemas and versions.

use super::{
    LATEST, Registry, Rights, VersionKey, check_subject, check_version, unknown_subject, unknown_version,
};
use crate::compare::Budget;
use prost::Message;
use std::ops::Bound;
use std::sync::Arc;
use thalweg_proto::internal::v1::StoredSchemaVersion;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Verdict};

/// The most versions on a page, and the bytes after which it ends.
const PAGE: (usize, usize) = (10_000, 2 << 20);

impl Registry {
    pub(super) fn describe(
        &self,
        key: &VersionKey,
        version: &StoredSchemaVersion,
        with_schema: bool,
    ) -> Result<v1::SchemaVersion, ApiError> {
        let stored = self.stored(version.id)?;
        let format = |schema: &v1::Schema| v1::Schema { format: schema.format, ..Default::default() };
        Ok(v1::SchemaVersion {
            subject: key.0.to_string(),
            version: key.1,
            id: version.id,
            guid: stored.guid.clone(),
            schema: if with_schema { stored.schema.clone() } else { stored.schema.as_ref().map(format) },
            is_deleted: version.is_deleted,
        })
    }

    /// Replaces the text of a Protobuf schema with its descriptor, if that is wanted.
    fn convert(&self, schema: &mut Option<v1::Schema>, as_descriptor: bool) -> Result<(), ApiError> {
        if let Some(schema) =
            schema.as_mut().filter(|schema| as_descriptor && schema.format() == v1::SchemaFormat::Protobuf)
        {
            schema.text = self.parse(schema, &mut Budget::default())?.descriptor().unwrap_or_default();
        }
        Ok(())
    }

    /// The ids that a request can mean. Equal schemas can share a GUID.
    fn ids_of(&self, request: &v1::GetSchemaRequest) -> Vec<i32> {
        match request.guid.as_str() {
            "" => vec![request.id],
            guid => self.ids_of_guid(&guid.to_ascii_lowercase()).collect(),
        }
    }

    /// Whether [`get`](Self::get) finds the schema in this state. The audit log gets no line.
    pub fn has_readable(&self, request: &v1::GetSchemaRequest, rights: &dyn Rights) -> bool {
        let chosen = self.choose_schema(&self.ids_of(request), rights);
        chosen.is_some_and(|(_, subject)| rights.may(Operation::Read, subject))
    }

    /// Serves `GetSchema`. A schema that the caller may not read is not found.
    pub fn get(
        &self,
        request: &v1::GetSchemaRequest,
        rights: &dyn Rights,
    ) -> Result<v1::GetSchemaResponse, ApiError> {
        let found = self.checked_schema(&self.ids_of(request), rights);
        let name = match request.guid.to_ascii_lowercase().as_str() {
            "" => format!("id {}", request.id),
            guid => format!("GUID {:?}", crate::shortened(guid, 40)),
        };
        let message = format!("there is no schema with {name}, or the caller may read none of its subjects");
        let id = found.ok_or_else(|| ApiError::new(ErrorCode::UnknownSchema, message).with_field("id"))?;
        let stored = self.stored(id)?;
        let mut answer =
            v1::GetSchemaResponse { id, guid: stored.guid.clone(), schema: stored.schema.clone() };
        self.convert(&mut answer.schema, request.as_descriptor)?;
        Ok(answer)
    }

    /// Serves `GetSchemaVersion`.
    pub fn get_version(
        &self,
        request: &v1::GetSchemaVersionRequest,
        rights: &dyn Rights,
    ) -> Result<v1::GetSchemaVersionResponse, ApiError> {
        let (subject, number) = (request.subject.as_str(), request.version.unwrap_or(LATEST));
        check_subject(subject)?;
        check_version(request.version)?;
        let found = self.version(subject, number, request.include_deleted);
        self.check_read(subject, found.map(|(key, _)| key), rights)?;
        let (key, version) =
            found.ok_or_else(|| match self.version(subject, LATEST, request.include_deleted) {
                Some(_) => unknown_version(subject, number),
                None => unknown_subject(subject),
            })?;
        let mut version = self.describe(key, version, true)?;
        self.convert(&mut version.schema, request.as_descriptor)?;
        let referrers = self.referrers_of(key).take_while(|_| request.with_referenced_by);
        let is_visible = |key: &VersionKey| self.is_live(key) && rights.may(Operation::Describe, &key.0);
        let live = referrers.filter(|id| self.versions_with(*id).any(is_visible));
        Ok(v1::GetSchemaVersionResponse { version: Some(version), referenced_by: live.collect() })
    }

    /// Serves `FindSchema`.
    pub fn find_version(
        &self,
        request: &v1::FindSchemaRequest,
        rights: &dyn Rights,
    ) -> Result<v1::FindSchemaResponse, ApiError> {
        let subject = request.subject.as_str();
        check_subject(subject)?;
        self.check_may_search(subject, Operation::Read, rights)?;
        if self.version(subject, LATEST, request.include_deleted).is_none() {
            self.check_read(subject, None, rights)?;
            return Err(unknown_subject(subject));
        }
        let mut warning = None;
        let found = self.prepare(request.schema.as_ref(), rights).and_then(|schema| {
            match self.parse_candidate(schema.clone()) {
                Ok(candidate) => {
                    let found = self.find(subject, &candidate, request.include_deleted, |_| true);
                    warning =
                        found.and_then(|(_, version)| self.inexact_match_warning(&candidate, version.id));
                    Ok(found)
                }
                Err(error) => {
                    self.find_text(subject, &schema, request.include_deleted).map(Some).ok_or(error)
                }
            }
        });
        let found_key = if let Ok(Some((key, _))) = found { Some(key) } else { None };
        self.check_read(subject, found_key, rights)?;
        let found = found?;
        let message = format!("subject {subject:?} has no version with this schema");
        let (key, version) =
            found.ok_or_else(|| ApiError::new(ErrorCode::UnknownSchema, message).with_field("schema"))?;
        let mut version = self.describe(key, version, true)?;
        self.convert(&mut version.schema, request.as_descriptor)?;
        Ok(v1::FindSchemaResponse { version: Some(version), warnings: Vec::from_iter(warning) })
    }

    /// The latest version with exactly this text and these references. A schema that cannot be parsed has no
    /// other identity.
    pub(super) fn find_text(
        &self,
        subject: &str,
        wanted: &v1::Schema,
        with_deleted: bool,
    ) -> Option<(&VersionKey, &StoredSchemaVersion)> {
        let fits = |wanted: &str, stored: &str| wanted.is_empty() || wanted == stored;
        let is_wanted = |stored: &v1::Schema| {
            (stored.format, &stored.text, &stored.references)
                == (wanted.format, &wanted.text, &wanted.references)
                && fits(&wanted.metadata, &stored.metadata)
                && fits(&wanted.rule_set, &stored.rule_set)
        };
        self.versions_of(subject, with_deleted)
            .rfind(|(_, version)| self.schema(version.id).is_some_and(is_wanted))
    }

    /// Serves `ListSchemaVersions`.
    pub fn list(
        &self,
        request: &v1::ListSchemaVersionsRequest,
        rights: &dyn Rights,
    ) -> Result<v1::ListSchemaVersionsResponse, ApiError> {
        let (subject, prefix) = (request.subject.as_str(), request.subject_prefix.as_str());
        let needed = if request.with_schemas { Operation::Read } else { Operation::Describe };
        if !subject.is_empty() {
            check_subject(subject)?;
            rights.check(needed, subject)?;
        }
        let (first, number) = (subject.max(prefix), 0).max((&request.after_subject, request.after_version));
        let after: VersionKey = (Arc::from(first), number);
        let keys: Box<dyn Iterator<Item = &VersionKey>> = match request.id {
            Some(id) => Box::new(self.versions_with(id).filter(|key| **key > after)),
            None => Box::new(
                self.versions.range((Bound::Excluded(after.clone()), Bound::Unbounded)).map(|(key, _)| key),
            ),
        };
        let (mut page, mut bytes) = (v1::ListSchemaVersionsResponse::default(), 0);
        // The subject of the last key, whether it may be listed, and its latest version.
        let mut last = ("", false, None);
        for key in
            keys.take_while(|key| key.0.starts_with(prefix) && (subject.is_empty() || *key.0 == *subject))
        {
            if last.0 != &*key.0 {
                let latest = request.latest_only.then(|| self.version(&key.0, LATEST, true)).flatten();
                last = (&key.0, rights.may(needed, &key.0), latest.map(|(key, _)| key));
            }
            let version =
                self.versions.get(key).filter(|version| request.include_deleted || !version.is_deleted);
            let Some(version) = version.filter(|_| last.1 && last.2.is_none_or(|latest| latest == key))
            else {
                continue;
            };
            if page.versions.len() == PAGE.0 || bytes >= PAGE.1 {
                page.has_more = true;
                break;
            }
            if request.with_schemas && rights.read_verdict(&key.0) == Verdict::Allowed {
                // The audit log names each subject that is read.
                rights.check(Operation::Read, &key.0)?;
            }
            let version = self.describe(key, version, request.with_schemas)?;
            bytes += version.encoded_len();
            page.versions.push(version);
        }
        Ok(page)
    }
}
