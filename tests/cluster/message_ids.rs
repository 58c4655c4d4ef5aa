//! Deduplication by message id, through each port. The simulation covers it under faults.

use crate::delays::{delivered, json_lines, texts, waiting};
use crate::harness::{Api, Cluster, Dev, Setup, eventually};
use crate::http::Web;
use serde_json::{Value, json};
use std::time::Duration;
use thalweg_client::{
    Client, Delay, ProducerConfig, Record, Timestamp, TransactionalProducerConfig, message_id,
};
use thalweg_proto::v1::{CreatePartitionsRequest, MetadataRequest};
use thalweg_tests::kafka::{KafkaConnection, produce_request};
use thalweg_types::batch::{BatchBuilder, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::{ProducerEpoch, ProducerId, Sequence};
use tokio::net::TcpStream;

fn values(dev: &Dev, topic: &str) -> Vec<String> {
    texts(&json_lines(dev.cli(&["consume", topic, "--from-beginning", "--until-end"])), "value")
}

/// Writes a body with an `Idempotency-Key`. Returns the positions, or the error's code.
async fn post(web: &Web, path: &str, key: &str, body: &str) -> Value {
    let header = format!("idempotency-key: {key}");
    let mut response = web.call(&format!("POST /topics/{path}"), &[&header], body).await.json();
    if response["error"].is_null() { response["records"].take() } else { response["error"]["code"].take() }
}

fn new_at(offset: i64) -> Value {
    json!([{"partition": 0, "offset": offset}])
}

fn repeat_of(offset: i64) -> Value {
    json!([{"partition": 0, "offset": offset, "repeat": true}])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_gets_the_first_position_and_is_not_stored() {
    let web = Web::free();
    let mut dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    let api = Api::connect(&dev).await;
    api.create_topic("hooks", 8, &[]).await;
    for topic in ["copies", "conditions", "later", "several", "headers", "transactions"] {
        api.create_topic(topic, 1, &[]).await;
    }
    all_ports_choose_the_same_partition(&dev, &web).await;
    copies_are_no_repeats(&dev, &web).await;
    a_repeated_conditional_write_succeeds(&dev, &web).await;
    delayed_records_are_delivered_once(&dev, &web).await;
    one_cancellation_reaches_all_records_of_an_id(&dev, &web).await;
    no_header_is_ignored_silently(&web).await;
    only_a_commit_takes_an_id(&dev, &web).await;

    dev.cli(&["topic", "trim", "headers", "--offset", "1"]).run().ok();
    dev.cli(&["topic", "trim", "transactions", "--offset", "6"]).run().ok();
    dev.kill();
    dev.restart();
    assert_eq!(post(&web, "copies/records", "a", "one").await, repeat_of(0));
    assert_eq!(post(&web, "transactions/records", "committed", "").await, repeat_of(0));
    assert!(post(&web, "transactions/records", "aborted too", "").await[0]["offset"].as_i64() > Some(6));
    assert_eq!(post(&web, "headers/records", "a", "").await, repeat_of(0));

    let growth = CreatePartitionsRequest {
        topic: "hooks".into(),
        total_partitions: 9,
        force: true,
        ..Default::default()
    };
    let grown = Api::connect(&dev).await.admin.create_partitions(growth).await.unwrap();
    assert!(grown.get_ref().warnings.iter().any(|warning| warning.contains("message id")));
    await_log(&dev, "message ids select other partitions");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_id_that_is_used_again_for_other_records_is_refused() {
    let web = Web::free();
    let mut dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    let writes = [("kept", ""), ("trimmed", ""), ("delayed", "&delay=1d")];
    for (topic, query) in writes {
        dev.cli(&["topic", "create", topic, "--partitions", "1"]).run().ok();
        assert!(post(&web, &format!("{topic}/records?input=lines{query}"), "id", "a\na").await.is_array());
    }
    dev.cli(&["topic", "trim", "trimmed", "--all"]).run().ok();
    dev.cli(&["topic", "copy", "kept", "copy"]).run().ok();
    for _restart in 0..2 {
        for (topic, query) in writes.into_iter().chain([("copy", "")]) {
            // The command retries until the broker is ready.
            let delay = if query.is_empty() { [].as_slice() } else { ["--delay", "1d"].as_slice() };
            let produce =
                |input| dev.cli(&["produce", topic, "--message-id", "id"]).args(delay).input(input).run();
            produce("a\na\n").ok();
            produce("b\n").refused(&["already used for other records"]);

            let path = format!("{topic}/records?input=lines{query}");
            for other in ["b", "a\nb", "a", "a\na\na"] {
                assert_eq!(post(&web, &path, "id", other).await, "INVALID_REQUEST", "{topic}: {other:?}");
            }
            assert_eq!(post(&web, &path, "id", "a\na").await[1]["repeat"], true, "{topic}");
        }
        dev.kill();
        dev.restart();
    }
    assert_eq!(values(&dev, "kept"), ["a", "a"]);
    assert_eq!(waiting(dev.cli(&[]), "delayed").len(), 2);
}

/// Lines with their own keys, so that they go to several partitions.
fn keyed_lines() -> Vec<String> {
    Vec::from_iter((0..12).map(|number| format!(r#"{{"key":"k{number}","value":"v{number:02}"}}"#)))
}

fn oversized_line() -> String {
    json!({"key": "k0", "value": "x".repeat(3_000)}).to_string()
}

fn create_with_small_records(dev: &Dev, topic: &str) {
    dev.cli(&["topic", "create", topic, "--partitions", "16", "--config", "max.message.bytes=2000"])
        .run()
        .ok();
}

fn sorted_values(dev: &Dev, topic: &str) -> Vec<String> {
    let mut values = values(dev, topic);
    values.sort();
    values
}

#[test]
#[ignore = "slow"]
fn an_import_that_is_repeated_without_its_bad_line_stores_each_record_once() {
    let mut dev = Dev::start();
    let import = |dev: &Dev, topic: &str, flags: &[&str], lines: &[String]| {
        let command = dev.cli(&["produce", topic, "--input", "json", "--message-id", "import"]);
        command.args(flags).input(lines.join("\n")).run()
    };
    let imports = [("plain", [].as_slice()), ("acks", &["--acks", "1"]), ("delayed", &["--delay", "1d"])];
    let mut with_bad_line = keyed_lines();
    with_bad_line.insert(1, oversized_line());
    for (topic, flags) in imports {
        create_with_small_records(&dev, topic);
        import(&dev, topic, flags, &with_bad_line).refused(&["max.message.bytes"]);
    }
    dev.kill();
    dev.restart();
    for (topic, flags) in imports {
        import(&dev, topic, flags, &keyed_lines()).ok();
    }
    let expected = Vec::from_iter((0..12).map(|number| format!("v{number:02}")));
    assert_eq!(sorted_values(&dev, "plain"), expected);
    assert_eq!(sorted_values(&dev, "acks"), expected);
    assert_eq!(waiting(dev.cli(&[]), "delayed").len(), expected.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_body_with_the_same_id_stores_no_record_twice() {
    let web = Web::free();
    let dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    let lines = keyed_lines();
    let with_bad_line = [&[oversized_line()], lines.as_slice()].concat();
    let reversed = Vec::from_iter(lines.iter().rev().cloned());
    let bodies = [with_bad_line, lines[1..].to_vec(), lines.clone(), reversed, lines[..1].to_vec()];
    for (topic, query) in [("plain", ""), ("delayed", "&delay=1d")] {
        create_with_small_records(&dev, topic);
        for body in &bodies {
            post(&web, &format!("{topic}/records?input=json{query}"), "id", &body.join("\n")).await;
        }
    }
    let stored = sorted_values(&dev, "plain");
    assert!(stored.len() > 8 && stored.is_sorted_by(|earlier, later| earlier < later), "{stored:?}");
    assert_eq!(waiting(dev.cli(&[]), "delayed").len(), stored.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_remedy_for_a_contradicting_repeat_stores_each_record_once() {
    let web = Web::free();
    let dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    create_with_small_records(&dev, "t");
    let write = async |lines: [&str; 2]| {
        web.call("POST /topics/t/records?input=json", &["idempotency-key: id"], lines.join("\n")).await.json()
    };
    let stored = r#"{"key":"k1","value":"stored"}"#;
    let corrected = r#"{"key":"k1","value":"corrected"}"#;
    assert_eq!(write([&oversized_line(), stored]).await["written"], 1);

    let refused = write([corrected, stored]).await;
    assert_eq!(
        (&refused["maybe_written"], &refused["failed"][0]["maybe_written"]),
        (&json!(true), &json!(true))
    );
    assert!(refused["error"].to_string().contains("move the corrected ones to the end"), "{refused}");

    assert_eq!(write([stored, corrected]).await["written"], 2);
    assert_eq!(values(&dev, "t"), ["stored", "corrected"]);
}

#[test]
fn a_copy_with_other_partitions_stores_no_record_of_an_import_twice() {
    let dev = Dev::start();
    let import = |topic: &str, lines: &[String]| {
        dev.cli(&["produce", topic, "--input", "json", "--message-id", "id"]).input(lines.join("\n")).run()
    };
    let lines = keyed_lines();
    create_with_small_records(&dev, "source");
    dev.cli(&["topic", "create", "copy", "--partitions", "32"]).run().ok();
    import("source", &lines).ok();
    dev.cli(&["topic", "copy", "source", "copy"]).run().ok();
    import("copy", &lines).ok();
    import("copy", &lines[1..]).refused(&["already used for other records", "keep the id"]);
    assert_eq!(sorted_values(&dev, "copy"), sorted_values(&dev, "source"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_id_that_would_drop_or_repeat_records_is_refused() {
    let web = Web::free();
    let dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    dev.cli(&["topic", "create", "t"]).run().ok();
    assert_eq!(post(&web, "t/records", "id (record 7)", "a").await, "INVALID_REQUEST");
    assert_eq!(
        post(&web, "t/records?input=lines&header=thalweg-message-id:r", "", "a\nb").await,
        "INVALID_REQUEST"
    );
    dev.cli(&["topic", "create", "forgetful", "--config", "dedup.window.ms=0"]).run().ok();
    for (topic, flag, value, words) in [
        ("t", "--message-id", "id (record 7)", "(record N)"),
        ("t", "--message-id", &"x".repeat(245), "at most 233 bytes"),
        ("t", "--header", "thalweg-message-id=q", "same message id"),
        ("forgetful", "--message-id", "id", "no effect"),
    ] {
        let produced = dev.cli(&["produce", topic, flag, value]).input("a\nb\n").run();
        assert!(produced.code == 2 && produced.stderr.contains(words), "{}", produced.stderr);
    }
    // As the hint for the header says.
    dev.cli(&["produce", "t", "--message-id", "q"]).input("a\nb\n").run().ok();
    assert_eq!(values(&dev, "t"), ["a", "b"]);
}

#[test]
fn produce_stores_nothing_in_a_partition_after_a_refused_record() {
    let dev = Dev::start();
    let input = format!("first\n{}\n{}", "x".repeat(3_000), "later\n".repeat(100));
    for acks in ["1", "all"] {
        create_with_small_records(&dev, acks);
        let produce = dev.cli(&["produce", acks, "--acks", acks, "--key", "k", "--batch-size", "100B"]);
        produce.input(input.clone()).run().refused(&["max.message.bytes"]);
        assert_eq!(values(&dev, acks), ["first"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_id_that_was_stored_without_a_fingerprint_recognises_its_repeats() {
    let web = Web::free();
    let dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    dev.cli(&["topic", "create", "t", "--partitions", "1"]).run().ok();
    let client = Client::connect(dev.addr().to_string().as_str()).await.unwrap();
    let producer = client.producer(ProducerConfig::default()).await.unwrap();
    producer.send(Record::new("t").value("a").headers(&[message_id("id")])).await.unwrap().await.unwrap();
    assert_eq!(post(&web, "t/records", "id", "a").await, repeat_of(0));
}

/// Version 0.11 has stored numbered ids without fingerprints, and has gone on after a refused line.
#[tokio::test(flavor = "multi_thread")]
async fn an_import_without_fingerprints_is_refused_if_its_lines_have_moved() {
    let mut dev = Dev::start();
    let client = Client::connect(dev.addr().to_string().as_str()).await.unwrap();
    let producer = client.producer(ProducerConfig::default()).await.unwrap();
    let topics = ["kept", "trimmed", "delayed"];
    for topic in topics {
        dev.cli(&["topic", "create", topic, "--partitions", "1"]).run().ok();
        for (id, value) in
            [("failed", "a"), ("failed (record 3)", "c"), ("finished", "x"), ("finished (record 2)", "y")]
        {
            let headers = [message_id(id)];
            let record = Record::new(topic).value(value).headers(&headers);
            if topic == "delayed" {
                let delay = Delay::after(Duration::from_secs(86_400));
                producer.send_delayed(record, delay).await.unwrap().await.unwrap();
            } else {
                producer.send(record).await.unwrap().await.unwrap();
            }
        }
    }
    dev.cli(&["topic", "trim", "trimmed", "--all"]).run().ok();
    for is_restarted in [false, true] {
        if is_restarted {
            dev.kill();
            dev.restart();
        }
        for topic in topics {
            let delay = if topic == "delayed" { ["--delay", "1d"].as_slice() } else { [].as_slice() };
            let import =
                |id, input| dev.cli(&["produce", topic, "--message-id", id]).args(delay).input(input).run();
            import("failed", "a\nc\nd\n").refused(&["already used", "send the others with a new id"]);
            import("finished", "x\ny\n").ok();
        }
    }
    assert_eq!(values(&dev, "kept"), ["a", "c", "x", "y"]);
    assert!(values(&dev, "trimmed").is_empty());
    assert_eq!(waiting(dev.cli(&[]), "delayed").len(), 4);
}

#[test]
fn the_advice_for_an_import_with_expired_ids_stores_each_record_once() {
    let dev = Dev::start();
    create_with_small_records(&dev, "t");
    dev.cli(&["topic", "alter", "t", "--config", "dedup.window.ms=1"]).run().ok();
    let import = |input: String| dev.cli(&["produce", "t", "--message-id", "id"]).input(input).run();
    import(format!("a\n{}\n", "x".repeat(3_000))).refused(&["raise the topic's dedup.window.ms"]);
    assert_eq!(values(&dev, "t"), ["a"]);
    dev.cli(&["topic", "alter", "t", "--config", "dedup.window.ms=1d"]).run().ok();
    import("a\nb\n".to_owned()).ok();
    assert_eq!(values(&dev, "t"), ["a", "b"]);
}

fn await_log(dev: &Dev, words: &str) {
    eventually(words, || String::from_utf8_lossy(&dev.log()).contains(words).then_some(()));
}

#[test]
fn at_the_limit_a_write_without_acks_is_stored_with_a_warning() {
    let dev = Dev::start_with_variables(vec![("THALWEG_MAX_MESSAGE_IDS", "1000".to_owned())]);
    dev.cli(&["topic", "create", "t", "--partitions", "1"]).run().ok();
    dev.cli(&["produce", "t", "--acks", "0", "--message-id", "file"])
        .input(&*"line\n".repeat(2_000))
        .run()
        .ok();
    await_log(&dev, "acks=0 are not deduplicated");
    eventually("all records are stored", || {
        (json_lines(dev.cli(&["consume", "t", "--from-beginning", "--until-end"])).len() == 2_000)
            .then_some(())
    });
}

async fn all_ports_choose_the_same_partition(dev: &Dev, web: &Web) {
    let first = post(web, "hooks/records?input=lines", "k", "a\nb\nc").await;
    let mut repeated = first.clone();
    repeated.as_array_mut().unwrap().iter_mut().for_each(|position| position["repeat"] = json!(true));
    assert_eq!(post(web, "hooks/records?input=lines", "\"k\"", "a\nb\nc").await, repeated);
    assert_eq!(post(web, "hooks/records?message_id=k", "other", "a").await, "INVALID_REQUEST");
    assert_eq!(post(web, "hooks/records?input=lines&message_id=k", "other", "a\nb\nc").await, repeated);
    let path = "POST /topics/hooks/records?input=lines&id_header=Webhook-Id";
    assert_eq!(web.call(path, &["webhook-id: k"], "a\nb\nc").await.json()["records"], repeated);
    let printed = json_lines(dev.cli(&["produce", "hooks", "--message-id", "k"]).input("a\nb\nc\n"));
    assert_eq!(json!(printed), first);
    for query in ["id_header=missing", "id_header=authorization", "message_id=", "header=thalweg-message-id:"]
    {
        assert_eq!(post(web, &format!("hooks/records?{query}"), "x", "").await, "INVALID_REQUEST", "{query}");
    }

    let client = Client::connect(dev.addr().to_string().as_str()).await.unwrap();
    let producer = client.producer(ProducerConfig::default()).await.unwrap();
    let mut delivery = producer.send(Record::new("hooks").headers(&[message_id("k")])).await.unwrap();
    assert_eq!((&mut delivery).await.unwrap().offset.get(), 0);
    assert!(delivery.is_repeat());
    assert!(producer.send(Record::new("hooks").headers(&[message_id("")])).await.is_err());
    assert_eq!(values(dev, "hooks"), ["a", "b", "c"]);
}

async fn copies_are_no_repeats(dev: &Dev, web: &Web) {
    post(web, "copies/records", "a", "one").await;
    let export = dev.cli(&["consume", "copies", "--from-beginning", "--until-end", "-o", "json"]).run().ok();
    assert!(export.text().contains("thalweg-stored-id"));
    web.call("POST /topics/copies/records?input=json", &[], export.text()).await;
    assert_eq!(values(dev, "copies"), ["one", "one"]);
    for (key, position) in
        [("x".repeat(255), new_at(2)), ("x".repeat(256), new_at(3)), ("x".repeat(255), repeat_of(2))]
    {
        assert_eq!(post(web, "copies/records", &key, "").await, position, "a long key");
    }
}

async fn a_repeated_conditional_write_succeeds(dev: &Dev, web: &Web) {
    for _attempt in 0..2 {
        let write = dev.cli(&["produce", "conditions", "--expect-offset", "0", "--message-id", "a"]);
        assert_eq!(json!(json_lines(write.input("one\n"))), new_at(0));
    }
    assert_eq!(post(web, "conditions/records?expect_offset=0", "b", "").await, "OFFSET_CONFLICT");
    assert_eq!(
        post(web, "conditions/records?expect_offset=2&input=lines", "a", "one\n2").await,
        "INVALID_REQUEST"
    );
    assert_eq!(
        post(web, "conditions/records?expect_offset=1", "b", "").await,
        new_at(2),
        "a repeat is no record"
    );
}

async fn delayed_records_are_delivered_once(dev: &Dev, web: &Web) {
    for _attempt in 0..2 {
        post(web, "later/records?delay=10ms", "soon", "soon").await;
        assert_eq!(post(web, "later/records?delay=1d", "far", "far").await[0]["delay_id"], "far");
    }
    let write = dev.cli(&["produce", "later", "--delay", "1d", "--message-id", "far"]).input("far\n");
    assert_eq!(json_lines(write)[0]["delay_id"], "far");
    dev.cli(&["delayed", "reschedule", "later", "far", "--delay", "2d"]).run().ok();
    assert_eq!(post(web, "later/records?delay=10ms", "far", "far").await[0]["repeat"], true);
    delivered(|args| dev.cli(args), "later", 1);
    assert_eq!(texts(&waiting(dev.cli(&[]), "later"), "value"), ["far"]);
    dev.cli(&["delayed", "cancel", "later", "far"]).run().ok();
    assert_eq!(post(web, "later/records?delay=10ms", "soon", "soon").await[0]["repeat"], true);
    let again = web.call("POST /topics/later/records?delay=1d", &["Idempotency-Key: far"], "far").await;
    let answer = again.json().to_string();
    assert!(answer.contains("use a new message id"), "{answer}");
    assert!(waiting(dev.cli(&[]), "later").is_empty());

    post(web, "later/records?delay=1d&key=k", "far", "set again").await;
    post(web, "later/records?delay=1d&key=k&replace", "far", "replaced").await;
    assert_eq!(texts(&waiting(dev.cli(&[]), "later"), "value"), ["replaced"]);
    let replace = ["produce", "later", "--key", "k", "--delay", "10ms", "--delay-id", "far", "--replace"];
    dev.cli(&replace).input("last\n").run().ok();
    let mut values = texts(&delivered(|args| dev.cli(args), "later", 0), "value");
    values.sort_unstable();
    assert_eq!(values, ["last", "soon"]);
}

async fn one_cancellation_reaches_all_records_of_an_id(dev: &Dev, web: &Web) {
    assert_eq!(post(web, "several/records?delay=1d&input=lines", "a", "1\n2").await[1]["delay_id"], "a");
    let write = dev.cli(&["produce", "several", "--delay", "1d", "--message-id", "b"]).input("3\n4\n");
    assert_eq!(texts(&json_lines(write), "delay_id"), ["b", "b"]);
    dev.cli(&["delayed", "cancel", "several", "a", "b"]).run().ok();
    assert!(waiting(dev.cli(&[]), "several").is_empty());
}

async fn no_header_is_ignored_silently(web: &Web) {
    for position in [new_at(0), repeat_of(0)] {
        let response = web.call("POST /topics/headers/records", &["thalweg-message-id: a"], "").await;
        assert_eq!(response.json()["records"], position);
    }
    for (query, header) in [("", "thalweg-delay: 1h"), ("delay=1h&header=thalweg-delay-id:a", "accept: */*")]
    {
        let response = web.call(&format!("POST /topics/headers/records?{query}"), &[header], "").await;
        assert!(response.json()["error"]["message"].as_str().unwrap().contains("has no effect"));
    }
}

async fn only_a_commit_takes_an_id(dev: &Dev, web: &Web) {
    let client = Client::connect(dev.addr().to_string().as_str()).await.unwrap();
    let mut producer = client.transactional_producer(TransactionalProducerConfig::new("a")).await.unwrap();
    let mut offsets = Vec::new();
    for (ids, commits) in
        [(&["committed"][..], true), (&["committed", "aborted", "aborted", "aborted too"], false)]
    {
        let mut transaction = producer.begin().await.unwrap();
        for id in ids {
            let headers = [message_id(id)];
            let delivery = transaction.send(Record::new("transactions").headers(&headers)).await.unwrap();
            offsets.push(delivery.await.unwrap().offset.get());
        }
        assert_eq!(post(web, "transactions/records", ids[ids.len() - 1], "").await, "THROTTLED");
        if commits {
            transaction.commit().await.unwrap();
        } else {
            transaction.abort().await.unwrap();
        }
    }
    assert_eq!(offsets, [0, 0, 3, 3, 5]);
    // The command retries until the marker is there.
    let write = dev.cli(&["produce", "transactions", "--message-id", "aborted"]).input("x\n");
    assert_eq!(json!(json_lines(write)), new_at(7));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn each_new_leader_knows_the_ids_also_on_kafkas_port() {
    let broker_flags = vec!["--kafka-listen", "127.0.0.1:0"];
    let mut cluster = Cluster::start_with(Setup { controllers: 1, broker_flags, ..Setup::default() });
    cluster.create_topic("t", 1, &["delay.header.enable=true"]);
    // The new leader must load so many ids in the background.
    let lines = "line\n".repeat(20_000);
    let import =
        |cluster: &Cluster| json_lines(cluster.cli(&["produce", "t", "--message-id", "file"]).input(&*lines));
    let first = import(&cluster);
    let old_leader = cluster.await_in_sync("t")[0].leader;
    cluster.broker(old_leader).kill();
    assert!(import(&cluster) == first);

    let leader = cluster.describe("t")[0].leader;
    let metadata = cluster.api(leader).await.cluster.metadata(MetadataRequest::default()).await.unwrap();
    let broker = metadata.get_ref().brokers.iter().find(|broker| broker.id == leader).unwrap();
    let mut kafka = KafkaConnection::new(TcpStream::connect(&broker.kafka_endpoints[0]).await.unwrap());
    for (sequence, id, offset) in [(0, "file (record 8)", 7), (1, "new", 40_001), (2, "new", 40_001)] {
        let mut batch = BatchBuilder::new(Compression::Zstd, 100);
        batch.append(Timestamp(1), None, Some(b"line"), &[message_id(id)]);
        let batch = batch.finish(ProducerStamp {
            producer_id: ProducerId(77),
            producer_epoch: ProducerEpoch(0),
            base_sequence: Sequence(sequence),
            transactional: false,
        });
        let response = kafka.call(9, &produce_request("t", 0, -1, batch)).await.unwrap();
        let result = &response.responses[0].partition_responses[0];
        assert_eq!((result.error_code, result.base_offset), (0, offset));
    }
    assert_eq!(json_lines(cluster.cli(&["consume", "t", "--from-beginning", "--until-end"])).len(), 20_001);
}

#[test]
#[ignore = "slow"]
fn followers_and_new_replicas_know_the_ids_of_deleted_records() {
    let cluster = Cluster::start_with(Setup { controllers: 1, ..Setup::default() });
    cluster.create_topic("t", 1, &["min.insync.replicas=1"]);
    // These need several files.
    let lines = "line\n".repeat(10_000);
    let import = || json_lines(cluster.cli(&["produce", "t", "--message-id", "file"]).input(&*lines));
    let first = import();
    cluster.cli(&["topic", "trim", "t", "--offset", "9999"]).run().ok();
    let leader = cluster.await_in_sync("t")[0].leader;
    // The first broker has followed the deletion. The second one loses its replica, and then gets a new one.
    for broker in cluster.broker_ids().into_iter().filter(|broker| *broker != leader) {
        let replicas = broker.to_string();
        cluster.cli(&["topic", "reassign", "t", "--partition", "0", "--replicas", &replicas]).run().ok();
        eventually("the move", || (cluster.describe("t")[0].leader == broker).then_some(()));
        assert!(import() == first);
    }
}
