//! A store that refuses the brokers, does not answer, or is unmounted.

use super::*;
use crate::harness::Cli;
use rustix::process::Signal;

/// KAFKA-18371
#[test]
#[ignore = "slow"]
fn the_start_names_a_wrong_bucket_key_or_right_and_shows_no_secret() {
    let store = Store::s3();
    for (name, value, words) in [
        ("THALWEG_OBJECT_STORE", store.url.replace("//records", "//missing").as_str(), "missing"),
        (
            "THALWEG_OBJECT_STORE",
            format!("{}&secret_access_key={}", store.url, Store::SECRET).as_str(),
            "environment",
        ),
        ("AWS_ACCESS_KEY_ID", "nobody", "InvalidAccessKeyId"),
        ("AWS_SECRET_ACCESS_KEY", format!("{}-2", Store::SECRET).as_str(), "SignatureDoesNotMatch"),
        ("AWS_ACCESS_KEY_ID", "reader", "cannot write an object"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let dev = Cli::new(&["dev", "--listen", "127.0.0.1:0", "--log-level", "debug", "--data-dir"])
            .args([folder.path()]);
        let output = store
            .variables()
            .iter()
            .fold(dev, |dev, (name, value)| dev.env(name, value))
            .env(name, value)
            .run();
        let error = output.stderr.lines().rfind(|line| line.starts_with("error")).unwrap_or_default();
        assert!(
            output.code > 0 && error.contains(words) && !output.stderr.contains(Store::SECRET),
            "{}",
            output.stderr
        );
    }
}

/// automq#3177
#[test]
#[ignore = "slow"]
fn brokers_start_write_and_serve_new_records_while_the_store_is_down() {
    let store = Store::s3();
    let mut cluster = Cluster::start_with(Setup { metrics: true, ..setup(&store, 2) });
    create(&cluster, 2, &AT_ONCE);
    produce(&cluster, 0..100);
    await_empty_disks(&cluster);
    store.signal(Signal::STOP);
    for id in [1, 2] {
        produce(&cluster, i64::from(id) * 100..i64::from(id + 1) * 100);
        cluster.broker(id).kill();
        cluster.broker(id).start();
        cluster.await_in_sync("t");
    }
    std::thread::scope(|scope| {
        let old = cluster.cli(&["consume", "t", "--from-beginning", "--max-records", "300"]);
        let old = scope.spawn(|| old.run().ok().text());
        let_rounds_pass(1);
        assert!(
            cluster.cli(&["consume", "t", "--offset", "100", "--until-end"]).run().ok().text()
                == lines(100..300)
        );
        assert_eq!(offset_of(&cluster, OffsetSpec::EarliestLocal), 100);
        // This closes a segment.
        produce(&cluster, 300..301);
        let leader = cluster.describe("t")[0].leader;
        assert!(metric(&cluster, leader, "thalweg_store_upload_lag_bytes") > 200_000.0);
        assert!(metric(&cluster, leader, "thalweg_store_upload_lag_seconds") > 0.0);
        assert!(!old.is_finished());
        store.signal(Signal::CONT);
        assert!(old.join().unwrap() == lines(0..300));
    });
    await_empty_disk(cluster.endpoint(1), 0);
    store.signal(Signal::KILL);
    await_problem(&cluster, "the check of the object store fails");
    produce(&cluster, 301..302);
    let health = await_problem(&cluster, "new records stay on the disk");
    assert!(![health, cluster.broker(1).log(), cluster.broker(2).log()].concat().contains(Store::SECRET));
}

#[test]
#[ignore = "slow"]
fn nothing_is_uploaded_to_an_empty_folder_in_the_place_of_the_store() {
    let store = Store::folder();
    let cluster = start(&store, 1);
    create(&cluster, 1, &AT_ONCE);
    produce(&cluster, 0..10);
    await_empty_disk(cluster.endpoint(1), 0);
    // The state is saved after the upload. A write that has begun can leave a file in the new folder.
    let_rounds_pass(2);
    let (folder, away) = (store.url.strip_prefix("file://").unwrap(), tempfile::tempdir().unwrap());
    std::fs::rename(folder, away.path()).unwrap();
    std::fs::create_dir(folder).unwrap();
    produce(&cluster, 10..20);
    await_problem(&cluster, "is gone or was replaced");
    let_rounds_pass(1);
    assert_eq!(offset_of(&cluster, OffsetSpec::EarliestLocal), 10);
    std::fs::rename(away.path(), folder).unwrap();
    await_empty_disk(cluster.endpoint(1), 0);
    assert_records(&cluster, 0..20);
    await_health(&cluster);
}
