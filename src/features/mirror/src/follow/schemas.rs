//! Reads the topic of the source's schema registry, and lets this cluster's registry follow it.

use super::{Link, state};
use crate::own_caller;
use crate::problem::{Findings, Problem};
use crate::source::{View, positions};
use std::time::Duration;
use thalweg_kafka::source::{self as wire, Bound, Code, SourceTopic};
use thalweg_metadata::mirror::Phase;
use thalweg_runtime::blocking;
use thalweg_schema_rules::{MirrorDifferences, RegistryFormat, SourceRegistry, TopicOwners};
use thalweg_types::batch::{BatchError, BatchIter};
use thalweg_types::config::catalogue::MAX_MESSAGE_BYTES;
use thalweg_types::internal_topics::SCHEMAS_TOPIC;
use thalweg_types::{Offset, TopicId};
use tokio::time::Instant;

/// The usual topic of Confluent's registry.
const CONFLUENT_TOPIC: &str = "_schemas";
/// The end of a note about a subject that keeps a later change of this cluster.
const OWN_CHANGE: &str = " has a change that the source lacks";
/// The size of one fetch.
const FETCH_BYTES: usize = 4 << 20;
/// How long the source may wait for its disk.
const FETCH_WAIT: Duration = Duration::from_secs(1);
/// An unchanged source is compared again after this time, because this cluster's registry can change too.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// The source's registry, up to some offset of its topic.
#[derive(Default, Clone)]
pub struct Reader {
    topic: TopicId,
    next: Offset,
    registry: SourceRegistry,
    /// The first record that cannot be read, and why.
    unreadable: Option<String>,
    /// The last copy: up to which offset, when, and with which owners.
    copied: Option<(Offset, Instant, TopicOwners)>,
    /// What it has left different.
    differences: MirrorDifferences,
}

impl Reader {
    /// Reads the new records, and copies what has changed. `all` has all topics of the source.
    pub async fn copy(&mut self, link: Link<'_>, all: &View) -> Result<Findings, Problem> {
        let names = link
            .spec
            .schemas_topic
            .as_deref()
            .map_or(vec![SCHEMAS_TOPIC, CONFLUENT_TOPIC], |name| vec![name]);
        let view = link.source.view_at(&all.address, Some(&names)).await?;
        let Some((name, topic)) = names.iter().find_map(|name| Some((*name, view.topic(name)?))) else {
            return missing(link, &view, &names);
        };
        if topic.partitions.len() > 1 {
            return Err(Problem::permanent(format!("{name} has several partitions, so it is no registry")));
        }
        if topic.id != self.topic {
            *self = Reader { topic: topic.id, ..Reader::default() };
        }
        self.read(link, &view, name, topic).await?;

        let is_thalweg = name == SCHEMAS_TOPIC;
        let has_times = is_thalweg && state::is_carried(link, &all.address).await?;
        let owners = TopicOwners { has_times, ..owners(link, all, is_thalweg) };
        let is_current = self.copied.as_ref().is_some_and(|(end, at, last_owners)| {
            *end == self.next && at.elapsed() < REPEAT_INTERVAL && *last_owners == owners
        });
        if !self.registry.is_empty() && !is_current {
            let registry = self.registry.for_copy(owners.clone());
            self.differences = link.mirrors.destination.copy_schemas(&own_caller(), registry).await?;
            self.copied = Some((self.next, Instant::now(), owners));
        }
        let differences = &self.differences;
        let notes = self.registry.left_out().chain(differences.notes.iter().map(String::as_str));
        let problems = differences.problems.iter().chain(&self.unreadable);
        let problems =
            problems.map(|text| Problem::permanent(wire::shown(text)).about("a schema is not copied"));
        let mut findings = Findings { problems: problems.collect(), notes: notes.map(wire::shown).collect() };
        let own_changes = differences.changed_here.iter().map(|name| wire::shown(name) + OWN_CHANGE);
        findings.notes.extend(own_changes);
        Ok(findings)
    }

