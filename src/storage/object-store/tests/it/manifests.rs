//! Manifests, their pages, and retention.

use crate::harness::*;
use object_store::path::Path;
use thalweg_object_store::*;
use thalweg_types::{Offset, Timestamp, crc32c};

async fn load(partition: &Partition, owner: &str, manifest: &Manifest) -> Result<Manifest, TierError> {
    Manifest::load(&partition.store, folder(owner), manifest.id().unwrap()).await
}

/// KAFKA-16511, KAFKA-16890
#[tokio::test(start_paused = true)]
async fn segments_never_overlap_and_the_start_never_moves_back() {
    let partition = Partition::new(200);
    partition.fill(20, 10);
    let mut manifest = partition.manifest([10]).await;
    for (base, end) in [(0, 10), (5, 15), (11, 20)] {
        let segment = partition.upload(base, end).await.unwrap();
        assert_eq!(
            manifest.append(segment),
            Err(TierError::Misplaced { base: Offset(base), end: Offset(end) })
        );
    }
    assert!(manifest.replace(partition.upload(1, 10).await.unwrap()).is_err());
    manifest.raise_start(Offset(12));
    manifest.raise_start(Offset(3));
    assert_eq!((manifest.start(), manifest.end(), manifest.bytes()), (Offset(12), Offset(12), 0));
    manifest.append(partition.upload(10, 20).await.unwrap()).unwrap();
    manifest.replace(partition.upload(12, 20).await.unwrap()).unwrap();
    assert_eq!((manifest.start(), manifest.end()), (Offset(12), Offset(20)));
}

#[tokio::test(start_paused = true)]
async fn a_long_list_is_written_once_and_nothing_is_left_of_it_at_the_end() {
    let (partition, page) = (Partition::new(200), PAGE_SEGMENTS as i64);
    partition.fill(2 * PAGE_SEGMENTS + 10, 1);
    let mut manifest = partition.manifest(1..=2 * page + 2).await;
    let mut commit = async |change: &dyn Fn(&mut Manifest)| {
        let (mut next, before) = (manifest.clone(), partition.store.requests().count);
        change(&mut next);
        let next = partition.save(next).await;
        let written = partition.store.requests().count - before;
        partition.delete(&partition.unused(&next).await).await;
        assert!(load(&partition, "a", &next).await.unwrap() == next);
        let all = read_all(&partition.tier(1 << 20), &next, next.start(), 1).await.unwrap();
        assert!(all.len() as u64 == next.bytes() && partition.local(next.start()).starts_with(&all));
        manifest = next;
        written
    };
    let appended = partition.upload(2 * page + 2, 2 * page + 10).await.unwrap();
    assert_eq!(commit(&|next| next.append(appended.clone()).unwrap()).await, 1);
    assert_eq!(commit(&|next| next.raise_start(Offset(page - 5))).await, 1);
    let repaired = partition.upload(page + 5, page + 6).await.unwrap();
    assert_eq!(commit(&|next| next.replace(repaired.clone()).unwrap()).await, 2, "one page is written again");
    commit(&|next| next.raise_start(next.end())).await;
    assert_eq!(Vec::from_iter(partition.keys().await), [folder("a").manifest_key(manifest.id().unwrap())]);
}

#[tokio::test(start_paused = true)]
async fn another_cluster_reads_the_segments_in_place_and_never_deletes_them() {
    let partition = Partition::new(200);
    partition.fill(10, 10);
    let original = partition.manifest([5, 10]).await;
    let restored = partition.save(original.adopted_by(folder("b"))).await;
    let restored = load(&partition, "b", &restored).await.unwrap();
    assert_eq!(
        read_all(&partition.tier(1 << 20), &restored, Offset(0), 500).await.unwrap(),
        partition.local(Offset(0))
    );
    let mut expired = restored.clone();
    expired.raise_start(Offset(10));
    let expired = partition.save(expired).await;
    assert_eq!(partition.unused(&expired).await, [folder("b").manifest_key(restored.id().unwrap())]);
}

