//! [`Candidate`]: the schema of a request, with its references and its identity.

use super::rounding::rounded_json;
use super::{LATEST, Registry, Rights, VersionKey};
use crate::compare::Budget;
use crate::parsed::{Parsed, Referenced};
use crate::revision::Revision;
use crate::{MAX_SCHEMA_BYTES, avro, invalid, json_text};
use bytes::Bytes;
use data_encoding::HEXLOWER;
use md5::{Digest, Md5};
use prost::Message;
use std::collections::HashSet;
use thalweg_proto::internal::v1::{StoredSchema, StoredSchemaVersion};
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;

/// The most references of one schema.
const MAX_REFERENCES: usize = 100;
/// The most levels of references.
const MAX_REFERENCE_DEPTH: usize = 32;
/// The most schemas that one uses, also through others.
const MAX_USED: usize = 500;
/// The most bytes of a schema and all that it uses.
const MAX_BYTES_WITH_REFERENCES: usize = 8 << 20;

/// Checks the size of a request's schema.
///
/// Errors: `MESSAGE_TOO_LARGE`.
pub fn check_size(schema: Option<&v1::Schema>) -> Result<(), ApiError> {
    match schema.map_or(0, Message::encoded_len) {
        0..=MAX_SCHEMA_BYTES => Ok(()),
        bytes => {
            let message = format!("the schema has {bytes} bytes, and at most {MAX_SCHEMA_BYTES} are allowed");
            Err(ApiError::new(ErrorCode::MessageTooLarge, message).with_field("schema"))
        }
    }
}

pub(super) struct Candidate {
    /// The schema as it was sent, with a known format, numbers in its references, and normal metadata and rules.
    pub(super) schema: v1::Schema,
    pub(super) parsed: Parsed,
    pub(super) fingerprint: Bytes,
    pub(super) normal_fingerprint: Bytes,
    /// The schema as releases up to 0.10 have stored it, if they have rounded a number or shortened a name.
    earlier: Option<Box<Candidate>>,
}

impl Candidate {
    fn new(schema: v1::Schema, parsed: Parsed) -> Candidate {
        let normal_fingerprint = match &parsed.forms.inlined {
            Some(inlined) => fingerprint(&schema, inlined, Vec::new()),
            None => fingerprint(&schema, &parsed.forms.normal, in_order(&schema.references)),
        };
        let fingerprint = fingerprint(&schema, &parsed.forms.exact, schema.references.clone());
        Candidate { schema, parsed, fingerprint, normal_fingerprint, earlier: None }
    }

    /// Changes the text and the order of the references to the normal form.
    pub(super) fn normalize(&mut self) {
        self.schema.references = in_order(&self.schema.references);
        self.parsed.forms.stored.clone_from(&self.parsed.forms.normal);
        self.fingerprint =
            fingerprint(&self.schema, &self.parsed.forms.normal, self.schema.references.clone());
        if let Some(earlier) = &mut self.earlier {
            earlier.normalize();
        }
    }

    /// Whether a stored schema is this one, with one of its [`identities`](Self::identities). If this one has no metadata
    /// or no rules, these do not count.
    fn is(&self, stored: &StoredSchema, identity: &Candidate, by_normal_form: bool) -> bool {
        let is_text = stored.fingerprint == identity.fingerprint
            || (by_normal_form && stored.normal_fingerprint == identity.normal_fingerprint);
        let fits = |own: &String, other: &String| {
            own.is_empty()
                || own == other
                || (may_be_inexact(stored) && rounded_json(own).as_ref() == Some(other))
        };
        is_text
            && self.may_match(stored, identity)
            && stored.schema.as_ref().is_some_and(|other| {
                fits(&self.schema.metadata, &other.metadata) && fits(&self.schema.rule_set, &other.rule_set)
            })
    }

    /// The forms under whose hashes it can be stored, the exact one first.
    pub(super) fn identities(&self) -> impl Iterator<Item = &Candidate> {
        std::iter::once(self).chain(self.earlier.as_deref())
    }

