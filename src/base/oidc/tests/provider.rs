//! A small provider on loopback, which changes its keys, goes away and comes back.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking; helpers outside of #[test] functions too")]

mod server;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use ring::signature::KeyPair;
use serde_json::{Value, json};
use server::{Key, Server, message, now};
use std::sync::atomic::Ordering;
use std::time::Duration;
use thalweg_oidc::{Keys, Provider, ProviderConfig, Providers, TokenError};

const PAUSE: Duration = Duration::from_millis(200);

impl Server {
    fn config(&self) -> ProviderConfig {
        ProviderConfig {
            issuer: self.issuer(),
            audience: "thalweg".to_owned(),
            ca_file: Some(self.ca.path().to_owned()),
            ..ProviderConfig::default()
        }
    }

    fn provider(&self) -> Provider {
        Provider::new(self.config()).unwrap().with_pause(PAUSE)
    }
}

#[tokio::test]
async fn a_token_is_verified_while_keys_change_and_the_provider_is_away() {
    let server = Server::start().await;
    let (first, second) = (Key::new("1"), Key::new("2"));
    *server.keys.lock().unwrap() = vec![first.public()];
    let provider = server.provider();
    let token = first.token(server.claims());
    let identity = provider.verify(&token).await.unwrap();
    assert_eq!(identity.subject, "system:serviceaccount:a:b");
    provider.verify(&token).await.unwrap();
    assert_eq!(server.answered.load(Ordering::Relaxed), 2, "the keys are fetched once");

    let patient = server.provider().with_pause(Duration::from_secs(3_600));
    patient.verify(&token).await.unwrap();

    // The provider signs with a new key.
    *server.keys.lock().unwrap() = vec![first.public(), second.public()];
    let token = second.token(server.claims());
    assert_eq!(patient.verify(&token).await, Err(TokenError::UnknownKey), "too soon to ask again");
    tokio::time::sleep(PAUSE).await;
    provider.verify(&token).await.unwrap();

    // While it is away, the known keys stay in use.
    server.set_away(true);
    let mut claims = server.claims();
    claims["sub"] = "other".into();
    assert_eq!(provider.verify(&first.token(claims)).await.unwrap().subject, "other");
    let third = Key::new("3");
    tokio::time::sleep(PAUSE).await;
    assert_eq!(provider.verify(&third.token(server.claims())).await, Err(TokenError::UnknownKey));

    // It comes back without the first key.
    *server.keys.lock().unwrap() = vec![second.public(), third.public()];
    server.set_away(false);
    tokio::time::sleep(PAUSE).await;
    provider.verify(&third.token(server.claims())).await.unwrap();
    assert_eq!(provider.verify(&first.token(server.claims())).await, Err(TokenError::UnknownKey));
}

#[tokio::test]
async fn without_any_keys_the_caller_may_try_again() {
    let server = Server::start().await;
    let key = Key::new("1");
    *server.keys.lock().unwrap() = vec![key.public()];
    server.set_away(true);
    let provider = server.provider();
    let token = key.token(server.claims());
    assert_eq!(provider.verify(&token).await, Err(TokenError::NoKeys));
    server.set_away(false);
    tokio::time::sleep(PAUSE).await;
    provider.verify(&token).await.unwrap();
}

/// Bug s09: tokens without a signature, or with a public key as a secret, were accepted.
#[tokio::test]
async fn s09_only_the_right_kind_of_signature_counts() {
    let server = Server::start().await;
    let key = Key::new("1");
    *server.keys.lock().unwrap() = vec![key.public()];
    let provider = server.provider();
    provider.verify(&key.token(server.claims())).await.unwrap();
    let claims = server.claims();
    let unsigned = format!("{}.", message(&json!({"alg": "none", "kid": "1"}), &claims));
    let header = json!({"alg": "HS256", "kid": "1"});
    let secret = hmac::Key::new(hmac::HMAC_SHA256, key.pair.public_key().as_ref());
    let text = message(&header, &claims);
    let hashed = format!("{text}.{}", URL_SAFE_NO_PAD.encode(hmac::sign(&secret, text.as_bytes())));
    let other_family = key.sign(json!({"alg": "RS256", "kid": "1"}), claims.clone());
    let other_key = Key::new("1").token(claims.clone());
    let mut changed = key.token(claims);
    changed.insert_str(changed.find('.').unwrap() + 1, "e30");
    for bad in [unsigned, hashed, other_family, other_key, changed, "a.b.c".to_owned(), String::new()] {
        assert!(matches!(provider.verify(&bad).await, Err(TokenError::Invalid(_))), "{bad}");
    }
}

