//! The calls to a shard of transactions, and their conversion from messages.

use crate::config::{DEFAULT_TIMEOUT, TransactionConfig};
use crate::machine::ShardRequest;
use crate::shard::Rules;
use std::time::Duration;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_call::Call as WireCall;
use thalweg_proto::{ApiError, v1};
use thalweg_transaction_rules::records::partitions_bytes;
use thalweg_transaction_rules::{Init, Join, ProducerIdentity, TopicIds, TransactionPartitions, WriteReport};
use thalweg_types::transaction::{Outcome, TransactionalId};
use thalweg_types::{
    ErrorCode, MetadataVersion, PartitionId, ProducerEpoch, ProducerId, TopicId, TopicName, TopicPartition,
};

/// The longest time that markers wait, whatever a leader asks for.
const MAX_MARKER_DELAY: Duration = Duration::from_secs(1);

/// The most transactions in one call for outcomes.
const MAX_OPEN: usize = 1_000;

/// A call to a shard.
#[derive(Debug, Clone, PartialEq)]
pub enum TransactionCall {
    /// A call about one transactional id.
    OfId(TransactionalId, IdCall),
    /// `TransactionService.ListTransactions`, for this shard.
    List(v1::ListTransactionsRequest),
    /// Asks for the outcomes of transactions that are open in partitions.
    FindOutcomes(Vec<OpenTransaction>),
    /// What became of markers. Has no response.
    Marked(Vec<Marked>),
}

/// A transaction that is open in one partition.
#[derive(Debug, Clone, PartialEq)]
pub struct OpenTransaction {
    /// Its producer.
    pub who: ProducerIdentity,
    /// The partition. A negative number stands for any.
    pub at: TopicPartition,
    /// The coordinator epoch of the producer's last marker there.
    pub last_marker: i32,
}

/// A call about one transactional id.
#[derive(Debug, Clone, PartialEq)]
pub enum IdCall {
    /// `ProducerService.InitProducer` with a transactional id.
    Init(Init),
    /// Adds partitions to a transaction.
    Join(Join),
    /// Asks whether partitions are part of a transaction.
    Verify(Join),
    /// Tells what has become of writes of this producer's transaction. Without a producer, of the current one.
    Report(Option<ProducerIdentity>, WriteReport),
    /// `TransactionService.EndTransaction`.
    End(End),
    /// `TransactionService.AbortTransaction`.
    Abort,
    /// `TransactionService.DescribeTransactions`.
    Describe,
}

impl IdCall {
    /// The call with the span that it belongs to. Only the ends of transactions are traced.
    pub fn traced(self, trace_context: Option<v1::TraceContext>) -> IdCall {
        match self {
            IdCall::End(end) => IdCall::End(End { trace_context, ..end }),
            call => call,
        }
    }
}

/// The end of a transaction, as its producer wants it.
#[derive(Debug, Clone, PartialEq)]
pub struct End {
    /// The identity of the transaction's producer.
    pub who: ProducerIdentity,
    /// How the transaction ends.
    pub outcome: Outcome,
    /// A producer id that nobody uses, or [`ProducerId::NONE`].
    pub fresh: ProducerId,
    /// The caller's span, if the call is traced.
    pub trace_context: Option<v1::TraceContext>,
    /// What the caller does about markers.
    pub leader: LeaderMarkers,
    /// Set if the producer keeps its epoch: the number of its last marker while the transaction was open.
    pub open_after: Option<i32>,
    /// Whether a refused write that is not replaced prevents a commit.
    pub needs_all_writes: bool,
    /// Kafka does not commit a transaction that has no partition.
    pub rules: Rules,
}

/// What the leader of a transaction's partitions does about their markers.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct LeaderMarkers {
    /// The partitions in which the marker of the previous transaction is acknowledged.
    pub written: TransactionPartitions,
    /// The number of partitions that have joined the transaction through this leader.
    pub partitions: usize,
    /// If these are all partitions: how long the markers may wait for the next transaction, with which the
    /// leader writes them.
    pub delay: Duration,
}

