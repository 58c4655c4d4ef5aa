//! Hooks for the application: rebalances, records and commits.

use super::records::ConsumerRecord;
use thalweg_types::group::Positions;
use thalweg_types::{LeaderEpoch, Offset, TopicPartition};

/// A committed offset, or an offset to commit.
///
/// ```
/// use thalweg_client::OffsetAndMetadata;
/// use thalweg_types::Offset;
///
/// let mut offset = OffsetAndMetadata::from(Offset(42));
/// offset.metadata = "import 7".to_owned();
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetAndMetadata {
    /// The offset of the next record to read.
    pub offset: Offset,
    /// The leader epoch of the last record that was read. `NONE` if unknown.
    pub leader_epoch: LeaderEpoch,
    /// Any text of the application, at most 4,096 bytes.
    pub metadata: String,
}

impl From<Offset> for OffsetAndMetadata {
    fn from(offset: Offset) -> OffsetAndMetadata {
        OffsetAndMetadata { offset, leader_epoch: LeaderEpoch::NONE, metadata: String::new() }
    }
}

/// Called when the consumer gets or loses partitions. Set it in
/// [`ConsumerConfig::listener`](super::ConsumerConfig::listener).
///
/// The methods run inside the application's own calls: those that wait for records, such as
/// [`poll`](super::Consumer::poll), and those that leave the group. They never run at the same time. Each
/// call names only the partitions that change.
///
/// A revocation waits until the application asks for records, at most `max_poll_interval`. After that the
/// partitions are lost, and `on_lost` is called instead of `on_revoked`.
///
/// ```
/// use thalweg_client::{ConsumerConfig, Rebalance, RebalanceListener};
/// use thalweg_types::TopicPartition;
///
/// struct Log;
///
/// impl RebalanceListener for Log {
///     fn on_assigned(&self, rebalance: &mut Rebalance<'_>) {
///         println!("assigned: {:?}", rebalance.partitions());
///     }
///     fn on_lost(&self, partitions: &[TopicPartition]) {
///         println!("lost: {partitions:?}");
///     }
/// }
///
/// let mut config = ConsumerConfig::new("billing");
/// config.listener = Some(std::sync::Arc::new(Log));
/// ```
pub trait RebalanceListener: Send + Sync + 'static {
    /// The consumer got these partitions and has not read them yet. [`Rebalance::seek`] sets where a
    /// partition starts. The others start at the group's committed offset.
    fn on_assigned(&self, rebalance: &mut Rebalance<'_>) {
        let _ = rebalance;
    }

    /// The consumer must give back these partitions. It returns no more records of them. With automatic
    /// commits, all returned records are committed already. Offsets given to [`Rebalance::commit`] are
    /// committed before another member gets the partitions. When this method returns, the partitions are no
    /// longer in [`assignment`](super::Consumer::assignment).
    fn on_revoked(&self, rebalance: &mut Rebalance<'_>) {
        let _ = rebalance;
    }

    /// The consumer has lost these partitions. Another member may read them, so their offsets cannot be
    /// committed any more.
    fn on_lost(&self, partitions: &[TopicPartition]) {
        let _ = partitions;
    }
}

/// The partitions of one call to a [`RebalanceListener`].
#[derive(Debug)]
pub struct Rebalance<'a> {
    pub(super) partitions: &'a [TopicPartition],
    pub(super) positions: &'a Positions<TopicPartition>,
    pub(super) commits: Vec<(TopicPartition, OffsetAndMetadata)>,
    pub(super) seeks: Vec<(TopicPartition, Offset)>,
}

impl Rebalance<'_> {
    /// The partitions that the consumer gets or gives back.
    pub fn partitions(&self) -> &[TopicPartition] {
        self.partitions
    }

    /// The offset of the next record that the application gets. `None` if the consumer does not have the
    /// partition, or has not found its start offset yet.
    pub fn position(&self, at: &TopicPartition) -> Option<Offset> {
        self.positions.get(at).map(|places| places.given.offset).filter(|offset| *offset >= Offset::ZERO)
    }

    /// The same position in the form that a commit needs, with the leader epoch of the last record.
    pub fn given(&self, at: &TopicPartition) -> Option<OffsetAndMetadata> {
        let given = self.positions.get(at)?.given;
        (given.offset >= Offset::ZERO).then(|| given.into())
    }

    /// Commits an offset before the partition is given back. Only `on_revoked` can do this; `on_assigned`
    /// ignores it.
    pub fn commit(&mut self, at: &TopicPartition, offset: OffsetAndMetadata) {
        if self.partitions.contains(at) {
            self.commits.push((at.clone(), offset));
        }
    }

    /// Starts to read a partition at this offset. Only `on_assigned` can do this; `on_revoked` ignores it.
    pub fn seek(&mut self, at: &TopicPartition, to: Offset) {
        if self.partitions.contains(at) {
            self.seeks.push((at.clone(), to));
        }
    }
}

/// Sees consumed records and committed offsets (Kafka's `ConsumerInterceptor`). The methods must be quick and
/// must not block.
pub trait ConsumerInterceptor: Send + Sync + 'static {
    /// May change or drop records before the application gets them. Chunks from
    /// [`next_chunk`](super::Consumer::next_chunk) do not pass through this method. By default the records
    /// stay as they are.
    fn on_consume(&self, records: Vec<ConsumerRecord>) -> Vec<ConsumerRecord> {
        records
    }

    /// Called with the offsets that were committed.
    fn on_commit(&self, offsets: &[(TopicPartition, OffsetAndMetadata)]) {
        let _ = offsets;
    }
}
