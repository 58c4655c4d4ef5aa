//! Rights, logins and the audit log on the HTTP port.

use super::{PASSWORD, Secured};
use crate::harness::Certificates;
use crate::http::Web;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use thalweg_proto::v1;

const UNAUTHENTICATED: &str = "16";

#[tokio::test(flavor = "multi_thread")]
async fn each_request_has_the_rights_and_the_audit_lines_of_its_caller() {
    let web = Web::free();
    let server = Secured::start(&[("THALWEG_HTTP_LISTEN", &web.0), ("THALWEG_LOG_LEVEL", "trace")]);
    let token = server.user("bob");
    let bob = format!("authorization: Bearer {token}");
    server.admin(&["topic", "create", "hidden"]);
    server.admin(&["acl", "add", "bob", "create,write", "own"]);
    assert_eq!(web.call("GET /", &[], "").await.status, 200);
    for (line, header) in [("GET /topics", "a: b"), ("POST /topics/own/records", "content-length: 1000000")] {
        let answer = web.call(line, &[header], "").await;
        assert_eq!((answer.status, answer.header("www-authenticate")), (401, Some("Bearer")));
    }
    for (line, status) in [
        ("PUT /topics/own", 201),
        ("POST /topics/own/records", 200),
        ("GET /topics/own/records", 403),
        ("POST /topics/hidden/records", 403),
        ("POST /topics/missing/records", 403),
        ("PUT /topics/other", 403),
        ("GET /topics/own", 200),
        ("GET /topics/hidden", 403),
        ("DELETE /topics/own", 403),
        ("GET /groups/hidden", 403),
    ] {
        assert_eq!(web.call(line, &[&bob], "").await.status, status, "{line}");
    }
    let basic = |pair: &str| format!("authorization: Basic {}", STANDARD.encode(pair));
    assert_eq!(
        web.call("POST /topics/own/records", &[&basic(&format!("any:{token}"))], "").await.status,
        200
    );
    let refused = web.call("POST /topics/own/records", &[&basic("bob:wrong")], "").await;
    assert!(refused.status == 401 && refused.head.contains("www-authenticate: Basic"), "{refused:?}");
    assert_eq!(web.call(&format!("GET /topics/own/records?access_token={token}"), &[], "").await.status, 403);
    let large = format!("authorization: Bearer {}", "a".repeat(20_000));
    assert_eq!(web.call("GET /topics", &[&large], "").await.status, 431);
    let listed = web.call("GET /topics", &[&bob], "").await.json();
    assert_eq!(listed["topics"], json!([{"name": "own", "partitions": 1, "replication_factor": 1}]));
    let log = String::from_utf8(server.dev.log()).unwrap();
    let is_audited = |line: &str| {
        ["thalweg_audit", "user:bob", "create_topics", "127.0.0.1"].iter().all(|part| line.contains(part))
    };
    assert!(log.lines().any(is_audited) && !log.contains(&token));

    server.admin(&["quota", "set", "bob", "--calls", "1"]);
    let at_once = (0..8).map(|_| async { web.call("GET /topics", &[&bob], "").await.status });
    assert!(futures_util::future::join_all(at_once).await.contains(&429));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cookie_of_a_login_works_only_for_the_console_and_ends_with_it() {
    let web = Web::free();
    let server = Secured::start(&[
        ("THALWEG_HTTP_LISTEN", &web.0),
        ("THALWEG_HTTP_ALLOW_ORIGIN", "https://shop.example"),
    ]);
    std::fs::write(server.token_file("password"), PASSWORD).unwrap();
    server.admin(&["user", "create", "alice", "--password-file", &server.token_file("password")]);
    let log_in = async |login: serde_json::Value| {
        web.call("POST /session", &["origin: https://localhost"], login.to_string()).await
    };
    for wrong in [json!({"user": "alice", "password": "wrong"}), json!({"token": "wrong"})] {
        let answer = log_in(wrong).await;
        assert_eq!((answer.status, answer.header("set-cookie")), (401, None));
    }
    let answer = log_in(json!({"user": "alice", "password": PASSWORD})).await;
    let (cookie, attributes) = answer.header("set-cookie").unwrap().split_once("; ").unwrap();
    assert!(cookie.starts_with("__Host-") && attributes == "Path=/; HttpOnly; SameSite=Strict; Secure");
    let cookie = format!("cookie: other=1; {cookie}");
    let caller = async |headers: &[&str]| {
        web.grpc("AccessService/DescribeCaller", headers, ())
            .await
            .map(|caller: v1::DescribeCallerResponse| caller.principal)
    };
    assert_eq!(
        (caller(&[&cookie]).await, caller(&[]).await),
        (Ok("user:alice".into()), Err(UNAUTHENTICATED.into()))
    );
    assert_eq!(caller(&[&cookie, "authorization: Basic cHJveHk6c2VjcmV0"]).await, Ok("user:alice".into()));
    assert_eq!(caller(&[&cookie, "origin: https://shop.example"]).await, Err(UNAUTHENTICATED.into()));
    assert_eq!(web.call("GET /topics", &[&cookie], "").await.status, 401);
    assert!(
        web.call("DELETE /session", &[&cookie], "").await.header("set-cookie").unwrap().contains("Max-Age=0")
    );
    assert_eq!(caller(&[&cookie]).await, Err(UNAUTHENTICATED.into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_that_needs_tls_serves_nothing_without_it() {
    let (web, files) = (Web::free(), Certificates::new());
    let _server = Secured::start(&[
        ("THALWEG_HTTP_LISTEN", &web.0),
        ("THALWEG_TLS", "required"),
        ("THALWEG_TLS_CA_FILE", &files.path("ca.crt")),
        ("THALWEG_TLS_CERT_FILE", &files.path("localhost.crt")),
        ("THALWEG_TLS_KEY_FILE", &files.path("localhost.key")),
    ]);
    let answer = web.call("GET /", &[], "").await;
    assert!(answer.status == 400 && answer.body.ends_with(b"use https\n"), "{answer:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_can_have_its_token_in_the_url_which_is_neither_stored_nor_logged() {
    let web = Web::free();
    let server = Secured::start(&[("THALWEG_HTTP_LISTEN", &web.0), ("THALWEG_LOG_LEVEL", "trace")]);
    let token = server.user("bob");
    server.admin(&["topic", "create", "own", "other"]);
    server.admin(&["acl", "add", "bob", "read,write", "own"]);
    server.admin(&["acl", "add", "bob", "read", "other"]);
    let escaped = String::from_iter(token.bytes().map(|byte| format!("%{byte:02X}")));
    let of_proxy = [format!("x-path: /?access_token={token}"), format!("x-query: access_token={escaped}")];
    for method in ["OPTIONS", "POST"] {
        for (target, status) in [
            (format!("own/records&access_token={token}"), 404),
            (format!("own/records?access_token%3D{token}"), 400),
            (format!("own/records?copy_header=x-*&access_token={token}"), 200),
            (format!("other/records?access_token={token}"), 403),
            ("own/records?access_token=wrong".to_owned(), 401),
            ("own/records".to_owned(), 401),
        ] {
            let line = format!("{method} /topics/{target}");
            let answer = web.call(&line, &[&of_proxy[0], &of_proxy[1]], "").await;
            assert_eq!(answer.status, status, "{line}");
            assert!(!answer.json().to_string().contains(&token), "{line}");
        }
    }
    let record = web.call(&format!("GET /topics/own/records?access_token={token}"), &[], "").await.json();
    assert_eq!(record["headers"], json!([]));
    assert!(!String::from_utf8(server.dev.log()).unwrap().contains(&token));
}
