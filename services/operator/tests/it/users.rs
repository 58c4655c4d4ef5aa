//! Tests of users: created with a token in a Secret, changed, refused, deleted.

use crate::bench::{Bench, condition, secret_path, status_and_reason, user_path};
use crate::fake_thalweg::FakeThalweg;
use serde_json::{Value, json};
use thalweg_operator::thalweg::{TokenView, UserView};
use thalweg_types::access::{AccessRule, ResourcePattern};

const USER: &str = "user:billing";

async fn bench() -> Bench {
    let bench = Bench::start(FakeThalweg::with_brokers(3, 0)).await;
    bench.put_cluster("demo", 3, &json!({}));
    bench
}

fn permissions(topics: &[&str]) -> Value {
    json!({"permissions": [{"operations": ["read"], "resources": topics}]})
}

fn rule(topic: &str) -> AccessRule {
    let pattern: ResourcePattern = topic.parse().unwrap();
    pattern.rule(&USER.parse().unwrap(), "read".parse().unwrap(), false)
}

/// The ids of the user's tokens.
fn tokens(bench: &Bench) -> Vec<String> {
    bench.thalweg.user_now(USER).tokens.into_iter().map(|token| token.id).collect()
}

#[tokio::test]
async fn a_user_gets_rights_and_a_token_in_a_secret() {
    let bench = bench().await;
    let spec = json!({
        "permissions": [{"operations": ["read", "write"], "resources": ["invoices", "group:billing"]}],
        "roles": ["auditors"],
        "quota": {"callsPerSecond": 100, "connections": 9},
    });
    bench.put_user("billing", spec.clone());
    assert_eq!(status_and_reason(&bench.user("billing").await.unwrap().unwrap()), ("True", "InSync"));
    let secret = bench.api.get(&secret_path("billing-token")).unwrap();
    let uid = bench.api.get(&user_path("billing")).unwrap()["metadata"]["uid"].clone();
    assert_eq!(secret["metadata"]["ownerReferences"][0]["uid"], uid, "Kubernetes deletes it with the user");
    assert!(secret["data"]["token"].as_str().unwrap().len() > 64);
    let calls = ["rules +4 -0", "roles +1 -0", "quota 0 0 100 9", "create token 0000000000000001"];
    assert_eq!(bench.thalweg.take_calls(), calls);

    // Nothing has changed, so nothing is written, not even a status.
    bench.lines();
    bench.user("billing").await.unwrap();
    assert_eq!((bench.lines(), bench.thalweg.take_calls()), (vec![], vec![]));

    // The user gets other rights. The token stays.
    bench.put_user("billing", permissions(&["invoices"]));
    bench.user("billing").await.unwrap();
    assert_eq!(bench.thalweg.take_calls(), ["rules +0 -3", "roles +0 -1", "quota 0 0 0 0"]);
    assert_eq!(bench.thalweg.user_now(USER).rules, [rule("invoices")].into());
}

#[tokio::test]
async fn a_deleted_secret_or_token_is_replaced() {
    let bench = bench().await;
    bench.put_user("billing", permissions(&["invoices"]));
    bench.user("billing").await.unwrap();
    bench.api.delete(&secret_path("billing-token"));
    bench.user("billing").await.unwrap();
    assert_eq!(tokens(&bench), ["0000000000000002"], "the token of the lost Secret ends");
    let before = bench.api.get(&secret_path("billing-token")).unwrap()["data"].clone();
    bench.thalweg.lock().users.get_mut(USER).unwrap().tokens.clear();
    bench.user("billing").await.unwrap();
    assert_eq!(tokens(&bench), ["0000000000000003"]);
    assert_ne!(bench.api.get(&secret_path("billing-token")).unwrap()["data"], before);

    // The Secret could not be written after the token was created.
    bench.api.delete(&secret_path("billing-token"));
    bench.api.refuse_next("secrets", 500);
    assert!(bench.user("billing").await.is_err());
    bench.user("billing").await.unwrap();
    assert_eq!(tokens(&bench), ["0000000000000005"], "no token stays behind");
}

#[tokio::test]
async fn a_user_for_kafkas_clients_has_its_token_as_password() {
    let bench = bench().await;
    let text = |key: &str| {
        let value = bench.api.get(&secret_path("billing-token")).unwrap()["data"][key].clone();
        let bytes: Option<k8s_openapi::ByteString> = serde_json::from_value(value).unwrap();
        bytes.map(|bytes| String::from_utf8(bytes.0).unwrap())
    };
    let change = async |spec: Value| {
        bench.put_user("billing", spec);
        assert_eq!(status_and_reason(&bench.user("billing").await.unwrap().unwrap()), ("True", "InSync"));
        bench.thalweg.take_calls()
    };
    let scram = json!({"saslMechanism": "SCRAM-SHA-512"});
    change(json!({"saslMechanism": "PLAIN"})).await;
    let token = text("token").unwrap();
    assert_eq!(change(scram.clone()).await, ["password of token 0000000000000001"]);
    let jaas = format!(
        r#"org.apache.kafka.common.security.scram.ScramLoginModule required username="billing" password="{token}";"#
    );
    let keys = ["token", "username", "password", "sasl.mechanism", "sasl.jaas.config"];
    assert_eq!(keys.map(|key| text(key).unwrap()), [&token, "billing", &token, "SCRAM-SHA-512", &jaas]);
    assert_eq!(change(scram.clone()).await, Vec::<String>::new());

    // A new token is also a new password.
    bench.api.delete(&secret_path("billing-token"));
    assert_eq!(change(scram.clone()).await[2], "password of token 0000000000000002");

    assert_eq!(change(json!({})).await, ["remove password"]);
    assert_eq!(keys.map(|key| text(key).is_some()), [true, false, false, false, false]);

    // The password of somebody else stays.
    bench.thalweg.lock().users.get_mut(USER).unwrap().has_password = true;
    bench.put_user("billing", scram.clone());
    assert_eq!(
        status_and_reason(&bench.user("billing").await.unwrap().unwrap()),
        ("False", "PasswordExists")
    );
    bench.thalweg.lock().users.get_mut(USER).unwrap().has_password = false;
    change(scram).await;
    bench.api.delete(&user_path("billing"));
    assert_eq!(bench.user("billing").await.unwrap(), None);
    assert!(!bench.thalweg.user_now(USER).has_password);
}

