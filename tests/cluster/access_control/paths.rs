//! Calls with a path that gRPC libraries refuse to send.

use super::frames::Frames;
use super::{ADMIN_TOKEN, Secured};
use crate::harness::Certificates;

const CREATE_TOPICS: &str = "/thalweg.v1.AdminService/CreateTopics";

/// An encoded request to create a topic: field 1 holds the topic, whose field 1 is its name.
fn create(name: &str) -> Vec<u8> {
    let len = u8::try_from(name.len()).unwrap();
    [&[0x0A, len + 2, 0x0A, len], name.as_bytes()].concat()
}

/// Bug s11: a path without its leading slash was routed, but matched no rule.
#[tokio::test]
async fn s11_a_path_without_its_leading_slash_leads_to_no_method() {
    let files = Certificates::new();
    let secured = Secured::start_with_tls(&files);
    let (address, without_rights) = (secured.dev.addr().to_string(), secured.user("nobody"));
    let is_answered = async |path: &str, token: Option<&str>, topic: &str| {
        let mut frames = Frames::connect(&files, &address).await;
        let stream = frames.call(path, token, &create(topic));
        frames.is_answered(stream).await
    };
    for token in [None, Some(without_rights.as_str()), Some(ADMIN_TOKEN)] {
        assert!(!is_answered(&CREATE_TOPICS[1..], token, "forbidden").await, "with {token:?}");
    }
    assert!(is_answered(CREATE_TOPICS, Some(ADMIN_TOKEN), "allowed").await);
    let topics = secured.admin(&["topic", "list"]).text();
    assert!(topics.contains("allowed") && !topics.contains("forbidden"), "{topics}");
}
