//! The schemas of restored records, in a new cluster and in one that has lost its disks.

use super::{AT_ONCE, await_empty_disk, await_health, await_problem, create, json, start};
use crate::delays::now_ms;
use crate::harness::{Cluster, Store, StoreFault, StoreProxy, eventually};
use crate::schemas::{ORDER, decoded, numbered, register, try_register};
use std::fs;
use std::path::{Path, PathBuf};

const FIRST_ORDER: &str = "{\"id\":1,\"note\":\"\"}\n";

/// A cluster whose topic `t` has one order in the store. Its schema has the id 2.
fn with_order(store: &Store) -> Cluster {
    let cluster = start(store, 1);
    create(&cluster, 1, &[&AT_ONCE[..], &["value.schema.validation=full"]].concat());
    register(cluster.cli(&[]), "first", &numbered(1));
    eventually("the topic is saved", || json(&cluster, &["cluster", "store"]).get(0).map(drop));
    assert_eq!(register(cluster.cli(&[]), "t-value", ORDER), 2);
    cluster.cli(&["produce", "t", "--encode"]).input(r#"{"id": 1}"#).run().ok();
    await_empty_disk(cluster.endpoint(1), 0);
    cluster
}

fn folder_of_copies(store: &Store, cluster: &Cluster) -> PathBuf {
    let root = Path::new(store.url.strip_prefix("file://").unwrap());
    root.join(cluster.describe_cluster()["cluster_id"].as_str().unwrap()).join("schemas")
}

/// Starts the killed broker with an empty disk, and lets it lead again.
fn replace_disk(cluster: &mut Cluster) {
    fs::remove_dir_all(cluster.broker_dir(1)).unwrap();
    cluster.broker(1).start();
    for topic in ["t", "__schemas", "__consumer_offsets"] {
        cluster.cli(&["topic", "elect-leaders", topic, "--unclean"]).run().ok();
    }
}

#[test]
#[ignore = "slow"]
fn the_schemas_reach_the_store_before_their_records_and_return_with_them() {
    let store = Store::folder();
    let unrelated = start(&store, 1);
    assert_eq!(register(unrelated.cli(&[]), "own", &numbered(2)), 1);
    drop(with_order(&store));

    let restore = |cluster: &Cluster, topic: &str| cluster.cli(&["cluster", "store", "restore", topic]);
    let topic = json(&unrelated, &["cluster", "store"])[0]["topic_id"].as_str().unwrap().to_owned();
    let conflict = ["the id 1 belongs to another schema", "subject \"first\"", "--without-schemas"];
    restore(&unrelated, &topic).run().refused(&conflict);
    unrelated.cli(&["schema", "delete", "own"]).run().ok();
    unrelated.cli(&["schema", "delete", "own", "--permanent"]).run().ok();
    restore(&unrelated, &topic).run().refused(&conflict);

    // A running producer reaches the new cluster before the restore.
    let new = start(&store, 1);
    assert_eq!(register(new.cli(&[]), "t-value", ORDER), 100_003);
    let restored = restore(&new, "t").run().ok();
    assert!(restored.text().contains("2 schemas"), "{}", restored.text());
    new.cli(&["produce", "t", "--encode"]).input(r#"{"id": 1}"#).run().ok();
    assert_eq!(decoded(new.cli(&[]), "t").text(), FIRST_ORDER.repeat(2));
    new.cli(&["produce", "t"]).input("text").run().refused(&["id of a schema"]);
    drop(new);

    let restored = restore(&unrelated, &topic).args(["--without-schemas"]).run().ok();
    assert!(restored.stderr.contains("can name other schemas"), "{}", restored.stderr);
    assert_eq!(
        register(unrelated.cli(&[]), "own", &numbered(2)),
        100_003,
        "the old cluster's ids stay unused"
    );
}

#[test]
#[ignore = "slow"]
fn a_registry_that_has_lost_its_disks_repairs_itself_or_says_why_not() {
    let store = Store::folder();
    let mut cluster = with_order(&store);
    let folder = folder_of_copies(&store, &cluster);
    cluster.broker(1).kill();
    replace_disk(&mut cluster);
    eventually("the registry is served", || {
        (try_register(cluster.cli(&[]), "s", &numbered(2)).code == 0).then_some(())
    });
    let last_id = register(cluster.cli(&[]), "s", &numbered(2));
    assert!(last_id > 100_002);
    assert_eq!(decoded(cluster.cli(&[]), "t").text(), FIRST_ORDER);

    cluster.broker(1).kill();
    let copies = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let newest = copies.filter(|path| !path.to_string_lossy().contains('#')).max().unwrap();
    let content = fs::read(&newest).unwrap();
    fs::write(&newest, "damaged").unwrap();
    replace_disk(&mut cluster);
    let health = await_problem(&cluster, "--begin-empty");
    assert!(health.contains(newest.file_name().unwrap().to_str().unwrap()), "{health}");
    fs::write(&newest, content).unwrap();
    await_health(&cluster);
    assert_eq!(decoded(cluster.cli(&[]), "t").text(), FIRST_ORDER);
    assert!(register(cluster.cli(&[]), "s", &numbered(3)) > last_id);
}

#[test]
#[ignore = "slow"]
fn an_archived_copy_is_replaced_and_does_not_prevent_a_restore() {
    let mut store = Store::s3();
    let proxy = StoreProxy::before(&mut store);
    let old = with_order(&store);
    // The name of a copy begins with its time.
    let now = format!("{:020}", now_ms());
    let is_old = move |path: &str| path.split_once("/schemas/").map(|(_, name)| name < now.as_str());
    let is_archived = is_old.clone();
    proxy.inject(move |request| {
        (request.method == "GET" && is_archived(&request.path) == Some(true)).then_some(StoreFault::ARCHIVED)
    });
    eventually("a new copy is saved and checked", || {
        (proxy.count(|request| request.method == "GET" && is_old(&request.path) == Some(false)) > 0)
            .then_some(())
    });
    await_health(&old);
    drop(old);

    let new = start(&store, 1);
    new.cli(&["cluster", "store", "restore", "t"]).run().ok();
    assert_eq!(decoded(new.cli(&[]), "t").text(), FIRST_ORDER);
}

#[test]
#[ignore = "slow"]
fn a_restore_saves_the_schemas_and_notices_that_all_copies_are_gone() {
    let store = Store::folder();
    let old_copies = folder_of_copies(&store, &with_order(&store));
    let moved = old_copies.with_file_name("moved");
    fs::rename(&old_copies, &moved).unwrap();
    let mut new = start(&store, 1);
    new.cli(&["cluster", "store", "restore", "t"]).run().refused(&["schemas are gone", "--without-schemas"]);
    assert!(register(new.cli(&[]), "own", &numbered(2)) > 100_000);

    fs::rename(&moved, &old_copies).unwrap();
    new.cli(&["cluster", "store", "restore", "t"]).run().ok();
    new.broker(1).kill();
    replace_disk(&mut new);
    await_health(&new);
    assert_eq!(decoded(new.cli(&[]), "t").text(), FIRST_ORDER);
}
