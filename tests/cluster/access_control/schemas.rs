//! The rights for schemas.

use super::{Secured, with_token};
use crate::harness::{eventually, fetch_request};
use crate::http::Web;
use crate::queues::json_of;
use crate::schemas::{ORDER, decoded, numbered, register, try_register};
use thalweg_proto::v1;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::v1::producer_service_client::ProducerServiceClient;

#[tokio::test(flavor = "multi_thread")]
async fn the_right_for_a_topic_reads_its_subjects_and_a_new_version_needs_more() {
    let web = Web::free();
    let secured = Secured::start(&[("THALWEG_HTTP_LISTEN", &web.0)]);
    for (number, subject) in ["orders-value", "secrets-value"].into_iter().enumerate() {
        register(secured.by("admin", &[]), subject, &numbered(number));
    }
    let bearer = format!("authorization: Bearer {}", secured.user("ann"));
    secured.admin(&["acl", "add", "ann", "write", "orders"]);
    let ann = |args: &[&str]| secured.by("ann", args);
    assert_eq!(register(ann(&[]), "orders-value", &numbered(0)), 1);
    try_register(ann(&[]), "orders-value", &numbered(2)).refused(&["no right to write", "orders-value"]);
    try_register(ann(&[]), "secrets-value", &numbered(1)).refused(&["no right to"]);
    assert_eq!(json_of(ann(&["schema", "list"])).as_array().unwrap().len(), 1);
    for (path, status) in [
        ("schemas/ids/1", 200),
        ("schemas/ids/2", 404),
        ("subjects/secrets-value/versions/1", 403),
        ("associations/resources/-/orders", 404),
    ] {
        assert_eq!(web.call(&format!("GET /{path}"), &[&bearer], "").await.status, status, "{path}");
    }
    assert_eq!(web.call("GET /schemas/ids/1", &[], "").await.json()["error_code"], 401);

    secured.admin(&["acl", "add", "ann", "all", "subject:orders-*"]);
    eventually("the rule applies", || {
        (try_register(ann(&[]), "orders-value", &numbered(2)).code == 0).then_some(())
    });
    ann(&["schema", "configure", "orders-value", "--compatibility", "full"]).run().ok();
    ann(&["schema", "configure", "orders-key", "--mode", "import"]).run().refused(&["the cluster"]);
    ann(&["schema", "configure", "--compatibility", "none"]).run().refused(&["the cluster"]);
    ann(&["schema", "delete", "secrets-value"]).run().refused(&["no right to delete"]);
    ann(&["schema", "delete", "orders-value"]).run().ok();
}

#[test]
fn a_record_is_decoded_only_with_schemas_that_the_reader_may_read() {
    let secured = Secured::start(&[]);
    secured.admin(&["topic", "create", "orders"]);
    register(secured.by("admin", &[]), "orders-value", "\"int\"");
    register(secured.by("admin", &[]), "secrets-value", ORDER);
    secured.user("ann");
    secured.admin(&["acl", "add", "ann", "read,write", "orders"]);
    let produce = |user, subject, json| {
        secured.by(user, &["produce", "orders", "--subject", subject]).input(json).run()
    };
    produce("ann", "orders-value", "7").ok();
    produce("ann", "secrets-value", "{}").refused(&["no right to read"]);
    produce("admin", "secrets-value", r#"{"id": 1}"#).ok();
    let read = decoded(secured.by("ann", &[]), "orders");
    assert!(
        read.stdout == b"7\n\0\0\0\0\x02\x02\0\n" && read.stderr.contains("may not read"),
        "{}",
        read.stderr
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filter_waits_for_the_right_to_read_a_schema() {
    let secured = Secured::start(&[]);
    secured.admin(&["topic", "create", "orders", "--partitions", "1"]);
    register(secured.by("admin", &[]), "shop.Order", ORDER);
    let records = "{\"id\": 1}\n{\"id\": 2}\n";
    secured.by("admin", &["produce", "orders", "--subject", "shop.Order"]).input(records).run().ok();
    let token = secured.user("ann");
    secured.admin(&["acl", "add", "ann", "read", "orders"]);
    secured.admin(&["acl", "add", "ann", "read,alter-configs", "group:q"]);

    let mut consumer =
        ConsumerServiceClient::connect(format!("http://{}", secured.dev.addr())).await.unwrap();
    let request = v1::FetchRequest { filter: "value.id=2".into(), ..fetch_request("orders", 0, 0) };
    let status = consumer.fetch(with_token(&token, request.clone())).await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::PermissionDenied, "{status:?}");
    assert!(!status.message().contains("shop.Order"), "{status:?}");

    // Otherwise the counts of a queue would tell which fields the schema has.
    secured.by("ann", &["queue", "configure", "q", "--topic", "orders", "--filter", "value.id=2"]).run().ok();
    let partition = || json_of(secured.by("ann", &["queue", "describe", "q"]))["partitions"][0].clone();
    eventually("the queue names the cause", || {
        partition()["problem"].as_str()?.contains("who has set the filter").then_some(())
    });
    assert_eq!(partition()["skipped_total"], 0);

    secured.admin(&["acl", "add", "ann", "read", "subject:shop.Order"]);
    let worked =
        secured.by("ann", &["queue", "work", "q", "orders", "-n", "1", "--decode"]).run().ok().text();
    assert!(worked.starts_with(r#"{"id":2,"#), "{worked}");
    consumer.fetch(with_token(&token, request)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_record_does_not_reveal_a_denied_schema() {
    let secured = Secured::start(&[]);
    secured.admin(&["topic", "create", "wages", "--config", "value.schema.validation=full"]);
    let schema = r#"{"type": "record", "name": "Wage", "fields": [{"name": "severance", "type": "int"}]}"#;
    register(secured.by("admin", &[]), "wages-value", schema);
    let token = secured.user("ann");
    secured.admin(&["acl", "add", "ann", "write", "wages"]);
    let mut producer =
        ProducerServiceClient::connect(format!("http://{}", secured.dev.addr())).await.unwrap();
    let without_fields = "\0\0\0\0\x01";
    let mut refusals = async || {
        let records = vec![v1::Record { value: Some(without_fields.into()), ..Default::default() }];
        let payload = Some(v1::produce_request::Payload::Records(v1::RecordSet { records }));
        let request = v1::ProduceRequest { topic: "wages".to_owned(), payload, ..Default::default() };
        let unary = producer.produce(with_token(&token, request)).await.unwrap_err();
        let streamed = secured.by("ann", &["produce", "wages"]).input(without_fields).run();
        [unary.message().to_owned(), streamed.stderr]
    };
    for refusal in refusals().await {
        assert!(refusal.contains("severance"), "{refusal}");
    }
    secured.admin(&["acl", "add", "ann", "read", "subject:wages-*", "--deny"]);
    for refusal in refusals().await {
        assert!(!refusal.contains("severance") && refusal.contains("no right to read"), "{refusal}");
    }
}
