//! The rules of tiering, with one leader on a simulated disk and an object store in a temporary directory.

mod failures;

use super::leader::Leader;
use super::task::{StepError, release_local};
use super::{BrokerTier, TierContext, continues_tier};
use crate::connections::Connections;
use crate::read::{Read, ReadLimits, read};
use crate::replicas::{Partition, ReplicaManager, Role};
use crate::topic_settings::{TierMode, TopicSettings};
use crate::trace::Tracing;
use crate::{Engine, retention};
use futures_util::FutureExt;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use thalweg_controller_client::{ClusterClock, MetadataStore};
use thalweg_log::{CommitMode, LogManager, LogManagerConfig, LogMode, ReadBound};
use thalweg_metadata::tier::TierChange;
use thalweg_object_store::{Listing, StoreLocation};
use thalweg_proto::ApiError;
use thalweg_runtime::{Dialer, Shutdown};
use thalweg_sim_disk::SimStorage;
use thalweg_types::batch::{BatchBuilder, Limits, ProducerStamp, ValidBatch};
use thalweg_types::compression::Compression;
use thalweg_types::config::TopicConfig;
use thalweg_types::tier::TierState;
use thalweg_types::{
    BrokerEpoch, BrokerId, Clock, ClusterId, ErrorCode, LeaderEpoch, Offset, PartitionEpoch, Timestamp,
    TopicId, TopicPartition,
};
use tokio::sync::watch;
use tokio::time::{Instant, advance};

const ME: BrokerId = BrokerId(1);
const EPOCH: LeaderEpoch = LeaderEpoch(3);
const NOW: Timestamp = Timestamp(1_700_000_000_000);
const VALUE_BYTES: usize = 1_000;
/// A segment has room for exactly one record.
const SEGMENT_BYTES: u64 = 1_500;

struct FixedClock;

impl Clock for FixedClock {
    fn now(&self) -> Timestamp {
        NOW
    }
}

