//! [`SavedTransactions`]: the outcomes of the transactions that are open in a point's partitions.

use std::collections::BTreeMap;
use thalweg_proto::ApiError;
use thalweg_state_transfer::{Cut, OpenTransaction, replay, shards};
use thalweg_transaction_rules::{InSharedEpoch, ProducerIdentity, TransactionMetadata, TransactionRecord};
use thalweg_types::internal_topics::TRANSACTIONS_TOPIC;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::transaction::Outcome;
use thalweg_types::{PartitionId, ProducerId};

/// The state of all transactional ids at the moment of a point.
#[derive(Debug, Default)]
pub struct SavedTransactions {
    states: Vec<TransactionMetadata>,
    /// The index of the state that has or had each producer id.
    by_producer: BTreeMap<ProducerId, usize>,
}

impl SavedTransactions {
    /// Reads the point's `__transaction_state`.
    pub async fn load(cut: &dyn Cut) -> Result<SavedTransactions, ApiError> {
        let mut states = BTreeMap::new();
        for shard in shards(cut, TRANSACTIONS_TOPIC) {
            let apply = |key: &[u8], value: Option<&[u8]>| {
                let TransactionRecord { id, metadata } = TransactionRecord::decode(key, value)?;
                match metadata {
                    Some(state) => states.insert(id, state),
                    None => states.remove(&id),
                };
                Ok(())
            };
            replay(cut, TRANSACTIONS_TOPIC, shard, apply).await?;
        }
        Ok(SavedTransactions::of(states.into_values().collect()))
    }

    fn of(states: Vec<TransactionMetadata>) -> SavedTransactions {
        let ids = states
            .iter()
            .enumerate()
            .flat_map(|(index, state)| state.producer_ids().map(move |id| (id, index)));
        SavedTransactions { by_producer: ids.collect(), states }
    }

    /// How a transaction ends that is open in a partition. It is committed if its coordinator had decided that, and
    /// otherwise aborted.
    pub fn outcome(&self, topic: &str, partition: PartitionId, open: OpenTransaction) -> Outcome {
        let who = ProducerIdentity { id: open.producer_id, epoch: open.producer_epoch };
        let Some(state) = self.by_producer.get(&who.id).map(|index| &self.states[*index]) else {
            return Outcome::Abort;
        };
        let has_joined = state.partitions.get(topic).is_some_and(|joined| joined.contains(&partition));
        let decided = match state.find_in_shared_epoch(who, open.last_marker, has_joined) {
            _ if planted(Bug::RestoreTearsTransactions) => None,
            None => state.outcome_of(who),
            Some(InSharedEpoch::Pending) => state.state.decided(),
            Some(InSharedEpoch::Ended(outcome, _)) => Some(outcome),
            Some(InSharedEpoch::Unknown) => None,
        };
        decided.unwrap_or(Outcome::Abort)
    }
}
