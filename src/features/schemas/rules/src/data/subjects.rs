//! Finds the subjects that belong to a topic.

use super::codecs::Codecs;
use super::turn::Turn;
use crate::{AllRights, Registry};
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::SUBJECT_SUFFIXES;

/// `TOPIC-key`, `TOPIC-value`, and each subject `TOPIC-NAME` whose latest schema has the record name `NAME`. This
/// parses schemas, so it can take seconds.
pub fn subjects_of_topic(registry: &Registry, topic: &str) -> Result<Vec<String>, ApiError> {
    let mut subjects = Vec::from(SUBJECT_SUFFIXES.map(|suffix| format!("{topic}{suffix}")));
    let codecs = Codecs::default();
    let mut request = v1::ListSchemaVersionsRequest {
        subject_prefix: format!("{topic}-"),
        latest_only: true,
        include_deleted: true,
        ..Default::default()
    };
    loop {
        let page = registry.list(&request, &AllRights)?;
        for v1::SchemaVersion { subject, version, id, .. } in page.versions {
            if !SUBJECT_SUFFIXES.iter().any(|suffix| subject.ends_with(suffix))
                && let Some(name) = subject.strip_prefix(&request.subject_prefix)
                && let Ok(codec) = codecs.prepare(registry, id, &mut Turn::default())
                && codec.has_record_name(name)
            {
                subjects.push(subject.clone());
            }
            request.after_subject = subject;
            request.after_version = version;
        }
        if !page.has_more {
            return Ok(subjects);
        }
    }
}