/// The leader of a tiered partition. Its local retention deletes every closed segment that it may delete.
struct Fixture {
    context: TierContext,
    tier: Arc<BrokerTier>,
    partition: Arc<Partition>,
    directory: TempDir,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture::with_retention_bytes(None)
    }

    fn with_retention_bytes(retention_bytes: Option<u64>) -> Fixture {
        let topic = TopicConfig {
            remote_storage_enable: true,
            segment_bytes: SEGMENT_BYTES,
            retention_ms: None,
            retention_bytes,
            ..TopicConfig::default()
        };
        let mut config = thalweg_log::LogConfig::from(&topic);
        config.local_retention.as_mut().unwrap().bytes = Some(1);

        let cluster = ClusterId("test".into());
        let mut manager_config = LogManagerConfig::new(vec!["/data".into()], cluster.clone(), ME);
        manager_config.commit_mode = CommitMode::Manual;
        let storage = Arc::new(SimStorage::new(1));
        let logs = LogManager::open(storage, manager_config, NOW, &|_| config.clone()).unwrap();
        let name: TopicPartition = "t-0".parse().unwrap();
        let log = logs.get_or_create(&name, None, config, NOW).unwrap();
        log.begin_epoch(EPOCH, LogMode::Leading).unwrap();
        let role = Role {
            leader: ME,
            leader_epoch: EPOCH,
            partition_epoch: PartitionEpoch(0),
            replicas: vec![ME],
            isr: vec![ME],
            adding: Vec::new(),
            settings: TopicSettings::from(&topic),
            tier: None,
        };
        let partition = Partition::new(name, TopicId([1; 16]), ME, log, role, Tracing::default());

        let directory = TempDir::new().unwrap();
        let objects = StoreLocation::Folder(directory.path().to_owned()).open().unwrap();
        let tier = BrokerTier::new(objects, cluster, 64 << 20, Duration::from_secs(1));
        partition.tier().set_broker(&tier);

        let target = Arc::clone(&partition);
        let context = TierContext {
            engine: engine(ReplicaManager::new(ME, Arc::new(logs)).with_tier(Some(Arc::clone(&tier)))),
            own_epoch: watch::channel(Some(BrokerEpoch(1))).1,
            propose: Box::new(move |change| {
                apply(&target, change);
                ready(Ok(())).boxed()
            }),
            before_upload: None,
        };
        Fixture { context, tier, partition, directory }
    }

    /// Appends records and syncs them, which commits them if the leader is the only in-sync replica.
    fn append(&self, count: usize) {
        let log = self.partition.log();
        for _ in 0..count {
            let mut builder = BatchBuilder::new(Compression::None, 1 << 20);
            builder.append(NOW, None, Some(&[7; VALUE_BYTES]), &[]);
            let batch = ValidBatch::check(builder.finish(ProducerStamp::NONE), &Limits::default()).unwrap();
            log.append_as_leader(&batch, EPOCH, NOW).unwrap();
            self.partition.appended();
            self.context.engine.replicas.logs().run_committers();
        }
    }

    fn leader(&self) -> Leader<'_> {
        Leader::new(&self.context, &self.tier, &self.partition, EPOCH)
    }

    async fn step(&self) {
        self.leader().step().await.unwrap();
    }

    /// Runs local retention, and returns the first offset on the disk.
    async fn release_local(&self) -> Offset {
        release_local(&self.context.engine, &self.tier, &self.partition).await.unwrap();
        self.partition.log().log_start_offset()
    }

    /// The committed range of offsets in the object store.
    fn tiered(&self) -> std::ops::Range<i64> {
        let state = self.partition.tier_state().unwrap_or(TierState::EMPTY);
        state.start.get()..state.end.get()
    }

    /// Reads one batch as a consumer does, and returns the offset after it.
    async fn read(&self, from: i64) -> Result<Offset, ErrorCode> {
        let limits = ReadLimits { max_bytes: 1, whole_first: true };
        let wanted =
            Read { from: Offset(from), bound: ReadBound::StoredStable, with_redriven_jobs: false, limits };
        let batches = read(&self.partition, wanted, || async {}).await.map_err(|error| error.code)?;
        Ok(batches.next_offset)
    }

    async fn manifest_count(&self) -> usize {
        let listing = Listing::of(self.tier.objects(), self.partition.folder(&self.tier)).await.unwrap();
        listing.manifests().count()
    }
}

fn engine(replicas: ReplicaManager) -> Arc<Engine> {
    Arc::new(Engine {
        me: ME,
        metadata: Arc::new(MetadataStore::new()),
        replicas: Arc::new(replicas),
        clock: Arc::new(ClusterClock::new(Arc::new(FixedClock))),
        problems: Arc::default(),
        // The metadata has no brokers, so the engine opens no connection.
        connections: Arc::new(Connections::new(Dialer::tcp())),
        isr_checks: Default::default(),
        hand_overs: Default::default(),
        bulk_reads: Arc::default(),
        drop_damaged_records: Vec::new(),
        scanned: Default::default(),
        answer_grace: Duration::ZERO,
        cross_rack: Default::default(),
        shutdown: Shutdown::new(),
    })
}

fn change_role(partition: &Partition, change: impl FnOnce(&mut Role)) {
    let mut role = Role::clone(&partition.role());
    change(&mut role);
    partition.set_role(role);
}

/// Applies a proposed change as the controllers do.
fn apply(partition: &Partition, change: TierChange) {
    let before = partition.tier_state().unwrap_or(TierState::EMPTY);
    let after = match change {
        TierChange::RaiseStart { start, .. } => before.starting_at(start),
        TierChange::Commit { replaces, state, .. } => {
            assert_eq!(replaces, before.manifest);
            state.starting_at(before.start)
        }
        other => panic!("a leader does not propose {other:?}"),
    };
    change_role(partition, |role| role.tier = Some(after.into()));
}

fn refusal() -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, "refused by the test")
}

