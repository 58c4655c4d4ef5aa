//! Reads: their results, their requests and their memory.

use crate::harness::*;
use futures_util::future::join_all;
use proptest::prelude::*;
use std::time::Duration;
use thalweg_log::ReadBound;
use thalweg_object_store::*;
use thalweg_types::batch::ProducerStamp;
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{Offset, ProducerEpoch, ProducerId, Retriable, Sequence, Timestamp};
use tokio::time::{Instant, timeout};

/// Writes plain batches and the transactions of three producers. Returns the offsets at which batches end.
fn write(partition: &Partition, steps: &[(usize, u8, Vec<i64>)]) -> Vec<i64> {
    // Each producer's epoch and next sequence.
    let (mut producers, mut ends) = ([(0, 0); 3], Vec::new());
    let last_steps = (0..3).map(|producer| (producer, 0, Vec::new()));
    for (producer, action, timestamps) in steps.iter().cloned().chain(last_steps) {
        let (producer_id, (epoch, sequence)) = (ProducerId(producer as i64), &mut producers[producer]);
        let appended = match action {
            0 | 1 if *sequence == 0 => continue,
            0 | 1 => {
                (*epoch, *sequence) = (*epoch + 1, 0);
                let outcome = if action == 0 { Outcome::Abort } else { Outcome::Commit };
                let producer_epoch = ProducerEpoch(*epoch);
                let marker = EndMarker {
                    producer_id,
                    producer_epoch,
                    outcome,
                    coordinator_epoch: 0,
                    keeps_epoch: false,
                    began_after: None,
                };
                partition.log.append_marker(&marker, EPOCH, Timestamp(50))
            }
            2 => partition.log.append_as_leader(
                &batch(&timestamps, 10, ProducerStamp::NONE),
                EPOCH,
                Timestamp(50),
            ),
            _ => {
                let (producer_epoch, base_sequence) = (ProducerEpoch(*epoch), Sequence(*sequence));
                *sequence += timestamps.len() as i32;
                let stamp = ProducerStamp { producer_id, producer_epoch, base_sequence, transactional: true };
                partition.log.append_as_leader(&batch(&timestamps, 10, stamp), EPOCH, Timestamp(50))
            }
        };
        appended.unwrap();
        ends.push(partition.log.log_end_offset().get());
    }
    partition.commit();
    ends
}

async fn compare_with_the_log(partition: &Partition, manifest: &Manifest, max_bytes: usize) {
    let tier = partition.tier(64 << 10);
    for from in (manifest.start().get()..manifest.end().get()).map(Offset) {
        let read = tier.read(manifest, wanted(from, max_bytes)).await.unwrap();
        let first = tier.read(manifest, wanted(from, 0)).await.unwrap().data;
        assert!(read.data.len() <= max_bytes.max(first.len()));
        let local = partition.log.read(from, read.data.len(), ReadBound::StoredStable, true).unwrap();
        assert_eq!(
            (&read.data, read.next_offset, read.last_epoch),
            (&local.data, local.next_offset, local.last_epoch)
        );
        // The log looks for aborted transactions only if one of the batches belongs to a transaction.
        let batches = thalweg_types::batch::BatchIter::new(&read.data);
        if batches.flatten().any(|batch| batch.header.attributes.is_transactional()) {
            assert_eq!(read.aborted, local.aborted);
        }
        // The read is as large as allowed, unless its chunk ends.
        let rest =
            tier.read(manifest, Read { needs_aborted: false, ..wanted(from, usize::MAX) }).await.unwrap();
        let allowed = partition.log.read(from, max_bytes, ReadBound::Stored, true).unwrap();
        assert_eq!((read.next_offset, rest.aborted), (allowed.next_offset.min(rest.next_offset), Vec::new()));
        let too_large = Read { whole_first: false, ..wanted(from, first.len() - 1) };
        let nothing = tier.read(manifest, too_large).await.unwrap();
        assert_eq!((nothing.data.len(), nothing.next_offset), (0, from));
    }
    for at in (0..=100).map(Timestamp) {
        assert_eq!(
            tier.offset_for_timestamp(manifest, at).await.unwrap(),
            partition.log.offset_for_timestamp(at).unwrap()
        );
    }
    for outside in [Offset(manifest.start().get() - 1), manifest.end()] {
        assert!(matches!(tier.read(manifest, wanted(outside, 1)).await, Err(TierError::OutOfRange { .. })));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn the_store_returns_what_the_log_returns(
        steps in prop::collection::vec((0..3_usize, 0..5_u8, prop::collection::vec(0..100_i64, 1..4)), 20..60),
        (chunk_bytes, max_bytes, batches_a_segment, deleted) in (0..600_usize, 0..600_usize, 1..20_usize, 0..8_i64),
    ) {
        let partition = Partition::new(chunk_bytes);
        let ends = write(&partition, &steps);
        let start = partition.log.delete_records(Offset(deleted).min(partition.log.high_watermark())).unwrap();
        let ends = ends.chunks(batches_a_segment).map(|ends| ends[ends.len() - 1]).filter(|end| *end > start.get());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let manifest = partition.extend(&Manifest::new(folder("a"), start), ends).await;
            compare_with_the_log(&partition, &manifest, max_bytes).await;
        });
    }
}

