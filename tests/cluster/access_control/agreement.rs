//! A property of random rules: a call is refused exactly if `acl check` denies its right, and exactly then the audit
//! log has a refusal, also in the permissive mode. Lists have exactly what `acl check` allows.
//! `PROPTEST_RNG_SEED` chooses the rules.

use super::audit::audit_lines;
use super::{ADMIN_TOKEN, Secured, with_token};
use crate::harness::Random;
use crate::schemas::{numbered, register};
use futures_util::{StreamExt, stream};
use std::collections::BTreeSet;
use thalweg_proto::access::{operation_to_proto, resource_type_to_proto, rule_to_proto};
use thalweg_proto::v1;
use thalweg_proto::v1::access_service_client::AccessServiceClient;
use thalweg_proto::v1::admin_service_client::AdminServiceClient;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::v1::group_service_client::GroupServiceClient;
use thalweg_proto::v1::producer_service_client::ProducerServiceClient;
use thalweg_proto::v1::queue_service_client::QueueServiceClient;
use thalweg_proto::v1::schema_service_client::SchemaServiceClient;
use thalweg_types::access::Operation::{
    self, All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write,
};
use thalweg_types::access::ResourceType::{self, Group, Subject, Topic};
use thalweg_types::access::{AccessRule, PatternType, Principal, Resource};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

/// Each user has its own random rules.
const USERS: usize = 24;
/// The last topic does not exist.
const TOPICS: [&str; 4] = ["pay", "shop", "__schemas", "__delayed"];
/// Their schemas have the ids 1 and 2.
const SUBJECTS: [&str; 2] = ["pay-value", "shared"];
const GROUPS: [&str; 1] = ["pay"];

/// The methods that are tried, each with the one right that it needs.
const METHODS: [(&str, Operation, ResourceType); 16] = [
    ("Fetch", Read, Topic),
    ("Produce", Write, Topic),
    ("DescribeTopics", Describe, Topic),
    ("DescribeConfigs", DescribeConfigs, Topic),
    ("AlterConfigs", AlterConfigs, Topic),
    ("DeleteTopics", Delete, Topic),
    ("Leave", Read, Group),
    ("FetchOffsets", Describe, Group),
    ("DescribeQueue", DescribeConfigs, Group),
    ("GetSchema", Read, Subject),
    ("GetSchemaVersion", Read, Subject),
    ("EncodeValues", Read, Subject),
    ("ListSchemaVersions", Describe, Subject),
    ("DescribeSubject", DescribeConfigs, Subject),
    ("ConfigureSubject", AlterConfigs, Subject),
    ("DeleteSchemaVersions", Delete, Subject),
];

/// Calls, each as its user, method and resource.
type Calls = BTreeSet<[String; 3]>;

fn names(kind: ResourceType) -> &'static [&'static str] {
    match kind {
        Topic => &TOPICS,
        Subject => &SUBJECTS,
        _ => &GROUPS,
    }
}

/// A rule for a user, or for the role that only this user has.
fn random_rule(random: &mut Random, user: usize) -> AccessRule {
    let resource_type = random.choose(&[Topic, Topic, Subject, Subject, Group]);
    let name = random.choose(names(resource_type));
    let (pattern_type, name) = match random.below(3) {
        0 => (PatternType::Literal, "*"),
        1 => (PatternType::Literal, name),
        _ => (PatternType::Prefixed, &name[..=random.below(name.len() as u64) as usize]),
    };
    let operation =
        random.choose(&[All, All, Read, Read, Write, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]);
    let can_be_denied = operation == All || resource_type.operations().contains(&operation);
    AccessRule {
        principal: format!("{}:u{user}", random.choose(&["user", "role"])).parse::<Principal>().unwrap(),
        deny: can_be_denied && random.below(4) == 0,
        operation,
        resource_type,
        pattern_type,
        name: name.to_owned(),
    }
}

/// A user's connection.
struct User {
    name: String,
    token: String,
    channel: Channel,
}

impl User {
    async fn create(channel: &Channel, number: usize) -> User {
        let mut access = AccessServiceClient::new(channel.clone());
        let name = format!("user:u{number}");
        let add = vec![v1::RoleMember { role: format!("u{number}"), principal: name.clone() }];
        access
            .alter_roles(with_token(ADMIN_TOKEN, v1::AlterRolesRequest { add, remove: Vec::new() }))
            .await
            .unwrap();
        let request = v1::CreateTokenRequest { principal: name.clone(), ..Default::default() };
        let token = access.create_token(with_token(ADMIN_TOKEN, request)).await.unwrap().into_inner().token;
        User { name, token, channel: channel.clone() }
    }

    fn request<T>(&self, message: T) -> Request<T> {
        with_token(&self.token, message)
    }

