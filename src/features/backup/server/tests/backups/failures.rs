//! Restores from a store whose objects are lost or damaged.

use crate::cluster::Cluster;
use crate::{billing_at, whole_cluster, with_orders};
use std::fs;
use std::path::{Path, PathBuf};
use tempfile::TempDir;
use thalweg_cluster_logs::problems::ProblemKind;
use thalweg_memory_logs::client;
use thalweg_proto::v1;
use thalweg_types::ErrorCode;

/// Takes a point of [`with_orders`]. Returns the store, and the file of the point's only data object.
async fn saved_orders() -> (TempDir, PathBuf) {
    let folder = TempDir::new().unwrap();
    let point = with_orders(&folder).await.take_point().await;
    let series = fs::read_dir(folder.path().join("backups/old")).unwrap().next().unwrap().unwrap();
    let mut objects = Vec::from_iter(fs::read_dir(series.path().join("data")).unwrap());
    assert_eq!(objects.len(), 1, "the objects of point {point}");
    (folder, objects.remove(0).unwrap().path())
}

/// Begins a restore whose data object has the right size, but other bytes. Returns when it cannot continue.
async fn begin_damaged_restore(folder: &TempDir, object: &Path) -> Cluster {
    let size = fs::read(object).unwrap().len();
    fs::write(object, vec![0xff; size]).unwrap();
    let new = Cluster::start("new", folder).await;
    new.begin_restore(whole_cluster()).await.unwrap();
    let is_about_orders =
        |failure: &v1::RestoreFailure| failure.is_lasting && failure.message.contains("orders-0");
    let restore = new.wait_for_restore(|restore| restore.failures.iter().any(is_about_orders)).await;
    assert_eq!(restore.state(), v1::BackupRestoreState::Running);
    new
}

#[tokio::test(start_paused = true)]
async fn a_point_with_a_lost_object_is_refused_before_any_change() {
    let (folder, object) = saved_orders().await;
    fs::remove_file(object).unwrap();

    let new = Cluster::start("new", &folder).await;
    let error = new.begin_restore(whole_cluster()).await.unwrap_err();

    assert_eq!(error.code, ErrorCode::PolicyViolation);
    assert!(error.message.contains("has lost records") && error.message.contains("orders-0"), "{error}");
    assert!(!new.has_topic("orders"));
    assert!(new.local.context.metadata.image().running_restore().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_damaged_object_stops_the_restore_until_it_is_repaired() {
    let (folder, object) = saved_orders().await;
    let intact = fs::read(&object).unwrap();
    let new = begin_damaged_restore(&folder, &object).await;
    let problems = &new.local.context.problems;
    assert!(problems.count(ProblemKind::Backup) > 0);
    assert_eq!(new.read("orders", 0).await.unwrap_err().code, ErrorCode::LeaderNotAvailable);

    fs::write(&object, intact).unwrap();
    new.finish_restore().await;

    assert_eq!(new.read("orders", 0).await.unwrap(), ["a", "b", "c"]);
    assert_eq!(new.read("orders", 1).await.unwrap(), ["x", "y"]);
    assert_eq!(new.stored_offsets().await, billing_at([2, 1]));
    assert_eq!(problems.count(ProblemKind::Backup), 0);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_restore_removes_its_topics() {
    let (folder, object) = saved_orders().await;
    let new = begin_damaged_restore(&folder, &object).await;
    assert!(new.has_topic("orders"));

    new.backups.cancel_restore(&client(), v1::CancelRestoreRequest {}).await.unwrap();

    new.wait_for_restore(|restore| restore.state() == v1::BackupRestoreState::Cancelled).await;
    assert!(!new.has_topic("orders"));
}
