//! The operations of Kafka's share consumers.

use super::delivered::DeliveryCounter;
use super::{Answer, Operations, checked};
use crate::access::{Caller, CheckedRequest};
use bytes::Bytes;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::queue_call::Step;
use thalweg_proto::internal::v1::{LeaveQueue, LockRecords, LockedRecords, QueueCall, QueueReply};
use thalweg_queues::LeaveGuard;

impl Operations {
    /// Checks that this broker leads a partition.
    pub fn check_leader(&self, topic: &str, partition: i32) -> Result<(), ApiError> {
        self.local.engine.led_here(topic, partition).map(drop)
    }

    /// Sends a heartbeat, settles records, or leaves.
    pub async fn share_step(&self, caller: &Caller, call: QueueCall) -> Result<Answer<QueueReply>, ApiError> {
        checked(caller, "share_step", call, |call| self.queues.share_step(caller, call)).await
    }

    /// Locks records, and reads their batches. The answer begins with the duration of the locks, in milliseconds.
    pub async fn share_fetch(
        &self,
        caller: &Caller,
        group: &str,
        wanted: LockRecords,
    ) -> Result<Answer<(u32, Vec<(LockedRecords, Bytes)>)>, ApiError> {
        let call = QueueCall {
            group_id: group.to_owned(),
            earlier_attempts: 0,
            step: Some(Step::Lock(wanted.clone())),
        };
        call.check(&caller.access)?;
        let mut delivered = self.queues.share_fetch(caller, group, wanted).await?;
        // The caller may have lost a right while it waited.
        call.check(&caller.access)?;
        let partitions = delivered.take_batches();
        let counter = DeliveryCounter::new(&self.local, caller);
        for (locked, batches) in &partitions {
            counter.locked(locked, batches);
        }
        Ok(Answer { message: (delivered.lock_duration_ms, partitions), charge: Some(delivered.charge) })
    }

    /// A guard that ends the locks of a session when it is dropped. It needs no right, because nobody can guess the
    /// number of another session.
    pub fn share_session(&self, group: &str, leave: LeaveQueue) -> Option<LeaveGuard> {
        self.queues.leave_on_drop(group, leave)
    }
}
