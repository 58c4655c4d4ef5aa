//! The metadata about mirrors: the links to other clusters, and the topics that they copy (design/mirror.md).
//!
//! ```text
//!   Copying ──Stop──► Promoting ──Finish──► Promoted ──the mirror is deleted──► Released
//!    ▲  │ Fail          │  ▲
//!    │  ▼               │  │ Stop
//!    │ Failed ──────────┼──┘
//!    └─────Resume───────┘
//! ```

use super::command::CreateTopic;
use super::image::{MetadataImage, TopicImage};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;
use thalweg_types::access::{AccessRule, RoleMember};
use thalweg_types::config::Overrides;
use thalweg_types::partitioner::FORMER_COUNTS;
use thalweg_types::successor::{MirrorEra, MovedState, REPLACED_BY, Successor};
use thalweg_types::{LeaderEpoch, Offset, PartitionId, ProducerId, Timestamp, TopicId, TopicName};

/// The most mirrors of a cluster.
pub const MAX_MIRRORS: usize = 16;
/// The first feature level at which the metadata has the brokers of a mirror's source.
pub const SOURCE_BROKERS_LEVEL: u16 = 20;
/// The most warnings that a topic keeps.
pub const MAX_WARNINGS: usize = 8;
/// The most aborted transactions that a promoted topic lists.
pub const MAX_LISTED_ABORTS: usize = 1_000;
/// The most topics of which the metadata remembers that their logs must be set aside.
pub const MAX_SET_ASIDE: usize = 10_000;
/// A promotion raises the leader epoch by this much, so that the source's next leaders do not use the same one.
pub const PROMOTION_EPOCH_STEP: i32 = 1_000;
/// The highest leader epoch that a source may have. It leaves room for promotions and elections.
pub const MAX_SOURCE_EPOCH: LeaderEpoch = LeaderEpoch(i32::MAX - 1_000_000);

/// The topic settings that follow the source.
pub const COPIED_SETTINGS: [&str; 28] = [
    "cleanup.policy",
    "compression.type",
    "dedup.window.ms",
    "delay.header.enable",
    "delay.max.bytes",
    "delay.max.rate",
    "delay.max.records",
    "delete.retention.ms",
    "former.partition.counts",
    "key.schema.validation",
    "key.subject.name.strategy",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "min.insync.replicas",
    "retention.bytes",
    "retention.ms",
    "retention.queues",
    "retention.queues.max.bytes",
    "schema.validation.formats",
    "segment.bytes",
    "segment.ms",
    "value.schema.validation",
    "value.subject.name.strategy",
];

/// Puts the copy's own `former.partition.counts` into its wanted settings, if they have none or only its first numbers.
/// Kafka does not record that a topic has grown, so the copy does. An empty value still clears the list.
pub fn keep_former_counts(topic: &TopicImage, wanted: &mut Overrides) {
    let Some(own) = topic.overrides.get(FORMER_COUNTS) else { return };
    if wanted.get(FORMER_COUNTS).is_none_or(|counts| own.starts_with(&format!("{counts},"))) {
        wanted.insert(FORMER_COUNTS.to_owned(), own.clone());
    }
}

/// What the metadata knows about mirrors, apart from their topics.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct MirrorState {
    /// The mirrors, by name.
    pub mirrors: BTreeMap<String, Arc<Mirror>>,
    /// Removed topics whose logs the brokers set aside instead of deleting them, the oldest first.
    pub set_aside: VecDeque<TopicId>,
}

impl MirrorState {
    pub(super) fn is_empty(&self) -> bool {
        *self == MirrorState::default()
    }
}

/// A link to another cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    /// What it copies, and from where.
    pub spec: Arc<MirrorSpec>,
    /// Set while it copies nothing.
    pub pause: Option<Pause>,
    /// Whether it was promoted as a whole. It then copies no new topics, schemas or rules.
    pub is_promoted: bool,
    /// The promoted topics. They are not copied again, even after their deletion.
    pub promoted: Arc<BTreeSet<TopicName>>,
    /// The access rules that it has added.
    pub rules: Arc<BTreeSet<AccessRule>>,
    /// The memberships in roles that it has added.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub members: Arc<BTreeSet<RoleMember>>,
    /// The addresses that the source has last advertised. They lead to it when its first brokers have been replaced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub source_brokers: Vec<String>,
}

