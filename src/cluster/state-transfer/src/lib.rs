//! A topic is more than its records. This crate carries the rest of its state to a restored topic
//! (design/backup.md), or to a mirror (design/mirror.md).
//!
//! ```text
//!   Cut ─► TopicState::export ─► parts ─► TopicState::import ─► the feature's servers
//! ```
//! A backup supplies the [`Cut`], and calls [`States::transfer`] when the topics have all their records. Tiered storage
//! exports from a [`LiveCut`], and stores the parts until a restore imports them. A mirror gives its source's parts
//! to a [`Replacement`]. None of them knows what the parts mean, except for a [`SavedGroup`] and a
//! [`QueueOutline`]. Stored parts must stay readable.
#![forbid(unsafe_code)]

mod access;
mod cut;
mod groups;
mod live;
mod mirrored;
mod stored;

pub use access::{DenyRules, protect_copy};
pub use cut::{Cut, OpenTransaction, records_of, replay, shards, unreadable};
pub use groups::{SavedGroup, SavedOffset};
pub use live::LiveCut;
pub use mirrored::{Mirrored, Replaced, Replacement};
pub use stored::{Requester, RestoredSchemas, StoredCut};

use bytes::Bytes;
use futures_util::future::try_join;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_proto::ApiError;
use thalweg_types::batch::RecordView;
use thalweg_types::internal_topics::{DELAYED_TOPIC, OFFSETS_TOPIC, SCHEMAS_TOPIC};
use thalweg_types::{ErrorCode, Offset, PartitionId, TopicId, TopicName, msgpack};
use tokio::sync::mpsc;
use tokio::time::Instant;

/// The time limit of one call of an import. It is long enough for a change of coordinator.
const CALL_TIME: Duration = Duration::from_secs(15);
/// How many parts an export may be ahead of the import.
const PARTS_AHEAD: usize = 4;

/// The kinds of state that belong to a topic, besides its settings and what its log has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StateKind {
    /// The rules that deny access to it.
    DenyRules,
    /// The schemas of its records.
    Schemas,
    /// The offsets and filters of its consumer groups.
    Groups,
    /// The settings, the progress and the dead jobs of its queues.
    Queues,
    /// The records that wait for it, and their message ids.
    DelayedRecords,
}

impl StateKind {
    /// All kinds, in the order of their import.
    pub const ALL: [StateKind; 5] = [
        StateKind::DenyRules,
        StateKind::Schemas,
        StateKind::Groups,
        StateKind::Queues,
        StateKind::DelayedRecords,
    ];

    /// The name under which its parts are stored.
    pub const fn name(self) -> &'static str {
        match self {
            StateKind::DenyRules => "deny-rules",
            StateKind::Schemas => "schemas",
            StateKind::Groups => "groups",
            StateKind::Queues => "queues",
            StateKind::DelayedRecords => "delayed-records",
        }
    }

    /// Whether its feature saves it before each upload to tiered storage, and exports it from a [`StoredCut`].
    pub const fn is_saved_before_uploads(self) -> bool {
        matches!(self, StateKind::Schemas)
    }

    /// The internal topic that stores it. `None`: it is in the metadata.
    pub const fn log(self) -> Option<&'static str> {
        match self {
            StateKind::DenyRules => None,
            StateKind::Schemas => Some(SCHEMAS_TOPIC),
            StateKind::Groups | StateKind::Queues => Some(OFFSETS_TOPIC),
            StateKind::DelayedRecords => Some(DELAYED_TOPIC),
        }
    }
}

/// A topic of a cut, and the topic that gets its state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicCopy {
    /// The name in the cut.
    pub source_name: TopicName,
    /// The id in the cut.
    pub source_id: TopicId,
    /// The name in this cluster.
    pub name: TopicName,
    /// The id in this cluster.
    pub id: TopicId,
    /// For each partition, the offset after its last record in the cut.
    pub ends: Vec<Offset>,
}

/// The effect of an import.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// It fails if the real import would, and changes nothing. The topics need not exist.
    Check,
    /// It stores the state. The topics exist, and are being restored.
    Apply,
}

/// The arguments of an import.
#[derive(Clone, Copy)]
pub struct Import<'a> {
    /// The topics that get their state. The parts can have that of further ones.
    pub topics: &'a [TopicCopy],
    /// Whether it changes anything.
    pub mode: Mode,
    /// Whether the topics stand for their whole cluster, so that all its deny rules return as they were.
    pub is_whole: bool,
    /// Whether the output of the work that the parts count as done may be missing. Then only settings and start
    /// positions are imported, and only for readers that have no state yet.
    pub is_ahead: bool,
    /// `None`: all queues return, and no group that has only a filter.
    pub readers: Option<&'a dyn ChosenReaders>,
    /// Whether the restore of the topics has ended. Then only groups that have not read them get their offsets.
    pub is_in_use: bool,
    /// `None`: the import has a broker's permissions.
    pub requester: Option<&'a Requester>,
}

