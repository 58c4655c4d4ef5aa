//! What a caller may not see is left out of answers, and refusals do not tell whether it exists.

use super::{ADMIN_TOKEN, Secured, with_token};
use crate::harness::{Api, RunningCommand, eventually, records, repeated};
use std::collections::BTreeSet;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use tokio::runtime::Runtime;
use tonic::Code;

/// The names of two topics, two groups and two transactional ids. The user `viewer` may describe only
/// `shown`.
const BOTH: [&str; 2] = ["hidden", "shown"];
const SHOWN: [&str; 1] = ["shown"];

/// Makes a call with a token, and repeats it while the coordinator is not ready.
macro_rules! call {
    ($scene:expr, $token:expr, $client:ident . $method:ident ( $request:expr )) => {
        $scene.runtime.block_on(repeated(async || {
            $scene.api.$client.clone().$method(with_token($token, $request)).await
        }))
    };
}

/// A server with both topics, and a record in each.
struct Scene {
    secured: Secured,
    api: Api,
    runtime: Runtime,
    /// The token of the user `viewer`.
    viewer: String,
}

impl Scene {
    fn start() -> Scene {
        let (secured, runtime) = (Secured::start(&[]), Runtime::new().unwrap());
        secured.admin(&["topic", "create", "hidden", "shown", "--partitions", "1"]);
        for topic in BOTH {
            secured.by("admin", &["produce", topic]).input("one\n").run().ok();
        }
        let viewer = secured.user("viewer");
        secured.admin(&[
            "acl",
            "add",
            "viewer",
            "describe",
            "shown",
            "group:shown",
            "transactional-id:shown",
        ]);
        let api = runtime.block_on(Api::connect(&secured.dev));
        Scene { secured, api, runtime, viewer }
    }

    /// Starts a member of a group, and waits until it has committed offsets of both topics.
    fn member(&self, group: &str) -> RunningCommand {
        let (bootstrap, token) = (self.secured.dev.addr().to_string(), self.secured.token_file("admin"));
        let consume = ["consume", "hidden", "shown", "--group", group, "--auto-offset-reset", "earliest"];
        let more = ["--commit-interval-ms", "100", "--bootstrap", &bootstrap, "--token-file", &token];
        let member = RunningCommand::start(&[&consume[..], &more].concat());
        let request = v1::FetchOffsetsRequest { group_id: group.to_owned(), ..Default::default() };
        eventually("the member commits", || {
            let offsets = call!(self, ADMIN_TOKEN, groups.fetch_offsets(request.clone())).ok()?.offsets;
            (names(&offsets, |offset| &offset.topic) == BOTH).then_some(())
        });
        member
    }

    /// Opens a transaction with records in both topics.
    fn open_transaction(&self, id: &str) {
        let request = v1::InitProducerRequest {
            transactional_id: id.to_owned(),
            transaction_timeout_ms: Some(600_000),
            ..Default::default()
        };
        let v1::InitProducerResponse { producer_id, producer_epoch } =
            call!(self, ADMIN_TOKEN, producer.init_producer(request.clone())).unwrap();
        for topic in BOTH {
            let request = v1::ProduceRequest {
                topic: topic.to_owned(),
                partition: Some(0),
                payload: Some(v1::produce_request::Payload::Records(records(&["two"]))),
                producer: Some(v1::ProducerSequence { producer_id, producer_epoch, sequence: 0 }),
                transactional_id: id.to_owned(),
                ..Default::default()
            };
            call!(self, ADMIN_TOKEN, producer.produce(request.clone())).unwrap();
        }
    }

    /// The refusals of the viewer's calls about the group and the transactional id `hidden`.
    fn refusals(&self) -> Vec<(&'static str, Code, String, ApiError)> {
        macro_rules! refusal {
            ($client:ident . $method:ident, $request:ident { $field:ident : $value:expr }) => {{
                #[allow(clippy::needless_update, reason = "some requests have only one field")]
                let request = v1::$request { $field: $value, ..Default::default() };
                let status = call!(self, &self.viewer, $client.$method(request.clone())).unwrap_err();
                let error = ApiError::from_status(&status).unwrap();
                assert_eq!(error.code, ErrorCode::PermissionDenied, "{}", stringify!($method));
                (stringify!($method), status.code(), status.message().to_owned(), error)
            }};
        }
        let id = || "hidden".to_owned();
        let options = v1::MemberOptions { group_id: id(), ..Default::default() };
        vec![
            refusal!(groups.join, JoinRequest { options: Some(options) }),
            refusal!(groups.poll, PollRequest { group_id: id() }),
            refusal!(groups.heartbeat, HeartbeatRequest { group_id: id() }),
            refusal!(groups.leave, LeaveRequest { group_id: id() }),
            refusal!(groups.commit_offsets, CommitOffsetsRequest { group_id: id() }),
            refusal!(groups.fetch_offsets, FetchOffsetsRequest { group_id: id() }),
            refusal!(groups.reset_offsets, ResetOffsetsRequest { group_id: id() }),
            refusal!(groups.delete_offsets, DeleteOffsetsRequest { group_id: id() }),
            refusal!(groups.describe_groups, DescribeGroupsRequest { group_ids: vec![id()] }),
            refusal!(groups.delete_groups, DeleteGroupsRequest { group_ids: vec![id()] }),
            refusal!(producer.init_producer, InitProducerRequest { transactional_id: id() }),
            refusal!(transactions.add_offsets, AddOffsetsRequest { transactional_id: id() }),
            refusal!(transactions.end_transaction, EndTransactionRequest { transactional_id: id() }),
            refusal!(transactions.abort_transaction, AbortTransactionRequest { transactional_id: id() }),
            refusal!(
                transactions.describe_transactions,
                DescribeTransactionsRequest { transactional_ids: vec![id()] }
            ),
        ]
    }
}

