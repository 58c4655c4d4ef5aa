//! [`TopicPlan`]: the name, the settings and the state of one topic of a restore.

use super::lineage::Origin;
use super::records::Findings;
use super::select::{Candidate, Relation};
use super::{Request, Restore};
use crate::offsets::TopicOffsets;
use crate::settings::ENABLE;
use crate::{api_error, count};
use std::collections::BTreeMap;
use thalweg_cluster_logs::caller::Access;
use thalweg_metadata::command::{CreateTopic, PlacementSpec};
use thalweg_metadata::{Command, MetadataImage, TopicImage, dry_run};
use thalweg_object_store::offsets_plan::ChosenStates;
use thalweg_object_store::topics::{self, SavedTopic};
use thalweg_object_store::{Manifest, Retention};
use thalweg_proto::ApiError;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::config::TopicConfig;
use thalweg_types::internal_topics::is_reserved;
use thalweg_types::successor::REPLACED_BY;
use thalweg_types::{ErrorCode, Moment, Timestamp, TopicId, TopicName};

/// How far the restore of a topic has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The topic does not exist.
    Planned,
    /// This run has created the topic.
    Created,
    /// Another run has created the topic, but not restored all offsets of its groups.
    Resumed,
    /// This run has restored the offsets of all groups but the failed ones.
    Restored,
    /// The topic is in use. Only groups without offsets in it get their saved ones.
    Finished,
}

/// The topic in the object store from which a new one is made.
pub(super) struct OriginalTopic {
    /// The id of its cluster.
    pub owner: String,
    pub id: TopicId,
    pub saved: SavedTopic,
    pub saved_at: Timestamp,
}

/// One topic of a restore. The steps of the plan fill it in.
pub(super) struct TopicPlan {
    pub source: OriginalTopic,
    pub name: TopicName,
    pub id: TopicId,
    pub partition_count: usize,
    pub replication_factor: i32,
    pub stage: Stage,
    /// The restored segments of each partition.
    pub manifests: Vec<Manifest>,
    /// The results of the checks of each partition.
    pub findings: Vec<Findings>,
    pub offsets: TopicOffsets,
    pub states: ChosenStates,
    /// The number of groups that are left out, because the caller may not read them.
    pub skipped_groups: usize,
    pub failed_groups: BTreeMap<String, ApiError>,
    /// The reasons for which the restore must not begin.
    pub refusals: Vec<ApiError>,
    pub warnings: Vec<String>,
}

impl Restore<'_> {
    /// Reads the description of a topic, and checks that the caller may copy the topic.
    pub(super) async fn describe(
        &self,
        image: &MetadataImage,
        candidate: Candidate,
    ) -> Result<TopicPlan, ApiError> {
        let Candidate { id, stored, relation } = candidate;
        let objects = self.tier.objects();
        let owner = stored.cluster_id;
        let (saved, saved_at) = SavedTopic::load(objects, &owner, id).await.map_err(|error| {
            let message = format!("the description of the topic with the id {id} cannot be read: {error}");
            ApiError::new(ErrorCode::StorageError, message).with_field("except_topics")
        })?;
        let name = new_name(&self.request.name, &saved)?;
        let is_offsets_only =
            relation == Relation::Own && name == saved.name && self.request.offsets_before_ms.is_some();
        if !is_offsets_only {
            self.caller.access.check_copy(saved.name.as_str(), name.as_str())?;
            check_not_own(&saved.name, relation)?;
        }
        // Partitions may have been added since the description was saved.
        let with_objects = topics::count_partitions(objects, &owner, id).await.map_err(api_error)?;
        let mut topic = TopicPlan {
            name,
            id: Origin::new(id, saved_at).new_id(),
            partition_count: saved.ends.len().max(with_objects),
            replication_factor: self.request.replication_factor.unwrap_or(count(saved.replication_factor)),
            source: OriginalTopic { owner, id, saved, saved_at },
            stage: Stage::Planned,
            manifests: Vec::new(),
            findings: Vec::new(),
            offsets: TopicOffsets::default(),
            states: ChosenStates::default(),
            skipped_groups: 0,
            failed_groups: BTreeMap::new(),
            refusals: Vec::new(),
            warnings: Vec::new(),
        };
        if stored.is_deleted {
            topic.warnings.push("the old cluster had deleted it".to_owned());
        }
        if (is_offsets_only || relation == Relation::Restored)
            && let Some(existing) = image.topic(topic.name.as_str())
        {
            topic.continue_with(existing);
        }
        topic.check_permissions(&self.caller.access)?;
        Ok(topic)
    }
}

impl TopicPlan {
    /// Whether the topic is its own source, so that only offsets of groups are restored.
    pub fn is_own(&self) -> bool {
        self.id == self.source.id
    }

    /// Takes over the topic that another run has created from the same source.
    pub fn continue_with(&mut self, existing: &TopicImage) {
        self.id = existing.id;
        self.partition_count = self.partition_count.min(existing.partitions.len());
        self.replication_factor = count(existing.replication_factor());
        self.stage = if existing.awaits_offsets { Stage::Resumed } else { Stage::Finished };
    }

