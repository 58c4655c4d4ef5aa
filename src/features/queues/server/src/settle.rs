//! Passes the settlements of a worker on to its queue's coordinator.

use crate::{Queues, check};
use thalweg_cluster_logs::caller::Caller;
use thalweg_coordinator_client::ids::Ids;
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
        let group = Ids::STORED.group(group, "group_id")?;
        let step = Step::Settle(SettleRecords { settlements, ..Default::default() });
        let (reply, _) = self.coordinators.queue_step(caller, &group, step).await?;
        let mut failures = reply.failures;
        failures.sort_by_key(|failure| failure.index);
        Ok(failures)
    }
}
