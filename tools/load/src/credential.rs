//! The caller's token, for the benchmarks that use generated gRPC clients instead of the SDK.

use thalweg_client::{Client, Token};
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// A connection whose calls have the token of a client.
pub type Authenticated = InterceptedService<Channel, Credential>;

/// Adds the client's token, if it has one, to all calls on a connection.
pub fn authenticated(channel: Channel, client: &Client) -> Authenticated {
    InterceptedService::new(channel, Credential(client.config().token.clone()))
}

/// Sets the `authorization` header.
#[derive(Clone)]
pub struct Credential(Option<Token>);

impl Interceptor for Credential {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            let value = AsciiMetadataValue::try_from(token.header().as_bytes())
                .map_err(|error| Status::unauthenticated(error.to_string()))?;
            request.metadata_mut().insert("authorization", value);
        }
        Ok(request)
    }
}
