//! Describes a request and its effect for the audit log: without secrets, and with a limited length.

use std::any::Any;
use std::fmt::{self, Write};
use thalweg_proto::{access, v1};
use thalweg_types::access::AccessRule;

/// The longest description, in bytes. It has room for about 200 rules.
const MAX_BYTES: usize = 16 << 10;
/// The longest description of a request that was refused.
const MAX_SHORT_BYTES: usize = 1 << 10;
/// A list of more rules than this begins with their number, because it may be cut.
const MANY_RULES: usize = 20;
/// The end of a description that was too long.
const CUT: &str = " (cut)";

/// A request that can be described.
pub trait AnyRequest: Any + fmt::Debug {}
impl<T: Any + fmt::Debug> AnyRequest for T {}

/// Describes a request. Most are described by their debug output, which never contains a password.
pub fn describe(request: &dyn AnyRequest) -> String {
    LimitedText::build(MAX_BYTES, |text| write_request(text, request))
}

/// Describes what a change has affected, by its answer. Empty if the request tells that.
pub fn describe_effect(answer: &dyn Any) -> String {
    LimitedText::build(MAX_BYTES, |text| write_effect(text, answer))
}

/// Shortens the description of a request that was refused.
pub fn shorten(description: &str) -> String {
    LimitedText::build(MAX_SHORT_BYTES, |text| text.write_str(description))
}

fn write_request(text: &mut LimitedText, request: &dyn AnyRequest) -> fmt::Result {
    let any: &dyn Any = request;
    if let Some(v1::AddAccessRulesRequest { rules }) = any.downcast_ref() {
        write_rules(text, rules)
    } else if let Some(v1::RemoveAccessRulesRequest { rules }) = any.downcast_ref() {
        write_rules(text, rules)
    } else if let Some(v1::CreateUserRequest { principal, scram, .. }) = any.downcast_ref() {
        write!(text, "user {principal:?}{}", if *scram { " with SCRAM" } else { "" })
    } else if let Some(v1::SetPasswordRequest { principal, scram, .. }) = any.downcast_ref() {
        write!(text, "user {principal:?}{}", if *scram == Some(true) { " with SCRAM" } else { "" })
    } else if let Some(v1::RegisterSchemaRequest { subject, id, version, .. }) = any.downcast_ref() {
        write!(text, "subject {subject:?}, id {id:?}, version {version:?}")
    } else if let Some(import) = any.downcast_ref() {
        write_import(text, import)
    } else if let Some(v1::DeleteTokenRequest { id }) = any.downcast_ref() {
        // People sometimes pass the whole token in place of its id.
        match access::token_id(id) {
            Ok(_) => write!(text, "token {id}"),
            Err(_) => text.write_str("an invalid token id"),
        }
    } else {
        write!(text, "{request:?}")
    }
}

/// Describes an import without the texts of its schemas.
fn write_import(text: &mut LimitedText, request: &v1::ImportSchemasRequest) -> fmt::Result {
    write!(text, "highest id {}", request.highest_id)?;
    for v1::SchemaVersion { subject, version, id, is_deleted, .. } in &request.versions {
        let state = if *is_deleted { ", deleted" } else { "" };
        write!(text, "; subject {subject:?}, version {version}, id {id}{state}")?;
    }
    request.settings.iter().try_for_each(|settings| write!(text, "; {settings:?}"))
}

/// Only the answers that are named here are logged, because others have tokens or schemas.
fn write_effect(text: &mut LimitedText, answer: &dyn Any) -> fmt::Result {
    if let Some(v1::RegisterSchemaResponse { version: Some(added), is_new, .. }) = answer.downcast_ref() {
        let v1::SchemaVersion { subject, version, id, .. } = added;
        let state = if *is_new { "new" } else { "existing" };
        write!(text, "{state} version {version} of subject {subject:?}, id {id}")
    } else if let Some(v1::ImportSchemasResponse { versions, settings, .. }) = answer.downcast_ref() {
        // Problems and warnings can quote schemas.
        let results = || versions.iter().chain(settings);
        match results().filter(|one| !one.problem.is_empty()).count() {
            0 => write!(text, "changes: {}", results().filter(|one| one.is_copied || one.is_deleted).count()),
            problems => write!(text, "changes: 0, problems: {problems}"),
        }
    } else if let Some(topic) = answer.downcast_ref() {
        write_restored_topic(text, topic)
    } else if let Some(response) = answer.downcast_ref() {
        write_restore(text, response)
    } else if let Some(v1::CreateTopicsResponse { results, .. }) = answer.downcast_ref() {
        let created = results.iter().filter(|result| result.error.is_none());
        write!(text, "topics {:?}", Vec::from_iter(created.map(|result| &result.name)))
    } else if let Some(v1::RedriveDeadLettersResponse { records, refused, .. }) = answer.downcast_ref() {
        // The reasons of refusals can quote records.
        write!(text, "letters written: {records}, refused: {}", refused.len())
    } else if let Some(v1::RemoveAccessRulesResponse { removed }) = answer.downcast_ref() {
        write_rules(text, removed)
    } else {
        let logged_whole = [
            as_debug::<v1::DeleteTopicsResponse>,
            as_debug::<v1::PurgeDeletedTopicResponse>,
            as_debug::<v1::DeleteRecordsResponse>,
            as_debug::<v1::ElectLeadersResponse>,
            as_debug::<v1::ReassignPartitionsResponse>,
            as_debug::<v1::UpgradeFeaturesResponse>,
            as_debug::<v1::RestoreSetAsideResponse>,
            as_debug::<v1::DeleteSetAsideResponse>,
            as_debug::<v1::DeleteGroupsResponse>,
            as_debug::<v1::DeleteOffsetsResponse>,
            as_debug::<v1::ResetOffsetsResponse>,
            as_debug::<v1::ConfigureGroupResponse>,
            as_debug::<v1::RetryDeadRecordsResponse>,
            as_debug::<v1::DiscardDeadRecordsResponse>,
            as_debug::<v1::CancelDelayedRecordsResponse>,
            as_debug::<v1::DeleteSchemaVersionsResponse>,
            as_debug::<v1::ConfigureSubjectResponse>,
            as_debug::<v1::ResolveTransactionResponse>,
        ];
        let found = logged_whole.iter().find_map(|as_debug| as_debug(answer));
        found.map_or(Ok(()), |answer| write!(text, "{answer:?}"))
    }
}

