//! The errors of real buckets, injected in front of a real S3 server. Each must reach health and the log with
//! the store's message, and the broker must recover.

use super::*;
use crate::harness::{Certificates, Cli, StoreFault, StoreProxy, StoreRequest};
use std::collections::HashSet;

/// One broker with the topic `t`, whose store is behind a proxy.
struct Bucket {
    cluster: Cluster,
    proxy: StoreProxy,
    store: Store,
    /// The number of produced records.
    end: i64,
}

impl Bucket {
    fn start() -> Bucket {
        let mut store = Store::s3();
        let proxy = StoreProxy::before(&mut store);
        Bucket::start_with(store, proxy)
    }

    fn start_with(store: Store, proxy: StoreProxy) -> Bucket {
        let cluster = start(&store, 1);
        create(&cluster, 1, &AT_ONCE);
        let mut bucket = Bucket { cluster, proxy, store, end: 0 };
        bucket.produce(10);
        bucket.await_uploads();
        bucket
    }

    fn produce(&mut self, count: i64) {
        produce(&self.cluster, self.end..self.end + count);
        self.end += count;
    }

    /// Closes one segment that needs three parts.
    fn produce_large_segment(&mut self) {
        alter(&self.cluster, "t", &["remote.max.lag.ms=1h"]);
        self.produce(18_000);
        alter(&self.cluster, "t", &AT_ONCE);
    }

    #[track_caller]
    fn await_uploads(&self) {
        await_offset(&self.cluster, OffsetSpec::EarliestLocal, self.end);
    }

    /// Restarts the broker with one variable changed.
    fn restart_with(&mut self, name: &'static str, value: &str) {
        self.store.set_variable(name, value);
        let broker = self.cluster.broker(1);
        broker.stop();
        broker.set_variables(self.store.variables());
        broker.start();
    }

    /// Waits until health fails, and both health and the log have all these words.
    #[track_caller]
    fn await_report(&mut self, words: &[&str]) {
        eventually(&format!("{words:?} is reported"), || {
            let health = self.cluster.cli(&["cluster", "health"]).run();
            let texts = [health.text(), self.cluster.broker(1).log()];
            assert!(
                !texts.concat().contains(Store::SECRET) && !texts.concat().contains("panic"),
                "{texts:?}"
            );
            let is_named = texts.iter().all(|text| words.iter().all(|word| text.contains(word)));
            (health.code != 0 && is_named).then_some(())
        });
    }

    #[track_caller]
    fn await_recovery(&self) {
        self.await_uploads();
        await_health(&self.cluster);
        assert_records(&self.cluster, 0..self.end);
    }

    /// Checks that the broker of a new cluster exits with these words.
    #[track_caller]
    fn assert_first_start_fails(&self, words: &str) {
        let folder = tempfile::tempdir().unwrap();
        let dev = Cli::new(&["dev", "--listen", "127.0.0.1:0", "--data-dir"]).args([folder.path()]);
        let output = self.store.variables().iter().fold(dev, |dev, (name, value)| dev.env(name, value)).run();
        let error = output.stderr.lines().rfind(|line| line.starts_with("error")).unwrap_or_default();
        assert!(output.code > 0 && error.contains(words), "{}", output.stderr);
    }
}

#[test]
#[ignore = "slow"]
fn archived_objects_expired_credentials_and_throttling_are_reported_until_they_end() {
    let mut bucket = Bucket::start();
    let reads_records = |request: &StoreRequest| request.method == "GET" && request.path.ends_with(".log");
    bucket.proxy.inject(move |request| reads_records(request).then_some(StoreFault::ARCHIVED));
    // After an upload, the broker checks its old objects by itself.
    bucket.produce(10);
    bucket.await_report(&["InvalidObjectState", "the object is archived"]);
    bucket.proxy.heal();
    bucket.await_recovery();

    for (fault, message) in [
        (StoreFault::EXPIRED_TOKEN, "ExpiredToken The provided token has expired."),
        (StoreFault::ACCESS_DENIED, "AccessDenied Access Denied"),
        (StoreFault::SLOW_DOWN, "SlowDown Please reduce your request rate."),
    ] {
        bucket.proxy.inject(move |_| Some(fault));
        bucket.produce(10);
        bucket.await_report(&[message]);
        bucket.proxy.heal();
        bucket.await_recovery();
    }

    bucket.proxy.inject(|_| Some(StoreFault::EXPIRED_TOKEN));
    bucket.assert_first_start_fails("ExpiredToken");
}

#[test]
#[ignore = "slow"]
fn everything_else_goes_on_while_objects_cannot_be_deleted() {
    let mut bucket = Bucket::start();
    let message = "Access Denied because object protected by object lock.";
    bucket
        .proxy
        .inject(move |request| (request.query == "delete").then_some(StoreFault::KeysNotDeleted { message }));
    bucket.cluster.broker(1).stop();
    bucket.cluster.broker(1).start();
    // This makes the first manifest unused.
    bucket.produce(10);
    bucket.await_report(&["unused objects are not deleted", message]);
    bucket.produce(10);
    bucket.await_uploads();
    bucket.cluster.create_topic("later", 1, &AT_ONCE);
    eventually("a new topic is saved", || {
        bucket.cluster.cli(&["cluster", "store"]).run().text().contains("later").then_some(())
    });
    bucket.proxy.inject(|_| None);
    bucket.await_recovery();
    assert!(
        bucket.proxy.count(|request| request.deleted_keys.iter().any(|key| key.ends_with(".manifest"))) > 0
    );
}

