//! Mirrors together with backups, message ids and a source that cannot be fenced.

use super::{Site, await_copy, await_text, numbers, read};
use crate::harness::{Api, Cluster, Commands, Setup, Store, free_ports};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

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
fn a_standby_takes_a_complete_point_only_if_it_has_whole_transactions() {
    let store = Store::folder();
    let mut source = Site::with_topic(&[]);
    let copy = Site::start_with(&[("THALWEG_BACKUP", &store.url), ("THALWEG_BACKUP_INTERVAL", "0s")]);
    copy.ok(&format!("mirror create m --from {}", source.kafka));
    source.write("t --transactional-id p", "committed\n");
    await_copy(&source, &copy, "t");
    copy.ok("backup create");

    // Only the source knows whether the transaction has records in other partitions.
    source.dev.kill();
    let partial = copy.command("backup create").run();
    assert!(
        partial.code == 1 && partial.stderr.contains("a part of a mirrored transaction"),
        "{}",
        partial.stderr
    );
}

#[test]
#[ignore = "slow"]
fn a_message_id_of_the_source_is_a_duplicate_after_a_switchover() {
    let source = Site::with_topic(&[]);
    source.write("t --message-id one", "first\n");
    let mut copy = source.mirrored();
    copy.ok("mirror promote m");
    for _restart in 0..2 {
        copy.write("t --message-id one", "first\n");
        assert_eq!(read(&copy, "t"), "first\n");
        copy.dev.kill();
        copy.dev.restart();
    }
}

/// Forwards a connection to Kafka's port, and misspells the setting that fences a topic and the mirror's client id in
/// each request. So the server seems to lack the fence and gRPC, as Kafka does.
async fn forward_without_fence(client: TcpStream, server: String) -> std::io::Result<()> {
    let (mut requests, mut to_client) = client.into_split();
    let (mut responses, mut to_server) = TcpStream::connect(server).await?.into_split();
    tokio::spawn(async move { tokio::io::copy(&mut responses, &mut to_client).await });
    loop {
        let length = requests.read_u32().await?;
        let mut frame = vec![0; length as usize];
        requests.read_exact(&mut frame).await?;
        for word in [&b"mirror.replaced.by"[..], b"thalweg-mirror"] {
            if let Some(at) = frame.windows(word.len()).position(|bytes| bytes == word) {
                frame[at] = b'x';
            }
        }
        to_server.write_all(&[&length.to_be_bytes(), &frame[..]].concat()).await?;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_source_without_a_fence_is_promoted_only_when_it_takes_no_writes() {
    let listen = format!("127.0.0.1:{}", free_ports(1)[0]);
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let kafka = proxy.local_addr().unwrap().to_string();
    let variables = vec![
        ("THALWEG_KAFKA_LISTEN".to_owned(), listen.clone()),
        ("THALWEG_KAFKA_ADVERTISE".to_owned(), kafka.clone()),
    ];
    tokio::spawn(async move {
        while let Ok((client, _)) = proxy.accept().await {
            tokio::spawn(forward_without_fence(client, listen.clone()));
        }
    });
    let source = Cluster::start_with(Setup {
        controllers: 1,
        brokers: 1,
        coordinators: 1,
        controller_flags: vec!["--offsets-topic-partitions=2", "--offsets-topic-replication-factor=1"],
        variables,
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
