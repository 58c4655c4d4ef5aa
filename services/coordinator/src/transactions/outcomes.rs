//! Tells the leaders of partitions what has become of transactions that are still open there. A marker can get
//! lost, for example in an unclean election, or while its topic is set aside.

use super::call::OpenTransaction;
use super::{AfterWrite, TransactionShard};
use crate::shard::{CallId, Now, WriteId};
use std::collections::{BTreeMap, HashSet};
use thalweg_proto::internal::v1 as internal;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::v1;
use thalweg_transaction_rules::InSharedEpoch;
use thalweg_types::ProducerId;
use thalweg_types::transaction::{Outcome, TransactionalId};

impl TransactionShard {
    /// Responds for those of the transactions that this shard knows, as soon as their states are durable.
    pub(super) fn find_outcomes(&mut self, call: CallId, open: &[OpenTransaction], now: Now) {
        let owners = self.owners_of(&open.iter().map(|open| open.who.id).collect());
        let (mut found, mut after) = (Vec::new(), WriteId(0));
        for (index, OpenTransaction { who, at, last_marker }) in (0..).zip(open) {
            let Some(id) = owners.get(&who.id) else { continue };
            self.assume_begun(id, Some(*who), now);
            let Some(entry) = self.ids.get(id) else { continue };
            let Some(state) = &entry.state else { continue };
            let has_joined = match at.partition.get() {
                ..0 => !state.partitions.is_empty(),
                _ => state.partitions.get(&at.topic).is_some_and(|joined| joined.contains(&at.partition)),
            };
            let shared = state.find_in_shared_epoch(*who, *last_marker, has_joined);
            let (outcome, marker_number) = match shared {
                None => (state.outcome_of(*who), None),
                Some(InSharedEpoch::Pending) => (None, None),
                Some(InSharedEpoch::Ended(outcome, number)) => (Some(outcome), Some(number)),
                Some(InSharedEpoch::Unknown) => continue,
            };
            let outcome = match outcome {
                Some(Outcome::Commit) => v1::TransactionOutcome::Commit,
                Some(Outcome::Abort) => v1::TransactionOutcome::Abort,
                None if shared.is_some() || state.current() == Some(*who) => {
                    v1::TransactionOutcome::Unspecified
                }
                None => {
                    // The shard has lost records. If the producer id reached this epoch again, the new transaction
                    // would decide the old one. The next producer gets another id instead.
                    let is_ahead = who.id == state.producer.id && who.epoch > state.producer.epoch;
                    let is_idle = entry.held.is_empty()
                        && entry.open_since().is_none()
                        && state.state.decided().is_none();
                    if is_ahead && is_idle && at.partition.get() >= 0 {
                        tracing::error!(%id, producer = %who, "a partition knows a later epoch than the coordinator; the id is reset");
                        self.remove_id(id, now);
                    }
                    continue;
                }
            };
            let must_join = outcome == v1::TransactionOutcome::Unspecified && !has_joined;
            found.push(internal::FoundOutcome {
                index,
                transactional_id: id.to_string(),
                outcome: outcome.into(),
                must_join,
                marker_number,
            });
            after = after.max(entry.last_write);
        }
        let reply = Reply::FindOutcomes(internal::FindOutcomesReply { found });
        self.after(after, AfterWrite::Reply(call, Ok(reply)), now);
    }

    /// The transactional ids that have or had these producer ids.
    fn owners_of(&self, wanted: &HashSet<ProducerId>) -> BTreeMap<ProducerId, TransactionalId> {
        let states = self.ids.iter().filter_map(|(id, entry)| Some((id, entry.state.as_ref()?)));
        let all = states.flat_map(|(id, state)| state.producer_ids().map(move |producer| (producer, id)));
        all.filter(|(producer, _)| wanted.contains(producer))
            .map(|(producer, id)| (producer, id.clone()))
            .collect()
    }
}