/// Why a mirror is paused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pause {
    /// A user has paused it.
    Requested,
    /// The metadata went back in time, and may lack a promotion.
    Recovered,
}

/// The settings of a mirror.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct MirrorSpec {
    /// How to reach the source.
    pub access: SourceAccess,
    /// The id of the source cluster. It never changes.
    pub source_cluster: String,
    /// Patterns of the topics to copy. `*` stands for any text.
    pub topics: Vec<String>,
    /// Patterns of the topics to leave out.
    pub excluded_topics: Vec<String>,
    /// Patterns of the groups and queues whose offsets are copied.
    pub groups: Vec<String>,
    /// Whether schemas are copied.
    pub copies_schemas: bool,
    /// The topic of the source's schema registry. `None`: the usual names are tried.
    pub schemas_topic: Option<String>,
    /// Whether access rules are copied.
    pub copies_rules: bool,
    /// The most bytes that one broker fetches in a second.
    pub max_bytes_per_second: Option<u64>,
    /// The replicas of new topics.
    pub replication_factor: Option<i32>,
    /// Topic settings that replace those of the source.
    pub configs: Overrides,
    /// Whether topics that the source has replaced become its mirrors.
    pub is_failback: bool,
}

/// The addresses of a source, and the credentials for it.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SourceAccess {
    /// Addresses of its brokers, as `host:port`.
    pub bootstrap: Vec<String>,
    /// Set if connections are encrypted.
    pub tls: Option<SourceTls>,
    /// Set if the source needs a login.
    pub login: Option<SourceLogin>,
}

impl fmt::Debug for SourceAccess {
    /// Shows no credentials.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SourceAccess").field("bootstrap", &self.bootstrap).finish_non_exhaustive()
    }
}

/// The contents of the TLS files for a source.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SourceTls {
    /// The CAs that sign its certificates. Empty: those that the broker's machine trusts.
    pub ca: bytes::Bytes,
    /// The certificate that the mirror shows. Empty: none.
    pub certificate: bytes::Bytes,
    /// The key of that certificate.
    pub key: bytes::Bytes,
}

/// A login with SASL.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceLogin {
    /// `PLAIN`, `SCRAM-SHA-256` or `SCRAM-SHA-512`.
    pub mechanism: String,
    /// The user.
    pub user: String,
    /// The password.
    pub password: String,
}

/// Marks a topic that is or was copied from another cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicMirror {
    /// The name of its mirror.
    pub mirror: String,
    /// The topic's id at the source.
    pub source: TopicId,
    /// Whether the source knows the setting [`REPLACED_BY`], so that it can be fenced.
    pub can_fence: bool,
    /// When the copy began.
    pub since: Timestamp,
    /// A time at which the source had nothing that this topic lacks now.
    pub caught_up_at: Timestamp,
    /// The offset at which an empty log of each partition begins.
    pub first_offsets: Vec<Offset>,
    /// Set if the topic had records before it became a mirror.
    pub fork: Option<Fork>,
    /// Its state.
    pub phase: Phase,
    /// What the copy lacks or may lack, until a user acknowledges it.
    pub warnings: Vec<String>,
}

/// Where the logs of a former source differ from those of the topic that has replaced it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fork {
    /// The topic id under which the divergent records are set aside.
    pub set_aside_as: TopicId,
    /// The point of each partition that existed then.
    pub points: Vec<ForkPoint>,
    /// See [`Successor::moved_state`].
    #[serde(default, skip_serializing_if = "MovedState::is_unknown")]
    pub moved_state: MovedState,
}

/// Records from `offset` on are divergent, unless their leader epoch is above `last_epoch`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForkPoint {
    /// The end of the common records.
    pub offset: Offset,
    /// The partition's leader epoch before it became a mirror.
    pub last_epoch: LeaderEpoch,
}

/// The state of a mirror topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Its leaders copy the source.
    Copying,
    /// The copy cannot continue, for this reason.
    Failed(String),
    /// The copy has stopped, and the topic is still read-only.
    Promoting {
        /// All copied batches have a lower leader epoch.
        epoch: LeaderEpoch,
        /// Whether the source is ignored.
        is_forced: bool,
    },
    /// Clients write to it.
    Promoted(Promotion),
    /// Clients write to it, and it belongs to no mirror.
    Released,
}