impl<'a> Import<'a> {
    /// Imports the state of these topics as it was saved.
    pub fn of(topics: &'a [TopicCopy], mode: Mode) -> Import<'a> {
        Import {
            topics,
            mode,
            is_whole: false,
            is_ahead: false,
            readers: None,
            is_in_use: false,
            requester: None,
        }
    }
}

/// The readers of a restore that leaves some out.
pub trait ChosenReaders: Sync {
    /// Whether a queue returns. An error refuses the restore.
    fn has_queue(&self, queue: &QueueOutline) -> Result<bool, ApiError>;

    /// Whether a group that has only a filter returns.
    fn has_unstarted_group(&self, _id: &str) -> bool {
        false
    }

    /// Whether the check goes on although a queue keeps settings of this cluster that do not fit its saved jobs. The
    /// import then pauses the queue. `conflict` has the difference and its remedy.
    fn accepts_pause(&self, _queue: &QueueOutline, _conflict: &str) -> bool {
        false
    }

    /// Called for each part with delayed records of a topic. `topic` is its [`TopicCopy::id`].
    fn note_delayed(&self, _topic: TopicId) {}
}

/// The facts about a queue that one of its parts has, in the topics of an import.
#[derive(Debug)]
pub struct QueueOutline {
    /// The queue's id.
    pub id: String,
    /// The topics that it reads, each by its [`TopicCopy::id`].
    pub topics: Vec<TopicId>,
    /// Its filter, which can be empty.
    pub filter: String,
    /// Whether it has begun to read.
    pub has_begun: bool,
    /// Whether it has delivered jobs with another filter since its start or its last reset.
    pub has_changed_filter: bool,
    /// See [`Import::is_ahead`].
    pub is_ahead: bool,
}

/// Tells to which topic a record of an internal topic belongs.
pub type TopicOfRecord = fn(&RecordView<'_>) -> Option<TopicId>;

/// The key and the value of a record of an internal topic.
pub type StateRecord = (Vec<u8>, Option<Vec<u8>>);

/// A feature's state of one [`StateKind`].
pub trait TopicState: Send + Sync {
    /// Sends the state that these topics have in a cut. The same cut always gives the same parts.
    fn export<'a>(&'a self, cut: &'a dyn Cut, topics: &'a [TopicCopy], parts: Parts) -> CallFuture<'a, ()>;

    /// Checks the copies of a kind that [is saved before uploads](StateKind::is_saved_before_uploads), and renews
    /// them. One broker calls this regularly.
    fn maintain_stored<'a>(&'a self, _tier: &'a BrokerTier) -> CallFuture<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Sends the state that those copies have.
    fn export_stored<'a>(&'a self, _cut: StoredCut<'a>, _parts: Parts) -> CallFuture<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Imports the next part of an export. All parts can be imported again from the first on, also by two brokers
    /// at once. Without [`Import::is_in_use`], a late call changes nothing in a topic whose restore has ended.
    fn import<'a>(&'a self, part: Bytes, import: Import<'a>) -> CallFuture<'a, ()>;

    /// Called when the topics have got all the saved state that they get, also if that is none. It can be repeated like
    /// an import.
    fn end_import<'a>(&'a self, _topics: &'a [TopicCopy]) -> CallFuture<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Reads the state that mirror topics have in this cluster's cut, so that their source's can replace it. `None` if
    /// mirrors follow this kind for the whole cluster, and not for each topic.
    fn replacement<'a>(
        &'a self,
        own: &'a dyn Cut,
        mirrored: Mirrored<'a>,
    ) -> CallFuture<'a, Option<Box<dyn Replacement + 'a>>>;

    /// Waits until a [`LiveCut`] has every change that was admitted before these topics became read-only.
    fn await_earlier_changes<'a>(&'a self, _topics: &'a [TopicCopy]) -> CallFuture<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Whether this cluster's own state can be in the way of an import. If not, a check does not read the cut.
    fn can_conflict(&self) -> bool {
        true
    }

    /// The records that a shard's log needs after its end, if a new cluster takes over the whole log.
    fn closing_records<'a>(
        &'a self,
        _cut: &'a dyn Cut,
        _shard: PartitionId,
    ) -> CallFuture<'a, Vec<StateRecord>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Set if the log has the content of topics' records. A backup leaves out that of the topics that it lacks.
    fn topic_of_record(&self) -> Option<TopicOfRecord> {
        None
    }
}

