//! Tests of writes: each record is written once and in order, whatever fails.

use crate::fake::{Fake, Log};
use crate::harness::*;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;
use thalweg_metadata::ShardLease;
use thalweg_types::batch::{BatchBuilder, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::group::GroupId;
use thalweg_types::shard::{LEASE_MARKER, lease_marker, shard_of};
use thalweg_types::{CoordinatorId, ErrorCode, Sequence, Timestamp};
use tonic::Code;

/// Writes the marker of another owner to the log of shard 0 of the groups.
pub fn write_marker(fake: &Fake, lease: &ShardLease) {
    write_marker_to(&fake.logs, lease);
}

/// Writes the marker of another owner to the log of shard 0.
pub fn write_marker_to(logs: &Mutex<BTreeMap<i32, Log>>, lease: &ShardLease) {
    let (key, value) = lease_marker(lease.epoch, CoordinatorId(7));
    let mut builder = BatchBuilder::new(Compression::None, 4096);
    builder.append(Timestamp(0), Some(&key), Some(&value), &[]);
    let stamp = ProducerStamp {
        producer_id: lease.producer_id,
        producer_epoch: lease.producer_epoch,
        base_sequence: Sequence(0),
        transactional: false,
    };
    logs.lock().entry(0).or_default().append(&builder.finish(stamp)).unwrap();
}

async fn one_shard() -> (Fake, Running, Peer) {
    let fake = Fake::start(1).await;
    fake.create("t", 1, false);
    let running = Running::serving(&fake, 1, 1).await;
    let peer = running.peer().await;
    (fake, running, peer)
}

/// Sends commits until the maximum number of batches is in flight, and then `more` further ones.
async fn fill(fake: &Fake, peer: &mut Peer, more: i64) -> Vec<u64> {
    let mut ids = Vec::new();
    for n in 0..5 {
        let before = fake.batches(0);
        ids.push(peer.send(commit(&format!("group-{n}"), n)).await);
        until(|| fake.batches(0) > before).await;
    }
    for n in 5..5 + more {
        ids.push(peer.send(commit(&format!("group-{n}"), n)).await);
    }
    ids
}

/// The keys of all records in the shard's log, without markers.
fn commits(fake: &Fake) -> Vec<Bytes> {
    let keys = fake.logs.lock()[&0].keys();
    keys.into_iter().filter(|key| key[..] != LEASE_MARKER.to_be_bytes()).collect()
}

/// The number of records in the shard's log, without markers. Checks that each key is there only once.
fn written(fake: &Fake) -> usize {
    let keys = commits(fake);
    assert_eq!(keys.iter().collect::<BTreeSet<_>>().len(), keys.len(), "nothing was written twice");
    keys.len()
}

#[tokio::test]
async fn simultaneous_calls_share_writes_and_at_most_five_are_in_flight() {
    let (fake, _running, mut peer) = one_shard().await;
    fake.silent.send_replace(true);
    let ids = fill(&fake, &mut peer, 195).await;
    fake.silent.send_replace(false);
    for id in ids {
        peer.response(id).await.unwrap();
    }
    assert_eq!(fake.max_in_flight.load(Ordering::Relaxed), 5);
    assert!(fake.batches(0) < 50, "{} batches for 200 commits", fake.batches(0));
    assert_eq!(peer.committed("group-199").await, Ok(Some(199)));
}

#[tokio::test]
async fn writes_are_retried_in_order_after_a_temporary_error() {
    let (fake, _running, mut peer) = one_shard().await;
    fake.refusals.lock().extend([
        ErrorCode::NotEnoughReplicas,
        ErrorCode::NotLeader,
        ErrorCode::Throttled,
        ErrorCode::UnknownTopic,
    ]);
    for offset in 0..5 {
        peer.commit("g", offset).await.unwrap();
    }
    assert_eq!(peer.committed("g").await, Ok(Some(4)));
    assert_eq!(commits(&fake).len(), 5);
}

#[tokio::test]
async fn a_broken_stream_writes_nothing_twice() {
    let (fake, _running, mut peer) = one_shard().await;
    fake.silent.send_replace(true);
    let ids = fill(&fake, &mut peer, 15).await;
    // The acks of written batches are lost.
    fake.cut();
    fake.silent.send_replace(false);
    for id in ids {
        peer.response(id).await.unwrap();
    }
    assert_eq!(written(&fake), 20);
}

#[tokio::test]
async fn after_a_message_that_is_too_large_each_shard_uses_its_own_stream() {
    let fake = Fake::start(2).await;
    *fake.append_stream_error.lock() = Some(Code::OutOfRange);
    fake.create("t", 1, false);
    let running = Running::serving(&fake, 1, 2).await;
    let mut peer = running.peer().await;
    for (offset, group) in (0..20).zip(["a", "b", "c", "d"].into_iter().cycle()) {
        peer.commit(group, offset).await.unwrap();
    }
    *fake.append_stream_error.lock() = None;
    fake.cut();
    for (offset, group) in (20..40).zip(["a", "b", "c", "d"].into_iter().cycle()) {
        peer.commit(group, offset).await.unwrap();
    }
    assert_eq!(peer.committed("d").await, Ok(Some(39)));
}

#[tokio::test]
async fn a_silent_partition_leader_is_abandoned_for_the_new_one() {
    let (fake, _running, mut peer) = one_shard().await;
    fake.silent.send_replace(true);
    let id = peer.send(commit("g", 5)).await;
    until(|| fake.batches(0) == 2).await;
    // Broker 0 does not respond any more, as if it was frozen. The streams to broker 1 are new.
    fake.fence(0);
    until(|| fake.leader_of(0).get() == 1).await;
    fake.silent.send_replace(false);
    peer.response(id).await.unwrap();
    peer.commit("h", 6).await.unwrap();
    assert_eq!(written(&fake), 2);
}

#[tokio::test]
async fn a_shard_ends_when_the_log_has_another_owner() {
    let (fake, running, mut peer) = one_shard().await;
    peer.commit("g", 5).await.unwrap();
    let mut next = fake.lease(0);
    next.producer_epoch = thalweg_types::ProducerEpoch(next.producer_epoch.get() + 1);
    write_marker(&fake, &next);
    // Only the log can tell this coordinator. It must not return offsets that the other one may have moved on
    // from.
    assert_eq!(peer.committed("g").await, Err(ErrorCode::NotCoordinator));
    assert_eq!(running.handle.shards_served(), 0);
    assert_eq!(peer.commit("g", 6).await, Err(ErrorCode::NotCoordinator));
    assert_eq!(peer.committed("g").await, Err(ErrorCode::NotCoordinator), "and stays so");
}

/// A broker refuses the lease if it still has the metadata from before a restore of the controllers.
#[tokio::test]
async fn a_lease_that_only_a_broker_takes_for_ended_is_renewed() {
    let (fake, running, mut peer) = one_shard().await;
    let before = fake.lease(0).epoch;
    fake.refusals.lock().push_back(ErrorCode::StaleCoordinatorEpoch);
    assert_eq!(peer.commit("g", 5).await, Err(ErrorCode::NotCoordinator));
    until(|| fake.lease(0).epoch > before).await;
    running.serves(1).await;
    peer.commit("g", 6).await.unwrap();
}

#[tokio::test]
async fn after_a_refused_write_only_that_shard_is_loaded_again() {
    let fake = Fake::start(2).await;
    fake.create("t", 1, false);
    let running = Running::serving(&fake, 1, 2).await;
    let mut peer = running.peer().await;
    peer.commit("g", 5).await.unwrap();
    let shard = shard_of(&GroupId::new("g").unwrap(), 2).get();
    let (before, other) = (fake.lease(shard).epoch, fake.lease(1 - shard).epoch);
    let written = fake.batches(shard);
    fake.refusals.lock().push_back(ErrorCode::OutOfOrderSequence);
    assert_eq!(peer.commit("g", 6).await, Err(ErrorCode::NotCoordinator));
    until(|| fake.lease(shard).epoch > before).await;
    until(|| fake.batches(shard) > written).await;
    running.serves(2).await;
    assert_eq!(peer.committed("g").await, Ok(Some(5)), "what was refused did not happen");
    peer.commit("g", 7).await.unwrap();
    assert_eq!(fake.lease(shard).epoch.get(), before.get() + 1);
    assert_eq!(fake.lease(1 - shard).epoch, other, "the other shard goes on");
}

#[tokio::test]
async fn an_idle_shard_repeats_its_marker() {
    let fake = Fake::start(1).await;
    let mut config = config(&fake, 1);
    config.intervals.marker = Duration::from_millis(20);
    let running = start_with(config).await;
    running.serves(1).await;
    // The log keeps the producer, although nobody has sent a call.
    until(|| fake.batches(0) >= 4).await;
    assert_eq!(commits(&fake).len(), 0);
    assert_eq!(
        running.peer().await.commit("g", 1).await,
        Err(ErrorCode::UnknownTopic),
        "it is served all the same"
    );
}

#[tokio::test]
async fn the_backlog_is_limited_while_the_log_accepts_no_writes() {
    let fake = Fake::start(1).await;
    fake.create("t", 1, false);
    let mut config = config(&fake, 1);
    config.limits.backlog_bytes = 5_000;
    let running = start_with(config).await;
    running.serves(1).await;
    let mut peer = running.peer().await;
    fake.silent.send_replace(true);
    let ids = fill(&fake, &mut peer, 40).await;
    // A call in a later message is handled after those.
    assert_eq!(peer.commit("late", 1).await, Err(ErrorCode::CoordinatorNotAvailable));
    fake.silent.send_replace(false);
    let mut kept = 0;
    for id in ids {
        match peer.response(id).await {
            Ok(_) => kept += 1,
            Err(code) => assert_eq!(code, ErrorCode::CoordinatorNotAvailable),
        }
    }
    assert!((5..45).contains(&kept), "{kept} of 45 were kept");
    peer.commit("late", 1).await.unwrap();
}