/// What became of one marker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Marked {
    /// The transactional id.
    pub id: TransactionalId,
    /// The identity in the marker.
    pub producer: ProducerIdentity,
    /// The marker's number, if it keeps the epoch.
    pub number: Option<i32>,
    /// The partition.
    pub at: TopicPartition,
    /// Whether the partition refuses the marker because it knows a newer lease of the shard. Otherwise it has
    /// the marker, or does not exist any more.
    pub is_refused: bool,
}

impl ShardRequest for TransactionCall {
    fn bytes(&self) -> usize {
        std::mem::size_of::<TransactionCall>()
            + match self {
                TransactionCall::OfId(_, IdCall::Join(join) | IdCall::Verify(join)) => {
                    2 * partitions_bytes(&join.partitions)
                }
                TransactionCall::OfId(_, IdCall::End(end)) => 2 * partitions_bytes(&end.leader.written),
                TransactionCall::OfId(_, IdCall::Report(_, report)) => {
                    let writes = report.refused.iter().chain(&report.accepted);
                    writes
                        .map(|write| size_of_val(write) + write.target.group.len() + write.target.topic.len())
                        .sum()
                }
                TransactionCall::FindOutcomes(open) => size_of_val(open.as_slice()),
                _ => 0,
            }
    }

    fn needs_write(&self) -> bool {
        !matches!(self, TransactionCall::List(_) | TransactionCall::Marked(_))
    }

    fn is_kept(&self) -> bool {
        true
    }
}

/// Checks a call about one transactional id.
///
/// Errors: `INVALID_REQUEST`, `UNSUPPORTED` for any other call.
pub fn parse(
    call: WireCall,
    rules: Rules,
    config: &TransactionConfig,
) -> Result<(TransactionalId, IdCall), ApiError> {
    let (id, call) = match call {
        WireCall::InitProducer(internal::InitTransactionalProducer { request, fresh_producer_id }) => {
            let request = request.unwrap_or_default();
            let (named, timeout_ms) = (named(&request)?, timeout_ms(&request, config)?);
            let init = Init { named, timeout_ms, fresh: ProducerId(fresh_producer_id) };
            (request.transactional_id, IdCall::Init(init))
        }
        WireCall::JoinTransaction(request) => {
            let join = Join {
                who: identity(request.producer_id, request.producer_epoch)?,
                partitions: match request.only_verifies && request.topics.is_empty() {
                    true => TransactionPartitions::new(),
                    false => partitions(&request.topics)?,
                },
                topic_ids: topic_ids(&request.topics),
                metadata_version: MetadataVersion(request.metadata_version),
            };
            (
                request.transactional_id,
                if request.only_verifies { IdCall::Verify(join) } else { IdCall::Join(join) },
            )
        }
        WireCall::EndTransaction(internal::EndTransaction {
            request,
            fresh_producer_id,
            leader_markers,
            open_after,
            needs_all_writes,
        }) => {
            let request = request.unwrap_or_default();
            let outcome = match request.outcome() {
                v1::TransactionOutcome::Commit => Outcome::Commit,
                v1::TransactionOutcome::Abort => Outcome::Abort,
                v1::TransactionOutcome::Unspecified => {
                    return Err(ApiError::invalid("outcome", "say whether to commit or to abort"));
                }
            };
            let who = identity(request.producer_id, request.producer_epoch)?;
            let fresh = ProducerId(fresh_producer_id);
            let leader = leader_markers.as_ref().map(of_leader).transpose()?.unwrap_or_default();
            let end =
                End { who, outcome, fresh, trace_context: None, leader, open_after, needs_all_writes, rules };
            (request.transactional_id, IdCall::End(end))
        }
        WireCall::ReportWrites(request) => {
            let who = request.producer_id.map(|id| identity(id, request.producer_epoch)).transpose()?;
            let report = WriteReport {
                refused: request.refused.into_iter().map(Into::into).collect(),
                accepted: request.accepted.into_iter().map(Into::into).collect(),
            };
            (request.transactional_id, IdCall::Report(who, report))
        }
        WireCall::AbortTransaction(request) => (request.transactional_id, IdCall::Abort),
        WireCall::DescribeTransaction(request) => match <[String; 1]>::try_from(request.transactional_ids) {
            Ok([id]) => (id, IdCall::Describe),
            Err(_) => return Err(ApiError::invalid("transactional_ids", "name exactly one id")),
        },
        _ => return Err(ApiError::new(ErrorCode::Unsupported, "the call is not about a transactional id")),
    };
    let id = TransactionalId::of_any_protocol(&id);
    Ok((id.map_err(|error| ApiError::invalid("transactional_id", error.to_string()))?, call))
}

