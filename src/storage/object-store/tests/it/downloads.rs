//! How many bytes readers download, for objects with and without block tables.

use crate::harness::*;
use bytes::{Buf, BufMut};
use std::ops::Range;
use std::time::Duration;
use thalweg_log::ReadBound;
use thalweg_object_store::*;
use thalweg_types::{Offset, Timestamp, crc32c};

const RECORD_BYTES: usize = 16_000;
/// The records of a partition. They fill two chunks.
const RECORDS: i64 = 128;
const PARTITIONS: usize = 20;
/// As much for each partition as the default cache has for each of 1,000.
const CACHE_BYTES: usize = PARTITIONS * (256 << 20) / 1_000;

/// Partitions with the same records, in one store.
struct Topic {
    source: Partition,
    manifests: Vec<Manifest>,
}

impl Topic {
    async fn new(partitions: usize, has_tables: bool) -> Topic {
        let source = Partition::new(1 << 20);
        source.fill(RECORDS as usize, RECORD_BYTES);
        let mut manifests = Vec::new();
        for partition in 0..partitions {
            let folder = folder(&partition.to_string());
            let id = SegmentId { folder: folder.clone(), ..source.id(0) };
            let read = |at| std::future::ready(source.log.read(at, 1 << 20, ReadBound::StoredStable, true));
            upload(&source.store, id.clone(), (Offset(RECORDS), &EndState::default()), NOW, read)
                .await
                .unwrap();
            if !has_tables {
                remove_block_tables(&source, &id).await;
            }
            let mut manifest = Manifest::new(folder, Offset(0));
            manifest.append(Segment::load(&source.store, id).await.unwrap()).unwrap();
            manifests.push(manifest);
        }
        source.store.requests().downloaded_bytes = 0;
        Topic { source, manifests }
    }

    /// Reads these offsets as a reader does that asks for `max_bytes` each time, and checks the result.
    async fn read(&self, tier: &TierReader, manifest: &Manifest, offsets: Range<i64>, max_bytes: usize) {
        let mut from = Offset(offsets.start);
        while from.get() < offsets.end {
            let read = tier.read(manifest, wanted(from, max_bytes)).await.unwrap();
            let local = self.source.log.read(from, read.data.len(), ReadBound::Stored, true).unwrap();
            assert!(read.data == local.data && read.next_offset == local.next_offset, "at {from}");
            from = read.next_offset;
            tier.read_ahead(manifest, from..manifest.end(), true);
        }
    }

    /// The bytes that were downloaded since the last call, as a multiple of so many records of each partition.
    async fn amplification(&self, records: i64) -> f64 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let downloaded = std::mem::take(&mut self.source.store.requests().downloaded_bytes);
        let stored: u64 = self.manifests.iter().map(|manifest| manifest.segments()[0].bytes).sum();
        downloaded as f64 / (stored as f64 * records as f64 / RECORDS as f64)
    }
}

/// Gives a bundle the index that version 0.10 writes, which ends before the places of the block tables.
async fn remove_block_tables(partition: &Partition, id: &SegmentId) {
    let key = id.bundle_key();
    let mut bundle = partition.get(&key).await;
    // The footer has four numbers, the index's position, length and checksum, the format, and its own checksum.
    let mut footer = bundle.split_off(bundle.len() - 53);
    let position = (&footer[32..]).get_u64() as usize;
    let chunks = (&bundle[position + 16..]).get_u32() as usize;
    bundle.truncate(bundle.len() - 16 * chunks);
    footer.truncate(40);
    footer.put_u32((bundle.len() - position) as u32);
    footer.put_u32(crc32c::of(&bundle[position..]));
    footer.put_u8(1);
    footer.put_u32(crc32c::append(crc32c::of(key.as_ref().as_bytes()), &footer));
    partition.overwrite(&key, &[bundle, footer].concat()).await;
}

