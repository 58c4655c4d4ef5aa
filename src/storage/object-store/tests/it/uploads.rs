//! Uploads, and what they leave when they fail.

use crate::harness::*;
use std::future::ready;
use std::time::Duration;
use thalweg_log::leader_epoch::EpochStart;
use thalweg_log::{LogRead, ReadBound};
use thalweg_object_store::*;
use thalweg_types::batch::{ProducerStamp, empty_batch};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Retriable, Sequence};

/// KAFKA-17062
#[tokio::test(start_paused = true)]
async fn an_upload_that_fails_at_any_request_leaves_no_object() {
    let partition = Partition::new(CHUNK_BYTES);
    partition.fill(20, 900_000);
    for failing in 1.. {
        *partition.store.requests() = Default::default();
        partition.store.requests().failing = Some(failing);
        let uploaded = partition.upload(0, 20).await;
        tokio::task::yield_now().await;
        assert_eq!(partition.store.requests().open_uploads, 0);
        match uploaded {
            Err(error) => assert_eq!((error.retriable(), partition.keys().await.len()), (Retriable::Yes, 0)),
            Ok(segment) => {
                assert_eq!(failing, 7, "the beginning, three parts, the end and the bundle");
                assert_eq!(partition.store.requests().parts[..2], [8 << 20; 2]);
                assert!(partition.get(&segment.id.log_key()).await == partition.local(Offset(0)));
                assert_eq!(segment.bytes, partition.log.size_bytes());
                break;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn records_that_are_not_stable_or_not_intact_are_not_uploaded() {
    let partition = Partition::new(200);
    partition.fill(10, 10);
    let damages: [fn(&mut Vec<u8>); 4] = [
        |bytes| bytes[70] ^= 1,
        |bytes| bytes.truncate(bytes.len() - 1),
        |bytes| bytes.extend(bytes.clone()),
        |bytes| bytes.clear(),
    ];
    for damage in damages {
        let read = |at| {
            let mut read = partition.log.read(at, 200, ReadBound::StoredStable, true).unwrap();
            let mut bytes = read.data.to_vec();
            if at > Offset(4) {
                damage(&mut bytes);
            }
            read.data = bytes.into();
            ready(Ok::<_, TierError>(read))
        };
        let uploaded =
            upload(&partition.store, partition.id(0), (Offset(10), &EndState::default()), NOW, read).await;
        assert!(matches!(uploaded, Err(TierError::Source { at: Offset(6), .. })), "{uploaded:?}");
    }
    let (producer_id, producer_epoch, base_sequence) = (ProducerId(1), ProducerEpoch(0), Sequence(0));
    let open =
        batch(&[0], 10, ProducerStamp { producer_id, producer_epoch, base_sequence, transactional: true });
    partition.log.append_as_leader(&open, EPOCH, NOW).unwrap();
    partition.commit();
    assert!(matches!(partition.upload(0, 11).await, Err(TierError::Source { .. })));
    assert!(matches!(partition.upload(5, 5).await, Err(TierError::Misplaced { .. })));
    assert_eq!(partition.keys().await.len(), 0);
}

/// KAFKA-15388
#[tokio::test(start_paused = true)]
async fn a_reader_passes_the_gaps_of_a_log_that_was_compacted() {
    let partition = Partition::new(0);
    partition.fill(30, 1);
    let stored = [0, 3, 25].map(|at| (Offset(at), empty_batch(Offset(at), Offset(at + 1), EPOCH)));
    let read = |from| {
        let (_, batch) = stored.iter().find(|(at, _)| *at >= from).unwrap();
        let read = partition.log.read(from, 0, ReadBound::StoredStable, true);
        ready(read.map(|read| LogRead { data: batch.to_vec().into(), ..read }))
    };
    let mut manifest = Manifest::new(folder("a"), Offset(0));
    let ends = stored
        .iter()
        .map(|(_, batch)| thalweg_types::batch::BatchHeader::parse(batch).unwrap().next_offset());
    for end in [Offset(10), Offset(20), ends.max().unwrap()] {
        let id = partition.id(manifest.end().get());
        manifest
            .append(upload(&partition.store, id, (end, &EndState::default()), NOW, read).await.unwrap())
            .unwrap();
    }
    let all = read_all(&partition.tier(1 << 20), &manifest, Offset(2), 1).await.unwrap();
    assert_eq!(all, [&stored[1].1[..], &stored[2].1[..]].concat());
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_gets_the_state_at_the_end_of_a_segment() {
    let partition = Partition::new(200);
    partition.fill(3, 10);
    let epochs = vec![
        EpochStart { epoch: EPOCH, start: Offset(0) },
        EpochStart { epoch: LeaderEpoch(4), start: Offset(2) },
    ];
    let state = EndState { epochs, producers: "a snapshot".into() };
    let read = |at| ready(partition.log.read(at, 200, ReadBound::StoredStable, true));
    let segment = upload(&partition.store, partition.id(0), (Offset(3), &state), NOW, read).await.unwrap();
    assert_eq!(partition.tier(1 << 20).end_state(&segment).await, Ok(state));
}

#[tokio::test(start_paused = true)]
async fn an_upload_that_is_dropped_is_aborted() {
    let partition = Partition::new(CHUNK_BYTES);
    partition.fill(20, 900_000);
    partition.store.requests().delay = Duration::from_secs(2);
    assert!(tokio::time::timeout(Duration::from_secs(5), partition.upload(0, 20)).await.is_err());
    assert_eq!(partition.store.requests().open_uploads, 1);
    tokio::task::yield_now().await;
    assert_eq!(partition.store.requests().open_uploads, 0);
}

#[tokio::test(start_paused = true)]
async fn an_upload_of_deleted_records_is_not_retried() {
    let partition = Partition::new(200);
    partition.fill(5, 10);
    partition.log.delete_records(Offset(2)).unwrap();
    let error = partition.upload(0, 5).await.unwrap_err();
    assert!(matches!(error, TierError::Log { code: ErrorCode::OffsetOutOfRange, .. }));
    assert_eq!(error.retriable(), Retriable::No);
}

#[tokio::test(start_paused = true)]
async fn an_upload_and_its_manifest_can_run_in_a_task() {
    let partition = Partition::new(200);
    partition.fill(3, 10);
    let (store, log, id) = (partition.store.clone(), partition.log.clone(), partition.id(0));
    let task = tokio::spawn(async move {
        let read = |at| ready(log.read(at, 200, ReadBound::StoredStable, true));
        let mut manifest = Manifest::new(folder("a"), Offset(0));
        manifest.append(upload(&store, id, (Offset(3), &EndState::default()), NOW, read).await?)?;
        let id = manifest
            .store(&store, ManifestId { number: 1, leader_epoch: EPOCH, attempt: 0 })
            .await?
            .id()
            .unwrap();
        Manifest::load(&store, folder("a"), id).await
    });
    assert_eq!(task.await.unwrap().unwrap().end(), Offset(3));
}

#[tokio::test(start_paused = true)]
async fn parts_are_sent_in_parallel_unless_they_are_slow() {
    let partition = Partition::new(CHUNK_BYTES);
    partition.fill(50, 900_000);
    // Six parts and three other requests. The clock is simulated.
    for (seconds, round_trips) in [(1, 6), (10, 9)] {
        partition.store.requests().delay = Duration::from_secs(seconds);
        let begun = tokio::time::Instant::now();
        partition.upload(0, 50).await.unwrap();
        assert_eq!(begun.elapsed().as_secs(), seconds * round_trips);
    }
}
