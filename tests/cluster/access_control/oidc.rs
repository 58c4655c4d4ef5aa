//! Tokens of an OpenID Connect provider that the test runs.

#[path = "../../../src/base/oidc/tests/server/mod.rs"]
pub(super) mod server;

use super::Secured;
use crate::harness::{RunningCommand, eventually};
use server::{Key, Server};

const PRINCIPAL: &str = "oidc:system:serviceaccount:a:b";

#[test]
#[ignore = "slow"]
fn clients_work_while_the_provider_changes_its_keys_goes_away_and_comes_back() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let provider = runtime.block_on(Server::start());
    let publish =
        |keys: &[&Key]| *provider.keys.lock().unwrap() = keys.iter().map(|key| key.public()).collect();
    let [first, second, third] = ["1", "2", "3"].map(Key::new);
    publish(&[&first]);
    let secured = Secured::start(&[
        ("THALWEG_OIDC_ISSUER", &provider.issuer()),
        ("THALWEG_OIDC_CA_FILE", provider.ca.path().to_str().unwrap()),
        ("THALWEG_OIDC_FETCH_PAUSE", "1ms"),
    ]);
    secured.admin(&["topic", "create", "events", "--partitions", "1"]);
    secured.admin(&["acl", "add", PRINCIPAL, "read,write", "events"]);
    secured.admin(&["acl", "add", PRINCIPAL, "read", "group:pods"]);
    // Each signature is different, so the broker has to verify each token.
    let is_accepted = |key: &Key| {
        std::fs::write(secured.token_file("probe"), key.token(provider.claims())).unwrap();
        secured.by("probe", &["token", "whoami"]).run().text() == format!("{PRINCIPAL}\n")
    };
    // Replaces the file in one step, as Kubernetes does.
    let renew = |key: &Key| {
        eventually("the broker knows the key", || is_accepted(key).then_some(()));
        std::fs::rename(secured.token_file("probe"), secured.token_file("pod")).unwrap();
    };

    renew(&first);
    let (bootstrap, token) = (secured.dev.addr().to_string(), secured.token_file("pod"));
    let connect = ["--bootstrap", bootstrap.as_str(), "--token-file", &token];
    let consume = ["consume", "events", "--group", "pods", "--auto-offset-reset", "earliest"];
    let mut member = RunningCommand::start(&[&consume[..], &connect].concat());
    let mut producer = RunningCommand::start(&[&["produce", "events"][..], &connect].concat());
    let mut clients_work = |phase: &str| {
        for n in 0..10 {
            assert!(producer.write(format!("{phase} {n}\n").as_bytes()), "{}", producer.stderr_text());
            assert_eq!(member.line(), format!("{phase} {n}").as_bytes());
        }
        // A new client opens all its streams with the newest token.
        secured.by("pod", &["produce", "events"]).input(format!("{phase}\n")).run().ok();
        assert_eq!(member.line(), phase.as_bytes());
    };
    clients_work("first key");

    publish(&[&first, &second]);
    renew(&second);
    clients_work("second key");

    provider.set_away(true);
    publish(&[&first, &second, &third]);
    assert!(!is_accepted(&third), "the broker cannot fetch the new key");
    renew(&second);
    clients_work("away");

    provider.set_away(false);
    renew(&third);
    clients_work("back");

    producer.close_stdin();
    assert!(producer.wait().success(), "{}", producer.stderr_text());
    assert!(member.is_running(), "{}", member.stderr_text());
    let fourth = Key::new("4");
    publish(&[&third, &fourth]);
    renew(&fourth);
    assert!(!is_accepted(&first), "a key that the provider has withdrawn");
}

#[test]
fn the_groups_in_a_long_token_are_roles_also_in_a_consumer_group() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (provider, key) = (runtime.block_on(Server::start()), Key::new("1"));
    *provider.keys.lock().unwrap() = vec![key.public()];
    let settings = format!(
        "name=people issuer={} ca-file={} groups-claim=groups",
        provider.issuer(),
        provider.ca.path().display()
    );
    let secured = Secured::start(&[("THALWEG_OIDC_PROVIDERS", &settings)]);
    let mut claims = provider.claims();
    claims["sub"] = "Jane Doe".into();
    claims["groups"] =
        (0..200).map(|number| format!("{number:036}")).chain(["Shop Staff".to_owned()]).collect();
    std::fs::write(secured.token_file("jane"), key.token(claims)).unwrap();
    secured.admin(&["topic", "create", "events", "secrets"]);
    secured.admin(&["acl", "add", "role:people:Shop Staff", "read,write", "events", "group:shop"]);
    secured.admin(&["acl", "add", "role:Shop Staff", "write", "secrets"]);

    secured.by("jane", &["produce", "events"]).input("one\n").run().ok();
    secured
        .by("jane", &["produce", "secrets"])
        .input("one\n")
        .run()
        .refused(&["oidc:people:Jane Doe has no right"]);
    let read =
        ["consume", "events", "--group", "shop", "--auto-offset-reset", "earliest", "--max-records", "1"];
    assert_eq!(secured.by("jane", &read).run().ok().text(), "one\n");
}
