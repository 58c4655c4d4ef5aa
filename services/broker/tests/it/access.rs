//! Access control: who may make which call, and when streams end.

mod calls;
mod login;
mod matrix;
mod problems;
mod quotas;
mod revocation;

use crate::coordinator::Groups;
use crate::harness::*;
use futures_util::stream::{self, BoxStream, StreamExt};
use std::time::Duration;
use thalweg_broker::{AccessConfig, AccessMode, BrokerConfig, SecretHash};
use thalweg_metadata::Command;
use thalweg_proto::v1;
use thalweg_proto::v1::access_service_client::AccessServiceClient;
use thalweg_proto::v1::admin_service_client::AdminServiceClient;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::v1::group_service_client::GroupServiceClient;
use thalweg_proto::v1::producer_service_client::ProducerServiceClient;
use thalweg_types::access::{
    AccessChange, AccessRule, Operation, PatternType, Principal, ResourceType, Token, TokenId, token_text,
};
use thalweg_types::{ErrorCode, Timestamp};
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

/// How long a test looks for something that must not happen.
const QUIET: Duration = Duration::from_millis(250);
const ADMIN: &str = "the-administrators-token";

fn require_access_control(config: &mut BrokerConfig) {
    config.access = AccessConfig {
        mode: AccessMode::Required,
        super_users: Vec::new(),
        oidc: None,
        ignores_other_brokers: false,
        admin_token: Some(SecretHash::of(ADMIN)),
    };
}

async fn start() -> Cluster {
    Cluster::start_with(require_access_control).await
}

/// Creates a token for a user, and returns its text.
fn token(cluster: &Cluster, user: &str, id: u64) -> String {
    token_until(cluster, user, id, None)
}

/// The same for a token that can expire.
fn token_until(cluster: &Cluster, user: &str, id: u64, expires: Option<Timestamp>) -> String {
    let id = TokenId::new(id);
    let text = token_text(&id, [7; 32]);
    let token = Token {
        id,
        principal: Principal::user(user).unwrap(),
        hash: SecretHash::of(&text).bytes(),
        label: String::new(),
        created: now(),
        expires,
        issuer: None,
    };
    change(cluster, vec![AccessChange::AddToken(token)]);
    text
}

fn change(cluster: &Cluster, changes: Vec<AccessChange>) {
    cluster.controller.propose(Command::ChangeAccess(changes)).unwrap();
}

fn rule(user: &str, operation: Operation, resource_type: ResourceType, name: &str) -> AccessRule {
    AccessRule {
        principal: Principal::user(user).unwrap(),
        deny: false,
        operation,
        resource_type,
        pattern_type: PatternType::Literal,
        name: name.to_owned(),
    }
}

/// Adds a token to each call.
#[derive(Clone)]
struct WithToken(tonic::metadata::MetadataValue<tonic::metadata::Ascii>);

impl tonic::service::Interceptor for WithToken {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert("authorization", self.0.clone());
        Ok(request)
    }
}

fn with_token(token: &str) -> WithToken {
    WithToken(format!("Bearer {token}").parse().unwrap())
}

fn consumer(cluster: &Cluster, token: &str) -> ConsumerServiceClient<InterceptedService<Channel, WithToken>> {
    ConsumerServiceClient::with_interceptor(cluster.channel.clone(), with_token(token))
}

/// Creates a topic with one partition.
async fn create_topic(cluster: &Cluster, name: &str) {
    let mut admin = AdminServiceClient::with_interceptor(cluster.channel.clone(), with_token(ADMIN));
    let topic = v1::NewTopic { name: name.into(), partitions: Some(1), ..Default::default() };
    admin.create_topics(v1::CreateTopicsRequest { topics: vec![topic], validate_only: false }).await.unwrap();
}

/// Writes a record to the topic `t` as the administrator.
async fn write(cluster: &Cluster, value: &str) {
    let mut client = ProducerServiceClient::with_interceptor(cluster.channel.clone(), with_token(ADMIN));
    client.produce(produce_records("t", Some(0), vec![record(None, value)])).await.unwrap();
}

