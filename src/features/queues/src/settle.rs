//! Passes the settlements of a worker on to its queue's coordinator.

use crate::{Queues, check};
use thalweg_cluster_logs::caller::Caller;
use thalweg_coordination::ids::Ids;
use thalweg_coordination::unexpected_reply;
use thalweg_core::ErrorCode;
use thalweg_core::metadata::features::JOB_CONTROL_LEVEL;
use thalweg_proto::internal::v1::SettleRecords;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::{ApiError, v1};

impl Queues {
    /// Checks settlements, and sends them to the coordinator. Returns those that have failed.
    pub(crate) async fn settle_all(
        &self,
        caller: &Caller,
        group: &str,
        mut settlements: Vec<v1::Settlement>,
    ) -> Result<Vec<v1::SettleFailure>, ApiError> {
        check::settlements(&mut settlements)?;
        let group = Ids::stored(&self.context).group(group, "group_id")?;
        // An older coordinator would take a snooze for an acceptance.
        let may_snooze = self.context.metadata.image().feature_level() >= JOB_CONTROL_LEVEL;
        let mut failures = Vec::new();
        let mut sent = SettleRecords::default();
        let mut sent_indexes = Vec::new();
        for (index, settlement) in (0..).zip(settlements) {
            if settlement.outcome() == v1::Outcome::Snooze && !may_snooze {
                failures.push(refused_snooze(index));
            } else {
                sent.settlements.push(settlement);
                sent_indexes.push(index);
            }
        }
        let (reply, _) = self.coordinators.queue_step(caller, &group, Step::Settle(sent)).await?;
        for failure in reply.failures {
            let index = *sent_indexes.get(failure.index as usize).ok_or_else(unexpected_reply)?;
            failures.push(v1::SettleFailure { index, ..failure });
        }
        failures.sort_by_key(|failure| failure.index);
        Ok(failures)
    }
}

fn refused_snooze(index: u32) -> v1::SettleFailure {
    let message = format!(
        "a snooze needs feature level {JOB_CONTROL_LEVEL}; raise it with: thalweg cluster features upgrade"
    );
    let error = ApiError::new(ErrorCode::IncompatibleFeatureLevel, message);
    v1::SettleFailure { index, error: Some(error.to_proto()) }
}
