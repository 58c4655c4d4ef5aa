//! Producer ids and member ids belong to the principal that got them.

use super::{Secured, with_token};
use crate::harness::eventually;
use thalweg_proto::v1::group_service_client::GroupServiceClient;
use thalweg_proto::v1::producer_service_client::ProducerServiceClient;
use thalweg_proto::v1::transaction_service_client::TransactionServiceClient;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use tonic::transport::{Channel, Endpoint};

/// A server with the topic `shared`, and the tokens of two teams that may use it.
fn start() -> (Secured, [String; 2]) {
    let secured = Secured::start(&[]);
    secured.admin(&["topic", "create", "shared", "--partitions", "1"]);
    let tokens = ["red", "blue"].map(|team| {
        secured.admin(&[
            "acl",
            "add",
            team,
            "read,write",
            "shared",
            "group:shared",
            &format!("transactional-id:{team}"),
        ]);
        secured.user(team)
    });
    (secured, tokens)
}

fn channel(secured: &Secured) -> Channel {
    Endpoint::from_shared(format!("http://{}", secured.dev.addr())).unwrap().connect_lazy()
}

fn code<T>(answer: Result<T, tonic::Status>) -> Option<ErrorCode> {
    answer.err().map(|status| ApiError::from_status(&status).unwrap().code)
}

async fn init(secured: &Secured, token: &str, request: v1::InitProducerRequest) -> v1::InitProducerResponse {
    ProducerServiceClient::new(channel(secured))
        .init_producer(with_token(token, request))
        .await
        .unwrap()
        .into_inner()
}

/// Writes one record. Returns the code of the error, if there is one.
async fn write(
    secured: &Secured,
    (token, id): (&str, &str),
    producer: v1::InitProducerResponse,
    sequence: i32,
    value: &str,
) -> Option<ErrorCode> {
    let v1::InitProducerResponse { producer_id, producer_epoch } = producer;
    let records = vec![v1::Record { value: Some(value.to_owned().into()), ..Default::default() }];
    let request = v1::ProduceRequest {
        topic: "shared".into(),
        partition: Some(0),
        transactional_id: id.into(),
        producer: Some(v1::ProducerSequence { producer_id, producer_epoch, sequence }),
        payload: Some(v1::produce_request::Payload::Records(v1::RecordSet { records })),
        ..Default::default()
    };
    code(ProducerServiceClient::new(channel(secured)).produce(with_token(token, request)).await)
}

#[test]
#[ignore = "slow"]
fn nobody_writes_with_the_producer_id_of_another_principal() {
    let (mut secured, [red, blue]) = start();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let named = |id: &str| v1::InitProducerRequest { transactional_id: id.into(), ..Default::default() };
    let [plain, transactional, _] = [(&red, ""), (&red, "red"), (&blue, "blue")]
        .map(|(token, id)| runtime.block_on(init(&secured, token, named(id))));
    for sequence in [0, 1] {
        runtime.block_on(async {
            for (id, producer) in [("", plain), ("red", transactional)] {
                assert_eq!(write(&secured, (&red, id), producer, sequence, "red").await, None);
                let fencing =
                    v1::InitProducerResponse { producer_epoch: producer.producer_epoch + 1, ..producer };
                for (as_id, producer, sequence) in
                    [("", producer, sequence + 1), ("blue", producer, sequence + 1), ("", fencing, 0)]
                {
                    assert!(
                        write(&secured, (&blue, as_id), producer, sequence, "blue").await.is_some(),
                        "{id:?} as {as_id:?}"
                    );
                }
            }
        });
        // The owners are also known after a crash.
        secured.dev.kill();
        secured.dev.restart();
    }
    runtime.block_on(async {
        let kept = v1::InitProducerRequest {
            producer_id: Some(plain.producer_id),
            producer_epoch: Some(0),
            ..named("")
        };
        assert_ne!(init(&secured, &blue, kept.clone()).await.producer_id, plain.producer_id);
        assert_eq!(init(&secured, &red, kept).await.producer_id, plain.producer_id);
        let v1::InitProducerResponse { producer_id, producer_epoch } = transactional;
        let outcome = v1::TransactionOutcome::Commit.into();
        let end = v1::EndTransactionRequest {
            transactional_id: "red".into(),
            producer_id,
            producer_epoch,
            outcome,
        };
        TransactionServiceClient::new(channel(&secured))
            .end_transaction(with_token(&red, end))
            .await
            .unwrap();
    });
    let read = secured.admin(&[
        "consume",
        "shared",
        "--from-beginning",
        "--isolation",
        "read-uncommitted",
        "--until-end",
    ]);
    assert_eq!(read.text(), "red\n".repeat(4));
}

#[test]
fn nobody_speaks_for_the_member_of_another_principal() {
    let (secured, [red, blue]) = start();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut groups = GroupServiceClient::new(channel(&secured));
        let subscription =
            Some(v1::GroupSubscription { topics: vec!["shared".into()], ..Default::default() });
        let options = v1::MemberOptions { group_id: "shared".into(), subscription, ..Default::default() };
        let joined = groups.join(with_token(&red, v1::JoinRequest { options: Some(options) })).await;
        let v1::JoinResponse { member_id, member_epoch, cursor } = joined.unwrap().into_inner();
        let (group_id, member) = ("shared".to_owned(), || member_id.clone());
        let poll = v1::PollRequest {
            group_id: group_id.clone(),
            member_id: member(),
            cursor,
            max_wait_ms: Some(0),
            ..Default::default()
        };
        let offsets = vec![v1::OffsetToCommit { topic: "shared".into(), ..Default::default() }];
        let commit = v1::CommitOffsetsRequest {
            group_id: group_id.clone(),
            member_id: member(),
            member_epoch,
            offsets,
            ..Default::default()
        };
        let leave = v1::LeaveRequest { group_id, member_id: member(), ..Default::default() };

        let refused = Some(ErrorCode::UnknownMember);
        assert_eq!(code(groups.poll(with_token(&blue, poll.clone())).await), refused);
        assert_eq!(code(groups.commit_offsets(with_token(&blue, commit.clone())).await), refused);
        // A member that is not known counts as gone, so this call may succeed.
        drop(groups.leave(with_token(&blue, leave)).await);
        assert_eq!(code(groups.poll(with_token(&red, poll)).await), None);
        assert_eq!(code(groups.commit_offsets(with_token(&red, commit)).await), None);
    });
    eventually("the audit log has the refusal", || {
        let log = String::from_utf8(secured.dev.log()).unwrap();
        log.lines().find(|line| line.contains("user:blue") && line.contains("another principal")).map(drop)
    });
}
