//! Reads from followers: three brokers in the racks `r1` to `r3`, and a topic `t` with a replica on each.

use crate::harness::{Api, Cluster, Setup, Transactional, batch, fetch_request, free_ports, within};
use crate::http::Web;
use kafka_wire::fetch_response::PartitionData;
use std::time::Duration;
use thalweg_proto::v1::fetch_stream_request::Command;
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::{ApiError, Detail, v1};
use thalweg_tests::kafka::{self, KafkaConnection, code};
use thalweg_types::batch::BatchIter;
use thalweg_types::{BrokerId, ErrorCode};
use tokio::net::TcpStream;
use tokio_stream::StreamExt;

struct Racks {
    cluster: Cluster,
    /// The ports for Kafka's protocol and for HTTP of each broker.
    ports: Vec<u16>,
}

impl Racks {
    fn start(partitions: u32) -> Racks {
        let controller_flags =
            vec!["--offsets-topic-partitions", "1", "--transactions-topic-partitions", "1"];
        let setup = Setup { controllers: 1, brokers: 0, metrics: true, controller_flags, ..Setup::default() };
        let (mut cluster, ports) = (Cluster::start_with(setup), free_ports(6));
        for (id, ports) in (1..).zip(ports.chunks(2)) {
            let (rack, [kafka, http]) =
                (format!("r{id}"), [0, 1].map(|at| format!("127.0.0.1:{}", ports[at])));
            cluster.join_broker(id, &["--rack", &rack, "--kafka-listen", &kafka, "--http-listen", &http]);
        }
        cluster.new_coordinator(1);
        cluster.coordinator(1).start();
        cluster.create_topic("t", partitions, &[]);
        cluster.await_in_sync("t");
        Racks { cluster, ports }
    }

    /// The leader of partition 0 and its followers.
    fn roles(&self) -> (i32, i32, i32) {
        let leader = self.cluster.describe("t")[0].leader;
        (leader, leader % 3 + 1, (leader + 1) % 3 + 1)
    }

    async fn kafka(&self, id: i32) -> crate::kafka::Kafka {
        KafkaConnection::new(
            TcpStream::connect(("127.0.0.1", self.ports[2 * id as usize - 2])).await.unwrap(),
        )
    }

    /// The value of a metric with this label at each broker.
    fn metric(&self, name: &str, label: &str) -> [u64; 3] {
        [1, 2, 3].map(|id| {
            let (_, address) =
                self.cluster.metrics().iter().find(|(of, _)| *of == format!("broker {id}")).unwrap();
            let text = crate::metrics::get(address);
            let line = text.lines().find(|line| line.starts_with(name) && line.contains(label)).unwrap();
            line.rsplit(' ').next().unwrap().parse().unwrap()
        })
    }

    /// How many bytes of `t` each broker has read while `read` ran.
    async fn bytes_of(&self, read: impl Future) -> [u64; 3] {
        let count = || self.metric("thalweg_log_read_bytes_total", "topic=\"t\"");
        let before = count();
        read.await;
        let after = count();
        [0, 1, 2].map(|at| after[at] - before[at])
    }
}

/// Reads `t` with Kafka's protocol, in a rack and without a session.
async fn kafka_fetch(kafka: &mut crate::kafka::Kafka, rack: &str, offset: i64) -> PartitionData {
    let mut request = kafka::fetch_request("t", 0, offset);
    (request.rack_id, request.session_epoch, request.max_wait_ms) = (rack.into(), -1, 0);
    kafka.call(12, &request).await.unwrap().responses.remove(0).partitions.remove(0)
}

/// Reads partition 0 at this broker and at no other.
async fn fetch_here(api: &Api, offset: i64, isolation: v1::IsolationLevel) -> Result<Vec<String>, ApiError> {
    let mut request = fetch_request("t", 0, offset);
    (request.routing, request.isolation_level) = (v1::Routing::LeaderOnly.into(), isolation.into());
    request.partitions[0].accepts_follower = true;
    let answer = api
        .consumer
        .clone()
        .fetch(request)
        .await
        .map_err(|status| ApiError::from_status(&status).unwrap())?;
    let records = answer.into_inner().partitions.into_iter().flat_map(|data| match data.data {
        Some(Data::Records(set)) => set.records,
        _ => Vec::new(),
    });
    Ok(records.map(|record| String::from_utf8(record.value.unwrap().to_vec()).unwrap()).collect())
}

