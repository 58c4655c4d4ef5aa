//! Each method of the public API with each of its rights missing, denied, and given by each kind of pattern.
//! The list of methods comes from the protos, so a new method without an entry in [`calls`] fails the test.

use super::calls::{self, Call};
use super::*;
use bytes::{Buf, BufMut, Bytes};
use futures_util::future;
use std::collections::BTreeSet;
use thalweg_proto::ApiError;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic_prost::prost::Message;

/// How long to look for the refusal of a call that is allowed. No coordinator runs, so some calls wait for
/// one.
const ALLOWED_WAIT: Duration = Duration::from_millis(400);
/// A topic, group and transactional id that nobody has created.
const ABSENT: &str = "absent";
/// The name of an existing topic with the same length.
const EXISTS: &str = "exists";

/// Sends and receives encoded messages.
#[derive(Clone, Default)]
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Raw;
    type Decoder = Raw;

    fn encoder(&mut self) -> Raw {
        Raw
    }

    fn decoder(&mut self) -> Raw {
        Raw
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// The refusal of a call because of missing rights; `None` if there was none within `wait`.
async fn refusal(cluster: &Cluster, token: &str, call: &Call, wait: Duration) -> Option<ApiError> {
    let began = std::time::Instant::now();
    let mut client = Grpc::new(cluster.channel.clone());
    client.ready().await.unwrap();
    // A stream stays open, so that the answer does not depend on its end.
    let messages = stream::iter(call.messages.clone()).chain(stream::pending());
    let is_stream =
        ["ProduceStream", "FetchStream", "Subscribe"].iter().any(|name| call.path.ends_with(name));
    let messages = if is_stream { messages.boxed() } else { stream::iter(call.messages.clone()).boxed() };
    let mut request = Request::new(messages);
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
    let path = PathAndQuery::try_from(call.path.clone()).unwrap();
    let answered = async {
        let mut answers = client.streaming(request, path, Raw).await?.into_inner();
        while let Some(answer) = answers.message().await? {
            if let Some(error) = error_in(&call.path, &answer) {
                return Ok(Some(error));
            }
        }
        Ok(None)
    };
    let outcome: Result<Option<ApiError>, Status> = match tokio::time::timeout(wait, answered).await {
        Ok(outcome) => outcome,
        Err(_) => Ok(None),
    };
    let error = outcome.unwrap_or_else(|status| ApiError::from_status(&status))?;
    // The registry looks itself up before it checks rights. On a busy machine, the controllers can be too slow for that.
    let is_early = error.code == ErrorCode::CoordinatorNotAvailable && call.path.contains("SchemaService");
    if is_early && began.elapsed() < wait {
        tokio::time::sleep(ALLOWED_WAIT).await;
        return Box::pin(refusal(cluster, token, call, wait.saturating_sub(began.elapsed()))).await;
    }
    matches!(error.code, ErrorCode::PermissionDenied | ErrorCode::Unauthenticated).then_some(error)
}

/// The error in an answer that can refuse a part of the request.
fn error_in(path: &str, answer: &Bytes) -> Option<ApiError> {
    use v1::produce_stream_response::Event;
    let error = match path.rsplit_once('/').unwrap().1 {
        "Metadata" => v1::MetadataResponse::decode(answer.clone()).unwrap().topics.remove(0).error,
        "WatchMetadata" => {
            let answer = v1::WatchMetadataResponse::decode(answer.clone()).unwrap();
            answer.metadata.unwrap().topics.remove(0).error
        }
        "FetchStream" => v1::FetchStreamResponse::decode(answer.clone()).unwrap().data.unwrap().error,
        "ProduceStream" => match v1::ProduceStreamResponse::decode(answer.clone()).unwrap().event {
            Some(Event::Ack(v1::ProduceStreamAck {
                outcome: Some(v1::produce_stream_ack::Outcome::Error(error)),
                ..
            })) => Some(error),
            _ => None,
        },
        _ => None,
    };
    error.map(|error| ApiError::from_proto(&error))
}

/// Bug s02: single methods had no check at all.
#[tokio::test]
async fn s02_every_method_needs_its_rights() {
    let cluster = start().await;
    create_topic(&cluster, EXISTS).await;
    // A write in a transaction is refused only when a coordinator knows of that.
    let _coordinator = crate::coordinator::Groups::new(&cluster.controller, 1).coordinator(1).await;

    let calls = calls::all(EXISTS);
    let known: BTreeSet<_> = calls.iter().map(|call| call.path.clone()).collect();
    assert_eq!(known, methods(), "write down the rights of each method");

    // Each case has its own user, so that all can run at the same time.
    let mut cases = Vec::new();
    for (number, (call, absent)) in calls.into_iter().zip(calls::all(ABSENT)).enumerate() {
        for pattern in [Some("literal"), Some("prefixed"), Some("*"), None] {
            cases.push((cases.len() as u64, pattern, None, number));
        }
        for right in 0..call.rights.len() {
            cases.push((cases.len() as u64, Some("literal"), Some((right, false)), number));
            for pattern in ["literal", "prefixed", "*"] {
                cases.push((cases.len() as u64, Some(pattern), Some((right, true)), number));
            }
        }
        assert_eq!(call.path, absent.path);
    }
    let (present, absent) = (calls::all(EXISTS), calls::all(ABSENT));
    let (present, absent): (&'static [Call], &'static [Call]) = (present.leak(), absent.leak());

    let mut changes = Vec::new();
    let mut tokens = Vec::new();
    for (id, pattern, broken, number) in &cases {
        let user = format!("u{id}");
        tokens.push(token_of(&user, *id, &mut changes));
        let rights = &present[*number].rights;
        for (at, (operation, kind)) in rights.iter().enumerate() {
            let is_missing = *broken == Some((at, false)) || pattern.is_none();
            let pattern = pattern.unwrap_or("literal");
            let given = |pattern, deny| AccessChange::AddRule(given(&user, *operation, *kind, pattern, deny));
            if !is_missing {
                // A denial with any pattern wins, also over a rule that names the resource.
                let allowing = if broken.is_some() { "literal" } else { pattern };
                changes.push(given(if present[*number].needs_wildcards { "*" } else { allowing }, false));
            }
            if *broken == Some((at, true)) {
                changes.push(given(pattern, true));
            }
        }
    }
    for changes in changes.chunks(1_000) {
        change(&cluster, changes.to_vec());
    }
    applied(&cluster).await;

    let checks = cases.iter().zip(&tokens).map(|((_, pattern, broken, number), token)| {
        let (call, absent, cluster) = (&present[*number], &absent[*number], &cluster);
        let lacks_right = !call.rights.is_empty() && (pattern.is_none() || broken.is_some());
        let must_refuse = lacks_right || call.needs_super_user;
        let check = async move {
            let wait = if must_refuse { TEST_TIMEOUT } else { ALLOWED_WAIT };
            let (refused, refused_absent) =
                future::join(refusal(cluster, token, call, wait), refusal(cluster, token, absent, wait))
                    .await;
            let case = format!("{} with {pattern:?}, without {broken:?}", call.path);
            assert_eq!(refused.is_some(), must_refuse, "{case}: {refused:?}");
            if let Some(refused) = refused {
                // The rules name only one of the two, so the other one is refused for any missing right.
                let plain = |error: ApiError| (error.code, error.field, error.detail);
                let absent = refused_absent.expect("what does not exist is refused too");
                assert_eq!(plain(refused.clone()), plain(absent.clone()), "{case}");
                if pattern.is_none() {
                    assert_eq!(refused.message.replace(EXISTS, ABSENT), absent.message, "{case}");
                }
            }
        };
        (must_refuse, check)
    });
    // An allowed call can create the registry. Later reads would wait for a coordinator that this cluster lacks.
    let (refused, allowed): (Vec<_>, Vec<_>) = checks.partition(|(must_refuse, _)| *must_refuse);
    for checks in [refused, allowed] {
        stream::iter(checks).map(|(_, check)| check).buffer_unordered(64).collect::<Vec<()>>().await;
    }
}

fn token_of(user: &str, id: u64, changes: &mut Vec<AccessChange>) -> String {
    let id = TokenId::new(id);
    let text = token_text(&id, [7; 32]);
    changes.push(AccessChange::AddToken(Token {
        id,
        principal: Principal::user(user).unwrap(),
        hash: SecretHash::of(&text).bytes(),
        label: String::new(),
        created: now(),
        expires: None,
        issuer: None,
    }));
    text
}

/// A rule that selects [`EXISTS`] in this way.
fn given(user: &str, operation: Operation, kind: ResourceType, pattern: &str, deny: bool) -> AccessRule {
    let (pattern_type, name) = match (kind, pattern) {
        (ResourceType::Cluster, _) => (PatternType::Literal, ""),
        (_, "prefixed") => (PatternType::Prefixed, &EXISTS[..3]),
        (_, "*") => (PatternType::Literal, "*"),
        _ => (PatternType::Literal, EXISTS),
    };
    AccessRule { deny, pattern_type, ..rule(user, operation, kind, name) }
}

/// All methods of the public API.
fn methods() -> BTreeSet<String> {
    let all = prost_types::FileDescriptorSet::decode(thalweg_proto::FILE_DESCRIPTOR_SET).unwrap();
    let files = all.file.iter().filter(|file| file.package() == "thalweg.v1");
    let services = files.flat_map(|file| &file.service);
    let methods = services.flat_map(|service| {
        service.method.iter().map(|method| format!("/thalweg.v1.{}/{}", service.name(), method.name()))
    });
    methods.collect()
}

/// Bug s11: an odd path was routed, but matched no rule. This client cannot send a path without its leading
/// slash: `tests/cluster/access_control/paths.rs` does that.
#[tokio::test]
async fn s11_no_other_path_leads_to_a_method() {
    let cluster = start().await;
    let token = token(&cluster, "a", 1);
    applied(&cluster).await;
    for path in [
        "//thalweg.v1.AdminService/CreateTopics",
        "/thalweg.v1.AdminService//CreateTopics",
        "/thalweg.v1.AdminService/CreateTopics/",
        "/thalweg.v1.AdminService/createtopics",
        "/thalweg.v1.AdminService%2FCreateTopics",
        "/x/../thalweg.v1.AdminService/CreateTopics",
        "/thalweg.v1.AdminService",
    ] {
        let mut client = Grpc::new(cluster.channel.clone());
        client.ready().await.unwrap();
        let mut request = Request::new(Bytes::new());
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
        let answer = client.unary(request, PathAndQuery::from_static(path), Raw).await;
        assert_eq!(answer.unwrap_err().code(), Code::Unimplemented, "{path}");
    }
}
