//! The schedule, expiry, and stores that fail or refuse requests.

use super::{numbers, objects, offline, read, start, start_with, take_point};
use crate::harness::{Commands, Store, StoreFault, StoreProxy, StoreRequest, eventually, free_ports};
use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

#[test]
#[ignore = "slow"]
fn points_expire_with_their_objects_and_the_newest_one_stays_whole() {
    let store = Store::folder();
    let dev =
        start_with(&store, &[("THALWEG_BACKUP_INTERVAL", "100ms"), ("THALWEG_BACKUP_RETENTION", "300ms")]);
    dev.ok("topic create kept purged --partitions 1");
    dev.write("kept", &numbers(0..5));
    dev.write("purged --compression none", &numbers(0..50_000));
    take_point(&dev);
    let first = objects(&store, "points").remove(0);
    dev.ok("topic delete purged --purge");
    let size = || objects(&store, "data").iter().flat_map(fs::metadata).map(|file| file.len()).sum::<u64>();
    eventually("the purged records leave the store", || (size() < 10_000 && !first.exists()).then_some(()));
    let dev = super::replace(&store, dev);
    assert_eq!(read(&dev, "kept"), numbers(0..5));
}

#[test]
#[ignore = "slow"]
fn a_store_that_is_gone_blocks_no_commit_and_health_reports_the_age() {
    let store = Store::folder();
    let metrics = format!("127.0.0.1:{}", free_ports(1)[0]);
    let dev =
        start_with(&store, &[("THALWEG_BACKUP_INTERVAL", "200ms"), ("THALWEG_METRICS_LISTEN", &metrics)]);
    dev.ok("topic create t --partitions 1");
    take_point(&dev);
    assert!(dev.json("cluster health")["backup"]["newest_complete_age_ms"].is_u64());
    assert!(crate::metrics::get(&metrics).contains("\nthalweg_backup_age_seconds{"));
    let away = store.path().with_extension("away");
    fs::rename(store.path(), &away).unwrap();
    let health = || dev.command("cluster health").run().text();
    eventually("health names the cause", || health().contains("is gone or was replaced").then_some(()));
    dev.write("t --transactional-id id", "during\n");
    assert_eq!(dev.ok("consume t --group g --auto-offset-reset earliest -n 1"), "during\n");
    fs::rename(away, store.path()).unwrap();
    eventually("points are taken again", || (health() == "healthy\n").then_some(()));
    dev.ok("backup restore t=copy");
    assert_eq!(read(&dev, "copy"), "during\n");
}

#[test]
#[ignore = "needs SeaweedFS"]
fn s3_needs_few_requests_may_refuse_deletions_and_is_restored_with_read_access() {
    let mut store = Store::s3();
    let proxy = StoreProxy::before(&mut store);
    let dev = start_with(&store, &[("THALWEG_BACKUP_RETENTION", "1ms")]);
    dev.ok("topic create t --partitions 200");
    let is_deletion = |request: &StoreRequest| request.method == "DELETE" || !request.deleted_keys.is_empty();
    proxy.inject(move |request| is_deletion(request).then_some(StoreFault::ACCESS_DENIED));
    for round in 0..3 {
        dev.write(
            "t --key-separator =",
            &String::from_iter((0..1_000).map(|key| format!("{key}={round}\n"))),
        );
        take_point(&dev);
    }
    eventually("expiry is refused", || (proxy.count(is_deletion) > 0).then_some(()));
    let writes = proxy.count(|request| request.method == "PUT");
    assert!((6..=9).contains(&writes), "each point has itself, its records, and at most one repacked object");
    assert!(proxy.count(|_| true) < 60);
    assert_eq!(dev.json("backup list").as_array().unwrap().len(), 3);
    let records = super::read_exactly(&dev, "t");
    drop(dev);

    store.set_variable("AWS_ACCESS_KEY_ID", "reader");
    offline(&store, "verify").run().ok();
    let dev = start_with(&store, &[("THALWEG_BACKUP", ""), ("THALWEG_RESTORE_FROM", &store.url)]);
    dev.ok("backup restore");
    assert_eq!(super::read_exactly(&dev, "t"), records);
}

#[test]
#[ignore = "needs SeaweedFS"]
fn a_point_whose_records_are_deleted_during_its_upload_shows_a_later_moment() {
    let mut store = Store::s3();
    let proxy = StoreProxy::before(&mut store);
    let dev = start(&store);
    dev.ok("topic create a-large z-small --partitions 1");
    dev.write("z-small", &numbers(0..5));
    take_point(&dev);
    dev.write("z-small", &numbers(5..10));
    // More objects than are uploaded at a time, so that the small topic waits.
    dev.ok("bench produce --topic a-large --record-size 500000 --records 140 --compression none");
    let is_slow = Arc::new(AtomicBool::new(true));
    let flag = Arc::clone(&is_slow);
    proxy.inject(move |request| {
        (request.method == "PUT" && flag.load(Ordering::Relaxed)).then_some(StoreFault::SLOW_DOWN)
    });
    let creating = dev.command("backup create");
    let before_deletion = std::thread::scope(|threads| {
        let created = threads.spawn(|| creating.run());
        eventually("the upload has begun", || {
            (proxy.count(|request| request.method == "PUT") > 0).then_some(())
        });
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
        dev.ok("topic trim z-small --offset 8");
        is_slow.store(false, Ordering::Relaxed);
        created.join().unwrap().ok();
        now
    });
    dev.ok(&format!("backup restore z-small=copy --time {before_deletion}"));
    assert_eq!(read(&dev, "copy"), numbers(0..5));
}

#[test]
#[ignore = "needs Azurite"]
fn a_cluster_is_restored_from_azure() {
    let store = Store::azure();
    let dev = start(&store);
    dev.ok("topic create t --partitions 1");
    dev.write("t", &numbers(0..5));
    take_point(&dev);
    offline(&store, "verify").run().ok();
    assert_eq!(read(&super::replace(&store, dev), "t"), numbers(0..5));
}
