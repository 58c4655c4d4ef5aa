//! Mirrors together with backups, message ids and an earlier release.

use super::{Site, await_copy, await_text, numbers, read};
use crate::harness::{Api, Cluster, Commands, Setup, Store, free_ports, from_workspace};

#[test]
#[ignore = "slow"]
fn the_backup_of_a_mirror_returns_as_an_ordinary_topic() {
    let (source, store) = (Site::with_topic(&[]), Store::folder());
    let start = || Site::start_with(&[("THALWEG_BACKUP", &store.url), ("THALWEG_BACKUP_INTERVAL", "0s")]);
    source.write("t", &numbers(0..10));
    source.ok("topic trim t --offset 4");
    let copy = start();
    copy.ok(&format!("mirror create m --from {}", source.kafka));
    await_copy(&source, &copy, "t");
    copy.ok("backup create");
    drop(copy);

    let restored = start();
    restored.ok("backup restore");
    restored.write("t", "10\n");
    assert_eq!(read(&restored, "t -f %o"), "45678910");
    assert_eq!(restored.ok("mirror list"), "no mirrors\n");
}

#[test]
#[ignore = "slow"]
fn a_message_id_of_the_source_is_a_duplicate_after_a_switchover() {
    let source = Site::with_topic(&[]);
    source.write("t --message-id one", "first\n");
    let mut copy = source.mirrored();
    copy.ok("mirror promote m");
    for _restart in 0..2 {
        copy.write("t --message-id one", "repeat\n");
        assert_eq!(read(&copy, "t"), "first\n");
        copy.dev.kill();
        copy.dev.restart();
    }
}

/// Like Kafka, that release cannot be fenced.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a released version with Kafka's protocol in THALWEG_OLD_BINARY"]
async fn an_earlier_release_is_promoted_only_when_it_takes_no_writes() {
    let old = std::env::var_os("THALWEG_OLD_BINARY").expect("THALWEG_OLD_BINARY names a released version");
    let kafka = format!("127.0.0.1:{}", free_ports(1)[0]);
    let source = Cluster::start_with(Setup {
        controllers: 1,
        brokers: 1,
        coordinators: 1,
        controller_flags: vec!["--offsets-topic-partitions=2", "--offsets-topic-replication-factor=1"],
        variables: vec![("THALWEG_KAFKA_LISTEN".to_owned(), kafka.clone())],
        program: Some(from_workspace(old.as_ref()).canonicalize().expect("THALWEG_OLD_BINARY is a file")),
        ..Setup::default()
    });
    source.ok("topic create t --partitions 1");
    let copy = Site::start();
    copy.ok(&format!("mirror create m --from {kafka}"));
    let api = Api::at(source.endpoint(1)).await;
    let (stop, mut stopped) = tokio::sync::oneshot::channel();
    let load = tokio::spawn(async move {
        while stopped.try_recv().is_err() {
            api.produce_values("t", 0, &["load"]).await.unwrap();
        }
    });
    await_text(&copy, "consume t --from-beginning --until-end", "load");
    copy.command("mirror promote m").run().refused(&["still takes writes to topic t"]);
    stop.send(()).unwrap();
    load.await.unwrap();
    copy.ok("mirror promote m");
    assert_eq!(read(&copy, "t"), read(&source, "t"));

    source.write("t", "late\n");
    await_text(&copy, "cluster health", "1 offsets that were not copied");
}
