//! Unary calls of a generated client and server, with this codec and without a network.

use crate::v1::login_service_client::LoginServiceClient;
use crate::v1::login_service_server::{LoginService, LoginServiceServer};
use crate::v1::{ChangePasswordRequest, ChangePasswordResponse, LoginRequest, LoginResponse};
use bytes::Bytes;
use futures_util::{FutureExt, Stream, StreamExt, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use tonic::codegen::{Service, http};
use tonic::{Code, Request, Response, Status};

/// A message without fields, with its gRPC prefix.
const EMPTY: &[u8] = &[0, 0, 0, 0, 0];
/// A message that ends in the middle of its first field, with its gRPC prefix.
const MALFORMED: &[u8] = &[0, 0, 0, 0, 2, 0x0a, 9];

/// Answers Login with the principal and the metadata of the request. Refuses ChangePassword.
struct Echo;

#[tonic::async_trait]
impl LoginService for Echo {
    async fn login(&self, request: Request<LoginRequest>) -> Result<Response<LoginResponse>, Status> {
        let (metadata, extensions, request) = request.into_parts();
        let answer = LoginResponse { token: request.principal, description: None };
        Ok(Response::from_parts(metadata, answer, extensions))
    }

    async fn change_password(
        &self,
        _: Request<ChangePasswordRequest>,
    ) -> Result<Response<ChangePasswordResponse>, Status> {
        Err(Status::permission_denied("no"))
    }
}

fn login(principal: &str) -> Request<LoginRequest> {
    Request::new(LoginRequest { principal: principal.to_owned(), ..Default::default() })
}

/// The status of a ChangePassword call with this body. `None` if the server still waits.
fn status_of(body: impl Stream<Item = &'static [u8]> + Send + 'static) -> Option<Code> {
    let body = StreamBody::new(body.map(|bytes| Ok::<_, Status>(Frame::data(Bytes::from_static(bytes)))));
    let request = http::Request::post("/thalweg.v1.LoginService/ChangePassword").body(body).unwrap();
    let answer = LoginServiceServer::new(Echo).call(request).now_or_never()?.unwrap();
    Some(Status::from_header_map(answer.headers()).unwrap().code())
}

#[test]
fn messages_metadata_extensions_and_errors_arrive() {
    let mut client = LoginServiceClient::new(LoginServiceServer::new(Echo));
    let mut request = login("ada");
    request.metadata_mut().insert("team", "billing".parse().unwrap());
    request.extensions_mut().insert(7_u8);
    let answer = client.login(request).now_or_never().unwrap().unwrap();
    assert_eq!(answer.get_ref().token, "ada");
    assert_eq!(answer.metadata().get("team").unwrap(), "billing");
    assert_eq!(answer.extensions().get(), Some(&7_u8));

    let refused = client.change_password(ChangePasswordRequest::default()).now_or_never().unwrap();
    assert_eq!(refused.unwrap_err().code(), Code::PermissionDenied);
}

#[test]
fn the_size_limits_of_a_server_apply() {
    let server = || LoginServiceServer::new(Echo);
    for server in [server().max_decoding_message_size(10), server().max_encoding_message_size(10)] {
        let mut client = LoginServiceClient::new(server);
        assert!(client.login(login("12345678")).now_or_never().unwrap().is_ok());
        let refused = client.login(login("123456789")).now_or_never().unwrap();
        assert_eq!(refused.unwrap_err().code(), Code::OutOfRange);
    }
}

#[test]
fn a_malformed_request_is_refused_before_its_stream_ends() {
    assert_eq!(status_of(stream::iter([EMPTY]).chain(stream::pending())), None);
    assert_eq!(status_of(stream::iter([MALFORMED]).chain(stream::pending())), Some(Code::Internal));
}

#[test]
fn a_malformed_second_message_keeps_the_method_from_running() {
    assert_eq!(status_of(stream::iter([EMPTY])), Some(Code::PermissionDenied));
    assert_eq!(status_of(stream::iter([EMPTY, MALFORMED])), Some(Code::Internal));
}