    /// Whether this one of its [`identities`](Self::identities) counts for a stored schema.
    pub(super) fn may_match(&self, stored: &StoredSchema, identity: &Candidate) -> bool {
        std::ptr::eq(self, identity) || may_be_inexact(stored)
    }

    /// The form to store with this text.
    pub(super) fn to_stored(&self, text: &str) -> StoredSchema {
        let schema = v1::Schema { text: text.to_owned(), ..self.schema.clone() };
        StoredSchema {
            guid: guid_of(&schema),
            schema: Some(schema),
            fingerprint: self.fingerprint.clone(),
            normal_fingerprint: self.normal_fingerprint.clone(),
            is_imported: false,
            revision: Revision::Current as u32,
        }
    }
}

/// The stored form of an imported schema that cannot be parsed. Its text is its identity.
pub(super) fn stored_as_text(schema: v1::Schema) -> StoredSchema {
    let fingerprint = fingerprint(&schema, &schema.text, schema.references.clone());
    StoredSchema {
        guid: guid_of(&schema),
        schema: Some(schema),
        normal_fingerprint: fingerprint.clone(),
        fingerprint,
        is_imported: true,
        revision: Revision::Current as u32,
    }
}

/// Whether a schema may differ from the one that its client has sent. Other registries round Avro's numbers too.
fn may_be_inexact(stored: &StoredSchema) -> bool {
    let is_avro = stored.schema.as_ref().is_some_and(|schema| schema.format() == v1::SchemaFormat::Avro);
    Revision::of(stored) == Revision::First || (stored.is_imported && is_avro)
}

fn guid_of(schema: &v1::Schema) -> String {
    let mut hash = Md5::new_with_prefix(&schema.text);
    for v1::SchemaReference { name, subject, version } in &schema.references {
        hash.update([name.as_bytes(), subject.as_bytes(), &version.to_be_bytes()].concat());
    }
    let hash = hash.chain_update(&schema.metadata).chain_update(&schema.rule_set).finalize();
    let digits = HEXLOWER.encode(&hash);
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &digits[part]).join("-")
}

fn in_order(references: &[v1::SchemaReference]) -> Vec<v1::SchemaReference> {
    let mut references = references.to_vec();
    references.sort_by(|one, other| {
        (&one.name, &one.subject, one.version).cmp(&(&other.name, &other.subject, other.version))
    });
    references.dedup();
    references
}

fn fingerprint(schema: &v1::Schema, text: &str, references: Vec<v1::SchemaReference>) -> Bytes {
    let content =
        v1::Schema { format: schema.format, text: text.to_owned(), references, ..Default::default() };
    Bytes::copy_from_slice(ring::digest::digest(&ring::digest::SHA256, &content.encode_to_vec()).as_ref())
}

/// A JSON object with its keys in order, or the empty text.
fn normal_object(text: &str, name: &str) -> Result<String, ApiError> {
    match serde_json::from_str(text) {
        _ if text.is_empty() => Ok(String::new()),
        Ok(object @ serde_json::Value::Object(_)) => Ok(json_text::sorted(object).to_string()),
        _ => Err(invalid(format!("{name} must be a JSON object"))),
    }
}

impl Registry {
    /// Checks the schema of a request. The caller must be able to read its references.
    pub(super) fn candidate(
        &self,
        schema: Option<&v1::Schema>,
        rights: &dyn Rights,
    ) -> Result<Candidate, ApiError> {
        self.parse_candidate(self.prepare(schema, rights)?)
    }

