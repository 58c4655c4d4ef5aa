//! [`SavedTransactions`]: the outcomes of the transactions that are open in a point's partitions.

use crate::{ExtentError, Point, Series, batches};
use std::collections::BTreeMap;
use thalweg_transaction_rules::{InSharedEpoch, ProducerIdentity, TransactionMetadata, TransactionRecord};
use thalweg_types::internal_topics::TRANSACTIONS_TOPIC;
use thalweg_types::planted::{Bug, planted};
use thalweg_types::transaction::Outcome;
use thalweg_types::{ProducerId, TopicPartition};

/// The state of all transactional ids at the moment of a point.
#[derive(Debug, Default)]
pub struct SavedTransactions {
    states: Vec<TransactionMetadata>,
    /// The index of the state that has or had each producer id.
    by_producer: BTreeMap<ProducerId, usize>,
}

impl SavedTransactions {
    /// Reads the point's `__transaction_state`. An error comes with its partition.
    pub async fn load(
        series: &Series,
        point: &Point,
    ) -> Result<SavedTransactions, (TopicPartition, ExtentError)> {
        let Some(topic) = point.internal_topic(TRANSACTIONS_TOPIC) else {
            return Ok(SavedTransactions::default());
        };
        let mut states = BTreeMap::new();
        for (index, partition) in topic.partitions() {
            let replay = |key: &[u8], value: Option<&[u8]>| {
                let TransactionRecord { id, metadata } = TransactionRecord::decode(key, value)?;
                match metadata {
                    Some(state) => states.insert(id, state),
                    None => states.remove(&id),
                };
                Ok(())
            };
            let replayed = batches::replay(series, partition, replay).await;
            replayed.map_err(|error| (TopicPartition::new(topic.name.clone(), index), error))?;
        }
        Ok(SavedTransactions::of(states.into_values().collect()))
    }

    pub(crate) fn of(states: Vec<TransactionMetadata>) -> SavedTransactions {
        let ids = states
            .iter()
            .enumerate()
            .flat_map(|(index, state)| state.producer_ids().map(move |id| (id, index)));
        SavedTransactions { by_producer: ids.collect(), states }
    }

    /// How the transaction ends that `who` has open in a partition. It is committed if its coordinator had decided
    /// that, and otherwise aborted. `last_marker` is the number of the producer's marker before it.
    pub fn outcome(&self, who: ProducerIdentity, at: &TopicPartition, last_marker: i32) -> Outcome {
        let Some(state) = self.by_producer.get(&who.id).map(|index| &self.states[*index]) else {
            return Outcome::Abort;
        };
        let has_joined = state.partitions.get(&at.topic).is_some_and(|joined| joined.contains(&at.partition));
        let decided = match state.find_in_shared_epoch(who, last_marker, has_joined) {
            _ if planted(Bug::RestoreTearsTransactions) => None,
            None => state.outcome_of(who),
            Some(InSharedEpoch::Pending) => state.state.decided(),
            Some(InSharedEpoch::Ended(outcome, _)) => Some(outcome),
            Some(InSharedEpoch::Unknown) => None,
        };
        decided.unwrap_or(Outcome::Abort)
    }
}
