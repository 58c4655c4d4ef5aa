//! Confluent's REST API for schemas, as a client of `SchemaService`. As in the original, unknown parameters and fields are
//! ignored.

mod error;
mod fields;
mod lists;
mod server;
mod settings;
mod versions;

pub(crate) use error::RegistryError;

use crate::body::{Bodies, HeldBody};
use crate::query::{Query, decode_path};
use crate::upstream::Upstream;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode};
use serde_json::{Value, json};
use settings::Setting;
use thalweg_proto::v1::schema_service_client::SchemaServiceClient;
use tonic::body::Body;

const MEDIA_TYPE: HeaderValue = HeaderValue::from_static("application/vnd.schemaregistry.v1+json");
/// The first segments of the API's paths.
const ROOTS: [&str; 9] = [
    "subjects",
    "schemas",
    "config",
    "mode",
    "compatibility",
    "contexts",
    "associations",
    "exporters",
    "dek-registry",
];

/// Whether a path belongs to this API.
pub(crate) fn has_path(path: &str) -> bool {
    let path = path.trim_start_matches('/');
    path.starts_with("v1/metadata/") || path.split('/').next().is_some_and(|root| ROOTS.contains(&root))
}

/// One request.
struct Call {
    service: SchemaServiceClient<Upstream>,
    query: Query,
    body: HeldBody,
}

impl Call {
    /// Whether a parameter is true. Any other value counts as false.
    fn flag(&mut self, name: &'static str) -> bool {
        self.query.flag(name).is_ok_and(|flag| flag == Some(true))
    }

    fn text(&mut self, name: &'static str) -> Result<String, RegistryError> {
        Ok(self.query.text(name)?)
    }

    /// Whether Protobuf schemas are wanted as descriptors.
    fn as_descriptor(&mut self) -> Result<bool, RegistryError> {
        Ok(self.text("format")?.eq_ignore_ascii_case("serialized"))
    }
}

/// Answers a request whose path belongs to this API.
pub(crate) async fn serve(
    upstream: Upstream,
    bodies: &Bodies,
    head: &Parts,
    body: &mut Body,
) -> Result<Response<Body>, RegistryError> {
    let path = Vec::from_iter(head.uri.path().trim_matches('/').split('/').take(6).map(decode_path));
    let path = Vec::from_iter(path.iter().map(String::as_str));
    let call = &mut Call {
        body: bodies.read(upstream.clone(), head, body).await?,
        service: SchemaServiceClient::new(upstream.clone()).max_decoding_message_size(usize::MAX),
        query: Query::parse(head.uri.query().unwrap_or_default()),
    };
    let method = if head.method == Method::HEAD { "GET" } else { head.method.as_str() };
    let setting = if path[0] == "mode" { Setting::Mode } else { Setting::Config };
    let subject = path.get(1).copied().unwrap_or_default();
    let answer = match (&path[..], method) {
        (["subjects"], "GET") => lists::subjects(call).await?,
        (["subjects", _], "POST") => versions::find(call, subject).await?,
        (["subjects", _], "DELETE") => json!(versions::delete(call, subject, None).await?),
        (["subjects", _, "versions"], "GET") => lists::numbers(call, subject).await?,
        (["subjects", _, "metadata"], "GET") => versions::latest_with_metadata(call, subject).await?,
        (["subjects", _, "versions"], "POST") => versions::register(call, subject).await?,
        (["subjects", _, "versions", number], "GET") => {
            fields::version(versions::get(call, subject, number).await?)
        }
        (["subjects", _, "versions", number], "DELETE") => {
            json!(versions::delete(call, subject, Some(number)).await?.first())
        }
        (["subjects", _, "versions", number, "schema"], "GET") => {
            return Ok(respond(
                StatusCode::OK,
                versions::get(call, subject, number).await?.schema.unwrap_or_default().text,
            ));
        }
        (["subjects", _, "versions", number, "referencedby"], "GET") => {
            lists::referenced_by(call, subject, number).await?
        }
        (["compatibility", "subjects", subject, "versions"], "POST") => {
            versions::check(call, subject, None).await?
        }
        (["compatibility", "subjects", subject, "versions", number], "POST") => {
            versions::check(call, subject, Some(number)).await?
        }
        (["schemas"], "GET") => lists::schemas(call).await?,
        (["schemas", "types"], "GET") => json!(["JSON", "PROTOBUF", "AVRO"]),
        (["schemas", by @ ("ids" | "guids"), name], "GET") => {
            versions::describe_schema(call, by, name).await?
        }
        (["schemas", "ids", id, "schema"], "GET") => {
            return Ok(respond(
                StatusCode::OK,
                versions::schema(call, "ids", id).await?.schema.unwrap_or_default().text,
            ));
        }
        (["schemas", "ids", id, list @ ("subjects" | "versions")], "GET") => {
            lists::uses(call, id, *list == "subjects").await?
        }
        (["config" | "mode"] | ["config" | "mode", _], "GET") => {
            settings::get(call, setting, subject).await?
        }
        (["config" | "mode"] | ["config" | "mode", _], "PUT") => {
            settings::set(call, setting, subject).await?
        }
        (["config" | "mode"] | ["config" | "mode", _], "DELETE") => {
            settings::unset(call, setting, subject).await?
        }
        (["contexts"], "GET") => json!(["."]),
        (["v1", "metadata", "id"], "GET") => server::id(upstream).await?,
        (["v1", "metadata", "version"], "GET") => server::version(upstream).await?,
        (
            ["subjects"] | ["subjects", _] | ["subjects", _, "versions"] | ["subjects", _, "versions", _],
            _,
        )
        | (["subjects", _, "versions", _, "schema" | "referencedby"], _)
        | (["subjects", _, "metadata"] | ["v1", "metadata", "id" | "version"], _)
        | (
            ["compatibility", "subjects", _, "versions"] | ["compatibility", "subjects", _, "versions", _],
            _,
        )
        | (["schemas"] | ["schemas", "types"] | ["schemas", "ids" | "guids", _] | ["contexts"], _)
        | (
            ["schemas", "ids", _, "schema" | "subjects" | "versions"]
            | ["config" | "mode"]
            | ["config" | "mode", _],
            _,
        ) => {
            return Err(RegistryError::new(405, format!("this path does not have the method {method}")));
        }
        // With this status for its association, a serializer uses the topic's name.
        _ => {
            return Err(RegistryError::new(
                404,
                "no such path; this registry has no contexts, associations, exporters, tags or encryption keys",
            ));
        }
    };
    Ok(respond_with(StatusCode::OK, &answer))
}

fn respond_with(status: StatusCode, value: &Value) -> Response<Body> {
    respond(status, value.to_string())
}

fn respond(status: StatusCode, text: String) -> Response<Body> {
    let mut response = Response::new(Body::new(text));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, MEDIA_TYPE);
    response
}