/// Bug s10: a claim of the wrong type was skipped like a missing one.
#[tokio::test]
async fn s10_every_claim_must_be_there_and_valid() {
    let server = Server::start().await;
    let key = Key::new("1");
    *server.keys.lock().unwrap() = vec![key.public()];
    let provider = server.provider();
    let good = server.claims();
    provider.verify(&key.token(good.clone())).await.unwrap();
    let mut with_nbf = good.clone();
    with_nbf["nbf"] = (now() - 10).into();
    provider.verify(&key.token(with_nbf)).await.unwrap();
    let wrong = [
        ("exp", vec![Value::Null, json!("soon"), json!(-1), json!(now() - 60), json!([now() + 600])]),
        ("nbf", vec![json!("later"), json!(now() + 600), json!({}), json!(-5)]),
        ("iss", vec![Value::Null, json!(7), json!("https://localhost"), json!("")]),
        ("aud", vec![Value::Null, json!(7), json!("other"), json!([])]),
        ("sub", vec![Value::Null, json!(7), json!(["a"])]),
    ];
    for (claim, values) in wrong {
        for value in values {
            let mut claims = good.clone();
            claims[claim] = value.clone();
            assert!(provider.verify(&key.token(claims)).await.is_err(), "{claim}: {value}");
        }
        if claim != "nbf" {
            let mut claims = good.clone();
            claims.as_object_mut().unwrap().remove(claim);
            assert!(provider.verify(&key.token(claims)).await.is_err(), "without {claim}");
        }
    }
}

/// Whether a token is accepted whose claim has this value. The same token with the usual value must be.
async fn is_accepted_with(server: &Server, claim: &str, value: &Value) -> bool {
    let key = Key::new("1");
    *server.keys.lock().unwrap() = vec![key.public()];
    let (provider, mut claims) = (server.provider(), server.claims());
    provider.verify(&key.token(claims.clone())).await.unwrap();
    claims[claim] = value.clone();
    provider.verify(&key.token(claims)).await.is_ok()
}

/// Bug s10: a claim that did not fit its type was skipped like a missing one.
#[tokio::test]
async fn s10_huge_claims_are_refused() {
    let server = Server::start().await;
    let beyond_64_bits = [json!(2e19), json!(1e300), json!(f64::MAX), json!(f64::MIN)];
    let long = "x".repeat(100_000);
    let huge = [
        ("exp", beyond_64_bits.to_vec()),
        ("nbf", [&beyond_64_bits[..], &[json!(u64::MAX), json!(i64::MAX), json!(i64::MIN)]].concat()),
        ("iss", vec![json!(format!("{}{long}", server.issuer()))]),
        ("aud", vec![json!(format!("thalweg{long}")), json!(vec!["other"; 10_000])]),
    ];
    for (claim, values) in huge {
        for value in values {
            assert!(!is_accepted_with(&server, claim, &value).await, "{claim}: {:.60}", value.to_string());
        }
    }
}

/// Bug s10, with times that fit in 64 bits. Such a token would never end.
#[tokio::test]
async fn s10_a_token_with_a_huge_expiry_is_refused() {
    let server = Server::start().await;
    for value in [json!(u64::MAX), json!(i64::MAX), json!(1e18)] {
        assert!(!is_accepted_with(&server, "exp", &value).await, "exp: {value}");
    }
}

#[tokio::test]
async fn an_issuer_must_describe_itself_over_tls() {
    let server = Server::start().await;
    let config = |issuer: String| ProviderConfig {
        issuer,
        audience: "thalweg".to_owned(),
        ca_file: Some(server.ca.path().to_owned()),
        ..ProviderConfig::default()
    };
    assert!(Provider::new(config("http://localhost".to_owned())).is_err());
    // The description names the issuer without the last slash.
    let key = Key::new("1");
    *server.keys.lock().unwrap() = vec![key.public()];
    let other = Provider::new(config(format!("{}/", server.issuer()))).unwrap();
    let mut claims = server.claims();
    claims["iss"] = format!("{}/", server.issuer()).into();
    assert_eq!(other.verify(&key.token(claims)).await, Err(TokenError::NoKeys));
}

/// Kubernetes signs with RS256. The file has a token in its first line, and then the keys. OpenSSL made the
/// signature, because ring cannot create RSA keys.
#[test]
fn a_token_with_an_rsa_signature_is_verified() {
    let (token, keys) = include_str!("rs256.txt").split_once('\n').unwrap();
    let keys = Keys::parse(keys.as_bytes()).unwrap();
    let identity = keys.verify(token, "https://issuer", "thalweg").unwrap();
    assert_eq!(identity.subject, "system:serviceaccount:shop:billing");
    let (signed, signature) = token.rsplit_once('.').unwrap();
    let mut signature = URL_SAFE_NO_PAD.decode(signature).unwrap();
    signature[100] ^= 1;
    let changed = format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature));
    assert!(matches!(keys.verify(&changed, "https://issuer", "thalweg"), Err(TokenError::Invalid(_))));
}

#[test]
fn a_modulus_may_begin_with_a_zero_byte() {
    let (token, keys) = include_str!("rs256.txt").split_once('\n').unwrap();
    let mut keys: Value = serde_json::from_str(keys).unwrap();
    let modulus = URL_SAFE_NO_PAD.decode(keys["keys"][0]["n"].as_str().unwrap()).unwrap();
    keys["keys"][0]["n"] = URL_SAFE_NO_PAD.encode([&[0], &modulus[..]].concat()).into();
    keys["keys"].as_array_mut().unwrap().push(json!({"kty": "EC", "crv": "new"}));
    Keys::parse(keys.to_string().as_bytes()).unwrap().verify(token, "https://issuer", "thalweg").unwrap();
}

