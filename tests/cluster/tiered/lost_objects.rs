//! An object that is lost for good, and what each kind of reader gets after it is skipped.

use super::*;
use crate::harness::{Dev, within};
use crate::http::Web;
use futures_util::{StreamExt, stream};
use thalweg_proto::v1::subscribe_request::Command;
use thalweg_proto::v1::subscribe_response::Event;
use thalweg_tests::kafka;
use thalweg_types::batch::BatchIter;

const SKIP: [&str; 8] = ["cluster", "store", "skip", "t", "--partition", "0", "--offset", "1"];

#[test]
#[ignore = "slow"]
fn any_broker_skips_a_reported_loss_if_all_replicas_answer() {
    let store = Store::folder();
    let mut cluster = start(&store, 2);
    create(&cluster, 2, &AT_ONCE);
    for n in 0..3 {
        produce(&cluster, n..n + 1);
        await_empty_disks(&cluster);
    }
    let old_leader = cluster.describe("t")[0].leader;
    let skip = |cluster: &Cluster, broker: i32| cluster.cli_at(broker, &SKIP).run();
    skip(&cluster, 3 - old_leader).refused(&["readable"]);

    std::fs::remove_file(store.objects("log").remove(1)).unwrap();
    cluster.broker(old_leader).stop();
    await_problem(&cluster, "thalweg cluster store skip t --partition 0 --offset 1");
    skip(&cluster, 3 - old_leader).refused(&["nothing was skipped", "may have records"]);
    cluster.broker(old_leader).start();
    cluster.await_in_sync("t");
    for broker in [old_leader, 3 - old_leader] {
        assert_eq!(skip(&cluster, broker).ok().text(), "readers of t-0 skip the offsets 1 to 1\n");
    }
    await_health(&cluster);
    let read = cluster.cli(&["consume", "t", "--from-beginning", "--until-end"]).run().ok();
    assert!(read.text() == lines(0..1) + &lines(2..3));
}