/// The result of a topic's promotion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promotion {
    /// When the topic began to accept writes, or a moment before that.
    pub at: Timestamp,
    /// The end of the copied records in each partition.
    pub ends: Vec<Offset>,
    /// Whether the source was made read-only. That happens only once, because it can be promoted again.
    pub is_source_fenced: bool,
    /// The transactions that were aborted: at most [`MAX_LISTED_ABORTS`].
    pub aborted: Vec<AbortedTransaction>,
}

/// A transaction that a promotion has aborted in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbortedTransaction {
    /// The partition.
    pub partition: PartitionId,
    /// The transaction's producer.
    pub producer_id: ProducerId,
    /// The offset of its first record.
    pub first_offset: Offset,
}

/// See [`Command::Mirror`](super::Command::Mirror).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct MirrorCommand {
    /// The mirror's name.
    pub mirror: String,
    /// The change.
    pub change: MirrorChange,
}

/// A change of a mirror. Repeating one is harmless.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum MirrorChange {
    /// Creates it.
    Create(Arc<MirrorSpec>),
    /// Replaces its settings.
    Alter(Arc<MirrorSpec>),
    /// Pauses or resumes it.
    SetPaused(bool),
    /// Removes the warnings of its topics.
    ClearWarnings,
    /// Notes that it was promoted as a whole.
    SetPromoted,
    /// Deletes it. All its topics must be promoted.
    Delete,
    /// Creates a topic.
    AddTopic {
        /// The topic.
        topic: CreateTopic,
        /// Its source.
        origin: Box<TopicMirror>,
        /// The first leader epoch of each partition.
        epochs: Vec<LeaderEpoch>,
    },
    /// Changes topics: all of them, or none.
    Topics(Vec<(TopicId, TopicChange)>),
    /// Adds and removes access rules.
    Rules {
        /// Rules of the source.
        added: Vec<AccessRule>,
        /// Rules that the mirror has added, and that the source no longer has.
        removed: Vec<AccessRule>,
    },
    /// Notes the addresses that the source advertises.
    SetSourceBrokers(Vec<String>),
    /// Adds and removes members of roles.
    Members {
        /// Memberships at the source.
        added: Vec<RoleMember>,
        /// Memberships that the mirror has added, and that the source no longer has.
        removed: Vec<RoleMember>,
    },
}

/// A change of one topic of a mirror.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum TopicChange {
    /// Turns a topic that the source has replaced into a mirror of it.
    Adopt(TopicMirror),
    /// Removes a mirror topic, or a topic that the source has replaced. The brokers set its logs aside.
    SetAside,
    /// Adds the partitions that the topic lacks.
    Extend {
        /// The first offset of each partition of the source.
        first_offsets: Vec<Offset>,
        /// A random number that decides where the placement starts.
        seed: u64,
    },
    /// Replaces the [`COPIED_SETTINGS`], except as [`keep_former_counts`] says.
    Configure(Overrides),
    /// Sets [`TopicMirror::can_fence`], because the source was upgraded.
    SetCanFence,
    /// Raises the leader epochs of these partitions to at least these values.
    RaiseEpochs(Vec<(PartitionId, LeaderEpoch)>),
    /// Raises [`TopicMirror::caught_up_at`].
    CaughtUp(Timestamp),
    /// Ends the copy, if the partition that has found the reason still has this leader epoch.
    Fail {
        /// The partition.
        partition: PartitionId,
        /// Its epoch.
        leader_epoch: LeaderEpoch,
        /// What it has found.
        reason: String,
    },
    /// Adds a warning.
    Warn(String),
    /// Begins the promotion.
    Stop {
        /// Whether the source is ignored.
        is_forced: bool,
    },
    /// Gives up a promotion that is not forced.
    Resume,
    /// Lets clients write.
    Finish {
        /// [`TopicImage::leader_epochs`] when the leaders had ended all transactions.
        leader_epochs: i64,
        /// The result.
        promotion: Promotion,
    },
    /// Sets [`Promotion::is_source_fenced`].
    SourceFenced,
}