/// Checks a call for outcomes.
///
/// Errors: `INVALID_REQUEST`.
pub fn parse_open(transactions: &[internal::OpenTransaction]) -> Result<TransactionCall, ApiError> {
    if transactions.len() > MAX_OPEN {
        return Err(ApiError::invalid("transactions", format!("name at most {MAX_OPEN} transactions")));
    }
    let parse = |open: &internal::OpenTransaction| {
        let topic = TopicName::new(&open.topic)
            .map_err(|error| ApiError::invalid("transactions.topic", error.to_string()))?;
        Ok(OpenTransaction {
            who: identity(open.producer_id, open.producer_epoch)?,
            at: TopicPartition::new(topic, PartitionId(open.partition)),
            last_marker: open.last_marker,
        })
    };
    transactions.iter().map(parse).collect::<Result<_, _>>().map(TransactionCall::FindOutcomes)
}

/// The ids of the topics that have one.
fn topic_ids(topics: &[v1::TopicPartitions]) -> TopicIds {
    let id = |topic: &v1::TopicPartitions| {
        Some((TopicName::new(&topic.topic).ok()?, TopicId(topic.topic_id[..].try_into().ok()?)))
    };
    topics.iter().filter(|topic| !topic.partitions.is_empty()).filter_map(id).collect()
}

fn of_leader(message: &internal::LeaderMarkers) -> Result<LeaderMarkers, ApiError> {
    let written = Some(&message.written).filter(|topics| !topics.is_empty());
    Ok(LeaderMarkers {
        written: written.map(|topics| partitions(topics)).transpose()?.unwrap_or_default(),
        partitions: message.partitions as usize,
        delay: Duration::from_millis(message.delay_ms.into()).min(MAX_MARKER_DELAY),
    })
}

/// The identity that an InitProducer names, if it names one.
fn named(request: &v1::InitProducerRequest) -> Result<Option<ProducerIdentity>, ApiError> {
    match (request.producer_id.filter(|id| *id != -1), request.producer_epoch.filter(|epoch| *epoch != -1)) {
        (None, None) => Ok(None),
        (Some(id), Some(epoch)) => identity(id, epoch).map(Some),
        _ => Err(ApiError::invalid("producer_epoch", "name both the producer id and its epoch, or neither")),
    }
}

fn identity(id: i64, epoch: i32) -> Result<ProducerIdentity, ApiError> {
    if id < 0 {
        return Err(ApiError::invalid("producer_id", format!("a producer id is 0 or more, not {id}")));
    }
    let epoch = i16::try_from(epoch).ok().filter(|epoch| *epoch >= 0);
    let epoch = epoch.ok_or_else(|| {
        ApiError::invalid("producer_epoch", format!("a producer epoch is from 0 to {}", i16::MAX))
    })?;
    Ok(ProducerIdentity { id: ProducerId(id), epoch: ProducerEpoch(epoch) })
}

fn timeout_ms(request: &v1::InitProducerRequest, config: &TransactionConfig) -> Result<i32, ApiError> {
    let default = DEFAULT_TIMEOUT.min(config.max_timeout);
    let wanted = request.transaction_timeout_ms.map_or(default, |ms| Duration::from_millis(ms.into()));
    // The configuration is checked: the largest timeout fits.
    let timeout = i32::try_from(wanted.as_millis()).ok();
    timeout.filter(|timeout| *timeout > 0 && wanted <= config.max_timeout).ok_or_else(|| {
        let most = config.max_timeout.as_millis();
        ApiError::invalid(
            "transaction_timeout_ms",
            format!(
                "a transaction's timeout is from 1 to {most} ms; the coordinators' --transaction-max-timeout changes the maximum"
            ),
        )
    })
}

