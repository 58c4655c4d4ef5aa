//! Records with a schema through all front ends: encoding, decoding and validation.

use super::{ORDER, decoded, numbered, register, try_register};
use crate::harness::{Api, Cluster, Dev, batch_of, eventually, refused, stamped};
use crate::http::Web;
use serde_json::{Value, json};
use thalweg_proto::v1;
use thalweg_tests::kafka::{code, produce_request};
use thalweg_types::ErrorCode;
use thalweg_types::batch::ProducerStamp;
use thalweg_types::compression::Compression;
use tonic::Code;

/// `{"id":1,"note":"a"}` with the schema id 1, and the same with a note that is cut off.
const GOOD: &[u8] = b"\0\0\0\0\x01\x02\x02a";
const CUT: &[u8] = b"\0\0\0\0\x01\x02\x04a";

pub(super) async fn start(settings: &[(&str, &str)]) -> (Dev, Api, Web) {
    let web = Web::free();
    let dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    let api = Api::connect(&dev).await;
    api.create_topic("t", 1, settings).await;
    register(dev.cli(&[]), "t-value", ORDER);
    (dev, api, web)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_version_moves_no_keys() {
    let (dev, _, web) = start(&[]).await;
    let produce = |more: &[&str]| dev.cli(&["produce", "t", "--key", "k"]).args(more).input("x\n").run();
    for subject in ["t-key", "ids"] {
        register(dev.cli(&[]), subject, &numbered(1));
        produce(&["--key-subject", subject]).ok();
    }
    try_register(dev.cli(&[]), "t-key", &numbered(2)).refused(&["each key moves"]);

    // The registry cannot know that this subject has keys.
    register(dev.cli(&[]), "ids", &numbered(2));
    produce(&["--key-subject", "ids"]).refused(&["several versions", "--key-schema-version"]);
    produce(&["--key-subject", "ids", "--key-schema-version", "1"]).ok();
    let write = "POST /topics/t/records?key=k&key_subject=ids";
    let refused = web.call(write, &[], "x").await;
    assert!(refused.status == 400 && refused.json().to_string().contains("key_schema_version"));
    assert_eq!(web.call(&format!("{write}&key_schema_version=1"), &[], "x").await.status, 200);

    let keys = dev.cli(&["consume", "t", "--from-beginning", "--until-end", "-f", "%k"]).run().ok();
    assert_eq!(keys.stdout, b"\0\0\0\0\x02\x02k".repeat(4));
}

#[tokio::test(flavor = "multi_thread")]
async fn json_is_encoded_and_each_reader_decodes_and_filters_it() {
    let (dev, api, web) = start(&[]).await;
    register(dev.cli(&[]), "t-key", "\"string\"");
    let produce = |input: &str| {
        dev.cli(&["produce", "t", "--encode", "--encode-key", "--key-separator", "="]).input(input).run()
    };
    produce("ann={\"id\": 9007199254740993}\r\n\r\n{\"id\": 2, \"note\": \"b\"}").ok();
    produce("{\"id\": 3}\n{\"id\": \"x\"}\n").refused(&["the value in line 2", "field id"]);
    assert_eq!(
        web.call("POST /topics/t/records?encode&input=array", &[], r#"[{"id": 4}]"#).await.status,
        200
    );
    let wrong = web
        .call("POST /topics/t/records?encode&input=json", &[], r#"{"value": null} {"value": {"di": 5}}"#)
        .await
        .json();
    assert!(
        wrong["error"]["record_index"] == 1 && wrong["error"]["message"].to_string().contains("field di"),
        "{wrong}"
    );
    api.produce_batch("t", 0, batch_of(Compression::None, ProducerStamp::NONE, &[CUT])).await.unwrap();

    let first = r#"{"id":9007199254740993,"note":""}"#;
    let all = decoded(dev.cli(&[]), "t");
    let json = format!("{first}\n{{\"id\":2,\"note\":\"b\"}}\n{{\"id\":4,\"note\":\"\"}}\n");
    assert_eq!(all.stdout, [json.as_bytes(), CUT, b"\n"].concat());
    assert!(all.stderr.contains("t/0@3") && all.stderr.contains("field note"), "{}", all.stderr);
    let line = decoded(dev.cli(&["-o", "json"]), "t").text().lines().next().map(str::to_owned).unwrap();
    assert!(
        line.contains(&format!(r#""key":"ann","value":{first}"#)) && line.contains(r#""value_schema_id":1"#),
        "{line}"
    );
    dev.cli(&["topic", "create", "again"]).run().ok();
    let again = |more: &[&str]| {
        dev.cli(&["produce", "again", "--input", "json", "--subject", "t-value"])
            .args(more)
            .input(&*line)
            .run()
    };
    again(&[]).refused(&["the key in line 1", "--encode-key"]);
    again(&["--key-subject", "t-key"]).ok();
    assert_eq!(
        decoded(dev.cli(&["-o", "json"]), "again").text().trim(),
        line.replace(r#""topic":"t""#, r#""topic":"again""#)
    );
    assert_eq!(web.call("POST /topics/again/records?input=json", &[], &line).await.status, 400);
    let filter = "key=ann AND value.id>2";
    let in_group = [
        "consume",
        "t",
        "--group",
        "g",
        "--from-beginning",
        "--until-end",
        "--decode",
        "--filter",
        filter,
        "-f",
        "%k %o",
    ];
    assert_eq!(dev.cli(&in_group).run().ok().text(), "\"ann\" 0");

    // The line without a value reports the record that does not decode.
    let mut filtered = web.values("decode&filter=value.id%3D4").await;
    filtered.sort_by_key(|value| value.is_null());
    assert_eq!(filtered, [json!({"id": 4, "note": ""}), json!(null)]);
    assert_eq!(web.values("from=2&max_records=1").await, [json!("\0\0\0\0\u{1}\u{8}\0")]);
    let undecoded = web.call("GET /topics/t/records?decode&from=3", &[], "").await.json();
    assert!(
        undecoded["value"].is_string() && undecoded["value_problem"].to_string().contains("field note"),
        "{undecoded}"
    );
    assert_eq!(web.call("POST /queues/q/receive?topic=t&decode", &[], "").await.json()["key"], "ann");

    let ranges = vec![v1::SearchRange::default()];
    let search = v1::SearchRequest {
        topic: "t".into(),
        ranges,
        filter: filter.into(),
        decode: true,
        ..Default::default()
    };
    let found = api.consumer.clone().search(search).await.unwrap().into_inner().results.remove(0).records;
    assert_eq!(
        Vec::from_iter(found.iter().map(|one| one.decoded.as_ref().unwrap().json())),
        [[Some("\"ann\""), Some(first)]]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn each_front_end_refuses_an_invalid_record_and_names_it() {
    let (dev, api, web) = start(&[("value.schema.validation", "full")]).await;
    let (id, epoch) = api.init_producer(None).await;
    let error = refused(
        api.produce_batch("t", 0, stamped(id, epoch, 0, &[GOOD, CUT])).await,
        Code::InvalidArgument,
        ErrorCode::InvalidRecord,
    );
    assert!(error.record().is_some_and(|(index, why)| index == 1 && why.contains("field note")), "{error}");
    // The sequence has not advanced.
    api.produce_batch("t", 0, stamped(id, epoch, 0, &[GOOD])).await.unwrap();

    let mut kafka = crate::kafka::connect(&api).await;
    let mut write = async |batch| {
        kafka
            .call(12, &produce_request("t", 0, -1, batch))
            .await
            .unwrap()
            .responses
            .remove(0)
            .partition_responses
            .remove(0)
    };
    let answer = write(batch_of(Compression::Zstd, ProducerStamp::NONE, &[GOOD, GOOD, CUT])).await;
    assert_eq!((answer.error_code, answer.record_errors[0].batch_index), (code::INVALID_RECORD, 2));
    let mut damaged = batch_of(Compression::None, ProducerStamp::NONE, &[GOOD]).to_vec();
    *damaged.iter_mut().nth_back(2).unwrap() = 4;
    assert_eq!(write(damaged.into()).await.error_code, code::CORRUPT_MESSAGE);
    assert_eq!(write(batch_of(Compression::Lz4, ProducerStamp::NONE, &[GOOD])).await.error_code, 0);

    let lines = [GOOD, b"\n", CUT, b"\n", GOOD].concat();
    let answer = web.call("POST /topics/t/records?input=lines", &[], &lines).await;
    assert_eq!((answer.status, &answer.json()["error"]["record_index"]), (400, &json!(1)));
    let produce = |more: &[&str], input: &[u8]| {
        dev.cli(&["produce", "t", "--linger-ms", "1000"]).args(more).input(input).run()
    };
    produce(&[], &lines).refused(&["line 2", "field note", "0 records were written"]);
    produce(&["--transactional-id", "a"], &lines).refused(&["line 2", "field note"]);
    produce(&["--acks", "0"], CUT);
    produce(&["--null-value", "--key", "k"], b"").ok();
    assert_eq!(api.end_offset("t", 0).await, 3);

    dev.cli(&["queue", "configure", "q", "--dead-letter-topic", "t"]).run().refused(&["validates records"]);

    // A record at the limit of levels.
    dev.cli(&["topic", "create", "deep", "--config", "value.schema.validation=full"]).run().ok();
    register(
        dev.cli(&[]),
        "deep-value",
        r#"{"type":"record","name":"N","fields":[{"name":"n","type":["null","N"]}]}"#,
    );
    let deep = format!("{}null{}\n", r#"{"n":"#.repeat(50), "}".repeat(50));
    dev.cli(&["produce", "deep", "--encode"]).input(&*deep).run().ok();
    assert_eq!(decoded(dev.cli(&[]), "deep").text(), deep);

    // Confluent's name checks only the id. A schema counts as soon as it is registered.
    dev.cli(&["topic", "create", "u", "--config", "confluent.value.schema.validation=true"]).run().ok();
    dev.cli(&["produce", "u"]).input(CUT).run().refused(&["not in subject \"u-value\""]);
    register(dev.cli(&[]), "u-value", ORDER);
    dev.cli(&["produce", "u"]).input(CUT).run().ok();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_write_to_several_leaders_is_refused_whole_and_needs_no_coordinator_for_known_schemas() {
    let mut cluster = Cluster::with_groups();
    cluster.create_topic("t", 3, &["value.schema.validation=full"]);
    register(cluster.cli(&[]), "t-value", ORDER);
    let api = cluster.api(1).await;
    let write = async |last: &'static [u8]| {
        let record = |(number, value): (u8, &'static [u8])| v1::Record {
            key: Some(vec![number].into()),
            value: Some(value.into()),
            ..Default::default()
        };
        let records = (0..).zip([GOOD; 20].into_iter().chain([last])).map(record).collect();
        let payload = Some(v1::produce_request::Payload::Records(v1::RecordSet { records }));
        api.produce(v1::ProduceRequest { topic: "t".into(), payload, ..Default::default() }).await
    };
    assert_eq!(
        refused(write(CUT).await, Code::InvalidArgument, ErrorCode::InvalidRecord).record().unwrap().0,
        20
    );
    assert_eq!(write(GOOD).await.unwrap().results.len(), 3);
    let search = v1::SearchRequest {
        topic: "t".into(),
        ranges: Vec::from_iter((0..3).map(|partition| v1::SearchRange { partition, ..Default::default() })),
        filter: "value.note=a".into(),
        decode: true,
        ..Default::default()
    };
    let results = api.consumer.clone().search(search).await.unwrap().into_inner().results;
    assert_eq!(results.iter().map(|result| result.records.len()).sum::<usize>(), 21);

    // On a stream, a refusal for another leader's partition waits for the answers before it.
    let own = cluster.await_in_sync("t").iter().position(|one| one.leader == 1).unwrap() as i32;
    let requests = [(own, GOOD), ((own + 1) % 3, CUT)].into_iter().zip(1..).map(
        |((partition, value), correlation_id)| {
            let records = vec![v1::Record { value: Some(value.into()), ..Default::default() }];
            let payload = Some(v1::produce_request::Payload::Records(v1::RecordSet { records }));
            let produce = Some(v1::ProduceRequest {
                topic: "t".into(),
                partition: Some(partition),
                payload,
                ..Default::default()
            });
            v1::ProduceStreamRequest { correlation_id, produce, ..Default::default() }
        },
    );
    let mut answers = api
        .producer
        .clone()
        .produce_stream(tokio_stream::iter(Vec::from_iter(requests)))
        .await
        .unwrap()
        .into_inner();
    let mut acks = Vec::new();
    while let Some(answer) = answers.message().await.unwrap() {
        if let Some(v1::produce_stream_response::Event::Ack(ack)) = answer.event {
            acks.push((
                ack.correlation_id,
                matches!(ack.outcome, Some(v1::produce_stream_ack::Outcome::Response(_))),
            ));
        }
    }
    assert_eq!(acks, [(1, true), (2, false)]);

    cluster.coordinator_ids().iter().for_each(|id| cluster.coordinator(*id).kill());
    assert!(write(GOOD).await.unwrap().results.iter().all(|result| result.error.is_none()));
    refused(write(b"\0\0\0\0\x02").await, Code::Unavailable, ErrorCode::CoordinatorNotAvailable);
    let lines = eventually("all is read", || {
        Some(decoded(cluster.cli(&[]), "t").text()).filter(|text| text.lines().count() == 43)
    });
    assert!(lines.lines().all(|line| serde_json::from_str::<Value>(line).unwrap()["note"] == "a"));
    cluster.cli(&["produce", "t", "--encode"]).input(r#"{"id": 1}"#).run().ok();
}