#[tokio::test]
async fn what_others_have_made_is_never_changed() {
    let bench = bench().await;
    // A user of somebody else.
    let token = TokenView { id: "00000000000000aa".to_owned(), label: "by hand".to_owned() };
    let existing = UserView { tokens: vec![token.clone()], ..UserView::default() };
    bench.thalweg.lock().users.insert(USER.parse().unwrap(), existing.clone());
    bench.put_user("billing", permissions(&["invoices"]));
    assert_eq!(status_and_reason(&bench.user("billing").await.unwrap().unwrap()), ("False", "UserExists"));
    assert_eq!((bench.thalweg.user_now(USER), bench.thalweg.take_calls()), (existing, vec![]));
    assert!(bench.api.get(&secret_path("billing-token")).is_none());

    // A Secret of somebody else.
    bench.thalweg.lock().users.clear();
    let foreign = bench.api.put(&secret_path("billing-token"), json!({"data": {"token": "eA=="}}));
    assert_eq!(status_and_reason(&bench.user("billing").await.unwrap().unwrap()), ("False", "SecretExists"));
    assert_eq!(bench.api.get(&secret_path("billing-token")), Some(foreign));
    assert_eq!(bench.thalweg.take_calls(), Vec::<String>::new());

    // A rule and a token that somebody adds to the user of the resource.
    bench.api.delete(&secret_path("billing-token"));
    bench.user("billing").await.unwrap();
    {
        let mut state = bench.thalweg.lock();
        let user = state.users.get_mut(USER).unwrap();
        user.tokens.push(token.clone());
        user.rules.insert(rule("by-hand"));
    }
    bench.put_user("billing", permissions(&["by-hand"]));
    bench.user("billing").await.unwrap();
    assert_eq!(bench.thalweg.user_now(USER).rules, [rule("by-hand")].into());
    bench.api.delete(&user_path("billing"));
    assert_eq!(bench.user("billing").await.unwrap(), None);
    let left = UserView { tokens: vec![token], rules: [rule("by-hand")].into(), ..UserView::default() };
    assert_eq!(bench.thalweg.user_now(USER), left);
}

#[tokio::test]
async fn a_deleted_resource_stays_until_its_token_is_gone() {
    let bench = bench().await;
    bench.put_user("billing", json!({"roles": ["ops"], "quota": {"callsPerSecond": 5}}));
    bench.user("billing").await.unwrap();
    bench.api.delete(&user_path("billing"));
    bench.thalweg.lock().down = true;
    assert!(bench.user("billing").await.is_err());
    let object = bench.api.get(&user_path("billing")).unwrap();
    assert_eq!(status_and_reason(&condition(&object, "Ready")), ("False", "DeletionBlocked"));
    bench.thalweg.lock().down = false;
    assert_eq!(bench.user("billing").await.unwrap(), None);
    assert!(bench.api.get(&user_path("billing")).is_none());
    assert!(!bench.thalweg.user_now(USER).exists());
}

#[tokio::test]
async fn an_interrupted_change_leaves_nothing_behind() {
    let bench = bench().await;
    bench.put_user("billing", permissions(&["invoices"]));
    // The operator gives the rule and dies: the cluster has it, and the status has only what was written
    // before.
    bench.thalweg.lock().refuse = Some(thalweg_types::ErrorCode::Throttled);
    assert!(bench.user("billing").await.is_err());
    let user = bench.api.get(&user_path("billing")).unwrap();
    assert_eq!(user["status"]["given"]["permissions"][0]["resources"], json!(["topic:invoices"]));
    let there = UserView { rules: [rule("invoices")].into(), ..UserView::default() };
    bench.thalweg.lock().users.insert(USER.parse().unwrap(), there);
    bench.put_user("billing", json!({}));
    assert_eq!(status_and_reason(&bench.user("billing").await.unwrap().unwrap()), ("True", "InSync"));
    assert!(bench.thalweg.user_now(USER).rules.is_empty());
}

#[tokio::test]
async fn the_second_resource_for_a_user_is_refused() {
    let bench = bench().await;
    bench.put_user("billing", permissions(&["invoices"]));
    bench.user("billing").await.unwrap();
    bench.put_user("other", json!({"userName": "billing"}));
    let ready = bench.user("other").await.unwrap().unwrap();
    assert_eq!(status_and_reason(&ready), ("False", "NameTaken"), "{ready}");
    bench.api.delete(&user_path("other"));
    bench.user("other").await.unwrap();
    assert_eq!(tokens(&bench).len(), 1, "the first one keeps its token");
}
