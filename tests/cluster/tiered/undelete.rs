//! The objects of a deleted topic stay during its grace period.

use super::histories::upload;
use super::{AT_ONCE, assert_records, create, json, let_rounds_pass, start};
use crate::harness::{Store, StoreFault, StoreProxy, eventually};

#[test]
#[ignore = "slow"]
fn objects_return_with_an_undelete_even_without_the_disk_and_go_with_the_purge() {
    let store = Store::folder();
    let mut cluster = start(&store, 1);
    create(&cluster, 1, &AT_ONCE);
    upload(&cluster, 0..10);
    cluster.cli(&["topic", "delete", "t"]).run().ok();
    let_rounds_pass(3);
    cluster.cli(&["topic", "undelete", "t"]).run().ok();
    upload(&cluster, 10..20);
    assert_records(&cluster, 0..20);

    cluster.cli(&["topic", "delete", "t"]).run().ok();
    cluster.broker(1).stop();
    std::fs::remove_dir_all(cluster.broker_dir(1)).unwrap();
    cluster.broker(1).start();
    cluster.cli(&["topic", "undelete", "t"]).run().refused(&["--accept-loss"]);
    cluster.cli(&["topic", "undelete", "t", "--accept-loss"]).run().ok();
    upload(&cluster, 20..30);
    assert_records(&cluster, 0..30);

    cluster.cli(&["topic", "delete", "t"]).run().ok();
    cluster.cli(&["topic", "purge", "t"]).run().ok();
    eventually("the objects are deleted", || store.objects("log").is_empty().then_some(()));
}

#[test]
#[ignore = "slow"]
fn a_purged_topic_that_the_store_does_not_delete_is_marked_as_deleted() {
    let mut store = Store::s3();
    let proxy = StoreProxy::before(&mut store);
    let cluster = start(&store, 1);
    create(&cluster, 1, &AT_ONCE);
    upload(&cluster, 0..10);
    let await_mark = |is_deleted: bool| {
        eventually("the description is saved", || {
            (json(&cluster, &["cluster", "store"])[0]["is_deleted"] == is_deleted).then_some(())
        })
    };
    await_mark(false);
    proxy.inject(|request| {
        (request.method == "POST" || request.method == "DELETE").then_some(StoreFault::ACCESS_DENIED)
    });
    cluster.cli(&["topic", "delete", "t", "--purge"]).run().ok();
    await_mark(true);
}