/// Takes the parts of an export.
pub struct Parts(mpsc::Sender<Bytes>);

impl Parts {
    /// The receiver ends when the export has ended.
    pub fn channel() -> (Parts, mpsc::Receiver<Bytes>) {
        let (sender, receiver) = mpsc::channel(PARTS_AHEAD);
        (Parts(sender), receiver)
    }

    /// Waits until the receiver has room for a further part.
    pub async fn send(&self, part: Bytes) {
        // The receiver has failed, and the export is about to be dropped.
        let _ = self.0.send(part).await;
    }
}

/// The features of a broker that have state: one for each [`StateKind`].
#[derive(Clone)]
pub struct States(Vec<(StateKind, Arc<dyn TopicState>)>);

impl States {
    /// Asks `feature` for each kind.
    pub fn new(feature: impl Fn(StateKind) -> Arc<dyn TopicState>) -> States {
        States(StateKind::ALL.into_iter().map(|kind| (kind, feature(kind))).collect())
    }

    /// The feature that has this kind of state.
    pub fn of(&self, kind: StateKind) -> &dyn TopicState {
        let found = self.0.iter().find(|(own, _)| *own == kind);
        &*found.expect("each kind has a feature").1
    }

    /// The features that store their state in this internal topic.
    pub fn in_log<'a>(&'a self, topic: &'a str) -> impl Iterator<Item = &'a Arc<dyn TopicState>> {
        self.0.iter().filter(move |(kind, _)| kind.log() == Some(topic)).map(|(_, state)| state)
    }

    /// The [`TopicState::topic_of_record`] of an internal topic.
    pub fn topic_of_record(&self, topic: &str) -> Option<TopicOfRecord> {
        self.in_log(topic).find_map(|state| state.topic_of_record())
    }

    /// Calls [`TopicState::end_import`] of all features.
    pub async fn end_import(&self, topics: &[TopicCopy]) -> Result<(), ApiError> {
        for (_, state) in &self.0 {
            state.end_import(topics).await?;
        }
        Ok(())
    }

    /// Exports some kinds of state from a cut, and imports them. After an error, a part of them may be imported.
    pub async fn transfer(
        &self,
        kinds: &[StateKind],
        cut: &dyn Cut,
        topics: &[TopicCopy],
        mode: Mode,
    ) -> Result<(), ApiError> {
        for (kind, state) in &self.0 {
            if !kinds.contains(kind) || (mode == Mode::Check && !state.can_conflict()) {
                continue;
            }
            let (parts, receiver) = Parts::channel();
            let import = import_all(&**state, receiver, Import::of(topics, mode));
            try_join(import, state.export(cut, topics, parts)).await?;
        }
        Ok(())
    }

    /// Calls [`TopicState::maintain_stored`] of all features.
    pub async fn maintain_stored(&self, tier: &BrokerTier) -> Result<(), ApiError> {
        for (_, state) in &self.0 {
            state.maintain_stored(tier).await?;
        }
        Ok(())
    }

    /// Exports the state that features have saved before uploads, and imports it.
    pub async fn transfer_stored(&self, cut: StoredCut<'_>, import: Import<'_>) -> Result<(), ApiError> {
        for (_, state) in &self.0 {
            let (parts, receiver) = Parts::channel();
            try_join(import_all(&**state, receiver, import), state.export_stored(cut, parts)).await?;
        }
        Ok(())
    }
}

async fn import_all(
    state: &dyn TopicState,
    mut parts: mpsc::Receiver<Bytes>,
    import: Import<'_>,
) -> Result<(), ApiError> {
    while let Some(part) = parts.recv().await {
        state.import(part, import).await?;
    }
    Ok(())
}

/// The caller of one call of an import.
pub fn caller() -> Caller {
    Caller::of_broker(Instant::now() + CALL_TIME)
}

/// A part with a value, as MessagePack.
pub fn encode_part(value: &impl Serialize) -> Bytes {
    let mut bytes = Vec::new();
    msgpack::write(&mut bytes, value);
    bytes.into()
}

/// Decodes the result of [`encode_part`].
pub fn decode_part<T: DeserializeOwned>(part: &[u8]) -> Result<T, ApiError> {
    msgpack::read(part).map(|(value, _)| value).map_err(malformed_part)
}

/// The error for a part that no export has made.
pub fn malformed_part(cause: impl Display) -> ApiError {
    ApiError::new(ErrorCode::Unsupported, format!("a part of the saved state is not understood: {cause}"))
}