    /// Checks everything but the text of a request's schema, and returns it in the form of [`Candidate::schema`].
    pub(super) fn prepare(
        &self,
        schema: Option<&v1::Schema>,
        rights: &dyn Rights,
    ) -> Result<v1::Schema, ApiError> {
        check_size(schema)?;
        let mut schema = schema.cloned().unwrap_or_default();
        match v1::SchemaFormat::try_from(schema.format) {
            Ok(v1::SchemaFormat::Unspecified) => schema.set_format(v1::SchemaFormat::Avro),
            Ok(_) => {}
            Err(_) => return Err(invalid("the format must be Avro, Protobuf or JSON Schema")),
        }
        if schema.references.len() > MAX_REFERENCES {
            return Err(invalid(format!("a schema has at most {MAX_REFERENCES} references")));
        }
        for reference in &mut schema.references {
            super::check_subject(&reference.subject)
                .map_err(|error| invalid(format!("reference {:?}: {}", reference.name, error.message)))?;
            let found = self
                .version(&reference.subject, reference.version, reference.version != LATEST)
                .map(|(key, _)| key);
            self.check_read(&reference.subject, found, rights)?;
            if found.is_none() && reference.version == LATEST {
                return Err(invalid(format!(
                    "reference {:?}: there is no subject {:?}; register it first",
                    reference.name, reference.subject
                )));
            }
            reference.version = found.map_or(reference.version, |key| key.1);
        }
        self.check_references(&schema, rights)?;
        (schema.metadata, schema.rule_set) = (
            normal_object(&schema.metadata, "the metadata")?,
            normal_object(&schema.rule_set, "the rule set")?,
        );
        Ok(schema)
    }

    /// Parses a schema from [`prepare`](Self::prepare), and computes its identity.
    pub(super) fn parse_candidate(&self, schema: v1::Schema) -> Result<Candidate, ApiError> {
        let parsed = self.parse(&schema, &mut Budget::default())?;
        let exact = Candidate::new(schema, parsed);
        let earlier = match exact.schema.format() {
            v1::SchemaFormat::Protobuf => None,
            v1::SchemaFormat::Json => self.earlier_json(&exact),
            _ => self.earlier_avro(&exact),
        };
        let earlier = earlier.map(|parsed| Box::new(Candidate::new(exact.schema.clone(), parsed)));
        Ok(Candidate { earlier, ..exact })
    }

    /// Parses [`Candidate::earlier`] for JSON Schema. Only its normal form was rounded.
    fn earlier_json(&self, exact: &Candidate) -> Option<Parsed> {
        let text = rounded_json(&exact.schema.text)?;
        let (used, _) = self.used_by(&exact.schema).ok()?;
        let mut parsed = Parsed::new(v1::SchemaFormat::Json, &text, &used).ok()?;
        parsed.forms.exact.clone_from(&exact.parsed.forms.exact);
        Some(parsed)
    }

    /// Parses [`Candidate::earlier`] for Avro. Its normal form has the texts of the references in it.
    fn earlier_avro(&self, exact: &Candidate) -> Option<Parsed> {
        let (mut used, _) = self.used_by(&exact.schema).ok()?;
        let others = Vec::from_iter(used.iter().map(|other| rounded_json(other.text)));
        let text = rounded_json(&exact.schema.text);
        let forms = &exact.parsed.forms;
        let may_be_shortened =
            forms.inlined.iter().chain([&forms.exact]).any(|form| avro::may_have_ambiguous_name(form));
        if text.is_none() && others.iter().all(Option::is_none) && !may_be_shortened {
            return None;
        }
        for (other, rounded) in used.iter_mut().zip(&others) {
            other.text = rounded.as_deref().unwrap_or(other.text);
        }
        Parsed::of_earlier_avro(text.as_ref().unwrap_or(&exact.schema.text), &used).ok()
    }

    /// A warning if the schema with this id was found for a candidate, although its meaning differs.
    pub(super) fn inexact_match_warning(&self, candidate: &Candidate, id: i32) -> Option<String> {
        let found = self.schemas.get(&id).filter(|stored| may_be_inexact(stored))?.schema.as_ref()?;
        let sent = &candidate.schema;
        let differs = |own: &str, other: &str| !own.is_empty() && own != other;
        let is_inexact = differs(&sent.metadata, &found.metadata)
            || differs(&sent.rule_set, &found.rule_set)
            || self.has_other_normal_form(candidate, found);
        is_inexact.then(|| {
            format!(
                "the registered schema with id {id} differs in the last digits of a number, or in the namespace \
                 of a type, which an earlier release or another registry has dropped; to register the exact \
                 schema, also change a description"
            )
        })
    }