/// The worst case for the cache: each partition has a reader of its own, and they advance together.
#[tokio::test(start_paused = true)]
async fn readers_that_take_turns_download_little_more_than_they_read() {
    for (has_tables, limit) in [(true, 1.2), (false, 2.0)] {
        let topic = Topic::new(PARTITIONS, has_tables).await;
        for (step, is_backward) in [(1, false), (1, true), (16, false), (16, true)] {
            let tier = topic.source.tier(CACHE_BYTES);
            for done in (0..RECORDS).step_by(step as usize) {
                let from = if is_backward { RECORDS - done - step } else { done };
                for manifest in &topic.manifests {
                    for offset in from..from + step {
                        topic.read(&tier, manifest, offset..offset + 1, 1).await;
                    }
                    assert!(tier.memory_bytes() <= CACHE_BYTES);
                }
            }
            let times = topic.amplification(RECORDS).await;
            assert!(
                times <= limit,
                "{times} with tables: {has_tables}, step: {step}, backward: {is_backward}"
            );
        }
    }
}

/// A queue's scan does this, and so does a reader of plain records if the batches are compressed.
#[tokio::test(start_paused = true)]
async fn readers_that_use_little_of_each_read_download_at_most_twice_that() {
    let topic = Topic::new(PARTITIONS, true).await;
    let tier = topic.source.tier(CACHE_BYTES);
    for from in 0..RECORDS {
        for manifest in &topic.manifests {
            topic.read(&tier, manifest, from..from + 1, 1 << 20).await;
        }
    }
    let times = topic.amplification(RECORDS).await;
    assert!(times <= 2.0, "{times}");
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_stops_has_downloaded_at_most_twice_its_records() {
    let topic = Topic::new(1, true).await;
    for records in [4, 8, 16, 30, 50] {
        topic.read(&topic.source.tier(64 << 20), &topic.manifests[0], 0..records, 1).await;
        let times = topic.amplification(records).await;
        assert!(times <= 2.0, "{times} for {records} records");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lookup_by_offset_or_time_downloads_one_block() {
    let topic = Topic::new(1, true).await;
    let manifest = &topic.manifests[0];
    for at in 0..RECORDS {
        topic.read(&topic.source.tier(64 << 20), manifest, at..at + 1, 1).await;
        assert!(topic.amplification(1).await < 4.1, "a block has four records");
        let found = topic.source.tier(64 << 20).offset_for_timestamp(manifest, Timestamp(at)).await;
        assert_eq!(found, Ok(Some((Offset(at), Timestamp(at)))));
        assert!(topic.amplification(1).await < 4.1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_block_is_noticed_and_a_damaged_table_is_not_needed() {
    let topic = Topic::new(1, true).await;
    let manifest = &topic.manifests[0];
    let id = &manifest.segments()[0].id;
    let mut log = topic.source.get(&id.log_key()).await;
    // The leader epoch of the batch at offset 100, which the batch's own checksum leaves out.
    let at = log.len() / RECORDS as usize * 100 + 15;
    log[at] ^= 1;
    topic.source.overwrite(&id.log_key(), &log).await;
    let mut bundle = topic.source.get(&id.bundle_key()).await;
    // The block table of the first chunk.
    bundle[10] ^= 1;
    topic.source.overwrite(&id.bundle_key(), &bundle).await;

    let tier = topic.source.tier(64 << 20);
    assert_eq!(tier.read(manifest, wanted(Offset(100), 1)).await, Err(TierError::Damaged(id.log_key())));
    topic.read(&tier, manifest, 110..111, 1).await;
    topic.read(&tier, manifest, 10..11, 1).await;
}

/// Later versions must read these bytes.
#[tokio::test(start_paused = true)]
async fn the_format_of_block_tables_stays_the_same() {
    let topic = Topic::new(1, true).await;
    let id = &topic.manifests[0].segments()[0].id;
    let log = topic.source.get(&id.log_key()).await;
    // The first chunk has 65 records, and each of its blocks up to four.
    let mut expected = 17_u32.to_be_bytes().to_vec();
    for end in (4..=64).step_by(4).chain([65]) {
        let prefix = &log[..log.len() / RECORDS as usize * end];
        expected.put_i64(end as i64);
        expected.put_i64(end as i64 - 1);
        expected.put_u32(prefix.len() as u32);
        expected.put_u32(crc32c::of(prefix));
    }
    assert!(topic.source.get(&id.bundle_key()).await.starts_with(&expected));
}
