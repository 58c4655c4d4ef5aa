//! Checks keys and values against the subjects of their topic.

use super::codec::Codec;
use super::framing::{Framed, Part, SchemaName};
use super::reader::{MAX_REMEMBERED, Missed, NO_SCHEMA, RecordReader, unusable};
use super::{Fault, Formats, Steps};
use crate::registry::can_move_keys;
use crate::{Rights, shortened};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use thalweg_types::batch::Header;
use thalweg_types::config::{SchemaValidation, SubjectStrategy, TopicConfig};

/// What a topic requires of its keys, or of its values.
#[derive(Debug, Clone, Copy, Default)]
pub struct Rule {
    /// How much is checked.
    pub level: SchemaValidation,
    /// Which subject must have the schema.
    pub strategy: SubjectStrategy,
    /// Whether JSON Schema's `format` is checked.
    pub formats: Formats,
}

impl Rule {
    /// The rule that a topic's settings give.
    pub fn of(config: &TopicConfig, part: Part) -> Rule {
        let (level, strategy) = match part {
            Part::Key => (config.key_schema_validation, config.key_subject_strategy),
            Part::Value => (config.value_schema_validation, config.value_subject_strategy),
        };
        let formats = if config.schema_validation_formats { Formats::Checked } else { Formats::Ignored };
        Rule { level, strategy, formats }
    }
}

/// Why a key or a value is not accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// It is not valid, for this reason.
    Invalid(String),
    /// This reader cannot tell, for example because it is [quick](RecordReader::quick).
    NeedsTime,
}

/// A codec that one thread uses. Cloning the `Arc` for each record would make the cores contend for its counter.
type LocalCodec = Rc<Arc<Codec>>;

/// What a reader remembers between the records that it validates.
#[derive(Default)]
pub(super) struct Validation {
    /// For a quick reader: the steps that all its records share.
    quick_steps: Option<Steps>,
    /// For keys and for values: the last schema that `TOPIC-key` or `TOPIC-value` had, and its id.
    last_found: [Option<(SchemaName, i32)>; 2],
    codecs: BTreeMap<i32, LocalCodec>,
    /// The schema whose content the last result depends on.
    inspected: Option<i32>,
}

impl Validation {
    pub(super) fn quick() -> Validation {
        Validation { quick_steps: Some(Steps::default()), ..Validation::default() }
    }
}

