//! Checks what a new version changes for the writers that use the latest version of its subject.

use super::candidate::Candidate;
use super::{LATEST, Registry, Rights};
use crate::compare::Budget;
use crate::parsed::Parsed;
use thalweg_proto::ApiError;

/// Whether a subject has the schemas of a topic's keys.
pub(crate) fn has_keys(subject: &str) -> bool {
    subject.ends_with("-key")
}

/// Whether keys need an explicit choice of this version, because each version puts a key into another partition. The
/// registry guards the subjects `TOPIC-key` when a version is added, but it cannot know that another subject has keys.
pub(crate) fn can_move_keys(subject: &str, version: i32) -> bool {
    version > 1 && !has_keys(subject)
}

impl Registry {
    /// The id that a subject's keys have had last, if all its versions are soft-deleted and this is the same schema.
    pub(super) fn id_of_deleted_keys(&self, subject: &str, candidate: &Candidate) -> Option<i32> {
        let (_, last) =
            self.version(subject, LATEST, true).filter(|(_, last)| last.is_deleted && has_keys(subject))?;
        let (_, found) = self.find(subject, candidate, true, |_| true)?;
        (found.id == last.id).then_some(last.id)
    }

    /// How a new version would move keys, or change the type of messages. `None` if it does neither.
    pub(super) fn change_for_writers(
        &self,
        subject: &str,
        new: &Parsed,
        rights: &dyn Rights,
    ) -> Result<Option<String>, ApiError> {
        let latest = self.latest_schema(subject);
        // The keys of a soft-deleted version are still in the topic.
        if has_keys(subject) && self.version(subject, LATEST, true).is_some() {
            let remedy = match latest {
                Some(_) => "keep the schema of the keys, or use a new topic",
                None => {
                    "register the soft-deleted schema again, or delete it permanently if no record has such a key"
                }
            };
            return Ok(Some(format!(
                "a key contains the id of its schema, so with a new version each key moves to another partition, \
                 and no longer replaces its earlier records; {remedy}"
            )));
        }
        let Some(latest) = latest else { return Ok(None) };
        // The subject of an imported file has no records.
        if subject.ends_with(".proto") || new.default_message(subject).is_none() {
            return Ok(None);
        }
        let old = self.parse(latest, &mut Budget::default()).ok();
        let change = old.and_then(|old| change_of_message(subject, &old, new));
        if change.is_some() {
            // The message can be that of a referenced schema.
            self.check_references(latest, rights)?;
        }
        Ok(change)
    }
}

fn change_of_message(subject: &str, old: &Parsed, new: &Parsed) -> Option<String> {
    let before = old.default_message(subject)?;
    let now = new.default_message(subject)?;
    if before != now {
        return Some(format!(
            "writers that name no message would get {now} instead of {before}; keep {before} as the first message"
        ));
    }
    if !subject.ends_with("-value") {
        return None;
    }
    let accepted = new.topic_messages();
    let lost = old.topic_messages().into_iter().find(|message| !accepted.contains(message))?;
    Some(format!(
        "{lost} would no longer count as the topic's message, and full validation would refuse it; keep it before \
         other new messages, and put messages that contain it into another file"
    ))
}