#[tokio::test]
async fn closed_segments_leave_the_disk_only_after_their_upload_and_stay_readable() {
    let fixture = Fixture::new();
    fixture.append(3);
    assert_eq!(fixture.release_local().await, Offset(0));

    fixture.step().await;
    assert_eq!(fixture.tiered(), 0..2);
    assert_eq!(fixture.release_local().await, Offset(2));
    assert_eq!(fixture.partition.log_start(), Offset(0));
    assert_eq!(fixture.partition.epoch_of_record(Offset(0)), Some(EPOCH));
    assert_eq!(fixture.read(0).await, Ok(Offset(1)));
}

#[tokio::test]
async fn records_above_the_high_watermark_are_not_uploaded() {
    let fixture = Fixture::new();
    fixture.append(1);
    change_role(&fixture.partition, |role| {
        role.partition_epoch = PartitionEpoch(1);
        role.replicas.push(BrokerId(2));
        role.isr.push(BrokerId(2));
    });
    fixture.append(3);
    fixture.step().await;
    assert_eq!(fixture.tiered(), 0..1);
}

#[tokio::test]
async fn a_refused_commit_keeps_the_records_on_the_disk() {
    let mut fixture = Fixture::new();
    fixture.context.propose = Box::new(|_| ready(Err(refusal())).boxed());
    fixture.append(3);
    assert!(matches!(fixture.leader().step().await, Err(StepError::Controllers(_))));
    assert!(fixture.partition.tier().loaded().is_none());
    assert_eq!(fixture.release_local().await, Offset(0));
}

#[tokio::test]
async fn nothing_is_uploaded_while_the_hook_before_uploads_fails() {
    let mut fixture = Fixture::new();
    fixture.context.before_upload = Some(Box::new(|_| ready(Err(refusal())).boxed()));
    fixture.append(3);
    assert!(fixture.leader().step().await.is_err());
    assert!(fixture.tiered().is_empty());
}

#[tokio::test]
async fn paused_uploads_keep_new_segments_on_the_disk() {
    let fixture = Fixture::new();
    fixture.append(2);
    fixture.step().await;
    change_role(&fixture.partition, |role| role.settings.tier_mode = TierMode::Paused);
    fixture.append(2);
    fixture.step().await;
    assert_eq!(fixture.tiered(), 0..1);
    assert_eq!(fixture.release_local().await, Offset(1));
}

#[tokio::test]
async fn turning_tiering_off_deletes_tiered_records_only_on_request() {
    let fixture = Fixture::new();
    fixture.append(3);
    fixture.step().await;
    fixture.release_local().await;

    change_role(&fixture.partition, |role| role.settings.tier_mode = TierMode::Off);
    fixture.step().await;
    assert_eq!(fixture.read(0).await, Ok(Offset(1)));

    change_role(&fixture.partition, |role| role.settings.tier_mode = TierMode::Deleting);
    fixture.step().await;
    assert_eq!(fixture.partition.log_start(), Offset(2));
    assert_eq!(fixture.read(0).await, Err(ErrorCode::OffsetOutOfRange));
}

#[tokio::test]
async fn size_retention_counts_a_record_once_if_it_is_both_local_and_tiered() {
    // The limit is between the sizes of two and three batches.
    let fixture = Fixture::with_retention_bytes(Some(2_500));
    fixture.append(3);
    fixture.step().await;
    assert_eq!(fixture.tiered(), 0..2);
    let expired_ends = || {
        let expired = retention::expired_segments(&fixture.partition, NOW.into()).unwrap();
        Vec::from_iter(expired.iter().map(|segment| segment.end))
    };
    assert_eq!(expired_ends(), []);

    fixture.append(1);
    assert_eq!(expired_ends(), [Offset(1)]);
    let deletions = vec![(Arc::clone(&fixture.partition), Offset(1))];
    retention::delete_expired(&fixture.context, deletions).await.unwrap();
    fixture.step().await;
    assert_eq!(fixture.tiered(), 1..3);
}

