//! Logins, quotas and their management through Kafka's protocol. `tools/check-kafka-clients` logs in with real
//! clients, also with TLS.

use super::oidc::server::{Key, Server};
use super::{ADMIN_TOKEN, PASSWORD, Secured};
use crate::harness::{batch, eventually, within};
use crate::kafka::Kafka;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use kafka_wire::*;
use ring::{digest, hmac, pbkdf2};
use thalweg_tests::kafka::{code, codes};
use thalweg_tests::{kafka, kafka_message as message};
use tokio::io::AsyncReadExt;

fn salted(password: &str, salt: &[u8], iterations: u32) -> [u8; 32] {
    let mut hash = [0; 32];
    pbkdf2::derive(
        pbkdf2::PBKDF2_HMAC_SHA256,
        iterations.try_into().unwrap(),
        salt,
        password.as_bytes(),
        &mut hash,
    );
    hash
}

/// Logs in with SCRAM-SHA-256, and checks the server's signature. Returns the error code.
pub async fn scram(kafka: &mut Kafka, user: &str, password: &str) -> i16 {
    let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes());
    let first = format!("n={user},r=nonce");
    let answer = kafka.begin_sasl("SCRAM-SHA-256", &format!("n,,{first}")).await.unwrap();
    let challenge = std::str::from_utf8(&answer.auth_bytes).unwrap();
    let parts = Vec::from_iter(challenge.split(',').map(|part| &part[2..]));
    let hash = salted(password, &BASE64.decode(parts[1]).unwrap(), parts[2].parse().unwrap());
    let (key, last) = (sign(&hash, "Client Key"), format!("c=biws,r={}", parts[0]));
    let signed = format!("{first},{challenge},{last}");
    let signature = sign(digest::digest(&digest::SHA256, key.as_ref()).as_ref(), &signed);
    let proof = Vec::from_iter(key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b));
    let answer = kafka.continue_sasl(&format!("{last},p={}", BASE64.encode(proof))).await.unwrap();
    let expected = format!("v={}", BASE64.encode(sign(sign(&hash, "Server Key").as_ref(), &signed)));
    assert!(answer.error_code != 0 || answer.auth_bytes == expected);
    answer.error_code
}

/// Logs in with OAUTHBEARER.
pub(super) async fn bearer(kafka: &mut Kafka, token: &str) -> SaslAuthenticateResponse {
    kafka.begin_sasl("OAUTHBEARER", &format!("n,,\x01auth=Bearer {token}\x01\x01")).await.unwrap()
}

async fn wait_until_closed(kafka: &mut Kafka) {
    assert!(within("the end of the connection", kafka.stream.read_u8()).await.is_err());
}