impl Phase {
    /// Whether clients cannot write yet.
    pub fn is_read_only(&self) -> bool {
        !matches!(self, Phase::Promoted(_) | Phase::Released)
    }
}

impl TopicMirror {
    /// The offset at which an empty log of a partition begins.
    pub fn first_offset(&self, partition: PartitionId) -> Option<Offset> {
        self.first_offsets.get(usize::try_from(partition.get()).ok()?).copied()
    }

    /// Since when the topic is a mirror, and what it was before to the group or queue with this id.
    pub fn era(&self, reader: &str) -> MirrorEra {
        let as_primary = self.fork.as_ref().map(|fork| fork.moved_state.of_reader(reader));
        MirrorEra { since: self.since, as_primary }
    }

    /// The fork point of a partition.
    pub fn fork_point(&self, partition: PartitionId) -> Option<ForkPoint> {
        self.fork.as_ref()?.points.get(usize::try_from(partition.get()).ok()?).copied()
    }
}

impl TopicImage {
    /// The topic's origin, while only its mirror writes to it.
    pub fn unpromoted_mirror(&self) -> Option<&Arc<TopicMirror>> {
        self.mirror.as_ref().filter(|mirror| mirror.phase.is_read_only())
    }

    /// The topic's origin, if it takes state that its mirror has read during the promotion (`is_final`), or before it.
    /// A late call from before a promotion must not replace the final state.
    pub fn takes_mirrored(&self, is_final: bool) -> Option<&Arc<TopicMirror>> {
        self.mirror.as_ref().filter(|origin| match origin.phase {
            Phase::Copying => !is_final,
            Phase::Promoting { .. } => is_final,
            Phase::Failed(_) | Phase::Promoted(_) | Phase::Released => false,
        })
    }

    /// Whether this mirror may change the settings of the topic's groups and queues. These apply to all their topics, of
    /// which a promotion can have only some.
    pub fn leaves_settings_to_mirror(&self, mirror: &str, is_final: bool) -> bool {
        let origin = self.unpromoted_mirror().filter(|origin| origin.mirror == mirror);
        origin.is_some_and(|origin| is_final || !matches!(origin.phase, Phase::Promoting { .. }))
    }

    /// Whether the topic is a mirror, or is fenced.
    pub fn is_read_only(&self) -> bool {
        self.unpromoted_mirror().is_some() || self.config.replaced_by.is_some()
    }

    /// Why clients cannot write to the topic, as a sentence. `None` if they can.
    pub fn read_only_reason(&self) -> Option<String> {
        let name = &self.name;
        if let Some(origin) = self.unpromoted_mirror() {
            let mirror = &origin.mirror;
            return Some(format!(
                "topic \"{name}\" is read-only, because mirror {mirror} copies it from another cluster; write to \
                 that cluster, or run: thalweg mirror promote {mirror} --topic {name}"
            ));
        }
        let Successor { cluster, .. } = self.config.replaced_by.as_ref()?;
        Some(format!(
            "topic \"{name}\" is read-only, because its mirror in cluster {cluster} has replaced it (see its \
             setting {REPLACED_BY}); write to that cluster"
        ))
    }

    /// The sum of the leader epochs of its partitions. It rises with each change of a leader.
    pub fn leader_epochs(&self) -> i64 {
        self.partitions.iter().map(|partition| i64::from(partition.leader_epoch.get())).sum()
    }
}

impl MetadataImage {
    /// The mirrors, by name.
    pub fn mirrors(&self) -> &BTreeMap<String, Arc<Mirror>> {
        &self.mirrors.mirrors
    }

    /// The topics of a mirror with their origins, also the promoted ones.
    pub fn topics_of_mirror<'a>(
        &'a self,
        mirror: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<TopicImage>, &'a Arc<TopicMirror>)> {
        let all = self.topics().filter_map(|topic| Some((topic, topic.mirror.as_ref()?)));
        all.filter(move |(_, origin)| origin.mirror == mirror && origin.phase != Phase::Released)
    }

    /// Whether brokers must set the logs of this removed topic aside, instead of deleting them.
    pub fn must_set_aside(&self, topic: TopicId) -> bool {
        self.mirrors.set_aside.contains(&topic) && self.topic_by_id(topic).is_none()
    }
}
