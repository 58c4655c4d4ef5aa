//! Plain stubs write and read payloads and JSON, and need not know the wire format.

use super::{ORDER, decoded, register};
use crate::harness::{Api, Dev, fetch_request, refused, within};
use bytes::Bytes;
use std::pin::Pin;
use thalweg_proto::v1::queue_service_client::QueueServiceClient;
use thalweg_proto::v1::{self, DataForm, partition_data::Data, subscribe_request::Command};
use thalweg_types::ErrorCode;
use tokio_stream::{Stream, StreamExt, iter, pending};
use tonic::{Code, Streaming};

const PARCELS: &str =
    r#"syntax = "proto3"; message Parcel { int64 id = 1; } message Label { int64 id = 1; }"#;
/// An [`ORDER`] with the id 7 and the note `a`.
const ORDER_PAYLOAD: &[u8] = b"\x0e\x02a";
const ORDER_JSON: &[u8] = br#"{"id":7,"note":"a"}"#;
/// A reader's schema for an [`ORDER`], which lacks its fields and has another one.
const READER: &str =
    r#"{"type":"record","name":"Order","fields":[{"name":"paid","type":"boolean","default":true}]}"#;

fn encoding(form: DataForm) -> v1::Encoding {
    v1::Encoding { form: form.into(), ..Default::default() }
}