fn write_restore(text: &mut LimitedText, response: &v1::RestoreStoredTopicsResponse) -> fmt::Result {
    match (&response.progress, &response.error) {
        (Some(_), _) => text.write_str("the job runs")?,
        (None, Some(error)) => write!(text, "the job has failed: {:?}", error.message)?,
        (None, None) => text.write_str("the job has ended")?,
    }
    for topic in &response.topics {
        match topic.state() {
            v1::RestoreState::Restored => {
                text.write_str("; ")?;
                write_restored_topic(text, topic)?;
            }
            state => write!(text, "; topic {:?} is {state:?}", topic.name)?,
        }
    }
    Ok(())
}

fn write_restored_topic(text: &mut LimitedText, topic: &v1::RestoreStoredTopicResponse) -> fmt::Result {
    let v1::RestoreStoredTopicResponse { name, groups, schema_count, .. } = topic;
    let restored = groups.iter().filter(|group| group.error.is_none());
    let groups = Vec::from_iter(restored.map(|group| &group.group_id));
    write!(text, "topic {name:?}, new schemas: {schema_count}, groups {groups:?}")
}

fn as_debug<T: Any + fmt::Debug>(answer: &dyn Any) -> Option<&dyn fmt::Debug> {
    Some(answer.downcast_ref::<T>()?)
}

fn write_rules(text: &mut LimitedText, rules: &[v1::AccessRule]) -> fmt::Result {
    if rules.len() > MANY_RULES {
        write!(text, "{} rules: ", rules.len())?;
    }
    for (index, rule) in rules.iter().enumerate() {
        text.write_str(if index == 0 { "" } else { ", " })?;
        match AccessRule::try_from(rule.clone()) {
            Ok(rule) => write!(text, "{rule}")?,
            Err(_) => write!(text, "{rule:?}")?,
        }
    }
    Ok(())
}

/// Text of a limited length. Further writes fail, which stops the formatting.
struct LimitedText {
    text: String,
    max_bytes: usize,
}

impl LimitedText {
    /// Returns what `write` writes, with a mark at the end if that was cut.
    fn build(max_bytes: usize, write: impl FnOnce(&mut LimitedText) -> fmt::Result) -> String {
        let mut limited = LimitedText { text: String::new(), max_bytes };
        if write(&mut limited).is_err() {
            limited.text.push_str(CUT);
        }
        limited.text
    }
}

impl Write for LimitedText {
    fn write_str(&mut self, more: &str) -> fmt::Result {
        let mut fits = more.len().min(self.max_bytes - self.text.len());
        while !more.is_char_boundary(fits) {
            fits -= 1;
        }
        self.text.push_str(&more[..fits]);
        if fits == more.len() { Ok(()) } else { Err(fmt::Error) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_left_out() {
        let (principal, password) = ("user:alice".to_owned(), "hunter22".to_owned());
        let create =
            v1::CreateUserRequest { principal: principal.clone(), password: password.clone(), scram: false };
        assert_eq!(describe(&create), "user \"user:alice\"");
        assert_eq!(
            describe(&v1::SetPasswordRequest { principal, password, scram: None }),
            "user \"user:alice\""
        );
        assert_eq!(describe(&v1::DeleteTokenRequest { id: "a.secret".to_owned() }), "an invalid token id");
        assert_eq!(
            describe_effect(&v1::CreateTokenResponse { token: "a.secret".to_owned(), description: None }),
            ""
        );
    }

    #[test]
    fn a_long_request_is_cut_between_two_characters() {
        for start in ["", "x"] {
            let names = vec![format!("{start}{}", "ä".repeat(MAX_BYTES))];
            let text = describe(&v1::DeleteTopicsRequest { names, ..Default::default() });
            assert!(text.ends_with("ää (cut)"), "{text}");
            assert!((MAX_BYTES - 1..=MAX_BYTES).contains(&(text.len() - CUT.len())));
            assert!(shorten(&text).len() <= MAX_SHORT_BYTES + CUT.len());
        }
    }
}