    /// What `acl check` tells an administrator about this user.
    async fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let request = v1::CheckAccessRequest {
            principal: self.name.clone(),
            operation: operation_to_proto(operation).into(),
            resource_type: resource_type_to_proto(resource.kind).into(),
            resource_name: resource.name.to_owned(),
            enforce: false,
            ..Default::default()
        };
        let mut access = AccessServiceClient::new(self.channel.clone());
        access.check_access(with_token(ADMIN_TOKEN, request)).await.unwrap().into_inner().allowed
    }

    /// Makes a call that changes nothing, even if it is allowed.
    async fn is_refused(&self, method: &str, resource: Resource<'_>) -> bool {
        let name = resource.name.to_owned();
        let error = match resource.kind {
            Topic => self.call_for_topic(method, name).await,
            Subject => self.call_for_subject(method, name).await,
            _ => self.call_for_group(method, name).await,
        };
        // A schema that the caller may not read is not found.
        let refusal = if method == "GetSchema" { Code::NotFound } else { Code::PermissionDenied };
        error.is_some_and(|status| status.code() == refusal)
    }

    async fn call_for_topic(&self, method: &str, topic: String) -> Option<Status> {
        let mut admin = AdminServiceClient::new(self.channel.clone());
        match method {
            "Fetch" => {
                let partitions = vec![v1::FetchPartition { topic, ..Default::default() }];
                let request = v1::FetchRequest { partitions, max_wait_ms: Some(0), ..Default::default() };
                ConsumerServiceClient::new(self.channel.clone()).fetch(self.request(request)).await.err()
            }
            "Produce" => {
                let request = v1::ProduceRequest { topic, ..Default::default() };
                ProducerServiceClient::new(self.channel.clone()).produce(self.request(request)).await.err()
            }
            "DescribeTopics" => admin
                .describe_topics(self.request(v1::DescribeTopicsRequest { names: vec![topic] }))
                .await
                .err(),
            "DescribeConfigs" => {
                admin.describe_configs(self.request(v1::DescribeConfigsRequest { topic })).await.err()
            }
            "AlterConfigs" => {
                let request = v1::AlterConfigsRequest { topic, validate_only: true, ..Default::default() };
                admin.alter_configs(self.request(request)).await.err()
            }
            "DeleteTopics" => {
                let request =
                    v1::DeleteTopicsRequest { names: vec![topic], validate_only: true, purge: false };
                admin.delete_topics(self.request(request)).await.err()
            }
            _ => unreachable!("{method}"),
        }
    }

    async fn call_for_group(&self, method: &str, group_id: String) -> Option<Status> {
        let mut groups = GroupServiceClient::new(self.channel.clone());
        match method {
            "Leave" => {
                groups.leave(self.request(v1::LeaveRequest { group_id, ..Default::default() })).await.err()
            }
            "FetchOffsets" => {
                let request = v1::FetchOffsetsRequest { group_id, ..Default::default() };
                groups.fetch_offsets(self.request(request)).await.err()
            }
            "DescribeQueue" => {
                let request =
                    v1::DescribeQueueRequest { group_id, settings_only: true, ..Default::default() };
                QueueServiceClient::new(self.channel.clone())
                    .describe_queue(self.request(request))
                    .await
                    .err()
            }
            _ => unreachable!("{method}"),
        }
    }

    async fn call_for_subject(&self, method: &str, subject: String) -> Option<Status> {
        let mut schemas = SchemaServiceClient::new(self.channel.clone());
        match method {
            "GetSchema" => {
                let id = if subject == SUBJECTS[0] { 1 } else { 2 };
                schemas
                    .get_schema(self.request(v1::GetSchemaRequest { id, ..Default::default() }))
                    .await
                    .err()
            }
            "GetSchemaVersion" => {
                let request = v1::GetSchemaVersionRequest { subject, ..Default::default() };
                schemas.get_schema_version(self.request(request)).await.err()
            }
            "EncodeValues" => {
                let request = v1::EncodeValuesRequest { subject, ..Default::default() };
                schemas.encode_values(self.request(request)).await.err()
            }
            "ListSchemaVersions" => {
                let request = v1::ListSchemaVersionsRequest { subject, ..Default::default() };
                schemas.list_schema_versions(self.request(request)).await.err()
            }
            "DescribeSubject" => {
                schemas.describe_subject(self.request(v1::DescribeSubjectRequest { subject })).await.err()
            }
            "ConfigureSubject" => {
                let request = v1::ConfigureSubjectRequest { subject, ..Default::default() };
                schemas.configure_subject(self.request(request)).await.err()
            }
            "DeleteSchemaVersions" => {
                let request =
                    v1::DeleteSchemaVersionsRequest { subject, version: Some(99), permanent: false };
                schemas.delete_schema_versions(self.request(request)).await.err()
            }
            _ => unreachable!("{method}"),
        }
    }

    /// Compares the lists of topics and of subjects with `acl check`.
    async fn check_lists(&self) {
        let mut admin = AdminServiceClient::new(self.channel.clone());
        let listed = admin
            .describe_topics(self.request(v1::DescribeTopicsRequest::default()))
            .await
            .unwrap()
            .into_inner();
        for topic in &TOPICS[..2] {
            let is_listed = listed.results.iter().any(|one| one.name == *topic);
            assert_eq!(is_listed, self.may(Describe, Resource::topic(topic)).await, "{}: {topic}", self.name);
        }
        let mut schemas = SchemaServiceClient::new(self.channel.clone());
        for (with_schemas, operation) in [(false, Describe), (true, Read)] {
            let request = v1::ListSchemaVersionsRequest { with_schemas, ..Default::default() };
            let listed = schemas.list_schema_versions(self.request(request)).await.unwrap().into_inner();
            for subject in SUBJECTS {
                let is_listed = listed.versions.iter().any(|one| one.subject == subject);
                assert_eq!(
                    is_listed,
                    self.may(operation, Resource::subject(subject)).await,
                    "{}: {subject}",
                    self.name
                );
            }
        }
    }

    /// Makes all calls. Returns those that `acl check` denies, and those that are refused.
    async fn try_all(&self) -> (Calls, Calls) {
        let (mut denied, mut refused) = (Calls::new(), Calls::new());
        for (method, operation, kind) in METHODS {
            for name in names(kind) {
                let resource = Resource { kind, name };
                let call = [self.name.clone(), method.to_owned(), resource.to_string()];
                if !self.may(operation, resource).await {
                    denied.insert(call.clone());
                }
                if self.is_refused(method, resource).await {
                    refused.insert(call);
                }
            }
        }
        (denied, refused)
    }
}

