//! A guest whose rights to read and write are given and taken away, and whose token is revoked and replaced. No broker may let it read or write after
//! the broker's own metadata forbids it, or refuse it while the metadata allows it. Its open streams must end
//! within a second. Its right to read is a wildcard, which must never open an internal topic.

use super::connect;
use crate::checker::{Anomaly, Kind};
use crate::cluster::BrokerNode;
use crate::credentials::{KnownChannel, with_token};
use crate::net;
use crate::run_state::{Phase, RunState, TOPICS, number};
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::{Client, proto};
use thalweg_proto::ApiError;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::v1::producer_service_client::ProducerServiceClient;
use thalweg_types::access::{Operation, Principal, Resource};
use thalweg_types::internal_topics::INTERNAL_TOPICS;
use thalweg_types::{ErrorCode, MetadataVersion};
use tokio::time::{sleep, timeout};
use tonic::{Status, Streaming};

const GUEST: &str = "user:guest";
const TOPIC: &str = TOPICS[0].name;
/// The topic to which the guest writes. It does not exist, so the records of the checker stay as they are.
/// Only a caller with the right learns that.
const MISSING_TOPIC: &str = "missing";
/// Time limit of a call.
const CALL: Duration = Duration::from_secs(2);
/// The time in which a broker must end the streams of a caller that has lost its right.
const ENDS_WITHIN: Duration = Duration::from_secs(1);
/// The pause between two calls.
const PAUSE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(400));

/// What a broker knows about the guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Known {
    /// Distinguishes the processes of the broker.
    process: usize,
    /// The version of the rules.
    version: MetadataVersion,
    has_rights: bool,
}

/// The guest's connection to one broker.
struct Guest<'a> {
    run_state: &'a RunState,
    broker: &'a BrokerNode,
    token_id: String,
    channel: KnownChannel,
    /// A stream that was opened with the right, and the process that serves it.
    tail: Option<(Streaming<proto::TailResponse>, usize)>,
}