/// Waits until the broker serves these partitions, also as a follower.
async fn await_serving(api: &Api, partitions: i32) {
    let mut request = fetch_request("t", 0, 0);
    let wanted =
        |partition| v1::FetchPartition { partition, accepts_follower: true, ..request.partitions[0].clone() };
    request.partitions = (0..partitions).map(wanted).collect();
    request.routing = v1::Routing::LeaderOnly.into();
    within("the follower serves", async {
        loop {
            let answer = api.consumer.clone().fetch(request.clone()).await;
            if answer.is_ok_and(|answer| answer.get_ref().partitions.iter().all(|data| data.error.is_none()))
            {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_front_end_reads_in_its_own_rack() {
    let racks = Racks::start(3);
    let (cluster, api) = (&racks.cluster, racks.cluster.api(2).await);
    for partition in 0..3 {
        api.produce_batch("t", partition, batch(&[b"v"])).await.unwrap();
    }
    await_serving(&api, 3).await;
    let consume = async |more: &[&str]| {
        let args = [&["consume", "t", "--from-beginning", "--max-records", "3"], more].concat();
        let output = cluster.cli_at(1, &args).run().ok();
        assert_eq!(output.text(), "v\nv\nv\n");
        assert_eq!(output.stderr.contains("no broker is in the rack"), more.contains(&"elsewhere"));
    };
    let http = async |path: &str| {
        let answer = Web(format!("127.0.0.1:{}", racks.ports[3])).call(&format!("GET {path}"), &[], "").await;
        assert_eq!(answer.status, 200, "{answer:?}");
    };
    let fetch = async {
        for partition in 0..3 {
            api.fetch("t", partition, 0).await.unwrap();
        }
    };
    for (front_end, [first, own, third]) in [
        ("the SDK's reader", racks.bytes_of(consume(&["--rack", "r2"])).await),
        ("the SDK's consumer", racks.bytes_of(consume(&["--rack", "r2", "--group", "g"])).await),
        ("Fetch", racks.bytes_of(fetch).await),
        ("HTTP and Tail", racks.bytes_of(http("/topics/t/records?from=earliest")).await),
    ] {
        assert!(own > 0 && first + third == 0, "{front_end}: {first}, {own}, {third}");
    }
    let crossed =
        |traffic: &str| racks.metric("thalweg_cross_rack_bytes_total", &format!("traffic=\"{traffic}\""));
    assert_eq!(crossed("read"), [0; 3]);
    assert!(crossed("replication").iter().all(|bytes| *bytes > 0) && crossed("forwarded_write")[1] > 0);
    let bytes = racks.bytes_of(consume(&["--rack", "elsewhere"])).await;
    assert!(bytes.iter().all(|bytes| *bytes > 0) && crossed("read") == bytes, "{bytes:?}");

    // Kafka's clients are sent to the follower. The leader serves one that comes back.
    let (leader, follower, _) = racks.roles();
    await_serving(&cluster.api(follower).await, 1).await;
    let (mut at_leader, mut at_follower, rack) =
        (racks.kafka(leader).await, racks.kafka(follower).await, format!("r{follower}"));
    let batches = |data: &PartitionData| BatchIter::new(data.records.as_deref().unwrap()).count();
    assert_eq!(kafka_fetch(&mut at_leader, &rack, 9).await.error_code, code::OFFSET_OUT_OF_RANGE);
    let sent_on = kafka_fetch(&mut at_leader, &rack, 0).await;
    assert_eq!((sent_on.error_code, sent_on.preferred_read_replica, batches(&sent_on)), (0, follower, 0));
    for kafka in [&mut at_follower, &mut at_leader] {
        let served = kafka_fetch(kafka, &rack, 0).await;
        assert_eq!((served.preferred_read_replica, served.high_watermark, batches(&served)), (-1, 1, 1));
    }
    let beyond = kafka_fetch(&mut at_follower, &rack, 9).await;
    assert_eq!((beyond.error_code, beyond.preferred_read_replica), (code::NOT_LEADER_OR_FOLLOWER, leader));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_follower_returns_what_the_leader_would_and_names_it_when_it_is_cut_off() {
    use v1::IsolationLevel::{ReadCommitted, ReadUncommitted};
    let mut racks = Racks::start(1);
    let (leader, follower, other) = racks.roles();
    let (writer, reader) = (racks.cluster.api(leader).await, racks.cluster.api(follower).await);
    await_serving(&reader, 1).await;
    for offset in 0..30 {
        writer.produce_batch("t", 0, batch(&[b"v"])).await.unwrap();
        assert_eq!(
            fetch_here(&reader, offset, ReadUncommitted).await.unwrap(),
            ["v"],
            "an acknowledged record"
        );
    }
    let mut transaction = Transactional::open(&writer, "tx").await;
    transaction.write("t", 0, &["aborted"]).await.unwrap();
    assert_eq!(fetch_here(&reader, 30, ReadUncommitted).await.unwrap(), ["aborted"]);
    assert_eq!(fetch_here(&reader, 30, ReadCommitted).await.unwrap(), [""; 0]);
    transaction.abort().await.unwrap();
    transaction.write("t", 0, &["committed"]).await.unwrap();
    transaction.commit().await.unwrap();
    let decided = async {
        while writer.end_offset("t", 0).await < 34 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    within("the marker is committed", decided).await;
    assert_eq!(fetch_here(&reader, 30, ReadCommitted).await.unwrap(), ["committed"]);
    assert_eq!(fetch_here(&reader, 99, ReadUncommitted).await.unwrap_err().code, ErrorCode::NotLeader);

    // The follower gets a record that the frozen one lacks.
    racks.cluster.broker(other).freeze();
    let payload = Some(v1::produce_request::Payload::RecordBatch(batch(&[b"not committed"])));
    let request = v1::ProduceRequest {
        topic: "t".into(),
        partition: Some(0),
        acks: v1::Acks::Leader.into(),
        payload,
        ..Default::default()
    };
    writer.produce(request).await.unwrap();
    assert_eq!(fetch_here(&reader, 34, ReadUncommitted).await.unwrap(), [""; 0]);
    racks.cluster.broker(other).thaw();

    let wanted = v1::FetchStreamPartition {
        topic: "t".into(),
        offset: 34,
        accepts_follower: true,
        ..Default::default()
    };
    let commands = [
        Command::Start(v1::FetchStreamStart {
            routing: v1::Routing::LeaderOnly.into(),
            ..Default::default()
        }),
        Command::Assign(v1::FetchStreamAssign { partitions: vec![wanted], ..Default::default() }),
        Command::Credit(v1::FetchStreamCredit { bytes: 1 << 20, records: None }),
    ];
    let commands =
        tokio_stream::iter(commands.map(|command| v1::FetchStreamRequest { command: Some(command) }));
    let mut stream = reader
        .consumer
        .clone()
        .fetch_stream(commands.chain(tokio_stream::pending()))
        .await
        .unwrap()
        .into_inner();
    let mut next = async || within("a message", stream.message()).await.unwrap().unwrap().data.unwrap();
    assert_eq!(next().await.next_offset, 35);
    racks.cluster.broker(leader).freeze();
    let error = ApiError::from_proto(&next().await.error.unwrap());
    // The controllers have not replaced the leader yet: the follower has noticed by itself.
    assert!(
        matches!(error.detail, Some(Detail::NotLeader { leader: named, .. }) if named == BrokerId(leader)),
        "{error}"
    );
    racks.cluster.broker(leader).thaw();
    await_serving(&reader, 1).await;
}