async fn works(kafka: &mut Kafka) -> bool {
    kafka.call(12, &MetadataRequest::default()).await.is_ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_mechanism_accepts_only_the_right_secret_and_a_connection_ends_with_its_credential() {
    let mut secured = Secured::start(&[]);
    let file = secured.token_file("password");
    std::fs::write(&file, PASSWORD).unwrap();
    secured.admin(&["user", "create", "alice", "--scram", "--password-file", &file]);
    secured.admin(&["user", "create", "bob", "--password-file", &file]);
    let token = secured.user("writer");
    secured.dev.kill();
    secured.dev.restart();

    assert!(!works(&mut secured.kafka().await).await, "no request is answered before the login");
    for (user, password) in [("alice", "wrong"), ("bob", PASSWORD), ("nobody", PASSWORD)] {
        let mut kafka = secured.kafka().await;
        assert_eq!(scram(&mut kafka, user, password).await, code::SASL_AUTHENTICATION_FAILED);
        wait_until_closed(&mut kafka).await;
    }
    assert_eq!(
        secured.kafka().await.log_in("alice", "wrong").await.unwrap(),
        code::SASL_AUTHENTICATION_FAILED
    );
    assert_eq!(
        bearer(&mut secured.kafka().await, "wrong").await.error_code,
        code::SASL_AUTHENTICATION_FAILED
    );
    assert_eq!(
        secured.kafka().await.begin_sasl("GSSAPI", "").await.unwrap().error_code,
        code::UNSUPPORTED_SASL_MECHANISM
    );
    assert_eq!(
        secured.kafka_as("bob", PASSWORD).await.log_in("alice", PASSWORD).await.unwrap(),
        code::SASL_AUTHENTICATION_FAILED,
        "the principal stays"
    );

    let (mut with_scram, mut with_bearer) = (secured.kafka().await, secured.kafka().await);
    assert_eq!(scram(&mut with_scram, "alice", PASSWORD).await, 0);
    assert_eq!(bearer(&mut with_bearer, &token).await.error_code, 0);
    let mut all = [
        with_scram,
        secured.kafka_as("alice", PASSWORD).await,
        with_bearer,
        secured.kafka_as("any", &token).await,
    ];
    for kafka in &mut all {
        assert!(works(kafka).await);
    }
    std::fs::write(&file, "another password").unwrap();
    secured.admin(&["user", "set-password", "alice", "--password-file", &file]);
    secured.admin(&["token", "delete", &secured.token_id("writer")]);
    for kafka in &mut all {
        wait_until_closed(kafka).await;
    }
    assert_eq!(
        secured.kafka().await.log_in("alice", PASSWORD).await.unwrap(),
        code::SASL_AUTHENTICATION_FAILED
    );
    assert_eq!(scram(&mut secured.kafka().await, "alice", "another password").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_connection_outlives_its_token_only_with_a_new_login() {
    let (provider, key) = (Server::start().await, Key::new("1"));
    *provider.keys.lock().unwrap() = vec![key.public()];
    let secured = Secured::start(&[
        ("THALWEG_OIDC_ISSUER", &provider.issuer()),
        ("THALWEG_OIDC_CA_FILE", provider.ca.path().to_str().unwrap()),
        ("THALWEG_OIDC_FETCH_PAUSE", "1ms"),
    ]);
    let lasting = key.token(provider.claims());
    std::fs::write(secured.token_file("pod"), &lasting).unwrap();
    eventually("the broker knows the key", || {
        (secured.by("pod", &["token", "whoami"]).run().code == 0).then_some(())
    });
    let mut both = [secured.kafka().await, secured.kafka().await];
    let mut claims = provider.claims();
    claims["exp"] = (std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + 4).into();
    for kafka in &mut both {
        let answer = bearer(kafka, &key.token(claims.clone())).await;
        assert!(answer.error_code == 0 && answer.session_lifetime_ms > 0, "{answer:?}");
    }
    let [renewed, expired] = &mut both;
    assert_eq!(bearer(renewed, &lasting).await.error_code, 0);
    wait_until_closed(expired).await;
    assert!(works(renewed).await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn kafkas_apis_manage_the_same_users_rules_and_quotas() {
    let secured = Secured::start(&[]);
    secured.admin(&["topic", "create", "events", "--partitions", "1"]);
    std::fs::write(secured.token_file("password"), "leaked password").unwrap();
    secured.admin(&[
        "user",
        "create",
        "alice",
        "--scram",
        "--password-file",
        &secured.token_file("password"),
    ]);
    let mut admin = secured.kafka_as("admin", ADMIN_TOKEN).await;
    let keys = message!(alter_user_scram_credentials_request::ScramCredentialUpsertion {
        name: "alice".into(),
        mechanism: 1,
        iterations: 4096,
        salt: "salt of alice".into(),
        salted_password: salted(PASSWORD, b"salt of alice", 4096).to_vec().into(),
    });
    assert_eq!(
        codes(
            &admin
                .call(0, &message!(AlterUserScramCredentialsRequest { upsertions: vec![keys] }))
                .await
                .unwrap()
        ),
        [0; 0]
    );
    assert_eq!(
        secured.kafka().await.log_in("alice", "leaked password").await.unwrap(),
        code::SASL_AUTHENTICATION_FAILED
    );
    let acl = |host: &str| {
        message!(create_acls_request::AclCreation {
            resource_type: 2,
            resource_name: "eve".into(),
            resource_pattern_type: 4,
            principal: "User:alice".into(),
            host: host.into(),
            operation: 4,
            permission_type: 3,
        })
    };
    let created = admin
        .call(3, &message!(CreateAclsRequest { creations: vec![acl("10.0.0.1"), acl("*")] }))
        .await
        .unwrap();
    assert_eq!(codes(&created), [code::INVALID_REQUEST], "a rule for one host is refused, not widened");
    let mut for_certificate = acl("*");
    for_certificate.principal = "User:CN=app.example.com".into();
    assert_eq!(
        codes(
            &admin.call(3, &message!(CreateAclsRequest { creations: vec![for_certificate] })).await.unwrap()
        ),
        [42]
    );
    secured.admin(&["acl", "check", "alice", "write", "events"]);
    let mut with_star = acl("*");
    (with_star.resource_name, with_star.resource_pattern_type) = ("eve*".into(), 3);
    let created = admin.call(3, &message!(CreateAclsRequest { creations: vec![with_star] })).await.unwrap();
    assert_eq!(codes(&created), [code::INVALID_REQUEST], "a literal name with a star matches no topic");
    let quota = message!(alter_client_quotas_request::EntryData {
        entity: vec![message!(alter_client_quotas_request::EntityData {
            entity_type: "user".into(),
            entity_name: Some("alice".into())
        })],
        ops: ["producer_byte_rate", "consumer_byte_rate"]
            .map(|key| message!(alter_client_quotas_request::OpData { key: key.into(), value: 65_536.0 }))
            .to_vec(),
    });
    assert_eq!(
        codes(&admin.call(1, &message!(AlterClientQuotasRequest { entries: vec![quota] })).await.unwrap()),
        [0; 0]
    );
    assert!(secured.admin(&["quota", "list"]).text().contains("user:alice"));

    let mut alice = secured.kafka().await;
    assert_eq!(scram(&mut alice, "alice", PASSWORD).await, 0);
    let written =
        alice.call(12, &kafka::produce_request("events", 0, -1, batch(&[&vec![7; 900_000]]))).await.unwrap();
    assert!(codes(&written).is_empty() && written.throttle_time_ms > 0, "{written:?}");
    secured.admin(&["acl", "add", "alice", "read", "events"]);
    let fetched = alice.call(12, &kafka::fetch_request("events", 0, 0)).await.unwrap();
    let records = fetched.responses[0].partitions[0].records.as_ref().unwrap();
    assert!(records.len() > 900_000 && fetched.throttle_time_ms > 0, "{} ms", fetched.throttle_time_ms);

    let mut with_password = secured.kafka_as("alice", PASSWORD).await;
    let keys = message!(alter_user_scram_credentials_request::ScramCredentialDeletion {
        name: "alice".into(),
        mechanism: 1
    });
    assert_eq!(
        codes(
            &admin
                .call(0, &message!(AlterUserScramCredentialsRequest { deletions: vec![keys] }))
                .await
                .unwrap()
        ),
        [0; 0]
    );
    wait_until_closed(&mut with_password).await;
    assert!(!secured.admin(&["user", "list"]).text().contains("alice"));
}