/// Changes the guest's rights, and reads and writes as the guest, until the producers are done.
pub async fn change_and_use(run_state: Rc<RunState>, bootstrap: Vec<String>, brokers: Vec<BrokerNode>) {
    let (client, mut dice) = (connect(&bootstrap).await, run_state.dice());
    let dialer = net::dialer();
    let (mut guests, mut has_rights, mut is_revoked) = (Vec::<Guest<'_>>::new(), false, true);
    while run_state.phase() < Phase::Drain {
        if is_revoked && (guests.is_empty() || dice.chance(10)) {
            let Ok(created) = client.admin().create_token(GUEST, "", None).await else {
                sleep(PAUSE.1).await;
                continue;
            };
            let id = created.description.map(|description| description.id).unwrap_or_default();
            let guest = |(endpoint, broker): (&String, _)| {
                let channel =
                    with_token(dialer.channel(endpoint).expect("the host names are valid"), &created.token);
                Guest { run_state: &run_state, broker, token_id: id.clone(), channel, tail: None }
            };
            (guests, is_revoked) = (std::iter::zip(&bootstrap, &brokers).map(guest).collect(), false);
        } else if !is_revoked && dice.chance(3) {
            // The guest goes on with the revoked token for a while.
            let outcome = client.admin().delete_token(&guests[0].token_id).await;
            tracing::info!(target: "thalweg_simulation", ?outcome, "the guest's token is revoked");
            is_revoked = true;
        } else if dice.chance(10) {
            has_rights = !has_rights;
            change(&client, has_rights).await;
        }
        let guest = &mut guests[dice.next() as usize % brokers.len()];
        let roll = dice.next() as usize;
        match roll % 4 {
            0 => guest.write().await,
            1 => guest.tail().await,
            2 => guest.read_internal(INTERNAL_TOPICS[roll / 4 % INTERNAL_TOPICS.len()].name).await,
            _ => drop(guest.read().await),
        }
        sleep(dice.time(PAUSE.0, PAUSE.1)).await;
    }
}

impl Guest<'_> {
    /// Reads with a unary call. Returns whether the broker has refused it for a missing right.
    async fn read(&self) -> bool {
        let before = known(self.broker, &self.token_id);
        let Some(answer) = self.fetch(TOPIC).await else { return false };
        let is_refused = answer.as_ref().is_err_and(is_refusal);
        self.judge(before, answer.is_ok(), is_refused, Kind::ForbiddenRead);
        is_refused
    }

    /// The topic may not exist yet, or may be lost with the controllers.
    async fn read_internal(&self, topic: &str) {
        let Some(before) = known(self.broker, &self.token_id) else { return };
        let Some(answer) = self.fetch(topic).await else { return };
        if answer.err().is_none_or(|status| code(&status) == Some(ErrorCode::UnknownTopic)) {
            self.report(Kind::ForbiddenRead, &format!("a wildcard opens {topic}"), before);
        }
    }

    /// `None` if no answer has come in time.
    async fn fetch(&self, topic: &str) -> Option<Result<(), Status>> {
        let partition = proto::FetchPartition { topic: topic.to_owned(), ..Default::default() };
        let request =
            proto::FetchRequest { partitions: vec![partition], max_wait_ms: Some(0), ..Default::default() };
        let answer = timeout(CALL, ConsumerServiceClient::new(self.channel.clone()).fetch(request)).await;
        answer.ok().map(|answer| answer.map(drop))
    }

    async fn write(&self) {
        let before = known(self.broker, &self.token_id);
        let records = proto::RecordSet { records: vec![proto::Record::default()] };
        let payload = Some(proto::produce_request::Payload::Records(records));
        let request =
            proto::ProduceRequest { topic: MISSING_TOPIC.to_owned(), payload, ..Default::default() };
        let answer = timeout(CALL, ProducerServiceClient::new(self.channel.clone()).produce(request)).await;
        if let Ok(Err(status)) = answer {
            let is_allowed = code(&status) == Some(ErrorCode::UnknownTopic);
            self.judge(before, is_allowed, is_refusal(&status), Kind::ForbiddenWrite);
        }
    }

    /// Opens a stream while the guest has the right, and checks that it ends when the right is gone.
    async fn tail(&mut self) {
        let Some(before) = known(self.broker, &self.token_id) else { return };
        if before.has_rights {
            let request =
                proto::TailRequest { topic: TOPIC.to_owned(), partitions: vec![0], ..Default::default() };
            let opened = timeout(CALL, ConsumerServiceClient::new(self.channel.clone()).tail(request)).await;
            self.tail = opened.ok().and_then(Result::ok).map(|stream| (stream.into_inner(), before.process));
            return;
        }
        let Some((mut stream, _)) = self.tail.take().filter(|(_, process)| *process == before.process) else {
            return;
        };
        sleep(ENDS_WITHIN).await;
        // The network may delay the end of the stream, but not beyond later answers on the same connection.
        // The first call may have waited for a frozen broker.
        if !self.read().await || !self.read().await || known(self.broker, &self.token_id) != Some(before) {
            return;
        }
        let ended = async { while let Ok(Some(_)) = stream.message().await {} };
        match timeout(CALL, ended).await {
            Ok(()) => tracing::info!(target: "thalweg_simulation", "the stream of the guest has ended"),
            Err(_) => self.report(Kind::ForbiddenRead, "a stream stays open without the right", before),
        }
    }

    /// Compares an answer with what the broker knew. The answer tells nothing if the rules have changed
    /// meanwhile.
    fn judge(&self, before: Option<Known>, is_allowed: bool, is_refused: bool, forbidden: Kind) {
        let Some(before) = before.filter(|_| before == known(self.broker, &self.token_id)) else { return };
        if is_allowed && !before.has_rights {
            self.report(forbidden, "allowed without the right", before);
        } else if is_refused && before.has_rights {
            self.report(Kind::RefusedRight, "refused in spite of the right", before);
        }
    }

    fn report(&self, kind: Kind, what: &str, known: Known) {
        let partition = number(TOPIC, 0).expect("the topic has a partition");
        let detail = format!("{what} at {:?}: {known:?}", self.run_state.now());
        self.run_state.rights.borrow_mut().push(Anomaly { kind, partition, detail });
    }
}

fn code(status: &Status) -> Option<ErrorCode> {
    ApiError::from_status(status).map(|error| error.code)
}

fn is_refusal(status: &Status) -> bool {
    matches!(code(status), Some(ErrorCode::PermissionDenied | ErrorCode::Unauthenticated))
}

/// Gives or takes both rights at once. If there is no answer, the change may still happen.
async fn change(client: &Client, has_rights: bool) {
    let rights = [(proto::AccessOperation::Read, "*"), (proto::AccessOperation::Write, MISSING_TOPIC)];
    let rules = rights.map(|(operation, topic)| proto::AccessRule {
        principal: GUEST.to_owned(),
        operation: operation.into(),
        resource_type: proto::ResourceType::Topic.into(),
        resource_name: topic.to_owned(),
        ..Default::default()
    });
    let changed = match has_rights {
        true => client.admin().add_access_rules(&rules).await,
        false => client.admin().remove_access_rules(&rules).await.map(drop),
    };
    if let Err(error) = changed {
        tracing::info!(target: "thalweg_simulation", %error, "the rights may not have changed");
    }
}

fn known(broker: &BrokerNode, token: &str) -> Option<Known> {
    let running = broker.running()?;
    let image = running.metadata.snapshot();
    let access = image.access();
    let guest: Principal = GUEST.parse().expect("the name is valid");
    let is_allowed =
        image.authorizer().decide(&guest.into(), Operation::Read, Resource::topic(TOPIC)).is_allowed();
    Some(Known {
        process: running.number,
        version: access.version(),
        has_rights: is_allowed && access.token(token).is_some(),
    })
}