/// Gives `user:a` all rights on the topic `t` and the group `g`. Returns a token of the user.
async fn member(cluster: &Cluster) -> String {
    let rights = [(ResourceType::Topic, "t"), (ResourceType::Group, "g")];
    change(
        cluster,
        rights.map(|(kind, name)| AccessChange::AddRule(rule("a", Operation::All, kind, name))).into(),
    );
    let token = token(cluster, "a", 1);
    applied(cluster).await;
    token
}

fn groups(channel: &Channel, token: &str) -> GroupServiceClient<InterceptedService<Channel, WithToken>> {
    GroupServiceClient::with_interceptor(channel.clone(), with_token(token))
}

/// The requests of a stream that the client keeps open.
fn open_stream<T: Send + 'static>(requests: Vec<T>) -> BoxStream<'static, T> {
    stream::iter(requests).chain(stream::pending()).boxed()
}

/// Reads a stream up to the error that ends it.
async fn end_of<T>(mut stream: Streaming<T>) -> ErrorCode {
    let ended = async {
        loop {
            match stream.message().await {
                Ok(message) => assert!(message.is_some(), "the stream has ended without an error"),
                Err(status) => return api_error(&status).code,
            }
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, ended).await.expect("the stream ends")
}

/// Waits until the broker has the newest metadata.
async fn applied(cluster: &Cluster) {
    let version = cluster.controller.image().version();
    let mut versions = cluster.broker.as_ref().unwrap().metadata().watch();
    versions.wait_for(|applied| *applied >= version).await.unwrap();
}

#[tokio::test]
async fn a_call_without_a_valid_token_is_refused() {
    let cluster = start().await;
    let good = token(&cluster, "a", 1);
    applied(&cluster).await;
    let ask = |headers: Vec<String>| {
        let mut client = AccessServiceClient::new(cluster.channel.clone());
        let mut request = Request::new(v1::DescribeCallerRequest {});
        for header in headers {
            request.metadata_mut().append("authorization", header.parse().unwrap());
        }
        async move { client.describe_caller(request).await.map(|answer| answer.into_inner().principal) }
    };
    assert_eq!(ask(vec![format!("Bearer {good}")]).await.unwrap(), "user:a");
    assert_eq!(ask(vec![format!("Bearer {ADMIN}")]).await.unwrap(), "user:admin");
    let wrong_secret = token_text(&TokenId::new(1), [8; 32]);
    let unknown = token_text(&TokenId::new(2), [7; 32]);
    let bad = [
        vec![],
        vec!["Basic YTpi".to_owned()],
        vec![format!("Bearer {wrong_secret}")],
        vec![format!("Bearer {unknown}")],
        vec![format!("Bearer {ADMIN}x")],
        vec![format!("Bearer {good}"), format!("Bearer {ADMIN}")],
    ];
    for headers in bad {
        let status = ask(headers.clone()).await.unwrap_err();
        assert_eq!(status.code(), Code::Unauthenticated, "{headers:?}");
        assert!(!status.message().contains("thalweg_"), "the answer does not repeat the token");
    }
    let refused = [wrong_secret, unknown].map(|token| ask(vec![format!("Bearer {token}")]));
    let [a, b] = futures_util::future::join_all(refused).await.try_into().unwrap();
    assert_eq!(a.unwrap_err().message(), b.unwrap_err().message(), "nobody learns which tokens exist");
}

/// Bug s08: consumers went on after their right or their token had ended.
#[tokio::test]
async fn s08_a_stream_ends_when_its_right_or_its_token_is_gone() {
    let cluster = start().await;
    create_topic(&cluster, "t").await;

    let right = rule("a", Operation::Read, ResourceType::Topic, "t");
    for (id, take_away, code) in [
        (1, AccessChange::RemoveRule(right.clone()), ErrorCode::PermissionDenied),
        (2, AccessChange::RemoveToken(TokenId::new(2)), ErrorCode::AccessChanged),
    ] {
        let token = token(&cluster, "a", id);
        change(&cluster, vec![AccessChange::AddRule(right.clone())]);
        applied(&cluster).await;
        let request = v1::TailRequest { topic: "t".into(), ..Default::default() };
        let mut tail = consumer(&cluster, &token).tail(request).await.unwrap().into_inner();
        let other = rule("b", Operation::Read, ResourceType::Topic, "t");
        change(&cluster, vec![AccessChange::AddRule(other.clone())]);
        change(&cluster, vec![AccessChange::RemoveRule(other)]);
        assert!(tokio::time::timeout(QUIET, tail.message()).await.is_err(), "other changes do not matter");
        change(&cluster, vec![take_away]);
        assert_eq!(end_of(tail).await, code);
        let refused = consumer(&cluster, &token).tail(v1::TailRequest::default()).await.unwrap_err();
        assert!(matches!(refused.code(), Code::PermissionDenied | Code::Unauthenticated));
    }
}

#[tokio::test]
async fn a_token_ends_when_it_expires() {
    let cluster = start().await;
    let text = token(&cluster, "a", 1);
    applied(&cluster).await;
    let watch = async |token: &str| -> Result<Streaming<v1::WatchMetadataResponse>, Status> {
        let mut client = v1::cluster_service_client::ClusterServiceClient::with_interceptor(
            cluster.channel.clone(),
            with_token(token),
        );
        let mut stream = client.watch_metadata(v1::WatchMetadataRequest::default()).await?.into_inner();
        stream.message().await?.unwrap();
        Ok(stream)
    };
    let mut stays = watch(&text).await.unwrap();
    // On a slow machine, a token can expire before its stream is open.
    let (mut id, mut lifetime) = (2, 700);
    let (ends, expires) = loop {
        let expires = now().saturating_add_millis(lifetime);
        let expiring = token_until(&cluster, "a", id, Some(expires));
        applied(&cluster).await;
        match watch(&expiring).await {
            Ok(ends) => break (ends, expires),
            Err(status) => assert!(now() >= expires, "a valid token is refused: {status}"),
        }
        (id, lifetime) = (id + 1, lifetime * 2);
    };
    assert_eq!(end_of(ends).await, ErrorCode::AccessChanged);
    assert!(now() >= expires, "the stream has ended before its token");
    assert!(tokio::time::timeout(QUIET, stays.message()).await.is_err());
}

#[tokio::test]
async fn a_call_without_a_token_is_refused_before_its_body_has_ended() {
    let cluster = start().await;
    let mut client = cluster.producer();
    let refused = client.produce_stream(open_stream(Vec::new()));
    let refused = tokio::time::timeout(TEST_TIMEOUT, refused).await.unwrap().unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    // A unary method, whose handler would wait for its message.
    let mut client = tonic::client::Grpc::new(cluster.channel.clone());
    client.ready().await.unwrap();
    let path = "/thalweg.v1.ProducerService/Produce".parse().unwrap();
    let codec = tonic_prost::ProstCodec::<v1::ProduceRequest, v1::ProduceResponse>::default();
    let refused = client.client_streaming(Request::new(open_stream(Vec::new())), path, codec);
    let refused = tokio::time::timeout(TEST_TIMEOUT, refused).await.unwrap().unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
}

#[tokio::test]
async fn a_name_that_is_too_long_is_refused_and_not_repeated() {
    use v1::fetch_stream_request::Command::{Assign, Start};
    let cluster = start().await;
    let (a, name) = (member(&cluster).await, "n".repeat(100_000));
    for token in [a.as_str(), ADMIN] {
        let partitions = vec![v1::FetchPartition { topic: name.clone(), ..Default::default() }];
        let request = v1::FetchRequest { partitions, ..Default::default() };
        let topic = consumer(&cluster, token).fetch(request).await.unwrap_err();
        let request = v1::LeaveRequest { group_id: name.clone(), ..Default::default() };
        let group = groups(&cluster.channel, token).leave(request).await.unwrap_err();
        for (refused, field) in [(topic, "topic"), (group, "group_id")] {
            let refused = api_error(&refused);
            assert_eq!((refused.code, refused.field.as_deref()), (ErrorCode::InvalidRequest, Some(field)));
            assert!(!refused.message.contains("nnn"));
        }
        let partitions = vec![v1::FetchStreamPartition { topic: name.clone(), ..Default::default() }];
        let commands = [
            Start(v1::FetchStreamStart { format: 1, ..Default::default() }),
            Assign(v1::FetchStreamAssign { partitions, ..Default::default() }),
        ];
        let requests = commands.map(|command| v1::FetchStreamRequest { command: Some(command) });
        let answers = consumer(&cluster, token).fetch_stream(open_stream(requests.into())).await.unwrap();
        assert_eq!(end_of(answers.into_inner()).await, ErrorCode::InvalidRequest);
    }
}

#[tokio::test]
async fn the_id_of_a_hidden_topic_is_like_an_unknown_id() {
    let cluster = start().await;
    create_topic(&cluster, "hidden").await;
    let mut client = groups(&cluster.channel, &member(&cluster).await);
    let hidden = cluster.controller.image().topic("hidden").unwrap().id;
    let mut errors = Vec::new();
    for id in [hidden, thalweg_types::TopicId([9; 16])] {
        let topics = vec![v1::TopicPartitions {
            topic_id: id.0.to_vec().into(),
            partitions: vec![0],
            ..Default::default()
        }];
        let to = Some(v1::reset_offsets_request::To::Offset(0));
        let reset = v1::ResetOffsetsRequest {
            kind: 0,
            group_id: "g".into(),
            topics: topics.clone(),
            to,
            dry_run: true,
        };
        let fetch =
            v1::FetchOffsetsRequest { group_id: "g".into(), topics: topics.clone(), ..Default::default() };
        let delete = v1::DeleteOffsetsRequest { group_id: "g".into(), topics };
        let refusals = [
            client.reset_offsets(reset).await.unwrap_err(),
            client.fetch_offsets(fetch).await.unwrap_err(),
            client.delete_offsets(delete).await.unwrap_err(),
        ];
        errors.push(refusals.map(|status| {
            let error = api_error(&status);
            (error.code, error.field, error.message.replace(&id.to_string(), "ID"))
        }));
    }
    assert_eq!(errors[0], errors[1]);
    assert_eq!(errors[0][0].0, ErrorCode::UnknownTopic);
}

#[tokio::test]
async fn permissive_mode_refuses_only_changes_of_access() {
    let cluster = Cluster::start_with(|config| config.access.mode = AccessMode::Permissive).await;
    cluster.topic("t", 1, &[]).await;
    cluster.produce(produce_records("t", Some(0), vec![record(None, "v")])).await.unwrap();
    assert_eq!(cluster.values("t", 0).await.len(), 1);
    let mut client = AccessServiceClient::with_interceptor(cluster.channel.clone(), with_token("wrong"));
    assert_eq!(
        client.describe_caller(v1::DescribeCallerRequest {}).await.unwrap().into_inner().principal,
        ""
    );
    let request = v1::CreateTokenRequest { principal: "user:admin".into(), ..Default::default() };
    assert_eq!(client.create_token(request).await.unwrap_err().code(), Code::PermissionDenied);
}

/// Bug s06: a watch saw more than a read.
#[tokio::test]
async fn s06_a_watch_tells_nothing_about_a_hidden_topic() {
    let cluster = start().await;
    let (a, root) = (token(&cluster, "a", 1), token(&cluster, "root", 2));
    change(&cluster, vec![AccessChange::AddRule(rule("root", Operation::All, ResourceType::Topic, "*"))]);
    applied(&cluster).await;
    let watch = |token: &str| {
        let mut client = v1::cluster_service_client::ClusterServiceClient::with_interceptor(
            cluster.channel.clone(),
            with_token(token),
        );
        let request = v1::WatchMetadataRequest { topics: vec!["hidden".into()] };
        async move { client.watch_metadata(request).await.unwrap().into_inner() }
    };
    let (mut blind, mut seeing) = (watch(&a).await, watch(&root).await);
    blind.message().await.unwrap().unwrap();
    seeing.message().await.unwrap().unwrap();
    let mut admin = AdminServiceClient::with_interceptor(cluster.channel.clone(), with_token(&root));
    let topic = v1::NewTopic { name: "hidden".into(), partitions: Some(1), ..Default::default() };
    admin.create_topics(v1::CreateTopicsRequest { topics: vec![topic], validate_only: false }).await.unwrap();
    seeing.message().await.unwrap().unwrap();
    assert!(tokio::time::timeout(QUIET, blind.message()).await.is_err());
}
