//! Sends each call to the shard of its group or transactional id.

use super::list::{GROUPS, Lists, TRANSACTIONS};
use crate::config::TransactionConfig;
use crate::lag;
use crate::mailboxes::{Call, Message};
use crate::node::Node;
use crate::reply_queue::{ReplyQueue, Responder};
use crate::schemas::SchemaLog;
use crate::serving::{Groups, HostedShard, not_coordinator};
use crate::shard::{ClientOfCall, Rules, ShardCall, ShardId};
use crate::transactions::{IdCall, TransactionCall, TransactionShard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::access::principal;
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_call::Call as WireCall;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::Reader;
use thalweg_types::group::GroupId;
use thalweg_types::internal_topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use thalweg_types::shard::shard_of;
use thalweg_types::transaction::TransactionalId;
use thalweg_types::{ErrorCode, PartitionId, TopicName, TopicPartition};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

/// How much earlier than the broker the coordinator gives up: a tenth of the time, at most 50 ms. Then the
/// coordinator's error still reaches the broker.
const DEADLINE_MARGIN_DIVISOR: u32 = 10;
const MAX_DEADLINE_MARGIN: Duration = Duration::from_millis(50);

/// Sends the calls of one message to their shards. Calls for the same shard are sent together.
pub fn dispatch(
    node: &Arc<Node>,
    queue: &Arc<ReplyQueue>,
    calls: impl Iterator<Item = (internal::GroupCall, OwnedSemaphorePermit)>,
) {
    let image = node.metadata.image();
    let shards = Node::partitions_of(&image, OFFSETS_TOPIC);
    let transaction_shards = Node::partitions_of(&image, TRANSACTIONS_TOPIC);
    let mut by_shard: BTreeMap<PartitionId, Vec<Call<ShardCall>>> = BTreeMap::new();
    let mut transactions: BTreeMap<PartitionId, Vec<Call<TransactionCall>>> = BTreeMap::new();
    let mut cancelled: BTreeMap<ShardId, Vec<_>> = BTreeMap::new();
    for (call, charge) in calls {
        let internal::GroupCall {
            id,
            client_host,
            within_ms,
            call,
            trace_context,
            reader,
            reader_roles,
            reader_is_super_user,
            is_from_kafka,
        } = call;
        if let Some(WireCall::Cancel(_)) = call {
            if let Some((shard, call)) = queue.find_call(id) {
                cancelled.entry(shard).or_default().push(call);
            }
            continue;
        }
        let responder = Responder::to_stream(Arc::clone(queue), id, charge);
        let until = (within_ms > 0).then(|| {
            let within = Duration::from_millis(within_ms.into());
            Instant::now() + within - (within / DEADLINE_MARGIN_DIVISOR).min(MAX_DEADLINE_MARGIN)
        });
        let gives_up = until.map(|until| until.saturating_duration_since(node.started));
        let reader = parse_reader(&reader, &reader_roles, reader_is_super_user);
        let rules = if is_from_kafka { Rules::Kafka } else { Rules::Own };
        let client = reader.map(|reader| ClientOfCall { host: client_host.into(), reader, rules });
        let what = client.and_then(|client| parse_call(call, client, gives_up, &node.config.transactions));
        let what = match what {
            Ok(what) => what,
            Err(error) => {
                responder.send(Err(error));
                continue;
            }
        };
        let call = node.next_call();
        match what {
            ParsedCall::OfGroup(group, what) => {
                let shard = shard_for(group.as_str(), shards);
                queue.add_call(id, ShardId::Groups(shard), call);
                let responder = match &what {
                    ShardCall::Queue {
                        request: internal::QueueCall { step: Some(Step::Describe(_)), .. },
                        ..
                    }
                    | ShardCall::DescribeGroup(_) => complete_description(node, responder),
                    _ => responder,
                };
                by_shard.entry(shard).or_default().push(Call { id: call, what, responder, until });
            }
            ParsedCall::OfShard(shard, what) => {
                queue.add_call(id, ShardId::Groups(shard), call);
                by_shard.entry(shard).or_default().push(Call { id: call, what, responder, until });
            }
            ParsedCall::OfTransaction(of, what) => {
                let shard = shard_for(of.as_str(), transaction_shards);
                queue.add_call(id, ShardId::Transactions(shard), call);
                let trace_context = trace_context.filter(|_| node.tracing.propagates());
                let what = TransactionCall::OfId(of, what.traced(trace_context));
                transactions.entry(shard).or_default().push(Call { id: call, what, responder, until });
            }
            ParsedCall::OfTransactionShard(shard, what) => {
                queue.add_call(id, ShardId::Transactions(shard), call);
                transactions.entry(shard).or_default().push(Call { id: call, what, responder, until });
            }
            ParsedCall::OfSchemas(what) => {
                queue.add_call(id, ShardId::Schemas, call);
                send::<SchemaLog>(node, PartitionId(0), vec![Call { id: call, what, responder, until }]);
            }
            // Cancelling a list has no effect.
            ParsedCall::ListGroups(wanted, request) => {
                queue.add_call(id, ShardId::Groups(PartitionId(-1)), call);
                let lists = Lists { shards: wanted, of: shards, until, responder };
                lists.collect::<Groups, _>(node, move || ShardCall::ListGroups(request.clone()), GROUPS);
            }
            ParsedCall::ListTransactions(wanted, request) => {
                queue.add_call(id, ShardId::Transactions(PartitionId(-1)), call);
                let lists = Lists { shards: wanted, of: transaction_shards, until, responder };
                let call = move || TransactionCall::List(request.clone());
                lists.collect::<TransactionShard, _>(node, call, TRANSACTIONS);
            }
        }
    }
    for (shard, calls) in by_shard {
        send::<Groups>(node, shard, calls);
    }
    for (shard, calls) in transactions {
        send::<TransactionShard>(node, shard, calls);
    }
    // Cancel after sending the calls, because the message may contain both a call and its cancellation.
    for (shard, calls) in cancelled {
        node.cancel(shard, calls);
    }
}

/// The shard of an id. Without shards in the metadata, it is one that never exists, so that the call is refused: the
/// topic may have been created since the metadata was read, and its first shard must not get all ids.
fn shard_for(id: &str, shards: i32) -> PartitionId {
    if shards > 0 { shard_of(id, shards) } else { PartitionId(-1) }
}

/// Sends calls to a shard. Refuses them if the shard is not served here.
pub(super) fn send<M: HostedShard>(node: &Node, shard: PartitionId, calls: Vec<Call<M::Call>>) {
    if let Err(Message::Calls(calls)) = M::mailboxes(node).send(shard, Message::Calls(calls)) {
        let error = match TopicName::new(M::TOPIC) {
            Ok(topic) => not_coordinator(node, &TopicPartition::new(topic, shard)),
            Err(_) => ApiError::new(ErrorCode::NotCoordinator, "the shard is not served here"),
        };
        calls.into_iter().for_each(|call| call.responder.send(Err(error.clone())));
    }
}

#[allow(clippy::large_enum_variant, reason = "nearly every call is the large variant, and none is kept")]
enum ParsedCall {
    OfGroup(GroupId, ShardCall),
    OfShard(PartitionId, ShardCall),
    OfTransaction(TransactionalId, IdCall),
    OfTransactionShard(PartitionId, TransactionCall),
    OfSchemas(internal::SchemaLogCall),
    ListGroups(Vec<PartitionId>, v1::ListGroupsRequest),
    ListTransactions(Vec<PartitionId>, v1::ListTransactionsRequest),
}

/// Checks a call and finds out what it is about. `until` is when the caller gives up, counted from the start
/// of the coordinator.
///
/// Errors: `INVALID_REQUEST`, `UNSUPPORTED`.
fn parse_call(
    call: Option<WireCall>,
    client: ClientOfCall,
    until: Option<Duration>,
    config: &TransactionConfig,
) -> Result<ParsedCall, ApiError> {
    let group = |id: &str, field: &str| {
        GroupId::of_any_protocol(id).map_err(|error| ApiError::invalid(field, error.to_string()))
    };
    let single = |ids: &[String]| match ids {
        [id] => group(id, "group_ids"),
        _ => Err(ApiError::invalid("group_ids", "name exactly one group")),
    };
    let Some(call) = call else {
        let message = "the call is not known; the coordinator may be older than the broker";
        return Err(ApiError::new(ErrorCode::Unsupported, message));
    };
    let rules = client.rules;
    let about_offsets = |(group, call)| {
        (group, if rules == Rules::Kafka { ShardCall::OfKafka(Box::new(call)) } else { call })
    };
    let (group, what) = match call {
        WireCall::Heartbeat(request) => {
            let group = group(&request.group_id, "group_id")?;
            (group, ShardCall::Heartbeat { request, client })
        }
        WireCall::Classic(request) => {
            (group(&request.group_id, "group_id")?, ShardCall::Classic { request, client })
        }
        WireCall::Queue(request) => {
            let id = group(&request.group_id, "group_id")?;
            (id.clone(), ShardCall::Queue { id, request, client })
        }
        WireCall::CommitOffsets(request) => {
            let (group, member) = (group(&request.group_id, "group_id")?, request.member_id.clone());
            about_offsets(for_member(group, member, client.reader, ShardCall::CommitOffsets(request)))
        }
        WireCall::RestoreOffsets(request) => {
            (group(&request.group_id, "group_id")?, ShardCall::RestoreOffsets(request))
        }
        WireCall::FetchOffsets(request) => {
            about_offsets((group(&request.group_id, "group_id")?, ShardCall::FetchOffsets { request, until }))
        }
        WireCall::DescribeGroup(request) => (single(&request.group_ids)?, ShardCall::DescribeGroup(request)),
        WireCall::DeleteGroup(request) => (single(&request.group_ids)?, ShardCall::DeleteGroup(request)),
        WireCall::DeleteOffsets(request) => {
            about_offsets((group(&request.group_id, "group_id")?, ShardCall::DeleteOffsets(request)))
        }
        WireCall::ConfigureGroup(request) => {
            (group(&request.group_id, "group_id")?, ShardCall::ConfigureGroup(request))
        }
        WireCall::ListGroups(request) => {
            let shards = request.shards.into_iter().map(PartitionId).collect();
            return Ok(ParsedCall::ListGroups(shards, request.request.unwrap_or_default()));
        }
        WireCall::CommitTransactionOffsets(request) => {
            let commit =
                request.commit.as_ref().ok_or_else(|| ApiError::invalid("commit", "it is missing"))?;
            let group = group(&commit.group_id, "commit.group_id")?;
            let member = commit.member_id.clone();
            about_offsets(for_member(
                group,
                member,
                client.reader,
                ShardCall::CommitTransactionOffsets(request),
            ))
        }
        WireCall::EndOffsetTransactions(request) => {
            let what = ShardCall::EndOffsetTransactions(request.markers);
            return Ok(ParsedCall::OfShard(PartitionId(request.shard), what));
        }
        WireCall::ListOffsetTransactions(request) => {
            return Ok(ParsedCall::OfShard(PartitionId(request.shard), ShardCall::ListOffsetTransactions));
        }
        WireCall::SchemaLog(call) => return Ok(ParsedCall::OfSchemas(call)),
        WireCall::FindOutcomes(request) => {
            let what = crate::transactions::parse_open(&request.transactions)?;
            return Ok(ParsedCall::OfTransactionShard(PartitionId(request.shard), what));
        }
        WireCall::ListTransactions(request) => {
            let shards = request.shards.into_iter().map(PartitionId).collect();
            return Ok(ParsedCall::ListTransactions(shards, request.request.unwrap_or_default()));
        }
        call @ (WireCall::InitProducer(_)
        | WireCall::JoinTransaction(_)
        | WireCall::ReportWrites(_)
        | WireCall::EndTransaction(_)
        | WireCall::DescribeTransaction(_)
        | WireCall::AbortTransaction(_)) => {
            let (id, call) = crate::transactions::parse(call, rules, config)?;
            return Ok(ParsedCall::OfTransaction(id, call));
        }
        // Cancellations are handled by the caller.
        WireCall::Cancel(_) => return Err(ApiError::invalid("call", "a cancellation is not answered")),
    };
    Ok(ParsedCall::OfGroup(group, what))
}

/// The caller that a broker names; `None` if the broker does not check access.
fn parse_reader(name: &str, roles: &[String], is_super_user: bool) -> Result<Option<Reader>, ApiError> {
    if name.is_empty() {
        return Ok(None);
    }
    let roles = roles.iter().map(|role| principal(role, "reader_roles")).collect::<Result<_, _>>()?;
    Ok(Some(Reader { principal: principal(name, "reader")?, roles, is_super_user }))
}

/// Adds the check of the member's owner to a commit, if it needs one.
fn for_member(
    group: GroupId,
    member: String,
    caller: Option<Reader>,
    commit: ShardCall,
) -> (GroupId, ShardCall) {
    match caller.filter(|_| !member.is_empty()) {
        Some(caller) => {
            (group.clone(), ShardCall::ForMember { group, member, caller, commit: Box::new(commit) })
        }
        None => (group, commit),
    }
}

/// Returns a responder that adds the coordinator, log ends and lag to a description before it is sent.
fn complete_description(node: &Arc<Node>, responder: Responder) -> Responder {
    let (intercepted, told) = responder.intercept();
    let (node, since) = (Arc::clone(node), Instant::now());
    tokio::spawn(async move {
        // If the inner responder was dropped, it has already sent an error.
        let Ok((told, responder)) = told.await else { return };
        let told = match told {
            Ok(Reply::DescribeGroup(mut response)) => {
                for group in response.groups.iter_mut().filter_map(|result| result.group.as_mut()) {
                    group.coordinator_id = node.config.node_id.get();
                    group.coordinator_endpoint = node.endpoint.clone();
                    lag::complete(&node.lag, group, since).await;
                }
                Ok(Reply::DescribeGroup(response))
            }
            Ok(Reply::Queue(mut reply)) => {
                if let Some(queue) = &mut reply.description {
                    queue.coordinator_id = node.config.node_id.get();
                    lag::queues::complete(&node.lag, queue.partitions.iter_mut(), since).await;
                }
                Ok(Reply::Queue(reply))
            }
            told => told,
        };
        responder.send(told);
    });
    intercepted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_has_no_shard_while_the_metadata_lacks_the_topic() {
        assert_eq!((shard_for("a", 50), shard_for("a", 0)), (PartitionId(47), PartitionId(-1)));
    }
}