#[tokio::test]
#[ignore = "slow"]
async fn readers_get_the_records_around_a_skipped_object_and_learn_of_the_gap() {
    let store = Store::folder();
    let web = Web::free();
    let mut dev = Dev::start_with_variables(vec![
        ("THALWEG_HTTP_LISTEN", web.0.clone()),
        ("THALWEG_OBJECT_STORE", store.url.clone()),
        ("THALWEG_OBJECT_STORE_INTERVAL", "100ms".to_owned()),
    ]);
    dev.cli(&["topic", "create", "t", "--partitions", "1"])
        .args(AT_ONCE.iter().flat_map(|config| ["-c", config]))
        .run()
        .ok();
    for value in ["a", "lost", "b"] {
        dev.cli(&["produce", "t"]).input(value).run().ok();
        await_empty_disk(&dev.addr().to_string(), 0);
        // Each segment gets another leader epoch.
        dev.stop();
        dev.restart();
    }
    std::fs::remove_file(store.objects("bundle").remove(1)).unwrap();
    dev.cli(&SKIP).run().ok();

    for group in [&[][..], &["--group", "g", "--isolation", "read_committed"]] {
        let read = dev.cli(&["consume", "t", "--from-beginning", "--until-end"]).args(group).run().ok();
        assert_eq!(read.text(), "a\nb\n");
        assert!(read.stderr.contains("offsets 1 to 1"), "{}", read.stderr);
    }
    let gaps = [v1::SkippedRecords { topic: "t".into(), partition: 0, first_offset: 1, next_offset: 2 }];
    let api = Api::connect(&dev).await;
    assert_eq!(api.fetch("t", 0, 1).await.unwrap().lost, gaps);
    assert_eq!(within("the polls reach the end", gaps_of_polls(&api)).await, gaps);
    assert_eq!(within("the subscription reaches the end", gaps_of_subscription(&api)).await, gaps);
    let body = web.call("GET /topics/t/records?from=earliest", &[], "").await.body;
    assert_eq!(String::from_utf8_lossy(&body).matches(r#""first_offset":1"#).count(), 1);

    let mut connection = crate::kafka::connect(&api).await;
    let mut fetched = connection.call(12, &kafka::fetch_request("t", 0, 1)).await.unwrap();
    let batches = fetched.responses.remove(0).partitions.remove(0).records.unwrap();
    assert_eq!(BatchIter::new(&batches).next().unwrap().unwrap().header.base_offset.get(), 2);

    // No record follows this gap.
    std::fs::remove_file(store.objects("log").pop().unwrap()).unwrap();
    dev.cli(&["cluster", "store", "skip", "t", "--partition", "0", "--offset", "2"]).run().ok();
    let body = web.call("GET /topics/t/records?from=earliest", &[], "").await.body;
    assert!(String::from_utf8_lossy(&body).contains(r#""next_offset":3"#));
    let read = dev.cli(&["consume", "t", "--from-beginning", "--until-end"]).run().ok();
    assert!(read.text() == "a\n" && read.stderr.contains("offsets 2 to 2"), "{read:?}");
    for backwards in [false, true] {
        let ranges = vec![v1::SearchRange::default()];
        let request = v1::SearchRequest { topic: "t".into(), ranges, backwards, ..Default::default() };
        assert_eq!(lost_offsets_of_search(&api, request).await, 2);
    }
}

async fn lost_offsets_of_search(api: &Api, mut request: v1::SearchRequest) -> i64 {
    let mut lost = 0;
    while request.ranges[0].end_offset != Some(request.ranges[0].first_offset) {
        let result =
            api.consumer.clone().search(request.clone()).await.unwrap().into_inner().results.remove(0);
        assert_eq!(result.error, None);
        lost += result.lost_offsets;
        request.ranges[0] = result.rest.unwrap();
    }
    lost
}

fn member_of(group: &str) -> v1::MemberOptions {
    v1::MemberOptions {
        group_id: group.to_owned(),
        subscription: Some(v1::GroupSubscription { topics: vec!["t".into()], ..Default::default() }),
        offset_reset: v1::OffsetReset::Earliest.into(),
        ..Default::default()
    }
}

async fn gaps_of_polls(api: &Api) -> Vec<v1::SkippedRecords> {
    let mut groups = api.groups.clone();
    let joined =
        groups.join(v1::JoinRequest { options: Some(member_of("polls")) }).await.unwrap().into_inner();
    let mut request = v1::PollRequest {
        group_id: "polls".into(),
        member_id: joined.member_id,
        cursor: joined.cursor,
        max_records: Some(1),
        ..Default::default()
    };
    let mut gaps = Vec::new();
    loop {
        let polled = groups.poll(request.clone()).await.unwrap().into_inner();
        request.cursor = polled.cursor;
        gaps.extend(polled.skipped);
        if polled.partitions.iter().any(|data| data.next_offset == 3) {
            return gaps;
        }
    }
}

async fn gaps_of_subscription(api: &Api) -> Vec<v1::SkippedRecords> {
    let mut groups = api.groups.clone();
    let start = v1::SubscribeStart { options: Some(member_of("stream")), ..Default::default() };
    let credit = v1::FetchStreamCredit { bytes: 1 << 20, records: None };
    let requests = [Command::Start(start), Command::Credit(credit)]
        .map(|command| v1::SubscribeRequest { command: Some(command), dealt_with: None });
    let mut events =
        groups.subscribe(stream::iter(requests).chain(stream::pending())).await.unwrap().into_inner();
    let mut gaps = Vec::new();
    loop {
        match events.message().await.unwrap().unwrap().event.unwrap() {
            Event::Heartbeat(status) => gaps.extend(status.skipped),
            Event::Records(data) if data.next_offset == 3 => return gaps,
            _ => {}
        }
    }
}