#[tokio::test(start_paused = true)]
async fn every_changed_or_missing_byte_is_noticed() {
    let partition = Partition::new(200);
    let ends = write(&partition, &[(0, 3, vec![1]), (0, 2, vec![2]), (1, 3, vec![3, 4])]);
    let manifest = partition.manifest(ends.last().copied()).await;
    let segment = &manifest.segments()[0];
    assert_eq!(Segment::load(&partition.store, segment.id.clone()).await.as_ref(), Ok(segment));
    for key in [segment.id.log_key(), segment.id.bundle_key()] {
        let intact = partition.get(&key).await;
        for at in 0..intact.len() {
            for bytes in [intact[..at].to_vec(), [&intact[..at], &[!intact[at]], &intact[at + 1..]].concat()]
            {
                partition.overwrite(&key, &bytes).await;
                let tier = partition.tier(1 << 20);
                let read = read_all(&tier, &manifest, Offset(0), 100)
                    .await
                    .and(tier.end_state(segment).await)
                    .and(Segment::load(&partition.store, segment.id.clone()).await);
                assert_eq!(read, Err(TierError::Damaged(key.clone())), "at {at}");
            }
        }
        partition.overwrite(&key, &intact).await;
    }
}

/// redpanda#15422
#[tokio::test(start_paused = true)]
async fn a_reader_of_a_replaced_segment_goes_on_with_the_next_manifest() {
    let partition = Partition::new(200);
    partition.fill(10, 10);
    let (old, tier) = (partition.manifest([10]).await, partition.tier(1 << 20));
    let mut new = old.clone();
    new.replace(partition.upload(0, 10).await.unwrap()).unwrap();
    let new = partition.save(new).await;
    partition.delete(&partition.unused(&new).await).await;
    assert_eq!(tier.read(&old, wanted(Offset(3), 1)).await.unwrap_err().retriable(), Retriable::AfterRefresh);
    assert_eq!(read_all(&tier, &new, Offset(3), 1).await.unwrap(), partition.local(Offset(3)));
}

/// KAFKA-16780
#[tokio::test(start_paused = true)]
async fn a_reader_of_committed_records_does_not_look_at_later_segments() {
    let partition = Partition::new(200);
    let mut steps = vec![(0, 3, vec![1, 1])];
    steps.resize(50, (0, 2, vec![1]));
    let manifest = partition.manifest(write(&partition, &steps)).await;
    partition.store.requests().count = 0;
    let read = partition.tier(1 << 20).read(&manifest, wanted(Offset(1), 1)).await.unwrap();
    assert_eq!(Vec::from_iter(read.aborted.iter().map(|aborted| aborted.last_offset)), [Offset(51)]);
    assert_eq!(partition.store.requests().count, 3, "the index, the batches and their aborted transactions");
}

