//! Replicas, added partitions, isolation and access rules, for callers that set no option.

use crate::harness::{
    Api, Cli, Cluster, Commands, Dev, Setup, copy_folder, eventually, fetch_request, group_json,
    program_under_test, records, refused, released_program, within,
};
use crate::kafka;
use kafka_wire::create_partitions_request::CreatePartitionsTopic;
use kafka_wire::describe_configs_request::DescribeConfigsResource;
use kafka_wire::{CreatePartitionsRequest, DescribeConfigsRequest};
use thalweg_proto::v1::queue_service_client::QueueServiceClient;
use thalweg_proto::v1::{self, partition_data::Data, produce_request::Payload};
use thalweg_tests::kafka_message as message;
use thalweg_types::ErrorCode;
use thalweg_types::partitioner::FORMER_COUNTS;
use tonic::{Code, Status};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// The `min.insync.replicas` of a topic, as gRPC and Kafka's protocol describe it.
async fn described_min_insync(api: &Api, topic: &str) -> String {
    let key = "min.insync.replicas";
    let request = v1::DescribeConfigsRequest { topic: topic.to_owned() };
    let entries = api.admin.clone().describe_configs(request).await.unwrap().into_inner().configs;
    let value = entries.into_iter().find(|entry| entry.name == key).unwrap().value;

    let resource = message!(DescribeConfigsResource {
        resource_type: 2,
        resource_name: topic.to_owned().into(),
        configuration_keys: Some(vec![key.into()]),
    });
    let request = message!(DescribeConfigsRequest { resources: vec![resource] });
    let response = kafka::connect(api).await.call(4, &request).await.unwrap();
    assert_eq!(response.results[0].configs[0].value.as_deref(), Some(value.as_str()));
    value
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_protocol_describes_the_default_of_in_sync_replicas() {
    let dev = Dev::start_with_variables(vec![("THALWEG_DEV_BROKERS", "3".to_owned())]);
    dev.cli(&words("topic create three")).run().ok();
    dev.cli(&words("topic create two --replication-factor 2")).run().ok();
    let api = Api::connect(&dev).await;
    assert_eq!(described_min_insync(&api, "three").await, "2");
    assert_eq!(described_min_insync(&api, "two").await, "1");
}

#[test]
#[ignore = "slow"]
fn a_topic_without_settings_survives_the_loss_of_its_last_in_sync_disk() {
    let mut cluster = Cluster::start_with(Setup { controllers: 1, ..Setup::default() });
    cluster.cli(&words("topic create t")).run().ok();
    let partition = cluster.await_in_sync("t").remove(0);
    assert_eq!(partition.replicas.len(), 3);
    let leader = partition.leader;
    let followers = Vec::from_iter(partition.replicas.into_iter().filter(|id| *id != leader));

    cluster.broker(followers[0]).stop();
    cluster.cli_at(leader, &words("produce t")).input("on two replicas\n").run().ok();
    cluster.broker(followers[1]).stop();
    let lone = cluster.cli_at(leader, &words("produce t --delivery-timeout-ms 2000")).input("alone\n");
    lone.run().refused(&["min.insync.replicas"]);

    cluster.broker(leader).kill();
    std::fs::remove_dir_all(cluster.broker_dir(leader)).unwrap();
    for id in [followers[0], leader, followers[1]] {
        cluster.broker(id).start();
    }
    cluster.await_in_sync("t");
    let read = cluster.cli(&words("consume t --from-beginning --until-end")).run().ok();
    assert_eq!(read.text(), "on two replicas\n");
}

/// Checks a change to 4 partitions, and returns its warnings.
async fn try_growth(api: &Api, topic: &str, force: bool) -> Result<Vec<String>, Status> {
    let request = v1::CreatePartitionsRequest {
        topic: topic.to_owned(),
        total_partitions: 4,
        validate_only: true,
        force,
        ..Default::default()
    };
    Ok(api.admin.clone().create_partitions(request).await?.into_inner().warnings)
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_are_added_without_force_only_if_no_record_depends_on_them() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic("compacted", 2, &[("cleanup.policy", "compact")]).await;
    for topic in ["empty", "plain", "keys", "ids", "trimmed", "later"] {
        api.create_topic(topic, 2, &[]).await;
    }
    for line in [
        "produce plain",
        "produce keys --partition 0",
        "produce keys --partition 1 --key-separator : --compression zstd",
        "produce compacted --key-separator :",
        "produce ids --message-id first",
        "produce trimmed --message-id first",
        "topic trim trimmed --all",
        "produce later --delay 1h",
    ] {
        dev.cli(&words(line)).input("key:value\n").run().ok();
    }

    for topic in ["empty", "plain"] {
        assert_eq!(try_growth(&api, topic, false).await.unwrap(), [""; 0]);
    }
    for (topic, cause) in [
        ("keys", "overtake"),
        ("compacted", "tombstone"),
        ("ids", "stored again"),
        ("trimmed", "ids of deleted records"),
        ("later", "a write with replace"),
    ] {
        let error =
            refused(try_growth(&api, topic, false).await, Code::FailedPrecondition, ErrorCode::ForceRequired);
        assert!(error.message.contains(cause), "{error}");
        let warnings = try_growth(&api, topic, true).await.unwrap();
        assert!(warnings.len() == 1 && warnings[0].contains(cause), "{warnings:?}");
    }

    let topic = message!(CreatePartitionsTopic { name: "keys".into(), count: 3, assignments: None });
    let request = message!(CreatePartitionsRequest { topics: vec![topic], timeout_ms: 30_000 });
    let response = kafka::connect(&api).await.call(3, &request).await.unwrap();
    assert_eq!(response.results[0].error_code, 0, "Kafka asks for no consent");

    // Kafka's tools see no new setting. A mirror asks for it by name.
    for (names, expected) in [(None, None), (Some(vec![FORMER_COUNTS.into()]), Some("2"))] {
        let resource = message!(DescribeConfigsResource {
            resource_type: 2,
            resource_name: "keys".into(),
            configuration_keys: names
        });
        let request = message!(DescribeConfigsRequest { resources: vec![resource] });
        let response = kafka::connect(&api).await.call(4, &request).await.unwrap();
        let found = response.results[0].configs.iter().find(|config| &*config.name == FORMER_COUNTS);
        assert_eq!(found.and_then(|config| config.value.as_deref()), expected);
    }

    dev.cli(&words("topic alter keys --config cleanup.policy=compact")).run().ok();
    dev.cli(&words("topic copy keys empty")).run().refused(&["has grown", "former.partition.counts=2"]);
    dev.cli(&words("topic alter keys --config message.timestamp.type=LogAppendTime")).run().ok();
    dev.cli(&words("topic copy keys stamped")).run().refused(&["has grown", "LogAppendTime after the copy"]);
    dev.ok(
        "topic alter keys --config message.timestamp.type=CreateTime --config cleanup.policy=compact,delete",
    );
    dev.ok("topic trim keys --all");
    dev.command("topic copy keys rest").run().refused(&["has deleted its first records"]);
}

fn values_of(data: Option<Data>) -> Vec<Vec<u8>> {
    let Some(Data::Records(set)) = data else { return Vec::new() };
    set.records.into_iter().map(|record| record.value.unwrap().to_vec()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_readers_get_no_aborted_records() {
    let dev = Dev::start();
    let mut api = Api::connect(&dev).await;
    api.create_topic("t", 1, &[]).await;
    let init = v1::InitProducerRequest { transactional_id: "tx".into(), ..Default::default() };
    let id = api.producer.init_producer(init).await.unwrap().into_inner();
    let write = v1::ProduceRequest {
        topic: "t".into(),
        partition: Some(0),
        transactional_id: "tx".into(),
        producer: Some(v1::ProducerSequence {
            producer_id: id.producer_id,
            producer_epoch: id.producer_epoch,
            sequence: 0,
        }),
        payload: Some(Payload::Records(records(&["aborted"]))),
        ..Default::default()
    };
    api.produce(write).await.unwrap();
    let partitions = vec![v1::ListOffsetsPartition { topic: "t".into(), ..Default::default() }];
    let ends = api.consumer.list_offsets(v1::ListOffsetsRequest { partitions, ..Default::default() }).await;
    assert_eq!(ends.unwrap().get_ref().results[0].offset, 0, "the log ends before an open transaction");
    dev.cli(&words("transaction abort tx")).run().ok();
    dev.cli(&words("produce t")).input("kept\n").run().ok();
    eventually("the transaction has ended", || {
        dev.cli(&words("consume t --from-beginning --until-end")).run().ok().text().find("kept")
    });

    let isolation_level = v1::IsolationLevel::Unspecified.into();
    let fetched = api.consumer.fetch(v1::FetchRequest { isolation_level, ..fetch_request("t", 0, 0) }).await;
    assert_eq!(values_of(fetched.unwrap().into_inner().partitions.remove(0).data), [b"kept"]);
    let tail =
        v1::TailRequest { topic: "t".into(), start: v1::TailStart::Earliest.into(), ..Default::default() };
    let mut stream = api.consumer.tail(tail).await.unwrap().into_inner();
    let first = loop {
        let mut message = within("a record", stream.message()).await.unwrap().unwrap();
        if !message.records.is_empty() {
            break message.records.remove(0);
        }
    };
    assert_eq!(first.value.unwrap(), "kept");

    let isolation_level = v1::IsolationLevel::ReadUncommitted.into();
    let all = api.consumer.fetch(v1::FetchRequest { isolation_level, ..fetch_request("t", 0, 0) }).await;
    assert_eq!(values_of(all.unwrap().into_inner().partitions.remove(0).data)[0], b"aborted");

    let skipping = v1::TailRequest { topic: "t".into(), offset: 1, ..Default::default() };
    let error = refused(api.consumer.tail(skipping).await, Code::InvalidArgument, ErrorCode::InvalidRequest);
    assert_eq!(error.message, "offset has no effect without TAIL_START_OFFSET");
}

#[test]
fn a_rule_that_matches_no_name_is_refused() {
    let dev = Dev::start();
    let deny =
        |topic: &str| dev.cli(&words("acl add --deny user:a read")).args([format!("topic:{topic}")]).run();
    for topic in ["payroll ", "pay roll", "payroll\r"] {
        assert_ne!(deny(topic).code, 0, "{topic:?}");
    }
    let unneeded = dev.cli(&words("acl add --deny user:a read transactional-id:pay")).run();
    unneeded.refused(&["would protect nothing", "write, describe"]);
    deny("payroll").ok();
    let rules = dev.cli(&words("acl list -o json")).run().ok().text();
    assert_eq!(rules.matches("pay").count(), 1, "{rules}");
}

#[test]
#[ignore = "needs a released version in THALWEG_OLD_BINARY"]
fn health_names_a_stored_deny_rule_without_effect() {
    let old = released_program();
    let mut cluster = Cluster::start_with(Setup { program: Some(old), ..Setup::default() });
    cluster.cli(&words("acl add --deny user:a write group:pay")).run().ok();
    let broker = cluster.broker(1);
    broker.kill();
    broker.set_program(Some(program_under_test()));
    broker.start();
    let endpoint = cluster.endpoint(1).to_string();
    let is_reported = || {
        let health = Cli::new(&["cluster", "health", "--bootstrap", &endpoint]).run();
        format!("{}{}", health.text(), health.stderr).contains("Replace `deny user:a write on group \"pay\"`")
    };
    eventually("health names the rule", || is_reported().then_some(()));
    cluster.cli(&words("acl remove --deny user:a write group:pay")).run().ok();
    eventually("the warning ends", || (!is_reported()).then_some(()));
}

/// A cluster with one controller, whose folder a test can replace.
fn with_one_controller() -> Cluster {
    let controller_flags = vec!["--offsets-topic-partitions", "2"];
    Cluster::start_with(Setup { controllers: 1, coordinators: 1, controller_flags, ..Setup::default() })
}

#[test]
#[ignore = "slow"]
fn added_partitions_return_after_a_restore_of_older_controllers() {
    let mut cluster = with_one_controller();
    cluster.create_topic("t", 2, &[]);
    let folder = cluster.controller_dir(1);
    cluster.controller(1).stop();
    copy_folder(&folder, &folder.with_extension("copy"));
    cluster.controller(1).start();
    cluster.cli(&words("cluster health --timeout-ms 60000")).run().ok();
    cluster.cli(&words("topic alter t --partitions 4")).run().ok();
    cluster.cli(&words("produce t --partition 3")).input("late\n").run().ok();

    for id in cluster.broker_ids() {
        cluster.broker(id).stop();
    }
    cluster.controller(1).stop();
    copy_folder(&folder.with_extension("copy"), &folder);
    cluster.controller(1).start();
    for id in cluster.broker_ids() {
        cluster.broker(id).spawn();
    }
    for id in cluster.broker_ids() {
        cluster.broker(id).await_ready();
    }
    assert_eq!(cluster.cli(&words("consume t --until-end")).run().ok().text(), "late\n");
    cluster.cli(&words("cluster health --timeout-ms 60000")).run().ok();
    assert_eq!(cluster.describe("t").len(), 4);
}

#[test]
#[ignore = "slow"]
fn lag_and_dead_jobs_are_unknown_while_their_topic_is_set_aside() {
    let mut cluster = with_one_controller();
    cluster.create_topic("t", 1, &[]);
    cluster.cli(&words("produce t")).input("1\n2\n").run().ok();
    cluster.cli(&words("consume t --group g --max-records 1")).run().ok();
    cluster.cli(&words("queue work q t --until-end")).args(["--", "sh", "-c", "exit 65"]).run().ok();
    let id = cluster.describe_cluster()["cluster_id"].as_str().unwrap().to_owned();

    cluster.controller(1).stop();
    std::fs::remove_dir_all(cluster.controller_dir(1)).unwrap();
    cluster.controller(1).set_flag("--cluster-id", &id);
    cluster.controller(1).start();
    let group = eventually("the group is back without its topic", || {
        let is_lost = cluster.cli(&words("topic describe t")).run().stderr.contains("set-aside");
        let group = cluster.cli(&words("group describe g -o json")).run();
        (is_lost && group.code == 0)
            .then(|| serde_json::from_slice::<serde_json::Value>(&group.stdout).unwrap())
    });
    assert_eq!(group["partitions"][0]["topic"], "t", "{group}");
    assert!(group["partitions"][0]["lag"].is_null(), "{group}");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    eventually("the list of dead jobs is refused", || {
        let request = v1::ListDeadRecordsRequest { group_id: "q".into(), ..Default::default() };
        let listed = runtime.block_on(async {
            QueueServiceClient::new(cluster.api(1).await.channel).list_dead_records(request).await
        });
        listed.unwrap_err().message().contains("may be set aside").then_some(())
    });

    cluster.cli(&words("cluster set-aside restore t")).run().ok();
    assert!(cluster.cli(&words("queue dead q")).run().ok().text().contains("0-1"));
    assert_eq!(cluster.cli(&words("consume t --group g --until-end")).run().ok().text(), "2\n");

    // A coordinator that starts after a deletion cannot tell it from a loss.
    cluster.cli(&words("topic delete t --purge")).run().ok();
    cluster.coordinator(1).stop();
    cluster.coordinator(1).start();
    eventually("the deleted topic is left out", || {
        let group = group_json(&cluster.bootstrap(), "g")?;
        group["partitions"].as_array()?.is_empty().then_some(())
    });
    cluster.cli(&words("queue dead q")).run().ok();
}
