//! Carries out a [`RestorePlan`].

use super::Restore;
use super::lineage::is_restored_from;
use super::plan::RestorePlan;
use super::records::folder;
use super::state::PROGRESS;
use super::topic::{Stage, TopicPlan};
use crate::{api_error, offsets};
use thalweg_metadata::tier::TierChange;
use thalweg_object_store::{Folder, Manifest};
use thalweg_proto::ApiError;
use thalweg_state_transfer::{Mode, StateKind};
use thalweg_types::LeaderEpoch;
use thalweg_types::tier::{ManifestId, TierState};

impl Restore<'_> {
    /// Stops at the first error. The stage of each topic then says how far it has come.
    pub(super) async fn execute(&self, plan: &mut RestorePlan) -> Result<(), ApiError> {
        // The result of the dry run must not be reported as done.
        plan.schemas = Default::default();
        // The caller may have lost permissions while the objects were checked.
        plan.topics.iter().try_for_each(|topic| topic.check_permissions(&self.caller.access))?;
        let mut states = self.write_objects(&plan.topics).await?.into_iter();
        self.restore_schemas(plan).await?;
        self.import_state(&plan.topics, &[StateKind::DenyRules], Mode::Apply).await?;

        self.progress.begin("creating topics", plan.topics.len());
        for topic in &mut plan.topics {
            if topic.stage == Stage::Planned {
                let partitions = states.by_ref().take(topic.partition_count).collect();
                self.create(topic, partitions).await?;
            }
            self.progress.advance();
        }

        self.progress.begin("restoring queues and delayed records", 0);
        self.import_state(&plan.topics, &PROGRESS, Mode::Apply).await?;
        self.end_import(&plan.topics).await?;

        // This lets the consumers start, so the topics to which they write must exist by now.
        self.progress.begin("restoring the offsets of groups", plan.topics.len());
        for topic in &mut plan.topics {
            topic.failed_groups = offsets::apply(self.tiering, topic.id, &topic.offsets).await?;
            if topic.stage != Stage::Finished {
                topic.stage = Stage::Restored;
            }
            self.progress.advance();
        }
        Ok(())
    }

    /// Fills the folders of the new topics. Returns the states of all their partitions, in order.
    async fn write_objects(&self, topics: &[TopicPlan]) -> Result<Vec<TierState>, ApiError> {
        let planned = Vec::from_iter(topics.iter().filter(|topic| topic.stage == Stage::Planned));
        let mut partitions = Vec::new();
        for topic in &planned {
            for (index, manifest) in topic.manifests.iter().enumerate() {
                partitions.push((manifest, folder(self.tier.owner(), topic.id, index)?));
            }
        }
        let adopt = |(manifest, folder)| self.adopt(manifest, folder);
        let states = self.progress.each("writing manifests", partitions, adopt).await?;
        self.progress.each("saving the offsets of groups", planned, |topic| self.save_offsets(topic)).await?;
        Ok(states)
    }

    /// Writes the first manifest of a new partition, with the segments of `old`.
    async fn adopt(&self, old: &Manifest, folder: Folder) -> Result<TierState, ApiError> {
        let id = ManifestId { number: 1, leader_epoch: LeaderEpoch(0), attempt: rand::random() };
        let stored = old.adopted_by(folder).store(self.tier.objects(), id).await.map_err(api_error)?;
        Ok(stored.state())
    }

    async fn save_offsets(&self, topic: &TopicPlan) -> Result<(), ApiError> {
        offsets::prepare(self.tier, topic.id, &topic.offsets).await.map_err(api_error)
    }

    async fn restore_schemas(&self, plan: &mut RestorePlan) -> Result<(), ApiError> {
        self.progress.begin("restoring schemas", 0);
        let imported = self.import_stored(&plan.topics, Mode::Apply).await;
        if !self.request.without_schemas {
            plan.schemas = imported?;
        } else if let Err(error) = imported {
            // Such a restore must also work if no coordinator runs.
            let warning = "new schemas can get the ids that the restored records name";
            tracing::warn!(%error, "{warning}");
            plan.warnings.push(format!("{warning}: {}", error.message));
        }
        Ok(())
    }

    async fn create(&self, topic: &mut TopicPlan, partitions: Vec<TierState>) -> Result<(), ApiError> {
        self.protect(topic, Mode::Apply).await?;
        let change = TierChange::Restore { topic: topic.command(&self.request), partitions };
        if let Err(error) = self.tiering.local.partitions.change_tier(change).await {
            // The response may be lost, or a run at another broker may have been faster.
            let image = self.current_image().await?;
            match image.topic(topic.name.as_str()) {
                Some(existing) if existing.id == topic.id => {}
                Some(existing) if is_restored_from(existing.id, topic.source.id) => {
                    topic.continue_with(existing);
                    return Ok(());
                }
                _ => return Err(error),
            }
        }
        topic.stage = Stage::Created;
        let source = &topic.source;
        tracing::info!(topic = %topic.name, cluster = %source.owner, source = %source.id, "restored a topic");
        Ok(())
    }
}