/// The calls that count as forbidden, by each source.
#[derive(Default)]
struct Outcomes {
    denied_by_check: Calls,
    refused: Calls,
    logged: Calls,
}

async fn run(mode: &str, rules: &[AccessRule]) -> Outcomes {
    let mut secured = Secured::start(&[("THALWEG_ACCESS_CONTROL", mode), ("THALWEG_LOG_FORMAT", "json")]);
    secured.admin(&["topic", "create", TOPICS[0], TOPICS[1], "--partitions", "1"]);
    for (number, subject) in SUBJECTS.into_iter().enumerate() {
        register(secured.by("admin", &[]), subject, &numbered(number));
    }
    let channel = Endpoint::from_shared(format!("http://{}", secured.dev.addr())).unwrap().connect_lazy();
    let request = v1::AddAccessRulesRequest { rules: rules.iter().map(rule_to_proto).collect() };
    AccessServiceClient::new(channel.clone())
        .add_access_rules(with_token(ADMIN_TOKEN, request))
        .await
        .unwrap();

    let try_user = async |number| {
        let user = User::create(&channel, number).await;
        if mode == "required" {
            user.check_lists().await;
        }
        user.try_all().await
    };
    let mut outcomes = Outcomes::default();
    for (denied, refused) in stream::iter(0..USERS).map(&try_user).buffered(8).collect::<Vec<_>>().await {
        outcomes.denied_by_check.extend(denied);
        outcomes.refused.extend(refused);
    }
    secured.dev.stop();
    for line in audit_lines(&secured).iter().filter(|line| line["message"] == "denied") {
        let [user, path, resource] =
            ["principal", "path", "resource"].map(|field| line[field].as_str().unwrap());
        outcomes.logged.insert([user, path.rsplit('/').next().unwrap(), resource].map(str::to_owned));
    }
    outcomes
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn enforcement_the_check_and_both_audit_logs_agree() {
    let mut random = Random::from_env("PROPTEST_RNG_SEED");
    let rules = Vec::from_iter((0..USERS * 8).map(|number| random_rule(&mut random, number % USERS)));
    let required = run("required", &rules).await;
    let permissive = run("permissive", &rules).await;

    assert_eq!(permissive.refused, Calls::new());
    for (source, calls) in [
        ("acl check", &required.denied_by_check),
        ("the audit log", &required.logged),
        ("acl check in the permissive mode", &permissive.denied_by_check),
        ("the audit log of the permissive mode", &permissive.logged),
    ] {
        let different = Vec::from_iter(calls.symmetric_difference(&required.refused));
        assert!(different.is_empty(), "{source} and the enforcement differ in {different:#?}");
    }
    for (method, _, kind) in METHODS {
        let refused = required.refused.iter().filter(|call| call[1] == method).count();
        assert!((1..USERS * names(kind).len()).contains(&refused), "{method} has only one outcome");
    }
}