#[tokio::test]
async fn a_damaged_segment_stays_on_the_disk_until_it_is_uploaded_again() {
    let fixture = Fixture::new();
    fixture.append(3);
    fixture.step().await;
    let damaged = fixture.partition.manifest().await.unwrap().segments()[1].id.clone();
    thalweg_object_store::delete(fixture.tier.objects(), vec![damaged.log_key()]).await.unwrap();
    fixture.partition.tier().note_damage(damaged);
    assert_eq!(fixture.release_local().await, Offset(1));

    fixture.step().await;
    assert_eq!(fixture.release_local().await, Offset(2));
    assert_eq!(fixture.read(1).await, Ok(Offset(2)));
}

#[tokio::test(start_paused = true)]
async fn the_leader_finds_its_manifest_after_a_loss_of_metadata() {
    let fixture = Fixture::new();
    fixture.append(3);
    fixture.step().await;
    fixture.release_local().await;
    let outdated = TierState { is_outdated: true, ..TierState::EMPTY };
    change_role(&fixture.partition, |role| role.tier = Some(outdated.into()));
    assert_eq!(fixture.read(0).await, Err(ErrorCode::OffsetNotAvailable));
    advance(Duration::from_secs(10)).await;
    assert_eq!(fixture.read(0).await, Err(ErrorCode::StorageError), "a long search is not silent");

    fixture.step().await;
    assert_eq!(fixture.tiered(), 0..2);
    assert_eq!(fixture.read(0).await, Ok(Offset(1)));
}

#[tokio::test(start_paused = true)]
async fn deleting_unused_objects_needs_a_grace_period_and_a_recent_ownership_check() {
    let fixture = Fixture::new();
    let mut leader = fixture.leader();
    for _ in 0..2 {
        fixture.append(2);
        leader.step().await.unwrap();
    }
    advance(fixture.tier.long_interval() * 11).await;
    leader.step().await.unwrap();

    fixture.tier.set_only_user(true, Instant::now());
    leader.step().await.unwrap();
    assert_eq!(fixture.manifest_count().await, 2, "readers may still use the first manifest");

    advance(fixture.tier.long_interval() * 3).await;
    leader.step().await.unwrap();
    assert_eq!(fixture.manifest_count().await, 2, "the ownership check has expired");

    fixture.tier.set_only_user(true, Instant::now());
    leader.step().await.unwrap();
    assert_eq!(fixture.manifest_count().await, 1);
}

#[tokio::test]
async fn a_log_continues_the_tier_only_if_it_has_the_same_last_record() {
    let fixture = Fixture::new();
    fixture.append(3);
    let log = fixture.partition.log();
    let state = TierState { end: Offset(3), last_epoch: EPOCH, ..TierState::EMPTY };
    assert!(continues_tier(log, &state));
    assert!(!continues_tier(log, &TierState { end: Offset(4), ..state }));
    assert!(!continues_tier(log, &TierState { last_epoch: LeaderEpoch(2), ..state }));
}

#[tokio::test]
async fn the_end_of_an_epoch_in_the_store_is_known_only_with_the_manifest() {
    let fixture = Fixture::new();
    fixture.append(3);
    fixture.step().await;
    assert_eq!(fixture.release_local().await, Offset(2));
    let before = &fixture.partition;
    let (name, log, role) =
        (before.topic_partition().clone(), Arc::clone(before.log()), Role::clone(&before.role()));
    let restarted = Partition::new(name, before.topic_id(), ME, log, role, Tracing::default());
    restarted.tier().set_broker(&fixture.tier);

    let earlier = LeaderEpoch(EPOCH.get() - 1);
    assert!(restarted.check_epoch_known(EPOCH).is_ok());
    assert_eq!(restarted.check_epoch_known(earlier).unwrap_err().code, ErrorCode::LeaderNotAvailable);
    while restarted.check_epoch_known(earlier).is_err() {
        tokio::task::yield_now().await;
    }
    assert_eq!(restarted.epoch_end_offset(earlier), Some((earlier, Offset(0))));
}
