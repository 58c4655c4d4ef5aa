//! The operations of Kafka's share consumers.

use super::{Answer, Operations, checked};
use crate::access::{Caller, CheckedRequest};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{LeaveQueue, LockRecords, QueueCall, QueueReply};
use thalweg_queues::{Delivered, LeaveGuard};

impl Operations {
    /// Checks that this broker leads a partition.
    pub fn check_leader(&self, topic: &str, partition: i32) -> Result<(), ApiError> {
        self.local.engine.led_here(topic, partition).map(drop)
    }

    /// Sends a heartbeat, settles records, or leaves.
    pub async fn share_step(&self, caller: &Caller, call: QueueCall) -> Result<Answer<QueueReply>, ApiError> {
        checked(caller, "share_step", call, |call| self.queues.share_step(caller, call)).await
    }

    /// Locks records, and reads their batches.
    pub async fn share_fetch(
        &self,
        caller: &Caller,
        group: &str,
        wanted: LockRecords,
    ) -> Result<Delivered, ApiError> {
        let call = QueueCall {
            group_id: group.to_owned(),
            earlier_attempts: 0,
            step: Some(Step::Lock(wanted.clone())),
        };
        call.check(&caller.access)?;
        let delivered = self.queues.share_fetch(caller, group, wanted).await?;
        // The caller may have lost a right while it waited.
        call.check(&caller.access).map(|()| delivered)
    }

    /// A guard that ends the locks of a session when it is dropped. It needs no right, because nobody can guess the
    /// number of another session.
    pub fn share_session(&self, group: &str, leave: LeaveQueue) -> Option<LeaveGuard> {
        self.queues.leave_on_drop(group, leave)
    }
}