/// The clock is paused, so the time is the number of requests that wait for each other.
#[tokio::test(start_paused = true)]
async fn a_reader_in_order_downloads_each_chunk_once_and_several_at_a_time() {
    for chunks_a_segment in [1, 10, 60] {
        let partition = Partition::new(45_000);
        partition.fill(240, 10_000);
        let manifest =
            partition.manifest((1..=60 / chunks_a_segment).map(|n| 4 * chunks_a_segment * n)).await;
        partition.store.requests().count = 0;
        partition.store.requests().delay = Duration::from_secs(1);
        let began = Instant::now();
        assert!(
            read_all(&partition.tier(1 << 20), &manifest, Offset(0), 1).await.unwrap()
                == partition.local(Offset(0))
        );
        assert_eq!(partition.store.requests().count, 60 + manifest.segments().len());
        assert!(began.elapsed().as_secs() <= 20, "{:?} with {chunks_a_segment}", began.elapsed());
    }
}

/// redpanda#6411, KAFKA-19763
#[tokio::test(start_paused = true)]
async fn many_readers_with_a_small_cache_all_arrive() {
    let partition = Partition::new(45_000);
    partition.fill(200, 10_000);
    let manifest = partition.manifest([50, 100, 200]).await;
    partition.store.requests().delay = Duration::from_millis(30);
    for limit in [0, 100_000, 300_000] {
        let tier = partition.tier(limit);
        let readers = (0..200).step_by(10).map(Offset).map(async |from| {
            assert!(read_all(&tier, &manifest, from, 25_000).await.unwrap() == partition.local(from));
        });
        let watch = async {
            loop {
                assert!(tier.memory_bytes() <= limit.max(45_000 + (16 << 10)));
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::select! {
            all = timeout(Duration::from_secs(600), join_all(readers)) => drop(all.unwrap()),
            _ = watch => {}
        }
    }
}

#[tokio::test(start_paused = true)]
async fn readers_whose_deadline_is_shorter_than_a_download_all_arrive() {
    let partition = Partition::new(45_000);
    partition.fill(80, 10_000);
    let manifest = partition.manifest([40, 80]).await;
    // There is room for two chunks.
    let tier = partition.tier(140_000);
    partition.store.requests().delay = Duration::from_millis(2_200);
    let readers = (1..80).step_by(8).map(Offset).map(|from| {
        let (tier, manifest) = (tier.clone(), manifest.clone());
        tokio::spawn(async move {
            loop {
                match timeout(Duration::from_millis(500), tier.read(&manifest, wanted(from, 1))).await {
                    Ok(read) => return assert_eq!(read.unwrap().next_offset, from.advance(1)),
                    Err(_) => tokio::time::sleep(Duration::from_millis(900)).await,
                }
            }
        })
    });
    let before = partition.store.requests().count;
    timeout(Duration::from_secs(600), join_all(readers)).await.unwrap().into_iter().for_each(Result::unwrap);
    assert_eq!(partition.store.requests().count - before, 2 + 10, "nothing is downloaded twice");
}

#[tokio::test(start_paused = true)]
async fn an_error_of_the_store_is_not_kept() {
    let partition = Partition::new(200);
    partition.fill(2, 10);
    let (manifest, tier) = (partition.manifest([2]).await, partition.tier(1 << 20));
    let next = partition.store.requests().count + 1;
    partition.store.requests().failing = Some(next);
    assert!(matches!(tier.read(&manifest, wanted(Offset(1), 1)).await, Err(TierError::Unavailable(_))));
    assert_eq!(tier.memory_bytes(), 0);
    assert_eq!(read_all(&tier, &manifest, Offset(1), 1).await.unwrap(), partition.local(Offset(1)));
}

#[tokio::test(start_paused = true)]
async fn chunks_share_the_lists_of_aborted_transactions() {
    let partition = Partition::new(20_000);
    let steps = Vec::from_iter((0..3_000).flat_map(|n| [(n % 3, 3, vec![1]), ((n + 1) % 3, 0, vec![])]));
    let manifest = partition.manifest(write(&partition, &steps).pop()).await;
    let (tier, before) = (partition.tier(8 << 20), partition.store.requests().count);
    let (mut from, mut chunks) = (Offset(0), 0);
    while from < manifest.end() {
        let read = tier.read(&manifest, wanted(from, usize::MAX)).await.unwrap();
        assert_eq!(
            read.aborted,
            partition.log.read(from, 20_000, ReadBound::StoredStable, true).unwrap().aborted
        );
        (from, chunks) = (read.next_offset, chunks + 1);
    }
    assert_eq!(partition.store.requests().count - before, chunks + 1 + 2, "the index and two lists");
}