    /// Reads up to the present end of the topic.
    async fn read(
        &mut self,
        link: Link<'_>,
        view: &View,
        name: &str,
        topic: &SourceTopic,
    ) -> Result<(), Problem> {
        let format = if name == SCHEMAS_TOPIC { RegistryFormat::Thalweg } else { RegistryFormat::Confluent };
        let bound = async |bound| {
            Ok::<_, Problem>(link.source.bounds(view, &[(name, topic)], bound).await.remove(0)?[0])
        };
        let end = bound(Bound::End).await?;
        if end < self.next {
            *self = Reader { topic: topic.id, ..Reader::default() };
        }
        if self.next < end {
            self.next = self.next.max(bound(Bound::Start).await?);
        }
        let Some(at) = positions(name, topic).next() else { return Ok(()) };
        let leader = view.leader(&at).ok_or_else(|| Problem::transient(format!("{name} has no leader")))?;
        while self.next < end {
            let mut response =
                link.source.call(leader, &wire::fetch(&[(at, self.next)], FETCH_BYTES, FETCH_WAIT)).await??;
            let batches =
                response.partitions.remove(&(at.topic_id, at.partition)).transpose()?.map(|one| one.batches);
            let mut next = self.clone();
            let applied =
                blocking::run(move || next.apply(format, &batches.unwrap_or_default()).map(|()| next)).await;
            let next = applied.map_err(|error| Problem::transient(error.to_string()))?;
            let next =
                next.map_err(|error| Problem::transient(format!("{name} has a damaged batch: {error}")))?;
            if next.next == self.next {
                return Err(Problem::transient(format!("the source sends no records of {name}")));
            }
            *self = next;
        }
        Ok(())
    }

    fn apply(&mut self, format: RegistryFormat, batches: &[u8]) -> Result<(), BatchError> {
        let mut scratch = Vec::new();
        for batch in BatchIter::new(batches) {
            let batch = match batch {
                Err(BatchError::Truncated { .. }) => break,
                batch => batch?,
            };
            batch.verify()?;
            if !batch.header.attributes.is_control() {
                for record in batch.records(&mut scratch, MAX_MESSAGE_BYTES as usize)? {
                    let record = record?;
                    if record.offset >= self.next
                        && let Err(why) =
                            self.registry.apply(format, record.key.unwrap_or_default(), record.value)
                    {
                        self.unreadable
                            .get_or_insert_with(|| format!("the record at offset {}: {why}", record.offset));
                    }
                }
            }
            self.next = self.next.max(batch.header.next_offset());
        }
        Ok(())
    }
}

/// Holds up a planned promotion if one of the mirror's notes says that a subject keeps a change of this cluster. A mirror
/// in the opposite direction may be about to copy it.
pub fn check_no_own_change(notes: &[String]) -> Result<(), Problem> {
    match notes.iter().find(|note| note.ends_with(OWN_CHANGE)) {
        Some(note) => Err(Problem::transient(format!(
            "{note}; make it at the source too, or undo it here. `thalweg schema import` from the source undoes a deletion"
        ))),
        None => Ok(()),
    }
}

/// Which cluster owns which topic. A Thalweg source may follow this cluster if that has a writable topic, also one that
/// the mirror's user cannot see at the source.
fn owners(link: Link<'_>, all: &View, is_thalweg: bool) -> TopicOwners {
    let image = link.image();
    let mut owners = TopicOwners::default();
    if let Some(mirror) = image.mirrors().get(link.name) {
        owners.here.extend(mirror.promoted.iter().map(|topic| topic.as_str().to_owned()));
    }
    for topic in image.topics().filter(|topic| !topic.internal) {
        let name = topic.name.as_str();
        if let Some(origin) = topic.unpromoted_mirror().filter(|origin| origin.mirror == link.name) {
            owners.source.insert(name.to_owned());
            // A copy that begins late in a promotion can end after clients have registered new versions.
            if link.spec.is_failback && origin.phase == Phase::Copying {
                owners.failed_back.insert(name.to_owned());
            }
        } else if is_thalweg && !topic.is_read_only() {
            owners.is_mutual = true;
            if all.topic(name).is_some() {
                owners.here.insert(name.to_owned());
            }
        }
    }
    owners
}

/// Tells a source without a registry from one that hides it.
fn missing(link: Link<'_>, view: &View, names: &[&str]) -> Result<Findings, Problem> {
    let errors = names.iter().filter_map(|name| view.metadata.topics.get(*name)?.as_ref().err().copied());
    let names = names.join(" or ");
    match errors.into_iter().find(|code| *code != Code::UNKNOWN_TOPIC) {
        None if link.spec.schemas_topic.is_none() => Ok(Findings::default()),
        None => Err(Problem::permanent(format!("the source has no topic {names}"))),
        // The source does not tell whether the topic exists.
        Some(code) if code.is_denial() && link.spec.schemas_topic.is_none() => {
            let note =
                format!("no schemas are copied, because the mirror's user may not read the topic {names}");
            Ok(Findings { problems: Vec::new(), notes: vec![note] })
        }
        Some(code) => Err(code.into()),
    }
}
