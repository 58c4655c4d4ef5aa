//! Takes restore points and restores them, on brokers in memory.
#![allow(clippy::unwrap_used, reason = "a failed helper fails its test")]

mod cluster;
mod failures;

use cluster::{Cluster, GroupOffsets};
use tempfile::TempDir;
use thalweg_memory_logs::transactional_batch;
use thalweg_proto::v1::RestoreBackupRequest;
use thalweg_types::ProducerId;

/// A cluster with records in both partitions of `orders`, which the group `billing` has partly read.
async fn with_orders(folder: &TempDir) -> Cluster {
    let cluster = Cluster::start("old", folder).await;
    cluster.broker.create_topic("orders", 2, &[]);
    cluster.append("orders", 0, &["a", "b", "c"]).await;
    cluster.append("orders", 1, &["x", "y"]).await;
    cluster.commit("billing", "orders", 0, 2).await;
    cluster.commit("billing", "orders", 1, 1).await;
    cluster
}

fn whole_cluster() -> RestoreBackupRequest {
    RestoreBackupRequest::default()
}

/// The offsets of `billing` in the two partitions of `orders`.
fn billing_at(offsets: [i64; 2]) -> GroupOffsets {
    let entry = |(index, offset): (i32, i64)| (("billing".to_owned(), "orders".to_owned(), index), offset);
    (0..).zip(offsets).map(entry).collect()
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_gets_the_records_and_group_offsets_of_the_newest_point() {
    let folder = TempDir::new().unwrap();
    let old = with_orders(&folder).await;
    old.take_point().await;
    old.append("orders", 0, &["d"]).await;
    old.commit("billing", "orders", 0, 4).await;
    old.take_point().await;
    old.append("orders", 0, &["too late"]).await;
    old.commit("billing", "orders", 0, 5).await;

    let new = Cluster::start("new", &folder).await;
    new.restore(whole_cluster()).await;

    assert_eq!(new.read("orders", 0).await.unwrap(), ["a", "b", "c", "d"]);
    assert_eq!(new.read("orders", 1).await.unwrap(), ["x", "y"]);
    assert_eq!(new.stored_offsets().await, billing_at([4, 1]));
    assert_eq!(new.append("orders", 0, &["e"]).await, 4);
}

#[tokio::test(start_paused = true)]
async fn a_topic_of_an_earlier_point_is_restored_beside_the_original() {
    let folder = TempDir::new().unwrap();
    let cluster = with_orders(&folder).await;
    let earlier = cluster.take_point().await;
    cluster.append("orders", 0, &["d"]).await;
    cluster.commit("billing", "orders", 0, 4).await;
    cluster.take_point().await;

    let request = RestoreBackupRequest {
        topics: vec!["orders".to_owned()],
        new_names: [("orders".to_owned(), "copy".to_owned())].into(),
        point_id: Some(earlier),
        ..Default::default()
    };
    cluster.restore(request).await;

    assert_eq!(cluster.read("copy", 0).await.unwrap(), ["a", "b", "c"]);
    assert_eq!(cluster.read("copy", 1).await.unwrap(), ["x", "y"]);
    assert_eq!(cluster.read("orders", 0).await.unwrap(), ["a", "b", "c", "d"]);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_was_open_at_the_point_is_aborted() {
    let folder = TempDir::new().unwrap();
    let old = with_orders(&folder).await;
    old.append_batch("orders", transactional_batch(ProducerId(7), &["open"])).await;
    old.append("orders", 0, &["d"]).await;
    assert_eq!(old.read("orders", 0).await.unwrap(), ["a", "b", "c"]);
    old.take_point().await;

    let new = Cluster::start("new", &folder).await;
    new.restore(whole_cluster()).await;

    assert_eq!(new.read("orders", 0).await.unwrap(), ["a", "b", "c", "d"]);
}

#[tokio::test(start_paused = true)]
async fn small_extents_are_merged_and_leave_their_objects() {
    let folder = TempDir::new().unwrap();
    let old = with_orders(&folder).await;
    let values = Vec::from_iter((0..260).map(|number| number.to_string()));
    for value in &values {
        old.append("orders", 0, &[value]).await;
        old.take_point().await;
    }

    let series = old.store.series(None).await.unwrap().remove(0);
    let newest = series.load(*series.points().await.unwrap().last().unwrap()).await.unwrap();
    assert!(newest.extents().count() < 10);
    let sizes = series.object_sizes().await.unwrap();
    assert_eq!(newest.objects().iter().map(|object| sizes[object]).sum::<u64>(), newest.bytes());
    let new = Cluster::start("new", &folder).await;
    new.restore(whole_cluster()).await;
    assert_eq!(new.read("orders", 0).await.unwrap()[3..], values);
    assert_eq!(new.read("orders", 1).await.unwrap(), ["x", "y"]);
}