#[tokio::test(start_paused = true)]
async fn objects_of_later_manifests_and_leaders_are_never_unused() {
    let partition = Partition::new(200);
    partition.fill(10, 10);
    let first = partition.manifest([5]).await;
    let second = partition.extend(&first, [10]).await;
    partition.overwrite(&Path::from(format!("{}/notes.txt", folder("a").as_str())), b"of a user").await;
    assert_eq!(partition.unused(&first).await, []);
    assert_eq!(partition.unused(&second).await, [folder("a").manifest_key(first.id().unwrap())]);
    // KAFKA-16511: a second upload of the same records.
    let overlapping = partition.upload(3, 8).await.unwrap();
    assert!(partition.unused(&second).await.contains(&overlapping.id.log_key()));
    let listing = Listing::of(&partition.store, folder("a")).await.unwrap();
    assert_eq!(listing.unused(&second, thalweg_types::LeaderEpoch(-1), second.end()), []);
}

/// redpanda#29831
#[tokio::test(start_paused = true)]
async fn a_lost_manifest_is_made_again_from_the_bundles() {
    let partition = Partition::new(200);
    partition.fill(30, 10);
    partition.upload(0, 7).await.unwrap();
    partition.upload(12, 25).await.unwrap();
    let manifest = partition.manifest([10, 20, 30]).await;
    let rebuild = async |start: i64| {
        let listing = Listing::of(&partition.store, folder("a")).await.unwrap();
        let incomplete = Vec::from_iter(listing.incomplete(&manifest).cloned());
        (
            listing
                .rebuild(&partition.store, &partition.tier(1 << 20), Offset(start), Offset(30))
                .await
                .unwrap(),
            incomplete,
        )
    };
    assert_eq!(rebuild(0).await.0.unwrap().segments(), manifest.segments());
    let second = &manifest.segments()[1].id;
    partition.delete(&[second.log_key()]).await;
    assert_eq!(rebuild(0).await, (None, vec![second.clone()]));
    assert_eq!(rebuild(25).await.0.unwrap().segments(), &manifest.segments()[2..]);
}