fn write(topic: &str, values: &[Option<&'static [u8]>], encoding: v1::Encoding) -> v1::ProduceRequest {
    let record =
        |value: &Option<&'static [u8]>| v1::Record { value: value.map(Bytes::from), ..Default::default() };
    let to_encode = v1::RecordsToEncode {
        records: values.iter().map(record).collect(),
        key_encoding: None,
        value_encoding: Some(encoding),
    };
    v1::ProduceRequest {
        topic: topic.into(),
        partition: Some(0),
        records_to_encode: Some(Box::new(to_encode)),
        ..Default::default()
    }
}

fn decoding(form: DataForm) -> Option<v1::Decoding> {
    Some(v1::Decoding {
        value: form.into(),
        avro_as_written: form == DataForm::Payload,
        ..Default::default()
    })
}

fn records_of(partition: v1::PartitionData) -> Option<Vec<v1::Record>> {
    let Data::Records(set) = partition.data? else { return None };
    Some(set.records).filter(|records| !records.is_empty())
}

async fn fetch(api: &Api, topic: &str, form: DataForm) -> Vec<v1::Record> {
    let request = v1::FetchRequest { decoding: decoding(form), ..fetch_request(topic, 0, 0) };
    let mut response = api.consumer.clone().fetch(request).await.unwrap().into_inner();
    records_of(response.partitions.remove(0)).unwrap()
}

async fn first<T, U>(mut messages: Streaming<T>, pick: impl Fn(T) -> Option<U>) -> Result<U, tonic::Status> {
    within("a message", async {
        loop {
            if let Some(found) = pick(messages.message().await?.unwrap()) {
                return Ok(found);
            }
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_write_names_its_schema_and_stores_nothing_that_does_not_fit() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    for topic in ["orders", "parcels"] {
        api.create_topic(topic, 1, &[]).await;
    }
    let id = register(dev.cli(&[]), "orders-value", ORDER);
    dev.cli(&["schema", "register", "parcels-value", "-", "--format", "protobuf"]).input(PARCELS).run().ok();
    let (json, payload) = (encoding(DataForm::Json), encoding(DataForm::Payload));
    let of_first_version = v1::Encoding { version: Some(1), ..payload.clone() };

    let valid = write("orders", &[Some(ORDER_JSON)], json.clone());
    let plain = v1::produce_request::Payload::Records(v1::RecordSet::default());
    for (request, word) in [
        (v1::ProduceRequest { payload: Some(plain), ..valid.clone() }, "neither records"),
        (v1::ProduceRequest { expected_offset: Some(0), write_id: "w".into(), ..valid }, "refuse the retry"),
        (write("orders", &[Some(ORDER_PAYLOAD)], payload.clone()), "version"),
        (write("parcels", &[Some(b"\x08\x05")], payload.clone()), "several messages"),
        (write("orders", &[Some(ORDER_JSON)], encoding(DataForm::Unspecified)), "payloads or JSON"),
    ] {
        let error = refused(api.produce(request).await, Code::InvalidArgument, ErrorCode::InvalidRequest);
        assert!(error.message.contains(word), "{error}");
    }
    let cut_off = write("orders", &[None, Some(ORDER_PAYLOAD), Some(b"\x0e\x02")], of_first_version.clone());
    let error = refused(api.produce(cut_off.clone()).await, Code::InvalidArgument, ErrorCode::InvalidRecord);
    assert_eq!(error.record().unwrap().0, 2);

    api.produce(write("orders", &[Some(ORDER_PAYLOAD)], of_first_version)).await.unwrap();
    let writes = [
        write("orders", &[Some(ORDER_JSON)], json.clone()),
        cut_off,
        write("orders", &[Some(ORDER_JSON)], json),
    ];
    let writes = writes.map(|write| v1::ProduceStreamRequest { produce: Some(write), ..Default::default() });
    let responses = api.producer.clone().produce_stream(iter(writes)).await.unwrap().into_inner();
    refused(first(responses, |_| None::<()>).await, Code::InvalidArgument, ErrorCode::InvalidRecord);
    let stored = [&[0][..], &i32::try_from(id).unwrap().to_be_bytes(), ORDER_PAYLOAD].concat();
    assert_eq!(api.values("orders", 0).await, [stored.clone(), stored]);

    api.create_topic("notes", 1, &[]).await;
    dev.cli(&["schema", "register", "notes-value", "-", "--format", "json"]).input("{}").run().ok();
    api.produce(write("notes", &[Some(br#"{"a": 1}"#)], encoding(DataForm::Json))).await.unwrap();
    assert_eq!(fetch(&api, "notes", DataForm::Json).await[0].value.as_deref(), Some(&br#"{"a": 1}"#[..]));

    let label = v1::Encoding { message: "Label".into(), ..payload };
    api.produce(write("parcels", &[Some(b"\x08\x05")], label)).await.unwrap();
    assert!(decoded(dev.cli(&[]), "parcels").text().contains('5'));
    let parcel = fetch(&api, "parcels", DataForm::Payload).await.remove(0);
    assert_eq!(parcel.value.unwrap(), &b"\x08\x05"[..]);
    assert_eq!(parcel.value_schema.unwrap().message, "Label");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_read_returns_the_form_that_it_asks_for() {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic("orders", 1, &[]).await;
    let id = register(dev.cli(&[]), "orders-value", ORDER);
    api.produce(write("orders", &[Some(ORDER_JSON), None], encoding(DataForm::Json))).await.unwrap();
    api.produce_values("orders", 0, &["text"]).await.unwrap();

    let records = fetch(&api, "orders", DataForm::Payload).await;
    let values = Vec::from_iter(records.iter().map(|record| record.value.as_deref()));
    assert_eq!(values, [Some(ORDER_PAYLOAD), None, Some(b"text")]);
    assert_eq!(i64::from(records[0].value_schema.as_ref().unwrap().id), id);
    assert_eq!(records[1].value_schema, None);
    assert!(records[2].value_schema.as_ref().unwrap().problem.contains("id of a schema"));

    assert_eq!(fetch(&api, "orders", DataForm::Json).await[0].value.as_deref(), Some(ORDER_JSON));

    let as_schema = |text: &str| {
        Some(v1::Decoding {
            value: DataForm::Json.into(),
            value_reader_schema: text.into(),
            ..Default::default()
        })
    };
    let decoding = || as_schema(READER);
    let topics = vec!["orders".to_owned()];
    let request = v1::FetchRequest { decoding: decoding(), ..fetch_request("orders", 0, 0) };
    let mut fetched = api.consumer.clone().fetch(request).await.unwrap().into_inner();
    let mut reads = vec![records_of(fetched.partitions.remove(0)).unwrap()];

    let tail = v1::TailRequest {
        topic: "orders".into(),
        until_end: true,
        decoding: decoding(),
        ..Default::default()
    };
    let messages = api.consumer.clone().tail(tail).await.unwrap().into_inner();
    reads.push(first(messages, |message| Some(message.records)).await.unwrap());

    let options = |group: &str| v1::MemberOptions {
        group_id: group.into(),
        member_id: "m".into(),
        subscription: Some(v1::GroupSubscription { topics: topics.clone(), ..Default::default() }),
        offset_reset: v1::OffsetReset::Earliest.into(),
        ..Default::default()
    };
    let join = v1::JoinRequest { options: Some(options("polling")) };
    let joined = api.groups.clone().join(join).await.unwrap().into_inner();
    let mut poll = v1::PollRequest {
        group_id: "polling".into(),
        member_id: joined.member_id,
        cursor: joined.cursor,
        decoding: decoding(),
        ..Default::default()
    };
    let polled = async {
        loop {
            let response = api.groups.clone().poll(poll.clone()).await.unwrap().into_inner();
            poll.cursor = response.cursor;
            if let Some(records) = response.partitions.into_iter().find_map(records_of) {
                return records;
            }
        }
    };
    reads.push(within("polled records", polled).await);

    let subscribe = async |group: &str, credit: v1::FetchStreamCredit| {
        let start =
            v1::SubscribeStart { options: Some(options(group)), decoding: decoding(), ..Default::default() };
        let commands = [Command::Start(start), Command::Credit(credit)]
            .map(|command| v1::SubscribeRequest { command: Some(command), dealt_with: None });
        let events = api.groups.clone().subscribe(iter(commands).chain(pending())).await?.into_inner();
        first(events, |message| match message.event? {
            v1::subscribe_response::Event::Records(partition) => records_of(partition),
            _ => None,
        })
        .await
    };
    reads.push(subscribe("by-records", v1::FetchStreamCredit { bytes: 0, records: Some(10) }).await.unwrap());
    let by_bytes = subscribe("by-bytes", v1::FetchStreamCredit { bytes: 1_000, records: None }).await;
    refused(by_bytes, Code::InvalidArgument, ErrorCode::InvalidRequest);

    let mut queues = QueueServiceClient::new(api.channel.clone());
    let receive = v1::ReceiveRequest {
        group_id: "receiving".into(),
        topics: topics.clone(),
        max_wait_ms: Some(30_000),
        decoding: decoding(),
        ..Default::default()
    };
    let mistaken = v1::ReceiveRequest { decoding: as_schema("{"), ..receive.clone() };
    refused(queues.receive(mistaken).await, Code::InvalidArgument, ErrorCode::InvalidSchema);
    reads.push(queues.receive(receive).await.unwrap().into_inner().deliveries.remove(0).records);

    let start = v1::WorkStart {
        group_id: "working".into(),
        topics: topics.clone(),
        decoding: decoding(),
        ..Default::default()
    };
    let start = v1::WorkRequest { start: Some(start), credit: 1, ..Default::default() };
    let events = queues.work(iter([start]).chain(pending())).await.unwrap().into_inner();
    let delivered = first(events, |message| match message.event? {
        v1::work_response::Event::Delivered(mut delivered) => Some(delivered.deliveries.remove(0).records),
        _ => None,
    });
    reads.push(delivered.await.unwrap());

    for records in reads {
        assert_eq!(records[0].value.as_deref(), Some(&br#"{"paid":true}"#[..]));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn streams_split_json_that_a_client_would_refuse() {
    const COUNT: usize = 60;
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic("wide", 1, &[]).await;
    // Two bytes of Avro become 100 kB of JSON.
    let item = format!(
        r#"{{"type":"record","name":"R","fields":[{{"name":"{}","type":"null"}}]}}"#,
        "n".repeat(2_000)
    );
    register(dev.cli(&[]), "wide-value", &format!(r#"{{"type":"array","items":{item}}}"#));
    let encoding = v1::Encoding { version: Some(1), ..encoding(DataForm::Payload) };
    api.produce(write("wide", &[Some(&b"\x64\x00"[..]); COUNT], encoding)).await.unwrap();
    let decoding = decoding(DataForm::Json);

    let tail = v1::TailRequest {
        topic: "wide".into(),
        until_end: true,
        decoding: decoding.clone(),
        ..Default::default()
    };
    let messages = api.consumer.clone().tail(tail).await.unwrap().into_inner();
    let tailed = messages.map(|message| message.unwrap().records);

    let start =
        v1::WorkStart { group_id: "q".into(), topics: vec!["wide".into()], decoding, ..Default::default() };
    let start = v1::WorkRequest { start: Some(start), credit: 100, ..Default::default() };
    let mut queues = QueueServiceClient::new(api.channel.clone());
    let events = queues.work(iter([start]).chain(pending())).await.unwrap().into_inner();
    let delivered = events.map(|message| match message.unwrap().event {
        Some(v1::work_response::Event::Delivered(all)) => {
            all.deliveries.into_iter().flat_map(|delivery| delivery.records).collect()
        }
        _ => Vec::new(),
    });

    let streams: [Pin<Box<dyn Stream<Item = Vec<v1::Record>>>>; 2] = [Box::pin(tailed), Box::pin(delivered)];
    for mut messages in streams {
        let mut records = Vec::new();
        while records.len() < COUNT {
            records.extend(within("records", messages.next()).await.unwrap());
        }
        assert!(records.iter().map(|record| record.offset).eq((0..).take(COUNT)));
        assert!(records.iter().all(|record| record.value.as_ref().unwrap().len() > 100_000));
    }
}
