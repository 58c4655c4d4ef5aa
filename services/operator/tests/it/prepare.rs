//! Tests of the chart's Job.

use crate::bench::{client, put_set, secret_path, set_path};
use crate::fake_api::FakeApi;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use thalweg_operator::Kubernetes;
use thalweg_operator::prepare::prepare;
use thalweg_operator::thalweg::{BrokerView, ClusterView};
use thalweg_tls::Tls;

/// Prepares a secured release with these changes. Broker 4 holds replicas.
async fn run(api: &FakeApi, changes: Value) -> Result<(), String> {
    let mode = json!({"mode": "required", "isGuessed": false});
    let mut release = json!({
        "name": "demo", "tls": mode, "access": mode, "token": true, "setsReplicas": true,
        "certificate": {"names": ["demo", "127.0.0.1"], "hash": "first"},
    });
    release.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    let brokers = vec![BrokerView { id: 4, replicas: 2, ..BrokerView::default() }];
    let describe = async { Ok(ClusterView { brokers, ..ClusterView::default() }) };
    let release = serde_json::from_value(release).unwrap();
    prepare(&Kubernetes::through(client(api)), &release, Box::pin(describe))
        .await
        .map_err(|error| error.to_string())
}

fn file(api: &FakeApi, secret: &str, key: &str) -> String {
    let encoded = &api.get(&secret_path(secret)).unwrap()["data"][key];
    String::from_utf8(STANDARD.decode(encoded.as_str().unwrap()).unwrap()).unwrap()
}

/// Loads the servers' files as a server does, and checks that they are for `host`.
fn assert_serves(api: &FakeApi, host: &str) {
    let folder = tempfile::tempdir().unwrap();
    let [ca, cert, key] = ["ca.crt", "tls.crt", "tls.key"].map(|name| {
        std::fs::write(folder.path().join(name), file(api, "demo-tls", name)).unwrap();
        folder.path().join(name)
    });
    Tls::with_certificate(&ca, &cert, &key).unwrap().check_host(host, false).unwrap();
}

/// Converts a key from PKCS #8 to SEC 1, which Helm writes.
fn to_sec1(pem: &str) -> String {
    let der = rcgen::KeyPair::from_pem(pem).unwrap().serialize_der();
    let inner = yasna::parse_der(&der, |key| {
        key.read_sequence(|key| {
            key.next().read_u8()?;
            key.next().read_der()?;
            key.next().read_bytes()
        })
    });
    format!(
        "-----BEGIN EC PRIVATE KEY-----\n{}\n-----END EC PRIVATE KEY-----\n",
        STANDARD.encode(inner.unwrap())
    )
}

#[tokio::test]
async fn secrets_are_created_once_and_new_names_keep_the_ca() {
    let api = FakeApi::start().await;
    run(&api, json!({})).await.unwrap();
    assert_serves(&api, "demo");
    let kept = || [file(&api, "demo-admin-token", "token"), file(&api, "demo-tls", "ca.crt")];
    let first = kept();
    assert_eq!(first[0].len(), 48);
    api.take_writes();
    run(&api, json!({})).await.unwrap();
    assert!(api.take_writes().is_empty());

    let key = STANDARD.encode(to_sec1(&file(&api, "demo-ca", "tls.key")));
    api.change(&secret_path("demo-ca"), |secret| secret["data"]["tls.key"] = json!(key));
    run(&api, json!({"certificate": {"names": ["other"], "hash": "second"}})).await.unwrap();
    assert_serves(&api, "other");
    assert_eq!(kept(), first);

    api.delete(&secret_path("demo-ca"));
    assert!(run(&api, json!({})).await.unwrap_err().contains("demo-ca with the key of the CA is missing"));
}

#[tokio::test]
async fn a_refused_change_writes_nothing() {
    let api = FakeApi::start().await;
    put_set(&api, 4);
    let guessed = json!({"tls": {"mode": "required", "isGuessed": true}});
    assert!(run(&api, guessed.clone()).await.unwrap_err().contains("set tls.mode to off"));
    api.change(&set_path(), |set| {
        set["metadata"]["annotations"] = json!({"thalweg.dev/tls": "required"});
        set["spec"]["serviceName"] = json!("changed");
    });
    assert!(run(&api, guessed).await.unwrap_err().contains("has no Secret demo-ca"));
    assert!(run(&api, json!({"lastBroker": 3})).await.unwrap_err().contains("broker 4 is not drained"));
    assert!(run(&api, json!({"setsReplicas": false})).await.unwrap_err().contains("would reset"));
    api.delete(&set_path());
    assert!(run(&api, json!({"lastBroker": 3})).await.unwrap_err().contains("broker 4 is not drained"));
    assert!(
        run(&api, json!({"setsReplicas": false})).await.unwrap_err().contains("without their StatefulSet")
    );
    assert!(api.take_writes().is_empty());
    run(&api, json!({"lastBroker": 4})).await.unwrap();
}
