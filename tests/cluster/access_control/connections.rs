//! The limit for connections that have shown no credential.

use super::{ADMIN_TOKEN, Secured};
use thalweg_proto::v1::DescribeCallerRequest;
use thalweg_proto::v1::access_service_client::AccessServiceClient;
use tonic::transport::Channel;
use tonic::{Code, Request};

/// Makes a call with this token, and returns its status.
async fn call(channel: &Channel, token: &str) -> Code {
    let mut request = Request::new(DescribeCallerRequest::default());
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
    let answer = AccessServiceClient::new(channel.clone()).describe_caller(request).await;
    answer.map_or_else(|status| status.code(), |_| Code::Ok)
}

#[test]
fn connections_count_as_handshakes_until_they_show_a_valid_credential() {
    const LIMIT: usize = 3;
    let secured = Secured::start(&[("THALWEG_MAX_HANDSHAKES_PER_ADDRESS", &LIMIT.to_string())]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _entered = runtime.enter();
    let endpoint = Channel::from_shared(format!("http://{}", secured.dev.addr())).unwrap();
    let open = |token: &str, expected: Code| {
        let channel = endpoint.connect_lazy();
        (runtime.block_on(call(&channel, token)) == expected).then_some(channel)
    };
    let _known: Vec<_> = (0..2 * LIMIT).map(|_| open(ADMIN_TOKEN, Code::Ok).unwrap()).collect();

    let unknown: Vec<_> = (0..LIMIT).map(|_| open("wrong", Code::Unauthenticated).unwrap()).collect();
    assert!(open(ADMIN_TOKEN, Code::Ok).is_none(), "a further connection is closed");

    assert_eq!(runtime.block_on(call(&unknown[0], ADMIN_TOKEN)), Code::Ok);
    assert!(open(ADMIN_TOKEN, Code::Ok).is_some());
}
