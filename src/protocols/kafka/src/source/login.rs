//! The first requests of a connection: the versions, and SASL.

use super::{Code, MIB, Request};
use crate::apis::BEGIN_GRPC;
use bytes::Bytes;
use kafka_wire::{ApiVersionsRequest, SaslAuthenticateRequest, SaslHandshakeRequest};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The versions that a broker serves, by the key of the API.
#[derive(Debug, Clone, Default)]
pub struct Versions(BTreeMap<i16, RangeInclusive<i16>>);

impl Versions {
    /// The newest version of a request that the broker serves.
    pub fn served<'a, T>(&self, request: &'a Request<T>) -> Option<&'a Request<T>> {
        if self.0.get(&request.key)?.contains(&request.version) {
            return Some(request);
        }
        self.served(request.older.as_deref()?)
    }
}

/// ApiVersions, in the version that every broker serves.
pub fn api_versions() -> Request<Versions> {
    Request::new(&ApiVersionsRequest::default(), 0, MIB, |response| {
        let apis = response.api_keys.into_iter();
        Ok(Versions(apis.map(|api| (api.api_key, api.min_version..=api.max_version)).collect()))
    })
}

/// SaslHandshake: chooses a mechanism.
pub fn handshake(mechanism: &str) -> Request<Result<(), Code>> {
    let request = message!(SaslHandshakeRequest { mechanism: mechanism.into() });
    Request::new(&request, 1, MIB, |response| Ok(Code::check(response.error_code)))
}

/// SaslAuthenticate: sends one message of the mechanism, and gets the server's. The text of an error is left out,
/// because it can repeat the credentials.
pub fn authenticate(auth_bytes: Bytes) -> Request<Result<Bytes, Code>> {
    let request = message!(SaslAuthenticateRequest { auth_bytes });
    Request::new(&request, 2, MIB, |response| {
        Ok(Code::check(response.error_code).map(|()| response.auth_bytes))
    })
}

/// BeginGrpc: lets the connection speak gRPC from its response on. Only Thalweg serves it.
pub fn begin_grpc() -> Request<()> {
    Request {
        name: BEGIN_GRPC.name(),
        key: BEGIN_GRPC.key,
        version: 0,
        is_flexible: false,
        max_response_bytes: MIB,
        body: Ok(Bytes::new()),
        read: Box::new(|_| Ok(())),
        older: None,
    }
}