#[tokio::test]
async fn the_tokens_of_large_providers_work_or_their_error_names_the_cause() {
    let (server, key) = (Server::start().await, Key::new("1"));
    *server.keys.lock().unwrap() = vec![Key::new("0").public(), key.public()];
    let verify = async |claims: [&str; 2], header: Value, changes: Value| {
        let [principal_claim, groups_claim] = claims.map(|claim| Some(claim.to_owned()));
        let provider = Provider::new(ProviderConfig { principal_claim, groups_claim, ..server.config() });
        let mut claims = json!({"iss": server.issuer(), "exp": now() + 600});
        claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let verified =
            Providers::new(vec![provider.unwrap()]).unwrap().verify(&key.sign(header, claims)).await;
        verified.map_or_else(|error| error.to_string(), |one| format!("{} in {:?}", one.subject, one.groups))
    };
    let (usual, adfs) = (json!({"alg": "ES256", "kid": "1"}), "http://adfs.example.com/adfs/services/trust");
    let cases = [
        // Amazon Cognito
        (
            ["sub", "cognito:groups"],
            json!({"client_id": "thalweg", "sub": "a", "cognito:groups": ["x"]}),
            r#"a in ["x"]"#,
        ),
        (
            ["sub", "groups"],
            json!({"client_id": "thalweg", "aud": "other", "sub": "a"}),
            r#"for another audience than "thalweg""#,
        ),
        // AD FS
        (
            ["upn", "group"],
            json!({"iss": adfs, "aud": "thalweg", "upn": "A B", "group": "Domain Users"}),
            r#"A B in ["Domain Users"]"#,
        ),
        (["sub", "group"], json!({"iss": adfs, "aud": "thalweg", "upn": "a"}), "--oidc-principal-claim"),
        // Keycloak
        (
            ["sub", "realm_access.roles"],
            json!({"aud": "thalweg", "sub": "a", "realm_access": {"roles": ["x"]}}),
            r#"a in ["x"]"#,
        ),
        // Entra ID
        (
            ["sub", "groups"],
            json!({"aud": "thalweg", "sub": "a", "_claim_names": {"groups": "src1"}}),
            "too many",
        ),
        (
            ["email", "groups"],
            json!({"aud": "thalweg", "email": "a@b", "email_verified": false}),
            "not verified",
        ),
        (
            ["sub", "groups"],
            json!({"iss": "https://other", "aud": "thalweg", "sub": "a"}),
            r#"its issuer "https://other""#,
        ),
    ];
    for (claims, token, expected) in cases {
        let said = verify(claims, usual.clone(), token).await;
        assert!(said.contains(expected), "{said}");
    }
    let plain = async |header| verify(["sub", "groups"], header, json!({"aud": "thalweg", "sub": "a"})).await;
    assert_eq!(plain(json!({"alg": "ES256", "x5t": "1"})).await, "a in []");
    assert!(
        plain(json!({"alg": "ES512", "kid": "1"})).await.contains(r#"algorithm "ES512" is not accepted"#)
    );
}

#[tokio::test]
async fn no_provider_speaks_for_the_callers_of_another() {
    let (pods, people) = (Server::start().await, Server::start().await);
    let (of_pods, of_people) = (Key::new("1"), Key::new("1"));
    *pods.keys.lock().unwrap() = vec![of_pods.public()];
    *people.keys.lock().unwrap() = vec![of_people.public()];
    let named = Provider::new(ProviderConfig { name: "people".to_owned(), ..people.config() }).unwrap();
    let providers = Providers::new(vec![pods.provider(), named]).unwrap();
    let subject = async |key: &Key, server: &Server, subject: &str| {
        let mut claims = server.claims();
        claims["sub"] = subject.into();
        providers.verify(&key.token(claims)).await.ok().map(|identity| identity.subject)
    };
    assert_eq!(subject(&of_pods, &pods, "a").await.as_deref(), Some("a"));
    assert_eq!(subject(&of_people, &people, "a").await.as_deref(), Some("people:a"));
    assert_eq!(subject(&of_pods, &pods, "people:a").await, None);
    assert_eq!(subject(&of_people, &pods, "a").await, None);
    assert!(Providers::new(vec![pods.provider(), people.provider()]).is_err());
}

#[tokio::test]
async fn keys_come_from_another_address_or_from_a_file() {
    let (server, key) = (Server::start().await, Key::new("1"));
    *server.keys.lock().unwrap() = vec![key.public()];
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), format!("\u{feff}{}", json!({"keys": [key.public()]}))).unwrap();
    let config = ProviderConfig { issuer: "urn:other".to_owned(), ..server.config() };
    let mut claims = server.claims();
    claims["iss"] = "urn:other".into();
    for config in [
        ProviderConfig { discovery_url: Some(format!("{}/moved", server.issuer())), ..config.clone() },
        ProviderConfig { keys_file: Some(file.path().to_owned()), ..config },
    ] {
        Provider::new(config).unwrap().verify(&key.token(claims.clone())).await.unwrap();
    }
}