impl RecordReader<'_> {
    /// Checks the key or the value of a record of a topic. Use a reader for only one topic.
    pub fn validate<'d>(
        &mut self,
        (topic, rule): (&str, Rule),
        (part, data): (Part, Option<&'d [u8]>),
        headers: impl Iterator<Item = Header<'d>>,
    ) -> Result<(), Refusal> {
        let Some(data) = data else { return Ok(()) };
        if rule.level == SchemaValidation::Off {
            return Ok(());
        }
        self.validation.inspected = None;
        let checked = match Framed::of(part, data, headers) {
            Some(framed) => self.check_framed(topic, rule, part, &framed),
            None => Err(Refusal::Invalid(format!(
                "{NO_SCHEMA}; use a serializer for schemas, or let the broker add the id: with records_to_encode over \
                 gRPC, or with the options to encode of HTTP and `thalweg produce`"
            ))),
        };
        // Running out of steps can also change which message a check takes the data for.
        if self.validation.quick_steps.as_ref().is_some_and(|steps| steps.is_exceeded) {
            return Err(Refusal::NeedsTime);
        }
        checked.map_err(|refusal| match refusal {
            Refusal::Invalid(why) => Refusal::Invalid(format!("the {part} {why}")),
            Refusal::NeedsTime => Refusal::NeedsTime,
        })
    }

    /// Whether the caller may see the reason of the last refusal, which can name types and fields of its schema.
    pub fn may_explain(&self, rights: &dyn Rights) -> bool {
        self.validation.inspected.is_none_or(|id| self.checked(&[id], rights).is_some())
    }

    fn check_framed(
        &mut self,
        topic: &str,
        rule: Rule,
        part: Part,
        data: &Framed<'_>,
    ) -> Result<(), Refusal> {
        let id = match rule.strategy {
            SubjectStrategy::Topic => self.find_by_topic(topic, part, data.schema)?,
            SubjectStrategy::Record => self.find_by_record(topic, part, String::new(), data)?,
            SubjectStrategy::TopicRecord => self.find_by_record(topic, part, format!("{topic}-"), data)?,
        };
        if rule.level != SchemaValidation::Full {
            return Ok(());
        }
        let codec = self.inspect(id)?;
        // Patterns make the steps of JSON Schema too slow.
        if self.validation.quick_steps.is_some() && matches!(**codec, Codec::Json(_)) {
            return Err(Refusal::NeedsTime);
        }
        self.with_steps(data, |steps| codec.check((topic, rule), (part, data), steps))
            .map_err(|fault| Refusal::Invalid(format!("does not fit the schema with id {id}: {fault}")))
    }

    fn find_by_topic(&mut self, topic: &str, part: Part, name: SchemaName) -> Result<i32, Refusal> {
        if let Some((last, id)) = self.validation.last_found[part as usize]
            && last == name
        {
            return Ok(id);
        }
        let id = self.find_in_subject(&format!("{topic}-{part}"), name)?;
        self.validation.last_found[part as usize] = Some((name, id));
        Ok(id)
    }

    /// Finds the schema in the subject that consists of `prefix` and the data's record name.
    fn find_by_record(
        &mut self,
        topic: &str,
        part: Part,
        prefix: String,
        data: &Framed<'_>,
    ) -> Result<i32, Refusal> {
        let name = data.schema;
        let may_belong =
            |id: &i32| self.registry.versions_with(*id).any(|(subject, _)| subject.starts_with(&prefix));
        // All schemas with one GUID have the same content.
        let Some(id) = self.ids_of(name).into_iter().find(may_belong) else {
            self.missed = Missed::Schema;
            return Err(Refusal::Invalid(format!(
                "names the schema with {name}, which is not in subject {prefix}RECORD"
            )));
        };
        let codec = self.inspect(id)?;
        let record = self.with_steps(data, |steps| codec.record_name(data, steps)).map_err(|fault| {
            Refusal::Invalid(format!(
                "needs a record name for its subject, but with the schema of id {id}, {fault}"
            ))
        })?;
        let subject = prefix + record;
        let id = self.find_in_subject(&subject, name)?;
        if part == Part::Key {
            self.check_keys_stay(topic, &subject, id)?;
        }
        Ok(id)
    }

    /// Refuses a version that would move keys. A record cannot tell that its writer has chosen the version, so the choice
    /// is to register the schema in `TOPIC-key` too, as for the libraries.
    fn check_keys_stay(&mut self, topic: &str, subject: &str, id: i32) -> Result<(), Refusal> {
        let Some(version) = self.registry.first_version_with(subject, id) else { return Ok(()) };
        if !can_move_keys(subject, version) || self.registry.has_version(&format!("{topic}-key"), id) {
            return Ok(());
        }
        // A newer state of the registry may have the choice.
        self.missed = Missed::Schema;
        Err(Refusal::Invalid(format!(
            "has version {version} of subject {subject:?}, and each version puts a key into another partition; write \
             with the version of the topic's keys, and if that is this one, register its schema in subject \
             \"{topic}-key\" too"
        )))
    }

    fn find_in_subject(&mut self, subject: &str, name: SchemaName) -> Result<i32, Refusal> {
        let found = self.ids_of(name).into_iter().find(|id| self.registry.has_version(subject, *id));
        found.ok_or_else(|| {
            self.missed = Missed::Schema;
            let subject = shortened(subject, 512);
            Refusal::Invalid(format!("names the schema with {name}, which is not in subject {subject:?}"))
        })
    }

    /// The codec of a schema. From here on, a refusal can tell about that schema.
    fn inspect(&mut self, id: i32) -> Result<LocalCodec, Refusal> {
        self.validation.inspected = Some(id);
        if let Some(codec) = self.validation.codecs.get(&id) {
            return Ok(Rc::clone(codec));
        }
        let prepared = if self.validation.quick_steps.is_some() {
            let stored = self.registry.stored(id).ok();
            stored.and_then(|stored| self.codecs.known(id, stored)).ok_or(Refusal::NeedsTime)?
        } else {
            self.codecs.prepare(self.registry, id, &mut self.turn)
        };
        let codec = Rc::new(prepared.map_err(|error| Refusal::Invalid(unusable(id, &error)))?);
        if self.validation.codecs.len() == MAX_REMEMBERED {
            self.validation.codecs.clear();
        }
        self.validation.codecs.insert(id, Rc::clone(&codec));
        Ok(codec)
    }

    fn with_steps<T>(
        &mut self,
        data: &Framed<'_>,
        work: impl FnOnce(&mut Steps) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        match &mut self.validation.quick_steps {
            Some(steps) => work(steps),
            None => self.turn.run(data.size, work),
        }
    }
}