    /// The command that creates the topic.
    pub fn command(&self, request: &Request) -> CreateTopic {
        let mut overrides = self.source.saved.settings.clone();
        if self.name.as_str() != self.source.saved.name.as_str() {
            // A mirror has replaced only the original.
            overrides.remove(REPLACED_BY);
        }
        overrides.extend(request.configs.clone());
        overrides.insert(ENABLE.to_owned(), "true".to_owned());
        let partitions = count(self.partition_count);
        CreateTopic {
            name: self.name.clone(),
            id: self.id,
            placement: PlacementSpec::Counts { partitions, replication_factor: self.replication_factor },
            overrides,
            seed: rand::random(),
            internal: false,
        }
    }

    /// Checks the permissions on both names and on the groups. The registry checks the subjects.
    pub fn check_permissions(&self, access: &Access) -> Result<(), ApiError> {
        if self.is_own() {
            access.check_unnamed(Operation::Read, Resource::topic(self.name.as_str()), "the topic")?;
        } else {
            access.check_copy(self.source.saved.name.as_str(), self.name.as_str())?;
        }
        for group in self.offsets.groups.keys() {
            let checked =
                access.check_unnamed(Operation::Read, Resource::group(group), "a group of the topic");
            checked.map_err(|error| error.with_field("skip_denied_groups"))?;
        }
        Ok(())
    }

    /// Checks the name, the replicas and the settings. Adds the topic to `image`, so that the cluster's limits
    /// apply to all topics of the restore together.
    pub fn check_creation(&mut self, image: &mut MetadataImage, request: &Request, now: Moment) {
        let command = self.command(request);
        if let Ok(config) = TopicConfig::resolve(&command.overrides) {
            self.check_retention(&config, request, now);
            if config.remote_log_copy_disable {
                self.warnings.push("its uploads stay paused by remote.log.copy.disable=true".to_owned());
            }
        }
        let before = count(self.source.saved.replication_factor);
        let after = self.replication_factor;
        if after != before {
            self.warnings.push(format!("its replication factor changes from {before} to {after}"));
        }
        match dry_run(image, &Command::CreateTopic(command)) {
            Ok((_, next)) => *image = next,
            Err(refusal) => self.refusals.push(refusal.into()),
        }
    }

    /// Warns of records that would expire at once. If that is all of them, the restore needs consent: a limit
    /// that the request sets, or `allow_expiry`.
    fn check_retention(&mut self, config: &TopicConfig, request: &Request, now: Moment) {
        let is_held = !config.retention_queues.is_empty()
            && self.manifests.iter().all(|manifest| manifest.bytes() <= config.retention_queues_max_bytes);
        if !config.cleanup_policy.delete || is_held {
            return;
        }
        let by_time = Retention { millis: config.retention_ms, bytes: None };
        let by_size = Retention { millis: None, bytes: config.retention_bytes };
        for (setting, retention) in [("retention.ms", by_time), ("retention.bytes", by_size)] {
            let mut expired = 0_u64;
            let mut keeps_records = false;
            for (manifest, findings) in self.manifests.iter().zip(&mut self.findings) {
                let start = retention.start(manifest, 0, now);
                keeps_records |= start < manifest.end();
                let offsets = start.get().abs_diff(manifest.start().get());
                findings.expired_offsets = findings.expired_offsets.max(offsets);
                expired = expired.saturating_add(offsets);
            }
            if expired == 0 {
                continue;
            }
            let records = format!("the records at {expired} offsets exceed its {setting}");
            if keeps_records || request.allow_expiry || request.configs.contains_key(setting) {
                self.warnings.push(format!("{records}, and expire at once"));
            } else {
                let message = format!(
                    "{records}, and would expire at once; restore it with another value, such as {setting}=-1"
                );
                self.refusals
                    .push(ApiError::new(ErrorCode::InvalidRequest, message).with_field("allow_expiry"));
            }
        }
    }
}

/// The name of the restored topic. If none is requested, the topic keeps its name.
fn new_name(requested: &str, saved: &SavedTopic) -> Result<TopicName, ApiError> {
    let name = match requested {
        "" => saved.name.clone(),
        name => TopicName::new(name).map_err(|error| ApiError::invalid("name", error.to_string()))?,
    };
    if is_reserved(name.as_str()) {
        return Err(ApiError::invalid("name", format!("{name} is the name of an internal topic")));
    }
    Ok(name)
}

/// Refuses a source whose objects this cluster will delete, and says what works instead.
fn check_not_own(name: &TopicName, relation: Relation) -> Result<(), ApiError> {
    let election = format!(
        "run `thalweg topic elect-leaders {name} --unclean`, and the same for each other topic that \
         `thalweg cluster health` names. The uploaded records, the schemas and the offsets of groups then \
         return from the object store"
    );
    let message = match relation {
        Relation::Unknown | Relation::Restored => return Ok(()),
        Relation::Own => format!(
            "this cluster still has the topic {name}; use `thalweg topic copy` for a copy, or \
             --offsets-before for lost offsets of groups. If its disks are lost, \
             start the brokers with their old ids, {election}"
        ),
        Relation::OwnWithoutDisks => format!(
            "this cluster still has the topic {name}, so it needs no restore. If its disks are gone for good, \
             {election}"
        ),
        Relation::OwnDeleted => format!(
            "this cluster has deleted the topic {name}, and will delete its objects; during the grace period, \
             use `thalweg topic undelete {name}`"
        ),
    };
    Err(ApiError::new(ErrorCode::InvalidRequest, message))
}
