//! A cancellation or rescheduling succeeds only if it has reached a record with each id.

use crate::harness::{
    Api, Cluster, Commands, Dev, Setup, eventually, program_under_test, refused, released_program,
};
use crate::http::Web;
use serde_json::json;
use std::time::Duration;
use thalweg_client::{Client, ClientConfig, Delay};
use thalweg_proto::v1;
use thalweg_proto::v1::delay_service_client::DelayServiceClient;
use thalweg_types::ErrorCode;
use tonic::Code;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_change_of_a_delivered_or_unknown_record_fails() {
    let web = Web::free();
    let dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    dev.ok("topic create t --partitions 3");
    dev.write("t --delay 0s --delay-id delivered", "soon\n");
    dev.write("t --delay 1h --delay-id waiting", "later\n");
    let delivered = "delayed list t --id delivered -o json";
    eventually("the record is delivered", || dev.ok(delivered).is_empty().then_some(()));

    for id in ["delivered", "unknown"] {
        for line in [format!("cancel t {id}"), format!("reschedule t waiting {id} --delay 2h")] {
            dev.command(&format!("delayed {line}")).run().refused(&["no record waits", id]);
        }
    }
    for line in
        ["DELETE /topics/t/delayed?id=delivered", "PATCH /topics/t/delayed?id=waiting&id=delivered&delay=1h"]
    {
        let answer = web.call(line, &[], "").await;
        let json = answer.json();
        assert_eq!((answer.status, &json["error"]["code"]), (409, &json!("RECORD_NOT_PENDING")), "{json}");
        assert_eq!(json["missing_ids"], json!(["delivered"]));
    }

    let admin = Client::connect(ClientConfig::new([dev.addr().to_string()])).await.unwrap().admin();
    let later = Delay::after(Duration::from_secs(60));
    let error = admin.reschedule_delayed("t", ["delivered"], later).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::RecordNotPending));
    let error = admin.cancel_delayed("t", ["delivered"]).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::RecordNotPending));

    let request = v1::CancelDelayedRecordsRequest {
        topic: "t".into(),
        ids: vec!["waiting".into(), "delivered".into()],
        ..Default::default()
    };
    let mut stub = DelayServiceClient::new(Api::connect(&dev).await.channel);
    refused(
        stub.cancel_delayed_records(request).await,
        Code::FailedPrecondition,
        ErrorCode::RecordNotPending,
    );
    assert_eq!(dev.ok("delayed cancel t --all"), "cancelled: 0\n", "the waiting record was cancelled");
}

#[test]
#[ignore = "needs a released version in THALWEG_OLD_BINARY"]
fn a_change_has_the_right_result_while_brokers_of_the_last_release_serve_the_shards() {
    // The balancer would move shards to the new broker, and a cancellation that is repeated after a move finds no record.
    let controller_flags = vec!["--auto-balance=false"];
    let setup =
        Setup { controllers: 1, controller_flags, program: Some(released_program()), ..Setup::default() };
    let mut cluster = Cluster::start_with(setup);
    cluster.ok("topic create t --partitions 1 --replication-factor 1");
    let owner = cluster.await_in_sync("t")[0].leader;
    for id in ["waiting", "late"] {
        cluster.write(&format!("t --delay 1h --delay-id {id}"), "later\n");
    }
    let replacing = ["produce", "t", "--key", "k", "--delay", "1h", "--delay-id", "waiting", "--replace"];
    cluster.cli(&replacing).input("never stored\n").run().refused(&["thalweg-delay"]);
    let old = owner % 3 + 1;
    let new = 4;
    cluster.new_broker(new, &[]);
    cluster.broker(new).set_program(Some(program_under_test()));
    cluster.broker(new).start();
    // No delivery can end without the topic's only replica.
    cluster.broker(owner).stop();
    let run = |broker, line: &str| cluster.cli_at(broker, &["delayed"]).args(line.split(' ')).run();

    run(new, "reschedule t waiting --delay 2h").ok();
    assert_eq!(run(new, "cancel t waiting").ok().text(), "cancelled: 1\n");
    run(new, "cancel t waiting").refused(&["no record waits", "waiting"]);

    let has_begun = || (run(old, "reschedule t late --delay 0s").code != 0).then_some(());
    eventually("the delivery has begun", has_begun);
    for broker in [old, new] {
        for line in ["cancel t late", "reschedule t late --delay 1h"] {
            let output = run(broker, line).refused(&["the delivery of 1 of the records has begun"]);
            assert!(!output.stderr.contains("no record waits"), "{}", output.stderr);
        }
    }
}
