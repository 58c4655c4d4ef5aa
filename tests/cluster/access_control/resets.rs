//! Calls that their client resets at once.

use super::frames::Frames;
use super::{Secured, with_token};
use crate::harness::{Certificates, eventually, within};
use thalweg_proto::v1::access_service_client::AccessServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;

const DESCRIBE_CALLER: &str = "/thalweg.v1.AccessService/DescribeCaller";

/// Bug s12: streams that were reset at once used up the server.
#[test]
#[ignore = "slow"]
fn s12_reset_calls_count_in_the_quota_and_others_are_served() {
    let files = Certificates::new();
    let secured = Secured::start_with_tls(&files);
    let (greedy, other) = (secured.user("greedy"), secured.user("other"));
    secured.admin(&["quota", "set", "greedy", "--calls", "1"]);
    let (runtime, address) = (tokio::runtime::Runtime::new().unwrap(), secured.dev.addr().to_string());
    let client = AccessServiceClient::new(runtime.block_on(async { files.channel(&address, None) }));
    let call = |token: &str| {
        let (mut client, request) = (client.clone(), with_token(token, v1::DescribeCallerRequest {}));
        let answer = runtime.block_on(async { within("a call", client.describe_caller(request)).await });
        answer.map(|answer| answer.into_inner().principal)
    };
    let reset_calls = |token: Option<&str>, count: usize| {
        runtime.block_on(async {
            let mut frames = Frames::connect(&files, &address).await;
            for _ in 0..count {
                let stream = frames.call(DESCRIBE_CALLER, token, &[]);
                frames.reset(stream);
            }
            // The server may close the connection of such a client.
            drop(frames.deliver().await);
            frames
        })
    };

    // Calls that wait for each other are slowed down, but never refused. So a refusal shows that the reset
    // calls have counted. On a slow machine, they may be paid for before the next call arrives.
    assert_eq!(call(&greedy).unwrap(), "user:greedy");
    let refused = eventually("reset calls use up the quota", || {
        let _connection = reset_calls(Some(&greedy), 10);
        call(&greedy).err()
    });
    assert_eq!(
        ApiError::from_status(&refused).map(|error| error.code),
        Some(ErrorCode::Throttled),
        "{refused}"
    );
    assert!(refused.message().contains("quota of 1 calls"), "{refused}");

    for token in [Some(greedy.as_str()), Some("a-wrong-token"), None] {
        let _connection = reset_calls(token, 2_000);
        assert_eq!(call(&other).unwrap(), "user:other");
    }
    assert_eq!(
        secured.by("other", &["token", "whoami"]).run().ok().text(),
        "user:other\n",
        "a new connection"
    );
}
