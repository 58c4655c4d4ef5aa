//! The handshake with which a sender of CloudEvents asks whether a URL accepts its events.

use crate::error::HttpError;
use crate::query::Query;
use crate::upstream::Upstream;
use crate::{RECORD_METHODS, write};
use http::header::ALLOW;
use http::{HeaderMap, HeaderValue, Response};
use thalweg_proto::v1;
use thalweg_proto::v1::access_service_client::AccessServiceClient;
use tonic::body::Body;

/// Serves `OPTIONS /topics/NAME/records`. It consents only if the caller may write to this URL. It always
/// answers at once, so it never calls the sender's `WebHook-Request-Callback`.
pub(crate) async fn handshake(
    upstream: Upstream,
    topic: &str,
    mut query: Query,
    request: &HeaderMap,
) -> Result<Response<Body>, HttpError> {
    // Only a delivery has the header that this parameter names.
    query.ignore("id_header");
    write::Options::parse(query, request)?;
    let check = v1::CheckAccessRequest {
        operation: v1::AccessOperation::Write.into(),
        resource_type: v1::ResourceType::Topic.into(),
        resource_name: topic.to_owned(),
        enforce: true,
        ..Default::default()
    };
    AccessServiceClient::new(upstream.clone()).check_access(check).await?;
    write::partition_count(upstream, topic).await?;

    let mut response = Response::new(Body::empty());
    let headers = response.headers_mut();
    headers.insert(ALLOW, HeaderValue::from_static(RECORD_METHODS));
    if let Some(origin) = request.get("webhook-request-origin") {
        headers.insert("webhook-allowed-origin", origin.clone());
        // Quotas limit the rate, with the status 429.
        headers.insert("webhook-allowed-rate", HeaderValue::from_static("*"));
    }
    Ok(response)
}