/// Later versions must read these bytes. Never change the expected values.
#[tokio::test(start_paused = true)]
async fn the_stored_bytes_stay_the_same() {
    let partition = Partition::new(200);
    partition.fill(10, 10);
    let mut manifest = Manifest::new(folder("a"), Offset(0));
    manifest.add_epochs(partition.log.epochs().entries().iter().copied());
    partition.extend(&manifest, [5, 10]).await;
    let saved = topics::SavedTopic {
        is_deleted: false,
        uploaded_ends: Vec::new(),
        name: "t".parse().unwrap(),
        replication_factor: 3,
        settings: [("retention.ms".to_owned(), "-1".to_owned())].into(),
        ends: vec![Some(10), None],
        bytes: 7,
        groups: [(
            "g".to_owned(),
            vec![topics::SavedOffset { offset: 4, metadata: "m".into(), ..Default::default() }],
        )]
        .into(),
    };
    saved.store(&partition.store, "a", thalweg_types::TopicId([1; 16])).await.unwrap();
    let mut found = Vec::new();
    for key in partition.keys().await {
        let bytes = partition.get(&key).await;
        found.push(format!("{} {} {:08x}", &key.as_ref()[35..], bytes.len(), crc32c::of(&bytes)));
    }
    assert_eq!(
        found,
        [
            "0/00000000000000000000-0-0000000000000000.bundle 221 2399825f",
            "0/00000000000000000000-0-0000000000000000.log 390 5bbea136",
            "0/00000000000000000001-0-0000000000000002.manifest 213 6a3e97de",
            "0/00000000000000000005-0-0000000000000001.bundle 221 c15750a8",
            "0/00000000000000000005-0-0000000000000001.log 390 ffe7c020",
            "topic 159 38aa56c1"
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn a_manifest_that_is_changed_cut_or_swapped_is_damaged() {
    let partition = Partition::new(200);
    partition.fill(10, 10);
    let first = partition.manifest([5]).await;
    let second = partition.extend(&first, [10]).await;
    let key = folder("a").manifest_key(second.id().unwrap());
    let intact = partition.get(&key).await;
    let mut versions = vec![partition.get(&folder("a").manifest_key(first.id().unwrap())).await];
    for at in 0..intact.len() {
        versions.extend([intact[..at].to_vec(), [&intact[..at], &[!intact[at]], &intact[at + 1..]].concat()]);
    }
    for bytes in versions {
        partition.overwrite(&key, &bytes).await;
        assert_eq!(load(&partition, "a", &second).await, Err(TierError::Damaged(key.clone())));
    }
    let newer = [&intact[..intact.len() - 5], &[2]].concat();
    let crc = crc32c::of(&[key.as_ref().as_bytes(), &newer].concat());
    partition.overwrite(&key, &[&newer[..], &crc.to_be_bytes()].concat()).await;
    assert_eq!(load(&partition, "a", &second).await, Err(TierError::NewerFormat(key)));
}

/// KAFKA-20732, KAFKA-20609, KAFKA-17995
#[tokio::test(start_paused = true)]
async fn retention_keeps_all_that_is_within_its_limits() {
    let partition = Partition::new(200);
    partition.fill(30, 10);
    let manifest = partition.manifest([10, 20, 30]).await;
    let one = manifest.bytes() / 3;
    let by_size = |limit, not_uploaded| {
        Retention { bytes: Some(limit), millis: None }.start(&manifest, not_uploaded, NOW.into()).get()
    };
    assert_eq!(
        [by_size(3 * one, 0), by_size(2 * one + 1, 0), by_size(2 * one, 0), by_size(2 * one, one)],
        [0, 0, 10, 20]
    );

    let now = NOW.saturating_add_millis(1_000);
    let by_age = |limit, max_timestamp: Timestamp| {
        let mut changed = manifest.clone();
        let mut second = manifest.segments()[1].clone();
        second.max_timestamp = max_timestamp;
        changed.replace(second).unwrap();
        Retention { millis: Some(limit), bytes: None }.start(&changed, 0, now.into()).get()
    };
    assert_eq!([by_age(1_000, NOW), by_age(999, NOW), by_age(i64::MAX, NOW)], [0, 30, 0]);
    assert_eq!(by_age(999, now), 10, "a recent timestamp keeps its segment and the later ones");
    assert_eq!(by_age(999, Timestamp(i64::MAX)), 30, "one in the future does not");
    let mut ahead = manifest.clone();
    let mut start_with_future_write = |at: usize| {
        let mut segment = manifest.segments()[at].clone();
        segment.last_written = Timestamp(i64::MAX);
        ahead.replace(segment).unwrap();
        Retention { millis: Some(999), bytes: None }.start(&ahead, 0, now.into()).get()
    };
    assert_eq!([0, 2].map(&mut start_with_future_write), [30, 20], "such a segment goes with a later one");
    assert_eq!(Retention::default().start(&manifest, u64::MAX, now.into()), Offset(0));
}

#[tokio::test(start_paused = true)]
async fn no_change_behind_the_checksum_makes_a_decoder_panic() {
    let partition = Partition::new(200);
    partition.fill(10, 10);
    partition.extend(&partition.manifest([5]).await, [10]).await;
    let mut decoded = 0;
    for key in partition.keys().await.iter().filter(|key| key.extension() != Some("log")) {
        let intact = partition.get(key).await;
        // In a bundle, the index follows an end state of four bytes.
        let intact = &intact[if key.extension() == Some("bundle") { 4 } else { 0 }..];
        for (at, byte) in (0..intact.len()).flat_map(|at| [0, 1, 0x7f, 0xff].map(|byte| (at, byte))) {
            decode_all(&intact[..at].to_vec().into());
            decode_all(&[&intact[..at], &[byte], &intact[at + 1..]].concat().into());
            decoded += 1;
        }
    }
    assert!(decoded > 1_000);
}