    /// Parses a found schema again, because its stored hashes can be those of rounded numbers.
    fn has_other_normal_form(&self, candidate: &Candidate, found: &v1::Schema) -> bool {
        let is_identical =
            found.text == candidate.parsed.text() && found.references == candidate.schema.references;
        if is_identical || found.format() == v1::SchemaFormat::Protobuf {
            return false;
        }
        self.parse(found, &mut Budget::default()).is_ok_and(|parsed| {
            Candidate::new(found.clone(), parsed).normal_fingerprint != candidate.normal_fingerprint
        })
    }

    /// Parses a schema with all that it uses.
    pub(super) fn parse(&self, schema: &v1::Schema, budget: &mut Budget) -> Result<Parsed, ApiError> {
        let (used, bytes) = self.used_by(schema)?;
        budget.spend(bytes / 2)?;
        Parsed::new(schema.format(), &schema.text, &used)
    }

    /// The schemas that one uses, also through others, and the bytes of all texts.
    pub(crate) fn used_by<'a>(
        &'a self,
        schema: &'a v1::Schema,
    ) -> Result<(Vec<Referenced<'a>>, usize), ApiError> {
        let (mut used, mut seen, mut bytes) = (Vec::new(), HashSet::new(), schema.text.len());
        let mut level = Vec::from_iter(&schema.references);
        for _ in 0..MAX_REFERENCE_DEPTH {
            for reference @ v1::SchemaReference { name, subject, version } in std::mem::take(&mut level) {
                let found = self.versions.get(&(subject.as_str().into(), *version));
                let Some(other) = found.and_then(|version| self.schemas.get(&version.id)?.schema.as_ref())
                else {
                    return Err(invalid(format!(
                        "reference {name:?}: subject {subject:?} has no version {version}"
                    )));
                };
                if other.format != schema.format {
                    return Err(invalid(format!(
                        "reference {name:?}: subject {subject:?} has another format"
                    )));
                }
                if seen.insert(reference) {
                    used.push(Referenced {
                        name,
                        text: &other.text,
                        version: (subject, *version),
                        references: &other.references,
                    });
                    level.extend(&other.references);
                    bytes += other.text.len();
                }
                if bytes > MAX_BYTES_WITH_REFERENCES || used.len() > MAX_USED {
                    let most = MAX_BYTES_WITH_REFERENCES >> 20;
                    return Err(invalid(format!(
                        "a schema can use at most {MAX_USED} others, and have {most} MiB with them"
                    )));
                }
            }
        }
        if !level.is_empty() {
            return Err(invalid(format!("references have at most {MAX_REFERENCE_DEPTH} levels")));
        }
        Ok((used, bytes))
    }

    /// The latest version of a subject with this schema. One with the same text comes before one with the same normal form.
    pub(super) fn find(
        &self,
        subject: &str,
        candidate: &Candidate,
        with_deleted: bool,
        by_normal_form: impl Fn(&StoredSchema) -> bool,
    ) -> Option<(&VersionKey, &StoredSchemaVersion)> {
        let search = |with_deleted, is_loose: bool| {
            candidate.identities().find_map(|identity| {
                self.versions_of(subject, with_deleted).rfind(|(_, version)| {
                    let stored = self.schemas.get(&version.id);
                    stored.is_some_and(|stored| {
                        candidate.is(stored, identity, is_loose && by_normal_form(stored))
                    })
                })
            })
        };
        let both = |with_deleted| search(with_deleted, false).or_else(|| search(with_deleted, true));
        both(false).or_else(|| with_deleted.then(|| both(true)).flatten())
    }
}