#[test]
#[ignore = "slow"]
fn a_new_cluster_restores_from_a_bucket_that_refuses_deletions_and_overwrites() {
    let Bucket { cluster: old, proxy, store, end } = Bucket::start();
    eventually("the topic is saved", || {
        (proxy.count(|request| request.method == "PUT" && request.path.ends_with("/topic")) > 0).then_some(())
    });
    await_health(&old);
    drop(old);
    let mut written = HashSet::new();
    proxy.inject(move |request| {
        let overwrites = request.method == "PUT" && !written.insert(request.path.clone());
        (overwrites || request.query == "delete").then_some(StoreFault::ACCESS_DENIED)
    });
    let mut new = start(&store, 1);
    assert!(new.broker(1).log().contains("cannot delete an object"));
    new.broker(1).stop();
    new.broker(1).start();
    new.cli(&["cluster", "store", "restore", "t"]).run().ok();
    assert_records(&new, 0..end);
    await_problem(&new, "AccessDenied");
}

#[test]
#[ignore = "slow"]
fn a_bucket_with_versioning_and_object_lock_takes_uploads() {
    let mut store = Store::s3();
    store.enable_versioning();
    let proxy = StoreProxy::before(&mut store);
    let mut bucket = Bucket::start_with(store, proxy);
    assert_eq!(bucket.cluster.broker(1).log().matches("the bucket has versioning").count(), 1);
    await_health(&bucket.cluster);

    let message = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with \
        Object Lock parameters";
    bucket.proxy.inject(move |request| {
        let lacks_checksum = request.method == "PUT" && request.header("x-amz-checksum-sha256").is_none();
        lacks_checksum.then_some(StoreFault::error(400, "InvalidRequest", message))
    });
    bucket.produce_large_segment();
    bucket.await_report(&[message, "AWS_CHECKSUM_ALGORITHM=sha256"]);
    bucket.restart_with("AWS_CHECKSUM_ALGORITHM", "sha256");
    bucket.await_recovery();
}

#[test]
#[ignore = "slow"]
fn a_failing_part_is_retried_alone_and_a_refused_one_is_reported() {
    let mut store = Store::s3();
    store.set_variable("AWS_TIMEOUT", "5s");
    let proxy = StoreProxy::before(&mut store);
    let mut bucket = Bucket::start_with(store, proxy);
    let idle =
        "Your socket connection to the server was not read from or written to within the timeout period.";
    let mut faults = vec![
        StoreFault::Stall,
        StoreFault::SLOW_DOWN,
        StoreFault::error(400, "RequestTimeout", idle),
        StoreFault::Disconnect,
        StoreFault::SLOW_DOWN,
    ];
    bucket.proxy.inject(move |request| if request.part() == Some(2) { faults.pop() } else { None });
    bucket.produce_large_segment();
    bucket.await_uploads();
    assert!(bucket.proxy.count(|request| request.part() == Some(2)) > 5);
    assert_eq!(bucket.proxy.count(|request| request.query.starts_with("uploads")), 1);

    let too_large = StoreFault::error(413, "EntityTooLarge", "Your proposed upload is too large");
    bucket.proxy.inject(move |request| request.part().and(Some(too_large)));
    bucket.produce_large_segment();
    bucket.await_report(&["EntityTooLarge", "8 MiB"]);
    bucket.proxy.heal();
    bucket.await_recovery();
    assert!(bucket.proxy.count(|request| request.method == "DELETE") > 0, "failed uploads are aborted");
}

#[test]
#[ignore = "slow"]
fn a_broker_with_an_unknown_ca_or_a_malformed_key_names_it_and_takes_writes() {
    let certificates = Certificates::new();
    let ca = certificates.path("ca.crt");
    let mut store = Store::s3();
    // A machine without CAs, and a Secret that was made with `echo`.
    store.set_variable("SSL_CERT_FILE", "/dev/null");
    store.set_variable("SSL_CERT_DIR", "/dev/null");
    store.set_variable("AWS_ACCESS_KEY_ID", "broker\n");
    store.set_variable("AWS_CA_BUNDLE", &ca);
    let proxy = StoreProxy::with_tls(&mut store, &certificates);
    let mut bucket = Bucket::start_with(store, proxy);
    for (name, wrong, right, cause) in [
        ("AWS_CA_BUNDLE", "", ca.as_str(), "invalid peer certificate"),
        ("AWS_ACCESS_KEY_ID", "bro\nker", "broker", "line break"),
    ] {
        bucket.restart_with(name, wrong);
        bucket.produce(10);
        bucket.await_report(&[name, cause]);
        bucket.assert_first_start_fails(cause);
        bucket.restart_with(name, right);
        bucket.await_recovery();
    }
}
