//! Transactions in a partition that this broker leads, with one replica on a simulated disk.

#![allow(
    clippy::unwrap_used,
    reason = "a test's helper fails the test by panicking, as the test itself does"
)]

use futures_util::FutureExt;
use std::path::PathBuf;
use std::sync::Arc;
use thalweg_partition::append::{Acks, BatchToAppend, Progress, Write, append_batch};
use thalweg_partition::read::{Batches, Read, ReadLimits, read};
use thalweg_partition::replicas::{Partition, Role, Waiter};
use thalweg_partition::storage::Storage;
use thalweg_partition::topic_settings::TopicSettings;
use thalweg_partition::trace::Tracing;
use thalweg_partition::transaction::{
    append_marker, append_marker_before_records, end_open, must_join, producers,
};
use thalweg_partition::{CommitMode, LogManager, LogManagerConfig, LogMode, ReadBound};
use thalweg_proto::ApiError;
use thalweg_sim_disk::SimStorage;
use thalweg_types::batch::{BatchBuilder, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::config::TopicConfig;
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{
    BrokerId, ClusterId, ErrorCode, LeaderEpoch, Moment, Offset, PartitionEpoch, PartitionId, ProducerEpoch,
    ProducerId, Sequence, Timestamp, TopicId, TopicName, TopicPartition,
};

const ME: BrokerId = BrokerId(1);
const EPOCH: LeaderEpoch = LeaderEpoch(3);
const NOW: Timestamp = Timestamp(1_700_000_000_000);

struct Leader {
    manager: LogManager,
    partition: Arc<Partition>,
    role: Role,
}

impl Leader {
    fn new() -> Leader {
        let storage: Arc<dyn Storage> = Arc::new(SimStorage::new(1));
        let mut config =
            LogManagerConfig::new(vec![PathBuf::from("/data")], ClusterId(Arc::from("test")), ME);
        config.commit_mode = CommitMode::Manual;
        let topic = TopicConfig::default();
        let manager =
            LogManager::open(storage, config, NOW, &|_| thalweg_log::LogConfig::from(&topic)).unwrap();
        let name = TopicPartition::new(TopicName::new("t").unwrap(), PartitionId(0));
        let log = manager.get_or_create(&name, None, thalweg_log::LogConfig::from(&topic), NOW).unwrap();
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
        let partition = Partition::new(name, TopicId([1; 16]), ME, log, role.clone(), Tracing::default());
        Leader { manager, partition, role }
    }

    fn write(&self, epoch: i16, sequence: i32, acks: Acks, joined: bool) -> Result<Write, ApiError> {
        let mut builder = BatchBuilder::new(Compression::None, 1 << 10);
        builder.append(NOW, None, Some(b"value"), &[]);
        let bytes = builder.finish(ProducerStamp {
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(epoch),
            base_sequence: Sequence(sequence),
            transactional: true,
        });
        let batch = BatchToAppend {
            expected: None,
            bytes,
            field: "batch",
            acks,
            max_inflated_bytes: 1 << 20,
            joined,
            span: None,
            dedup: None,
            rules: Default::default(),
        };
        append_batch(&self.partition, &self.role, batch, Moment::from(NOW))
    }

    fn end(&self, epoch: i16, outcome: Outcome) -> Result<Write, ApiError> {
        let marker = EndMarker {
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(epoch + 1),
            outcome,
            coordinator_epoch: 1,
            keeps_epoch: false,
            began_after: None,
        };
        append_marker(&self.partition, &self.role, &marker, Moment::from(NOW))
    }

    fn must_join(&self, epoch: i16) -> bool {
        must_join(&self.partition, ProducerId(7), ProducerEpoch(epoch))
    }

    fn read(&self, from: i64, bound: ReadBound) -> Option<Batches> {
        let limits = ReadLimits { max_bytes: 1, whole_first: true };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let read = read(
            &self.partition,
            Read { from: Offset(from), bound, with_redriven_jobs: false, limits },
            || async {},
        );
        let read = runtime.block_on(read).unwrap();
        Some(read).filter(|read| read.next_offset > Offset(from))
    }
}

fn is_marked(waiter: &Waiter) -> bool {
    waiter.take_ready(&mut Vec::new());
    waiter.marked().now_or_never().is_some()
}

#[test]
fn the_first_batch_needs_the_coordinators_consent() {
    let leader = Leader::new();
    assert!(leader.must_join(0));
    let refused = leader.write(0, 0, Acks::All, false).unwrap_err();
    assert_eq!(refused.code, ErrorCode::ConcurrentTransactions);
    leader.write(0, 0, Acks::All, true).unwrap();
    assert!(!leader.must_join(0) && leader.must_join(1));
    leader.write(0, 1, Acks::All, false).unwrap();
    // Consent for the next transaction does not help while this one is open.
    let refused = leader.write(1, 0, Acks::All, true).unwrap_err();
    assert_eq!(refused.code, ErrorCode::ConcurrentTransactions);
    leader.end(0, Outcome::Commit).unwrap();
    assert!(leader.must_join(0) && leader.must_join(1));
    // Consent that came before the marker is outdated.
    assert_eq!(leader.write(0, 2, Acks::All, true).unwrap_err().code, ErrorCode::InvalidProducerEpoch);
}

#[test]
fn a_marker_before_records_is_synced_with_them_or_when_none_come() {
    let leader = Leader::new();
    leader.write(0, 0, Acks::All, true).unwrap();
    leader.manager.run_committers();
    let append = |epoch| {
        let (producer_id, producer_epoch) = (ProducerId(7), ProducerEpoch(epoch));
        let marker = EndMarker {
            producer_id,
            producer_epoch,
            outcome: Outcome::Commit,
            coordinator_epoch: 1,
            keeps_epoch: false,
            began_after: None,
        };
        append_marker_before_records(&leader.partition, &leader.role, &marker, Moment::from(NOW)).unwrap()
    };
    let is_done = |marker: &Write| {
        leader.manager.run_committers();
        matches!(marker.progress(Acks::All), Progress::Done)
    };
    let (marker, _hold) = append(1);
    assert!(!is_done(&marker));
    leader.write(1, 0, Acks::All, true).unwrap();
    assert!(is_done(&marker));

    let (marker, hold) = append(2);
    assert!(!is_done(&marker));
    drop(hold);
    assert!(is_done(&marker));

    // The coordinator's own marker does not wait for the hold.
    leader.write(2, 0, Acks::All, true).unwrap();
    leader.manager.run_committers();
    let (_, _hold) = append(3);
    let repeated = leader.end(2, Outcome::Commit).unwrap();
    assert!(repeated.duplicate && is_done(&repeated));
}

#[test]
fn t09_records_of_a_transaction_are_not_acknowledged_before_they_are_replicated() {
    let leader = Leader::new();
    for acks in [Acks::None, Acks::Leader] {
        let refused = leader.write(0, 0, acks, true).unwrap_err();
        assert_eq!(refused.code, ErrorCode::InvalidRequest);
    }
    let write = leader.write(0, 0, Acks::All, true).unwrap();
    assert!(matches!(write.progress(Acks::All), Progress::Waiting));
    leader.manager.run_committers();
    assert!(matches!(write.progress(Acks::All), Progress::Done));
}

#[test]
fn a_transaction_has_ended_for_readers_when_its_marker_is_acknowledged() {
    let leader = Leader::new();
    let (waiter, _registration) = leader.partition.new_waiter();
    leader.write(0, 0, Acks::All, true).unwrap();
    leader.manager.run_committers();
    assert!(leader.read(0, ReadBound::LastStable).is_none());
    let marker = leader.end(0, Outcome::Commit).unwrap();
    assert!(matches!(marker.progress(Acks::All), Progress::Waiting));
    assert!(leader.read(0, ReadBound::LastStable).is_none());
    is_marked(&waiter);
    _registration.acknowledge();
    leader.manager.run_committers();
    assert!(matches!(marker.progress(Acks::All), Progress::Done) && is_marked(&waiter));
    let read = leader.read(0, ReadBound::LastStable).unwrap();
    assert_eq!((read.records, read.next_offset, read.readable_end), (1, Offset(1), Offset(2)));
    // The marker has no records, but the reader moves on.
    let read = leader.read(1, ReadBound::LastStable).unwrap();
    assert_eq!((read.records, read.bytes(), read.next_offset), (0, 0, Offset(2)));
    assert_eq!(read.last_epoch, EPOCH);
    assert!(leader.read(2, ReadBound::LastStable).is_none());
    // The marker is repeated, and is not written again.
    let again = leader.end(0, Outcome::Commit).unwrap();
    assert!(again.duplicate && matches!(again.progress(Acks::All), Progress::Done));
}

#[test]
fn readers_pass_aborted_records_in_one_call() {
    let leader = Leader::new();
    for epoch in 0..20 {
        leader.write(epoch, 0, Acks::All, true).unwrap();
        leader.end(epoch, Outcome::Abort).unwrap();
    }
    leader.write(20, 0, Acks::All, true).unwrap();
    leader.end(20, Outcome::Commit).unwrap();
    leader.manager.run_committers();
    let read = leader.read(0, ReadBound::LastStable).unwrap();
    assert_eq!((read.records, read.next_offset), (1, Offset(41)));
    assert_eq!(leader.read(0, ReadBound::HighWatermark).unwrap().next_offset, Offset(1));
}

/// The high watermark does not move, but committed readers can continue after the deleted records.
#[test]
fn readers_are_woken_when_deleted_records_free_the_last_stable_offset() {
    let leader = Leader::new();
    leader.write(0, 0, Acks::All, true).unwrap();
    leader.write(0, 1, Acks::All, true).unwrap();
    leader.manager.run_committers();
    let (waiter, registration) = leader.partition.new_waiter();
    assert!(!is_marked(&waiter));
    leader.partition.log().delete_records(Offset(1)).unwrap();
    leader.partition.log_start_moved();
    assert!(is_marked(&waiter));
    registration.acknowledge();
    leader.partition.log_start_moved();
    assert!(!is_marked(&waiter), "nothing has moved");
}

#[test]
fn an_operator_sees_open_transactions_and_can_abort_one() {
    let leader = Leader::new();
    leader.write(4, 0, Acks::All, true).unwrap();
    let found = producers(&leader.partition, true, 10);
    assert_eq!((found.len(), found[0].producer_epoch), (1, ProducerEpoch(4)));
    let since = found[0].transaction_first_offset.unwrap();
    let abort = |since| {
        end_open(&leader.partition, &leader.role, ProducerId(7), since, Outcome::Abort, Moment::from(NOW))
    };
    assert_eq!(abort(Offset(9)).unwrap_err().code, ErrorCode::InvalidTransactionState);
    abort(since).unwrap();
    assert!(producers(&leader.partition, true, 10).is_empty());
    let known = producers(&leader.partition, false, 10);
    assert_eq!((known[0].producer_epoch, known[0].last_sequence), (ProducerEpoch(5), Sequence::NONE));
}

#[test]
fn markers_need_as_many_replicas_as_records() {
    let mut leader = Leader::new();
    leader.write(0, 0, Acks::All, true).unwrap();
    leader.role.replicas.push(BrokerId(2));
    leader.role.settings.min_insync_replicas = Some(2);
    let refused = leader.end(0, Outcome::Commit).unwrap_err();
    assert_eq!(refused.code, ErrorCode::NotEnoughReplicas);
    assert_eq!(leader.partition.log().log_end_offset(), Offset(1));
}

#[test]
fn a_forgotten_batch_is_reported_as_a_duplicate_only_when_it_is_durable() {
    let leader = Leader::new();
    for sequence in 0..8 {
        leader.write(0, sequence, Acks::All, true).unwrap();
    }
    let repeat = || leader.write(0, 1, Acks::All, false).unwrap_err().code;
    assert_eq!(repeat(), ErrorCode::RequestTimedOut);
    leader.manager.run_committers();
    assert_eq!(repeat(), ErrorCode::DuplicateSequence);
    assert_eq!(leader.partition.log().high_watermark(), Offset(8));
}
