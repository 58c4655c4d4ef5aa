//! What log shippers and webhooks send with their default settings.

use super::{JSON_LINES, Web, start};
use flate2::Compression;
use flate2::read::GzEncoder;
use serde_json::{Value, json};
use std::io::Read;

const GZIP: &str = "content-encoding: gzip";

fn gzip(plain: impl Read) -> Vec<u8> {
    let mut compressed = Vec::new();
    GzEncoder::new(plain, Compression::default()).read_to_end(&mut compressed).unwrap();
    compressed
}

/// Writes one record, and returns its headers.
async fn stored_headers(web: &Web, query: &str, headers: &[&str], body: &str) -> Value {
    let written =
        web.call(&format!("POST /topics/t/records?partition=0&{query}"), headers, body).await.json();
    let from = written["records"][0]["offset"].as_i64().unwrap_or_else(|| panic!("{written}"));
    let record = web.call(&format!("GET /topics/t/records?partition=0&from={from}"), &[], "").await.json();
    let pair = |header: &Value| (header["key"].as_str().unwrap().to_owned(), header["value"].clone());
    Value::Object(record["headers"].as_array().unwrap().iter().map(pair).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_json_of_a_shipper_is_stored_as_it_is() {
    let (_dev, web) = start().await;
    let events = [r#"{"date":1.50,"log":"a"}"#, r#"{"value": 2, "unit": "s"}"#];
    let (lines, array) = (events.join("\r\n"), format!("[{}]", events.join(", ")));
    let in_members = events.map(|event| gzip(format!("{event}\n").as_bytes())).concat();
    let mut expected = Vec::new();
    for (query, headers, body, values) in [
        ("", &[JSON_LINES][..], lines.clone().into_bytes(), &events[..]),
        ("", &[JSON_LINES, GZIP], in_members, &events),
        ("input=values", &[], lines.into_bytes(), &events),
        ("input=array", &[GZIP], gzip(array.as_bytes()), &events),
        ("input=array", &[], b"[]".to_vec(), &[]),
        (
            "input=json",
            &[JSON_LINES],
            format!(r#"{{"key": "k", "value": {}}}"#, events[0]).into_bytes(),
            &events[..1],
        ),
        // Without a parameter, an array is one value.
        ("", &["content-type: application/json"], array.clone().into_bytes(), &[&array]),
    ] {
        let answer = web.call(&format!("POST /topics/t/records?partition=0&{query}"), headers, body).await;
        assert_eq!(answer.json()["written"], values.len(), "{query} {headers:?}: {}", answer.json());
        expected.extend(values.iter().map(|value| json!(value)));
    }
    assert_eq!(web.values("").await, expected);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn bodies_that_expand_beyond_the_limit_are_refused_within_the_limits_on_memory() {
    let (dev, web) = start().await;
    // Each expands to 1 GiB.
    let bomb = gzip(std::io::repeat(0).take(16 << 20)).repeat(64);
    // Only Linux tells it.
    let peak_kib = || {
        let status = std::fs::read_to_string(format!("/proc/{}/status", dev.pid())).ok()?;
        status.split("VmHWM:").nth(1)?.split_whitespace().next()?.parse::<u64>().ok()
    };
    let before = peak_kib();
    let answers = (0..24).map(|_| web.call("POST /topics/t/records", &[GZIP], &bomb));
    for answer in futures_util::future::join_all(answers).await {
        let message = answer.json()["error"]["message"].to_string();
        assert!(
            answer.status == 429 || (answer.status == 413 && message.contains("decompressed")),
            "{message}"
        );
    }
    let growth = peak_kib().zip(before).map(|(now, before)| now - before);
    assert!(growth.is_none_or(|kib| kib < 300 << 10), "{growth:?}");
    let lines = gzip("a line\n".repeat(20_000).as_bytes());
    assert_eq!(
        web.call("POST /topics/t/records?input=lines", &[GZIP], lines).await.json()["written"],
        20_000
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn chosen_headers_are_stored_and_credentials_never() {
    let (_dev, web) = start().await;
    let sent = [
        "X-GitHub-Event: push",
        "x-hub-signature-256: sha256=ab",
        "authorization: Bearer a-long-token",
        "cookie: a=b",
        "x-api-key: k",
        "x-gitlab-token: t",
        "x-functions-key: k",
        "x-oauth: t",
        "x-original-url: /?access_token=t",
        "x-before: Bearer a-long-token",
    ];
    let webhook = json!({"x-github-event": "push", "x-hub-signature-256": "sha256=ab"});
    assert_eq!(stored_headers(&web, "", &sent, "v").await, json!({}));
    assert_eq!(
        stored_headers(&web, "copy_header=X-GitHub-Event,x-hub-signature-256", &sent, "v").await,
        webhook
    );
    assert_eq!(
        stored_headers(&web, "copy_header=x-*&copy_header=a*&copy_header=coo*", &sent, "v").await,
        webhook
    );
    assert_eq!(web.call("POST /topics/t/records?copy_header=Authorization", &sent, "v").await.status, 400);
}

#[tokio::test(flavor = "multi_thread")]
async fn cloud_events_and_trace_contexts_keep_their_attributes() {
    let (_dev, web) = start().await;
    let event = [
        "ce-specversion: 1.0",
        "Ce-Subject: Z%C3%BCrich",
        r#"ce-id: "a \"b\"""#,
        "ce-authtoken: t",
        JSON_LINES,
    ];
    assert_eq!(
        stored_headers(&web, "", &event, "{}\n{}").await,
        json!({"ce_specversion": "1.0", "ce_subject": "Zürich", "ce_id": "a \"b\"", "content-type": "application/x-ndjson"})
    );
    let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let line = format!("traceparent: {parent}");
    let traced = [&*line, "tracestate: a=b", "baggage: tenant=small"];
    assert_eq!(
        stored_headers(&web, "", &traced, "v").await,
        json!({"traceparent": parent, "tracestate": "a=b", "baggage": "tenant=small"})
    );
    let own = r#"{"value": "v", "headers": [{"key": "traceparent", "value": "own"}]}"#;
    assert_eq!(stored_headers(&web, "input=json", &traced, own).await, json!({"traceparent": "own"}));
    assert_eq!(stored_headers(&web, "", &["traceparent: wrong", "tracestate: a=b"], "v").await, json!({}));
}