fn partitions(topics: &[v1::TopicPartitions]) -> Result<TransactionPartitions, ApiError> {
    let mut all = TransactionPartitions::new();
    for topic in topics {
        let name = TopicName::new(&topic.topic)
            .map_err(|error| ApiError::invalid("topics.topic", format!("{:?}: {error}", topic.topic)))?;
        if let Some(partition) = topic.partitions.iter().find(|partition| **partition < 0) {
            let message = format!("topic {name} has no partition {partition}");
            return Err(ApiError::invalid("topics.partitions", message));
        }
        if !topic.partitions.is_empty() {
            all.entry(name).or_default().extend(topic.partitions.iter().copied().map(PartitionId));
        }
    }
    if all.is_empty() {
        return Err(ApiError::invalid("topics", "name at least one partition"));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(call: WireCall) -> String {
        let error = parse(call, Rules::Own, &TransactionConfig::default()).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidRequest, "{error}");
        error.field.unwrap_or_default()
    }

    fn init(change: impl FnOnce(&mut v1::InitProducerRequest)) -> WireCall {
        let mut request = v1::InitProducerRequest { transactional_id: "a".into(), ..Default::default() };
        change(&mut request);
        let request = Some(request);
        WireCall::InitProducer(internal::InitTransactionalProducer { request, fresh_producer_id: 7 })
    }

    #[test]
    fn invalid_calls_are_refused_with_the_field() {
        assert_eq!(field(init(|request| request.transactional_id = "x".repeat(4_097))), "transactional_id");
        assert_eq!(field(init(|request| request.transactional_id.clear())), "transactional_id");
        assert_eq!(field(init(|request| request.transaction_timeout_ms = Some(0))), "transaction_timeout_ms");
        let too_long = field(init(|request| request.transaction_timeout_ms = Some(900_001)));
        assert_eq!(too_long, "transaction_timeout_ms");
        assert_eq!(field(init(|request| request.producer_id = Some(1))), "producer_epoch");
        assert_eq!(
            field(init(|request| (request.producer_id, request.producer_epoch) = (Some(1), Some(40_000)))),
            "producer_epoch"
        );
        let join = |topic: &str, partitions: Vec<i32>| {
            let topics = vec![v1::TopicPartitions { topic: topic.into(), partitions, ..Default::default() }];
            let transactional_id = "a".into();
            WireCall::JoinTransaction(internal::JoinTransaction {
                transactional_id,
                topics,
                ..Default::default()
            })
        };
        assert_eq!(field(join("a/b", vec![1])), "topics.topic");
        assert_eq!(field(join("t", vec![1, -1])), "topics.partitions");
        assert_eq!(field(join("t", Vec::new())), "topics");
        assert_eq!(field(WireCall::EndTransaction(Default::default())), "outcome");
        assert_eq!(field(WireCall::DescribeTransaction(Default::default())), "transactional_ids");
        let other = parse(WireCall::Cancel(Default::default()), Rules::Own, &TransactionConfig::default());
        assert_eq!(other.unwrap_err().code, ErrorCode::Unsupported);
    }

    #[test]
    fn a_producer_without_a_timeout_gets_the_default() {
        let timeout = |call, config: &TransactionConfig| match parse(call, Rules::Own, config) {
            Ok((_, IdCall::Init(init))) => (init.timeout_ms, init.named),
            other => panic!("{other:?}"),
        };
        let config = TransactionConfig::default();
        assert_eq!(timeout(init(|_| ()), &config), (60_000, None));
        let short = TransactionConfig { max_timeout: Duration::from_secs(5), ..config.clone() };
        assert_eq!(timeout(init(|_| ()), &short).0, 5_000);
        let named = init(|request| {
            request.transaction_timeout_ms = Some(900_000);
            (request.producer_id, request.producer_epoch) = (Some(-1), None);
        });
        assert_eq!(timeout(named, &config), (900_000, None));
    }
}
