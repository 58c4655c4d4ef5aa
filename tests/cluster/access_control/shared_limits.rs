//! An administrator finds the team that uses up a shared limit, and recovers as the guide to quotas says.

use super::Secured;
use crate::delays::json_lines;
use crate::harness::eventually;
use crate::http::Web;
use kafka_wire::ShareFetchRequest;
use thalweg_tests::kafka_message as message;

const SHARE_SESSION_LIMIT_REACHED: i16 = 133;

/// Creates a user who owns the topics and groups with its name as their prefix. Returns its token.
fn team(server: &Secured, name: &str) -> String {
    server.admin(&["acl", "add", name, "all", &format!("{name}-*"), &format!("group:{name}-*")]);
    server.user(name)
}

fn wait_for_log_line(server: &Secured, parts: &[&str]) {
    eventually("the log has the line", || {
        let log = String::from_utf8(server.dev.log()).unwrap();
        log.lines().find(|line| parts.iter().all(|part| line.contains(part))).map(drop)
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_log_names_the_team_that_fills_a_shard() {
    let web = Web::free();
    let server = Secured::start(&[("THALWEG_HTTP_LISTEN", &web.0), ("THALWEG_SHARD_MAX_GROUPS", "3")]);
    let [shop, bank] = ["shop", "bank"].map(|name| format!("authorization: Bearer {}", team(&server, name)));
    let create = async |credential: &str, queue: &str| {
        web.call(&format!("PATCH /queues/{queue}"), &[credential], r#"{"share.delivery.count.limit": 3}"#)
            .await
    };
    // These ids fill every shard.
    let mut created = Vec::new();
    for queue in (0..100).map(|number| format!("shop-{number}")) {
        if create(&shop, &queue).await.status == 200 {
            created.push(queue);
        }
    }
    let refused = create(&bank, "bank-a").await;
    assert!(refused.status == 429 && !refused.json().to_string().contains("shop"), "{refused:?}");
    wait_for_log_line(&server, &["a shared limit is nearly used up", "groups and queues", "shop-*: 3"]);

    for queue in &created {
        server.admin(&["queue", "delete", queue]);
    }
    assert_eq!(create(&bank, "bank-a").await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_team_cannot_take_all_share_sessions_and_refusals_are_logged() {
    let server = Secured::start(&[]);
    let [shop, bank] = ["shop", "bank"].map(|name| team(&server, name));
    let open = |group: &str, member: usize| {
        message!(ShareFetchRequest {
            group_id: Some(group.into()),
            member_id: Some(member.to_string().as_str().into())
        })
    };
    let mut connections = Vec::new();
    for member in 0..=2_500 {
        // A connection has at most 16 sessions.
        if member == 16 * connections.len() {
            connections.push(server.kafka_as("shop", &shop).await);
        }
        let response = connections.last_mut().unwrap().call(1, &open("shop-q", member)).await.unwrap();
        assert_eq!(response.error_code, if member < 2_500 { 0 } else { SHARE_SESSION_LIMIT_REACHED });
    }
    wait_for_log_line(&server, &["a limit of share sessions is reached", "user:shop"]);
    let mut other = server.kafka_as("bank", &bank).await;
    assert_eq!(other.call(1, &open("bank-q", 0)).await.unwrap().error_code, 0);

    server.admin(&["acl", "add", "bank", "read", "group:shop-q"]);
    assert_ne!(other.call(1, &open("shop-q", 0)).await.unwrap().error_code, 0);
    wait_for_log_line(&server, &["denied", "user:bank", "belongs to another principal"]);

    server.admin(&["quota", "set", "bank", "--connections", "1"]);
    let _counted = server.kafka_as("bank", &bank).await;
    assert_ne!(server.kafka().await.log_in("bank", &bank).await.ok(), Some(0));
    wait_for_log_line(&server, &["throttled", "user:bank"]);
}

#[test]
fn an_administrator_finds_and_cancels_the_delayed_records_of_a_deleted_topic() {
    let server = Secured::start(&[]);
    team(&server, "shop");
    server.by("shop", &["topic", "create", "shop-mails"]).run().ok();
    server.by("shop", &["produce", "shop-mails", "--delay", "1h"]).input("a\nb\n").run().ok();
    server.by("shop", &["topic", "delete", "shop-mails"]).run().ok();

    let describe = || json_lines(server.by("admin", &["delayed", "describe"])).remove(0);
    assert_eq!(describe()[0]["topic"], "shop-mails");
    server.admin(&["delayed", "cancel", "shop-mails", "--undeliverable"]);
    assert_eq!(describe(), serde_json::json!([]));
}
