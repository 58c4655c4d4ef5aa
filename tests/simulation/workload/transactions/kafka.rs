//! The calls of a transactional producer, translated to Kafka's older or newer protocol.

use super::producer::{RETRY, TIME_LIMIT};
use crate::dice::Dice;
use crate::run_state::RunState;
use crate::workload::kafka::Client;
use kafka_wire::RequestResponsePair;
use kafka_wire_core::{KafkaDecode, KafkaEncode};
use std::rc::Rc;
use thalweg_client::proto;
use thalweg_tests::kafka::{self, code, codes};
use thalweg_types::batch::{BatchBuilder, ProducerStamp};
use thalweg_types::compression::Compression;
use thalweg_types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, Timestamp};
use tokio::time::{Instant, sleep};

/// The codes after which a client repeats its request.
const RETRIABLE: [i16; 10] = [
    code::UNKNOWN_TOPIC_OR_PARTITION,
    code::NOT_LEADER_OR_FOLLOWER,
    code::REQUEST_TIMED_OUT,
    code::COORDINATOR_LOAD_IN_PROGRESS,
    code::COORDINATOR_NOT_AVAILABLE,
    code::NOT_COORDINATOR,
    code::NOT_ENOUGH_REPLICAS,
    code::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    code::CONCURRENT_TRANSACTIONS,
    code::KAFKA_STORAGE_ERROR,
];

/// The connections of one producer.
pub struct KafkaCalls {
    to_coordinator: Client,
    to_leader: Client,
    is_new: bool,
    /// Whether a request may still arrive. In the older protocol no server could tell it from one of the next
    /// transaction, so the producer takes a new epoch first.
    has_unanswered: bool,
    /// Whether the outcome of a commit is unknown. Kafka's clients never abort then.
    is_committing: bool,
}

impl KafkaCalls {
    /// Chooses the protocol of a producer. `None` stands for gRPC.
    pub fn choose(run_state: &Rc<RunState>, brokers: &[String], dice: &mut Dice) -> Option<KafkaCalls> {
        (!brokers.is_empty() && dice.chance(70)).then(|| KafkaCalls {
            to_coordinator: Client::new(run_state, brokers),
            to_leader: Client::new(run_state, brokers),
            is_new: dice.chance(35),
            has_unanswered: false,
            is_committing: false,
        })
    }

    /// Notes a request that may arrive after the end of the transaction.
    pub fn note_unanswered(&mut self) {
        self.has_unanswered = true;
    }

    /// Whether the next transaction needs a new epoch first.
    pub fn needs_epoch(&self) -> bool {
        !self.is_new && self.has_unanswered
    }

    /// Repeats a request until it succeeds or cannot succeed any more. It goes to the leader of `partition`, or to any
    /// broker. `versions` are those of the older and the newer protocol.
    async fn repeat<R>(
        &mut self,
        versions: [i16; 2],
        request: &R,
        partition: Option<(&str, i32)>,
    ) -> Result<R::Response, ErrorCode>
    where
        R: RequestResponsePair<Response: KafkaDecode + std::fmt::Debug> + KafkaEncode,
    {
        let (version, end) = (versions[usize::from(self.is_new)], Instant::now() + TIME_LIMIT);
        let client = if partition.is_some() { &mut self.to_leader } else { &mut self.to_coordinator };
        while Instant::now() < end {
            if let Some((topic, index)) = partition
                && client.find_leader(topic, index).await.is_none()
            {
                continue;
            }
            let Some(answer) = client.call(version, request).await else {
                self.has_unanswered = true;
                continue;
            };
            let Some(code) = codes(&answer).into_iter().find(|code| *code != code::OPERATION_NOT_ATTEMPTED)
            else {
                return Ok(answer);
            };
            tracing::info!(target: "thalweg_simulation", api = R::NAME, version, code, "transaction");
            if !RETRIABLE.contains(&code) {
                self.has_unanswered = true;
                return Err(match code {
                    code::ILLEGAL_GENERATION | code::UNKNOWN_MEMBER_ID => ErrorCode::StaleMemberEpoch,
                    code::OUT_OF_ORDER_SEQUENCE_NUMBER | code::UNKNOWN_PRODUCER_ID => {
                        ErrorCode::OutOfOrderSequence
                    }
                    code::DUPLICATE_SEQUENCE_NUMBER => ErrorCode::DuplicateSequence,
                    code::INVALID_PRODUCER_EPOCH
                    | code::INVALID_PRODUCER_ID_MAPPING
                    | code::PRODUCER_FENCED => ErrorCode::ProducerFenced,
                    code::INVALID_TXN_STATE | code::TRANSACTION_ABORTABLE => {
                        ErrorCode::InvalidTransactionState
                    }
                    _ => panic!("a producer gives up after {answer:?}"),
                });
            }
            client.disconnect();
            sleep(RETRY).await;
        }
        self.has_unanswered = true;
        Err(ErrorCode::RequestTimedOut)
    }

