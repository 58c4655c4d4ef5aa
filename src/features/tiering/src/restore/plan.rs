//! [`RestorePlan`]: all that a restore will do. Making it changes nothing.

use super::Restore;
use super::state::PROGRESS;
use super::topic::{Stage, TopicPlan};
use crate::{api_error, histories, offsets};
use std::collections::BTreeSet;
use thalweg_metadata::MetadataImage;
use thalweg_object_store::offsets_plan::choose_states;
use thalweg_proto::ApiError;
use thalweg_state_transfer::{Mode, RestoredSchemas, protect_copy};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::{ErrorCode, Timestamp, TopicName};

/// The topics of a restore, and the findings that concern all of them.
#[derive(Default)]
pub(super) struct RestorePlan {
    pub topics: Vec<TopicPlan>,
    pub schemas: RestoredSchemas,
    /// The old clusters whose folders have had several users.
    pub shared_folders: BTreeSet<String>,
    pub warnings: Vec<String>,
    /// The things that do not come back, each as a noun phrase.
    pub not_restored: Vec<String>,
}

impl RestorePlan {
    pub fn first_refusal(&self) -> Option<&ApiError> {
        self.topics.iter().find_map(|topic| topic.refusals.first())
    }

    /// The ids of the old clusters.
    pub fn owners(&self) -> BTreeSet<String> {
        self.topics.iter().map(|topic| topic.source.owner.clone()).collect()
    }
}

impl Restore<'_> {
    /// Plans and checks the restore. Problems of single topics are collected in their `refusals`.
    pub(super) async fn plan(&self) -> Result<RestorePlan, ApiError> {
        self.progress.begin("reading the metadata", 0);
        let image = self.current_image().await?;
        let mut plan = RestorePlan::default();
        let chosen = self.select(&image, &mut plan.not_restored).await?;
        if !self.request.all {
            plan.not_restored.push("the deny rules for groups, queues and other topics".to_owned());
        }
        if self.request.skip_denied_groups {
            let text = "the queues that you may not read, not even with a later restore";
            plan.not_restored.push(text.to_owned());
        }
        let describe = |candidate| self.describe(&image, candidate);
        plan.topics = self.progress.each("reading descriptions", chosen, describe).await?;
        self.find_records(&mut plan.topics).await?;
        for owner in plan.owners() {
            self.plan_offsets(&mut plan, &owner).await?;
            if histories::is_shared(self.tier.objects(), &owner).await.map_err(api_error)? {
                plan.shared_folders.insert(owner);
            }
        }
        self.check_topics(&mut plan.topics, MetadataImage::clone(&image))?;
        for topic in plan.topics.iter_mut().filter(|topic| topic.stage == Stage::Planned) {
            let checked = self.protect(topic, Mode::Check).await;
            topic.refusals.extend(checked.err());
        }
        self.progress.begin("checking queues and delayed records", 0);
        let survey = self.state_import(&plan.topics, false, self, Mode::Check).survey(&PROGRESS).await?;
        self.check_state_times(&mut plan, &survey.topics);
        self.plan_queues(&mut plan, &survey.queues).await?;
        self.compare_groups(&image, &mut plan).await;
        if !self.request.without_schemas {
            self.progress.begin("checking schemas", 0);
            plan.schemas = self.import_stored(&plan.topics, Mode::Check).await?;
        }
        // This step takes longest, so a restore that is refused anyway leaves it out.
        if self.request.validate_only || plan.first_refusal().is_none() {
            self.check_objects(&mut plan.topics).await?;
        }
        Ok(plan)
    }

    fn check_topics(&self, topics: &mut [TopicPlan], mut image: MetadataImage) -> Result<(), ApiError> {
        let access = &self.caller.access;
        let now = self.tiering.local.context.clock.latest();
        for topic in topics {
            if self.request.skip_denied_groups {
                let groups = &mut topic.offsets.groups;
                let saved = groups.len();
                groups.retain(|group, _| access.may(Operation::Read, Resource::group(group)));
                topic.skipped_groups = saved - groups.len();
            }
            topic.check_permissions(access)?;
            if topic.stage == Stage::Planned {
                topic.check_creation(&mut image, &self.request, now);
            }
        }
        Ok(())
    }

    /// Gives a copy under another name the deny rules of its original.
    pub(super) async fn protect(&self, topic: &TopicPlan, mode: Mode) -> Result<(), ApiError> {
        protect_copy(&self.tiering.local, topic.source.saved.name.as_str(), topic.name.as_str(), &[], mode)
            .await
    }

    /// Chooses the offsets of the groups, and the saved states, for the topics of one old cluster.
    async fn plan_offsets(&self, plan: &mut RestorePlan, owner: &str) -> Result<(), ApiError> {
        self.progress.begin("choosing the offsets of groups", 0);
        let topics = Vec::from_iter(plan.topics.iter_mut().filter(|topic| topic.source.owner == owner));
        let sources = Vec::from_iter(topics.iter().map(|topic| offsets::SourceTopic {
            id: topic.source.id,
            saved: &topic.source.saved,
            manifests: &topic.manifests,
        }));
        let before = self.request.offsets_before_ms.map(Timestamp);
        let choice = offsets::Choice { is_newest: self.request.newest_offsets, before };
        let planned = offsets::plan(self.tier, owner, &sources, choice).await.map_err(api_error)?;
        let states = choose_states(self.tier.objects(), self.tier.reads(), owner, &sources, before);
        let states = states.await.map_err(api_error)?;
        let mut has_groups = false;
        let mut without_state = BTreeSet::new();
        for ((topic, offsets), states) in topics.into_iter().zip(planned.topics).zip(states) {
            if states.newest.is_none() && topic.stage != Stage::Finished {
                without_state.insert(topic.source.saved.name.clone());
            }
            if states.is_damaged && topic.stage == Stage::Planned {
                let message = format!(
                    "the newest state of its queues, delayed records and deny rules in {owner}/state is lost or damaged"
                );
                if self.request.allow_missing {
                    topic.warnings.push(message);
                } else {
                    topic
                        .refusals
                        .push(ApiError::new(ErrorCode::StorageError, message).with_field("allow_missing"));
                }
            }
            topic.states = states;
            has_groups |= topic.stage != Stage::Finished && !offsets.groups.is_empty();
            topic.offsets = offsets;
        }
        if !without_state.is_empty() {
            plan.not_restored.push(format!(
                "the queues, delayed records and deny rules of topics for which the store has none: {}",
                self.visible_names(&without_state)
            ));
        }
        if has_groups && !planned.lagging_topics.is_empty() {
            plan.warnings.push(format!(
                "the object store may lack records of {}; groups go back to before these were written \
                 and repeat their work, also if they use transactions",
                self.visible_names(&planned.lagging_topics)
            ));
        }
        if !planned.unsaved_topics.is_empty() {
            plan.not_restored.push(format!(
                "the records of topics whose uploads were off or paused, even if a restored group wrote them: {}",
                self.visible_names(&planned.unsaved_topics)
            ));
        }
        Ok(())
    }

    /// Lists topics of an old cluster, without the names that the caller may not know.
    fn visible_names(&self, topics: &BTreeSet<TopicName>) -> String {
        let mut names = Vec::from_iter(topics.iter().map(TopicName::as_str));
        names.retain(|name| self.caller.access.may(Operation::Describe, Resource::topic(name)));
        if names.len() < topics.len() {
            names.push("topics that you may not describe");
        }
        names.join(", ")
    }
}
