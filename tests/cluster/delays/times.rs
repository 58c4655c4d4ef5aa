//! The time of a delayed record: its timestamp, rescheduling, and the delay header on each port.

use super::commands::header;
use super::{delivered, json_lines, now_ms, texts, waiting};
use crate::harness::{Api, Cluster, Dev, Setup};
use crate::http::Web;
use std::time::Duration;
use thalweg_client::{Client, Delay, Header, ProducerConfig, Record, Timestamp};
use thalweg_proto::v1::delay_service_client::DelayServiceClient;
use thalweg_proto::v1::reschedule_delayed_records_request::Due;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;

const HOUR: Duration = Duration::from_secs(3_600);

#[tokio::test(flavor = "multi_thread")]
async fn records_are_rescheduled_and_arrive_when_they_are_due() {
    let web = Web::free();
    let dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    let api = Api::connect(&dev).await;
    for topic in ["sdk", "web", "tx"] {
        api.create_topic(topic, 1, &[("delay.header.enable", "true")]).await;
    }
    let client = Client::connect(dev.addr().to_string().as_str()).await.unwrap();
    changes_follow_earlier_sends(&dev, &client).await;
    http_and_the_command_line_reschedule(&dev, &web).await;
    a_transaction_decides_about_its_records(&dev, &api, &client).await;
}

async fn changes_follow_earlier_sends(dev: &Dev, client: &Client) {
    let config = ProducerConfig { linger: Duration::from_secs(20), ..ProducerConfig::default() };
    let producer = client.producer(config).await.unwrap();
    let admin = client.admin();
    let headers = [Header { key: b"own", value: Some(b"kept") }];
    let record =
        || Record::new("sdk").key("k").value("v").headers(&headers).timestamp(Timestamp(1_700_000_000_007));
    producer.send_delayed(record(), Delay::after(HOUR).id("a")).await.unwrap();
    assert_eq!(admin.cancel_delayed("sdk", ["a"]).await.unwrap().cancelled, 1);

    producer.send_delayed(record(), Delay::after(HOUR).id("b")).await.unwrap();
    let moved =
        admin.reschedule_delayed("sdk", ["b"], Delay::after(Duration::from_millis(300))).await.unwrap();
    assert_eq!(moved.rescheduled, 1);
    let records = delivered(|args| dev.cli(args), "sdk", 0);
    assert_eq!(texts(&records, "key"), ["k"]);
    assert!(records[0]["timestamp"].as_i64().unwrap() >= moved.due_ms);
    assert_eq!(header(&records[0], "thalweg-due-ms"), moved.due_ms.to_string());
    assert_eq!(header(&records[0], "thalweg-timestamp-ms"), "1700000000007");
    assert_eq!(header(&records[0], "own"), "kept");
}

async fn http_and_the_command_line_reschedule(dev: &Dev, web: &Web) {
    let written = web.call("POST /topics/web/records?header=thalweg-delay:1h", &[], "x").await.json();
    let id = written["records"][0]["delay_id"].as_str().unwrap();
    let moved = web.call(&format!("PATCH /topics/web/delayed?id={id}&delay=2h"), &[], "").await.json();
    assert_eq!(moved["rescheduled"], 1);
    assert_eq!(waiting(dev.cli(&[]), "web")[0]["due_ms"], moved["due_ms"]);

    // A record cannot arrive in the past.
    let yesterday = now_ms() - 86_400_000;
    let moved = json_lines(dev.cli(&["delayed", "reschedule", "web", id, "--deliver-at", "2020-01-01"]));
    assert_eq!(moved[0]["rescheduled"], 1);
    assert!(delivered(|args| dev.cli(args), "web", 0)[0]["timestamp"].as_i64().unwrap() > yesterday);

    for (line, status) in [
        ("POST /topics/web/records?deliver_at=2099-01-01T00:00:00Z", 400),
        ("POST /topics/web/records?header=thalweg-delay:soon", 400),
        ("POST /topics/web/records?header=thalweg-delay:30", 400),
        ("PATCH /topics/web/delayed?id=a&deliver_at=1798825001", 400),
        ("PATCH /topics/web/delayed?id=a", 400),
        ("PATCH /topics/web/delayed?delay=1h", 400),
        ("PATCH /topics/unknown/delayed?id=a&delay=1h", 404),
    ] {
        let response = web.call(line, &[], "x").await;
        assert_eq!(response.status, status, "{line}");
        assert!(!response.json().to_string().contains("schema"), "{line}");
    }
}

async fn a_transaction_decides_about_its_records(dev: &Dev, api: &Api, client: &Client) {
    let mut producer = client.transactional_producer("reminders").await.unwrap();
    let headers = [
        Header { key: b"thalweg-delay", value: Some(b"1h") },
        Header { key: b"thalweg-delay-id", value: Some(b"a") },
    ];
    let request = v1::RescheduleDelayedRecordsRequest {
        topic: "tx".into(),
        ids: vec!["a".into()],
        partition: None,
        due: Some(Due::AfterMs(0)),
    };
    let mut service = DelayServiceClient::new(api.channel.clone());
    for value in ["aborted", "committed"] {
        let mut transaction = producer.begin().await.unwrap();
        let delivery = transaction.send(Record::new("tx").value(value).headers(&headers)).await.unwrap();
        delivery.await.unwrap();
        let status = service.reschedule_delayed_records(request.clone()).await.unwrap_err();
        assert_eq!(ApiError::from_status(&status).unwrap().code, ErrorCode::ConcurrentTransactions);
        if value == "aborted" {
            transaction.abort().await.unwrap();
        } else {
            transaction.commit().await.unwrap();
        }
    }
    assert_eq!(client.admin().reschedule_delayed_records(&request).await.unwrap().rescheduled, 1);
    assert_eq!(texts(&delivered(|args| dev.cli(args), "tx", 0), "value"), ["committed"]);
}

#[test]
#[ignore = "slow"]
fn the_largest_rescheduling_is_replicated() {
    let cluster = Cluster::start_with(Setup { controllers: 1, ..Setup::default() });
    let topic = "t".repeat(200);
    let id = "i".repeat(249);
    cluster.create_topic(&topic, 1, &[]);
    let lines = format!("{}\n", "x".repeat(370)).repeat(10_000);
    cluster.cli(&["produce", &topic, "--delay", "1h", "--delay-id", &id]).input(lines).run().ok();
    let moved = json_lines(cluster.cli(&["delayed", "reschedule", &topic, &id, "--delay", "2h"]));
    assert_eq!(moved[0]["rescheduled"], 10_000);
    cluster.await_in_sync("__delayed");
}
