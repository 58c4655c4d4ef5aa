//! Versions that bring their own id: those of `ImportSchemas`, and registrations in the mode IMPORT.

use super::candidate::stored_as_text;
use super::check::warnings_of;
use super::register::is_same;
use super::{Change, Registry, Rights, VersionKey, forbidden};
use thalweg_proto::internal::v1::{StoredSchema, StoredSchemaVersion};
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{MAX_FREELY_IMPORTED_ID, Operation, Resource};

impl Registry {
    /// Serves a registration in the mode IMPORT.
    pub(super) fn register_with_id(
        &self,
        request: &v1::RegisterSchemaRequest,
        id: i32,
        schema: v1::Schema,
        rights: &dyn Rights,
    ) -> Result<Change<v1::RegisterSchemaResponse>, ApiError> {
        let subject = request.subject.as_str();
        rights.check(Operation::Write, subject)?;
        self.check_may_choose(id, rights)?;
        let (stored, warnings) = match self.imported_form(&schema, id) {
            // Only a schema that another registry has stored brings a GUID.
            Err(error) if !request.guid.is_empty() => self.text_form(schema, error)?,
            form => form?,
        };
        let stored = self.with_identity(stored, id, &request.guid)?;
        let imported = self.versions_of(subject, false).rfind(|(_, version)| version.id == id);
        let number = match request.version.or(imported.map(|(key, _)| key.1)) {
            Some(number) => number,
            None => self.next_number(subject)?,
        };
        let key = (subject.into(), number);
        let version = StoredSchemaVersion { id, is_deleted: false };
        if self.present_version(&key, id)? == Some(&version) {
            return self.unchanged(&key, &version);
        }
        self.write(key, version, stored, warnings)
    }

    /// Checks the permission for an id that is so high that few remain for other subjects.
    pub(super) fn check_may_choose(&self, id: i32, rights: &dyn Rights) -> Result<(), ApiError> {
        if id <= self.highest_id.max(MAX_FREELY_IMPORTED_ID) {
            return Ok(());
        }
        rights.check(Operation::Write, Resource::ALL_SUBJECTS.name).map_err(|error| {
            let message = format!("the id {id} leaves few ids to other subjects, and {}", error.message);
            ApiError { message, ..error }
        })
    }

    /// The stored form that keeps the text of another registry, and the warnings about a new schema.
    pub(super) fn imported_form(
        &self,
        schema: &v1::Schema,
        id: i32,
    ) -> Result<(StoredSchema, Vec<String>), ApiError> {
        // A restore can leave a schema without its references.
        self.used_by(schema)?;
        if let Some(known) = self.schemas.get(&id).filter(|known| known.schema.as_ref() == Some(schema)) {
            return Ok((StoredSchema::clone(known), Vec::new()));
        }
        let candidate = self.parse_candidate(schema.clone())?;
        let is_descriptor = candidate.parsed.forms.is_generated;
        let mut stored =
            candidate.to_stored(if is_descriptor { candidate.parsed.text() } else { &candidate.schema.text });
        stored.is_imported = true;
        let sent = candidate.parsed.as_sent().map(|text| v1::Schema { text, ..candidate.schema.clone() });
        if let Some(sent) = sent.and_then(|sent| self.parse_candidate(sent).ok()) {
            stored.normal_fingerprint = sent.normal_fingerprint;
        }
        Ok((stored, warnings_of(&candidate.parsed)))
    }

    /// The same for a schema that cannot be parsed because of `error`. Its references must exist.
    pub(super) fn text_form(
        &self,
        schema: v1::Schema,
        error: ApiError,
    ) -> Result<(StoredSchema, Vec<String>), ApiError> {
        self.used_by(&schema)?;
        if schema.text.trim().is_empty() {
            return Err(error);
        }
        let warning = format!(
            "the schema is kept only as text, so brokers cannot decode, encode or fully validate its records: {}",
            error.message
        );
        Ok((stored_as_text(schema), vec![warning]))
    }

    /// Gives a schema the GUID, unless that is empty. Fails if the id has another schema or another GUID here.
    pub(super) fn with_identity(
        &self,
        mut stored: StoredSchema,
        id: i32,
        guid: &str,
    ) -> Result<StoredSchema, ApiError> {
        if !guid.is_empty() {
            let has_groups = guid.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
            if !has_groups || !guid.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit()) {
                return Err(ApiError::invalid("guid", "a GUID has the text form of a UUID"));
            }
            stored.guid = guid.to_ascii_lowercase();
        }
        match self.schemas.get(&id) {
            Some(other) if !is_same(other, &stored) => {
                Err(forbidden(format!("the id {id} belongs to another schema")))
            }
            Some(other) if !guid.is_empty() && other.guid != stored.guid => {
                Err(forbidden(format!("the schema with id {id} has the GUID {}", other.guid)))
            }
            _ => Ok(stored),
        }
    }

    /// The version with this key, if it exists. Fails if it has another id.
    pub(super) fn present_version(
        &self,
        key: &VersionKey,
        id: i32,
    ) -> Result<Option<&StoredSchemaVersion>, ApiError> {
        match self.versions.get(key) {
            Some(other) if other.id != id => Err(forbidden(format!(
                "version {} of subject {:?} has the id {} here",
                key.1, key.0, other.id
            ))),
            present => Ok(present),
        }
    }
}
