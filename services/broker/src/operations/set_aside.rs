//! The data that brokers have set aside. A request can name a topic by its id, so the rights on the topics are
//! checked here, after their names are known.

use super::admin::Admin;
use crate::access::{Access, Caller, ClientAccess};
use std::collections::{BTreeSet, HashMap};
use thalweg_cluster_logs::local::time_left;
use thalweg_metadata::access::SET_ASIDE_ACCESS;
use thalweg_proto::{ApiError, v1};
use thalweg_state_transfer::{Mode, protect_copy};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::internal_topics::is_reserved;
use thalweg_types::{ErrorCode, TopicId, TopicName};

impl Admin {
    pub async fn list_set_aside(
        &self,
        caller: &Caller,
        request: v1::ListSetAsideRequest,
    ) -> Result<v1::ListSetAsideResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        self.controller.list_set_aside(request, time_left(until)).await
    }

    pub async fn restore_set_aside(
        &self,
        caller: &Caller,
        request: v1::RestoreSetAsideRequest,
    ) -> Result<v1::RestoreSetAsideResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        let access = &caller.access;
        if request.topics.is_empty() {
            for operation in [Operation::Read, Operation::Create, Operation::Write] {
                access.check(operation, Resource::ALL_TOPICS)?;
            }
        }
        let is_renamed = !request.new_name.is_empty();
        let sources = self.names_to_check(caller, &request.topics, is_renamed).await?;
        for source in &sources {
            check_restore(access, source, &request.new_name)?;
        }
        // The controllers refuse a name that is taken or not valid, and that must not get any rules.
        let is_free = self.local.context.metadata.image().topic(&request.new_name).is_none();
        if is_free && TopicName::new(&request.new_name).is_ok() && request.topics.len() == 1 {
            for source in &sources {
                protect_copy(&self.local, source, &request.new_name, &[], Mode::Apply).await?;
            }
        }
        let answer = self.controller.restore_set_aside(request, time_left(until)).await?;
        self.local.wait_applied(answer.metadata_version, until).await?;
        Ok(answer)
    }

    pub async fn delete_set_aside(
        &self,
        caller: &Caller,
        request: v1::DeleteSetAsideRequest,
    ) -> Result<v1::DeleteSetAsideResponse, ApiError> {
        let until = self.local.until(caller.deadline);
        caller
            .access
            .check_topics(Operation::Delete, &self.names_to_check(caller, &request.topics, false).await?)?;
        self.controller.delete_set_aside(request, time_left(until)).await
    }

    /// The names of all topics that these names or ids select. A caller without limits gets those for ids only with
    /// `needs_all`.
    ///
    /// Errors: `UNKNOWN_TOPIC` for an id that no broker has reported yet, whose rights cannot be checked.
    async fn names_to_check(
        &self,
        caller: &Caller,
        selected: &[String],
        needs_all: bool,
    ) -> Result<BTreeSet<String>, ApiError> {
        let topics = selected.iter().filter(|text| *text != SET_ASIDE_ACCESS).cloned();
        let (ids, mut names): (BTreeSet<_>, BTreeSet<_>) =
            topics.partition(|text| text.parse::<TopicId>().is_ok());
        if ids.is_empty() || (matches!(caller.access, Access::Unlimited) && !needs_all) {
            return Ok(names);
        }
        let listed = self.list_set_aside(caller, v1::ListSetAsideRequest {}).await?.data;
        // A name can look like an id.
        let mut by_id_or_name = HashMap::<&String, BTreeSet<&String>>::new();
        for data in &listed {
            for text in [&data.topic_id, &data.topic] {
                by_id_or_name.entry(text).or_default().insert(&data.topic);
            }
        }
        for id in &ids {
            match by_id_or_name.remove(id) {
                Some(found) => names.extend(found.into_iter().cloned()),
                None if caller.access.limited_caller().is_none() => {}
                None => {
                    let message = format!("no broker that is alive has set data of topic \"{id}\" aside");
                    return Err(ApiError::new(ErrorCode::UnknownTopic, message).with_field("topics"));
                }
            }
        }
        Ok(names)
    }
}

/// Checks the rights to restore one topic. Without a `new_name`, it keeps its name.
fn check_restore(access: &Access, source: &str, new_name: &str) -> Result<(), ApiError> {
    if new_name.is_empty() || new_name == source {
        return access.check_copy(source, source);
    }
    // The rules for such a name can be meant for a user's topic, while the data is that of an internal one.
    if is_reserved(source) {
        access.check_super_user("restore an internal topic under another name")?;
    }
    access.check_copy(source, new_name)?;
    // The data moves, so its owner can no longer restore it.
    access.check(Operation::Delete, Resource::topic(source))
}
