//! Lists the groups or transactional ids of several shards, one shard after the other.

use super::route::send;
use crate::mailboxes::Call;
use crate::node::Node;
use crate::reply_queue::Responder;
use crate::serving::HostedShard;
use crate::transactions::MAX_LISTED;
use std::sync::Arc;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::{ApiError, v1};
use thalweg_types::{ErrorCode, PartitionId};
use tokio::time::Instant;

/// A call for the lists of several shards.
pub(super) struct Lists {
    /// The shards.
    pub(super) shards: Vec<PartitionId>,
    /// The number of shards that exist.
    pub(super) of: i32,
    /// When the caller gives up.
    pub(super) until: Option<Instant>,
    /// Sends the whole list.
    pub(super) responder: Responder,
}

impl Lists {
    /// Asks one shard after the other, and replies with all entries. Fails if one of the shards is not served
    /// here. `join` adds a shard's reply to those before. The responder passes through every shard, and with
    /// it the budget that it holds.
    pub(super) fn collect<M: HostedShard, T: Default + Send + 'static>(
        self,
        node: &Arc<Node>,
        call: impl Fn() -> M::Call + Send + 'static,
        (join, finish): ListMerger<T>,
    ) {
        let Lists { shards, of, until, mut responder } = self;
        if shards.len() > usize::try_from(of).unwrap_or(0) {
            return responder.send(Err(ApiError::invalid("shards", format!("there are {of} shards"))));
        }
        let node = Arc::clone(node);
        tokio::spawn(async move {
            let mut all = T::default();
            for shard in shards {
                let (intercepted, told) = responder.intercept();
                let call = Call { id: node.next_call(), what: call(), responder: intercepted, until };
                send::<M>(&node, shard, vec![call]);
                // If the inner responder was dropped, it has already sent an error.
                let Ok((told, next)) = told.await else { return };
                responder = next;
                let joined = told.and_then(|reply| match join(&mut all, reply) {
                    true => Ok(()),
                    false => Err(ApiError::new(ErrorCode::Internal, "another answer")),
                });
                if let Err(error) = joined {
                    return responder.send(Err(error));
                }
            }
            responder.send(Ok(finish(all)));
        });
    }
}

/// How to join the replies of several shards: adds one reply, and makes the whole reply.
type ListMerger<T> = (fn(&mut T, Reply) -> bool, fn(T) -> Reply);

/// Groups, ordered by id.
pub(super) const GROUPS: ListMerger<Vec<v1::ListedGroup>> = (
    |all, reply| {
        let Reply::ListGroups(response) = reply else { return false };
        all.extend(response.groups);
        true
    },
    |mut groups| {
        groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
        Reply::ListGroups(v1::ListGroupsResponse { groups, ..Default::default() })
    },
);

/// Transactional ids, ordered by id. At most [`MAX_LISTED`].
pub(super) const TRANSACTIONS: ListMerger<Vec<v1::TransactionListing>> = (
    |all, reply| {
        let Reply::ListTransactions(response) = reply else { return false };
        all.extend(response.transactions);
        true
    },
    |mut transactions| {
        transactions.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
        transactions.truncate(MAX_LISTED);
        Reply::ListTransactions(v1::ListTransactionsResponse { transactions, ..Default::default() })
    },
);
