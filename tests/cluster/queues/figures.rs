//! The backlog for autoscalers, the totals, and the warning before new partitions.

use super::{Queue, json_of};
use crate::harness::{Api, Dev, eventually};
use crate::http::Web;
use serde_json::json;
use thalweg_proto::v1::Outcome;

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_has_a_backlog_before_its_first_worker_and_while_its_jobs_run() {
    let web = Web::free();
    let dev = Dev::start_with_variables(vec![("THALWEG_HTTP_LISTEN", web.0.clone())]);
    let describe = |queue: &str| json_of(dev.cli(&["queue", "describe", queue]));
    let backlog = |queue: &str| eventually("the backlog is known", || describe(queue)["backlog"].as_i64());
    dev.cli(&["topic", "create", "t", "--partitions", "1"]).run().ok();
    dev.cli(&["produce", "t"]).input("a\nb\nc\n").run().ok();

    dev.cli(&["queue", "configure", "q", "--pause", "1h"]).run().ok();
    assert_eq!(web.call("GET /queues/q", &[], "").await.json().get("backlog"), Some(&json!(null)));
    let before = describe("q");
    dev.cli(&["queue", "configure", "q", "--topic", "typo"]).run().refused(&["typo"]);
    dev.cli(&["queue", "configure", "q", "--topic", "t", "--dead-letter-topic", "t"])
        .run()
        .refused(&["dead-letter topic"]);
    assert_eq!(describe("q"), before);
    assert_eq!(web.call("PATCH /queues/q?topic=t", &[], "{}").await.status, 200);
    assert_eq!(backlog("q"), 3);
    dev.cli(&["queue", "configure", "recent", "--topic", "t", "--start", "latest", "--order-by-key"])
        .run()
        .ok();
    assert_eq!(backlog("recent"), 0);

    let queue = Queue::at(&Api::connect(&dev).await);
    let held = queue.expect(&["a", "b", "c"]).await;
    queue.accept(&held[..1]).await;
    queue.settle(&held[1], Outcome::Release).await.unwrap();
    let page = web.call("GET /queues?page_size=1", &[], "").await.json();
    let names = ["waiting", "backlog", "accepted_total", "retried_total", "expired_total"];
    assert_eq!(names.map(|name| &page["queues"][0][name]), [0, 1, 1, 1, 0]);
    let next = format!("GET /queues?page_token={}", page["next_page_token"].as_str().unwrap());
    assert_eq!(web.call(&next, &[], "").await.json()["queues"][0]["queue"], "recent");

    assert_eq!(web.call("PATCH /queues/typo", &[], r#"{"share.paused": true}"#).await.status, 404);
}