/// The different names of these items, sorted.
fn names<T>(items: &[T], name: impl Fn(&T) -> &String) -> Vec<String> {
    items.iter().map(name).cloned().collect::<BTreeSet<_>>().into_iter().collect()
}

#[test]
fn metadata_of_all_topics_leaves_out_hidden_ones() {
    let scene = Scene::start();
    let topics = |token: &str| {
        let answer = call!(scene, token, cluster.metadata(v1::MetadataRequest::default())).unwrap();
        names(&answer.topics, |topic| &topic.name)
    };
    assert!(topics(ADMIN_TOKEN).ends_with(&BOTH.map(str::to_owned)));
    assert_eq!(topics(&scene.viewer), SHOWN);
}

#[test]
fn answers_about_groups_leave_out_hidden_groups_and_topics() {
    let scene = Scene::start();
    let _members = BOTH.map(|group| scene.member(group));

    let listed = |token: &str| {
        let answer = call!(scene, token, groups.list_groups(v1::ListGroupsRequest::default())).unwrap();
        names(&answer.groups, |group| &group.group_id)
    };
    assert_eq!(listed(ADMIN_TOKEN), BOTH);
    assert_eq!(listed(&scene.viewer), SHOWN);

    let request = v1::FetchOffsetsRequest { group_id: "shown".to_owned(), ..Default::default() };
    let offsets = call!(scene, &scene.viewer, groups.fetch_offsets(request.clone())).unwrap().offsets;
    assert_eq!(names(&offsets, |offset| &offset.topic), SHOWN);

    let request = v1::DescribeGroupsRequest { group_ids: vec!["shown".to_owned()] };
    // The topics in each part of the description. On a slow machine, the member may have to join again.
    let described = |token: &str| {
        eventually("the member has its partitions", || {
            let mut answer = call!(scene, token, groups.describe_groups(request.clone())).unwrap();
            let group = answer.groups.remove(0).group?;
            let member = group.members.first().filter(|_| group.state() == v1::GroupState::Stable)?;
            Some([
                names(&group.partitions, |partition| &partition.topic),
                names(&member.assigned, |assigned| &assigned.topic),
                names(&member.target, |target| &target.topic),
                names(&member.subscription.as_ref().unwrap().topics, |topic| topic),
            ])
        })
    };
    assert_eq!(described(ADMIN_TOKEN), [BOTH; 4]);
    assert_eq!(described(&scene.viewer), [SHOWN; 4]);
}

#[test]
fn answers_about_transactions_leave_out_hidden_ids_and_topics() {
    let scene = Scene::start();
    BOTH.into_iter().for_each(|id| scene.open_transaction(id));

    let listed = |token: &str| {
        let answer =
            call!(scene, token, transactions.list_transactions(v1::ListTransactionsRequest::default()));
        names(&answer.unwrap().transactions, |transaction| &transaction.transactional_id)
    };
    assert_eq!(listed(ADMIN_TOKEN), BOTH);
    assert_eq!(listed(&scene.viewer), SHOWN);

    let request = v1::DescribeTransactionsRequest { transactional_ids: vec!["shown".to_owned()] };
    let described = |token: &str| {
        eventually("the coordinator describes the transaction", || {
            let mut answer =
                call!(scene, token, transactions.describe_transactions(request.clone())).unwrap();
            let transaction = answer.transactions.remove(0);
            transaction
                .error
                .is_none()
                .then(|| names(&transaction.partitions, |partitions| &partitions.topic))
        })
    };
    assert_eq!(described(ADMIN_TOKEN), BOTH);
    assert_eq!(described(&scene.viewer), SHOWN);
}

#[test]
fn a_refusal_does_not_tell_whether_a_group_or_a_transactional_id_exists() {
    let scene = Scene::start();
    let while_missing = scene.refusals();
    let _member = scene.member("hidden");
    scene.open_transaction("hidden");
    assert_eq!(scene.refusals(), while_missing);
}
