//! A partition with a log on a simulated disk, and a store.

use crate::faulty_store::FaultyStore;
use futures_util::TryStreamExt;
use object_store::ObjectStoreExt;
use object_store::path::Path;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use thalweg_log::{CommitMode, Log, LogConfig, LogManager, LogManagerConfig, ReadBound};
use thalweg_object_store::*;
use thalweg_sim_disk::SimStorage;
use thalweg_types::batch::{BatchBuilder, Limits, ProducerStamp, ValidBatch};
use thalweg_types::compression::Compression;
use thalweg_types::{BrokerId, ClusterId, LeaderEpoch, Offset, PartitionId, Timestamp, TopicId};

pub const EPOCH: LeaderEpoch = LeaderEpoch(0);
pub const NOW: Timestamp = Timestamp(1_700_000_000_000);

pub fn folder(owner: &str) -> Folder {
    Folder::new(owner, TopicId([1; 16]), PartitionId(0)).unwrap()
}

pub fn batch(timestamps: &[i64], value_bytes: usize, stamp: ProducerStamp) -> ValidBatch {
    let mut builder = BatchBuilder::new(Compression::None, 1 << 20);
    for timestamp in timestamps {
        builder.append(Timestamp(*timestamp), None, Some(&vec![*timestamp as u8; value_bytes]), &[]);
    }
    ValidBatch::check(builder.finish(stamp), &Limits::default()).unwrap()
}

/// A read of committed records that returns at least one batch.
pub fn wanted(from: Offset, max_bytes: usize) -> Read {
    Read { from, end: Offset(i64::MAX), max_bytes, whole_first: true, needs_aborted: true }
}

pub struct Partition {
    manager: LogManager,
    pub log: Arc<Log>,
    pub store: FaultyStore,
    /// How much each read of an upload asks for.
    pub chunk_bytes: usize,
    attempts: Cell<u64>,
}

impl Partition {
    pub fn new(chunk_bytes: usize) -> Partition {
        let mut config = LogManagerConfig::new(vec!["/data".into()], ClusterId("c".into()), BrokerId(1));
        config.commit_mode = CommitMode::Manual;
        let manager =
            LogManager::open(Arc::new(SimStorage::new(1)), config, NOW, &|_| LogConfig::default()).unwrap();
        let log = manager.get_or_create(&"t-0".parse().unwrap(), None, LogConfig::default(), NOW).unwrap();
        Partition { manager, log, store: FaultyStore::default(), chunk_bytes, attempts: Cell::new(0) }
    }

    /// Appends and commits batches of one record each. A record's timestamp is its offset.
    pub fn fill(&self, count: usize, value_bytes: usize) {
        for _ in 0..count {
            let batch = batch(&[self.log.log_end_offset().get()], value_bytes, ProducerStamp::NONE);
            self.log.append_as_leader(&batch, EPOCH, NOW).unwrap();
        }
        self.commit();
    }

    pub fn commit(&self) {
        self.log.request_flush();
        self.manager.run_committers();
        self.log.set_high_watermark(self.log.log_end_offset());
    }

    pub fn attempt(&self) -> u64 {
        self.attempts.replace(self.attempts.get() + 1)
    }

    pub fn id(&self, base: i64) -> SegmentId {
        SegmentId { folder: folder("a"), base: Offset(base), leader_epoch: EPOCH, attempt: self.attempt() }
    }

    pub async fn upload(&self, base: i64, end: i64) -> Result<Segment, TierError> {
        let read =
            |at| std::future::ready(self.log.read(at, self.chunk_bytes, ReadBound::StoredStable, true));
        upload(&self.store, self.id(base), (Offset(end), &EndState::default()), NOW, read).await
    }

    /// Uploads segments with these ends after those of a manifest, and stores its successor.
    pub async fn extend(&self, manifest: &Manifest, ends: impl IntoIterator<Item = i64>) -> Manifest {
        let mut next = manifest.clone();
        for end in ends {
            next.append(self.upload(next.end().get(), end).await.unwrap()).unwrap();
        }
        self.save(next).await
    }

    /// Stores a changed manifest under the next number.
    pub async fn save(&self, next: Manifest) -> Manifest {
        let number = next.id().map_or(1, |id| id.number + 1);
        next.store(&self.store, ManifestId { number, leader_epoch: EPOCH, attempt: self.attempt() })
            .await
            .unwrap()
    }

    /// The objects that a manifest's folder has and that it does not need.
    pub async fn unused(&self, manifest: &Manifest) -> Vec<Path> {
        Listing::of(&self.store, manifest.folder().clone()).await.unwrap().unused(
            manifest,
            EPOCH,
            manifest.end(),
        )
    }

    /// Uploads the first segments.
    pub async fn manifest(&self, ends: impl IntoIterator<Item = i64>) -> Manifest {
        self.extend(&Manifest::new(folder("a"), Offset(0)), ends).await
    }

    pub fn tier(&self, memory_bytes: usize) -> TierReader {
        TierReader::new(Arc::new(self.store.clone()), memory_bytes)
    }

    /// The log's batches from an offset on.
    pub fn local(&self, from: Offset) -> Vec<u8> {
        self.log.read(from, usize::MAX, ReadBound::Stored, true).unwrap().data.to_vec()
    }

    pub async fn keys(&self) -> BTreeSet<Path> {
        self.store.list(None).map_ok(|object| object.location).try_collect().await.unwrap()
    }

    pub async fn get(&self, key: &Path) -> Vec<u8> {
        self.store.objects.get(key).await.unwrap().bytes().await.unwrap().to_vec()
    }

    pub async fn overwrite(&self, key: &Path, bytes: &[u8]) {
        self.store.objects.put(key, bytes.to_vec().into()).await.unwrap();
    }

    pub async fn delete(&self, keys: &[Path]) {
        for key in keys {
            self.store.objects.head(key).await.unwrap();
            self.store.objects.delete(key).await.unwrap();
        }
    }
}

/// Reads all batches of a manifest from an offset on.
pub async fn read_all(
    tier: &TierReader,
    manifest: &Manifest,
    mut from: Offset,
    max_bytes: usize,
) -> Result<Vec<u8>, TierError> {
    let mut all = Vec::new();
    while from < manifest.end() {
        let read = tier.read(manifest, wanted(from, max_bytes)).await?;
        assert!(read.next_offset > from);
        all.extend_from_slice(&read.data);
        from = read.next_offset;
        tier.read_ahead(manifest, from..manifest.end(), true);
    }
    Ok(all)
}