    /// Returns the producer id and the epoch.
    pub async fn init(&mut self, request: &proto::InitProducerRequest) -> Result<(i64, i32), ErrorCode> {
        let request = kafka::init_request(&request.transactional_id, request.transaction_timeout_ms() as i32);
        let answer = self.repeat([4, 5], &request, None).await?;
        (self.has_unanswered, self.is_committing) = (false, false);
        Ok((answer.producer_id, answer.producer_epoch.into()))
    }

    /// Returns the offset of the first record.
    pub async fn produce(&mut self, request: &proto::ProduceRequest) -> Result<i64, ErrorCode> {
        let (topic, index, producer) =
            (&request.topic, request.partition(), request.producer.expect("it is in a transaction"));
        let who = (request.transactional_id.as_str(), producer.producer_id, producer.producer_epoch as i16);
        if !self.is_new {
            self.repeat([3; 2], &kafka::add_partition_request(who, topic, index), None).await?;
        }
        let Some(proto::produce_request::Payload::Records(set)) = &request.payload else { unreachable!() };
        let mut batch = BatchBuilder::new(Compression::None, 1 << 20);
        for record in &set.records {
            batch.append(Timestamp(1), None, record.value.as_deref(), &[]);
        }
        let stamp = ProducerStamp {
            producer_id: ProducerId(who.1),
            producer_epoch: ProducerEpoch(who.2),
            base_sequence: Sequence(producer.sequence),
            transactional: true,
        };
        let mut write = kafka::produce_request(topic, index, -1, batch.finish(stamp));
        write.transactional_id = Some(who.0.into());
        Ok(self.repeat([9, 12], &write, Some((topic, index))).await?.responses[0].partition_responses[0]
            .base_offset)
    }

    /// Adds offsets of a group to the transaction.
    pub async fn add_offsets(&mut self, request: &proto::AddOffsetsRequest) -> Result<(), ErrorCode> {
        let who = (request.transactional_id.as_str(), request.producer_id, request.producer_epoch as i16);
        let commit = request.commit.as_ref().expect("it has offsets");
        if !self.is_new {
            self.repeat([3; 2], &kafka::add_group_request(who, &commit.group_id), None).await?;
        }
        for one in &commit.offsets {
            let mut request = kafka::commit_in_transaction_request(
                who,
                &commit.group_id,
                (&one.topic, one.partition),
                one.offset,
            );
            (request.member_id, request.generation_id_or_member_epoch) =
                (commit.member_id.as_str().into(), commit.member_epoch);
            self.repeat([3, 5], &request, None).await?;
        }
        Ok(())
    }

    /// Ends the transaction. `INVALID_TRANSACTION_STATE` means that a commit has failed for certain.
    pub async fn end(
        &mut self,
        request: &proto::EndTransactionRequest,
    ) -> Result<proto::EndTransactionResponse, ErrorCode> {
        let (producer_id, producer_epoch) = (request.producer_id, request.producer_epoch);
        let commits = request.outcome() == proto::TransactionOutcome::Commit;
        if std::mem::replace(&mut self.is_committing, commits) {
            return Err(ErrorCode::ProducerFenced);
        }
        let end =
            kafka::end_request((&request.transactional_id, producer_id, producer_epoch as i16), commits);
        let answer = self
            .repeat([4, 5], &end, None)
            .await
            .map_err(|code| if commits { code } else { ErrorCode::ProducerFenced })?;
        self.is_committing = false;
        let next = proto::EndTransactionResponse {
            producer_id: answer.producer_id,
            producer_epoch: answer.producer_epoch.into(),
        };
        Ok(if self.is_new { next } else { proto::EndTransactionResponse { producer_id, producer_epoch } })
    }
}
