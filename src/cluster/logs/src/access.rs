//! [`Access`]: the permissions of one call. The broker's access control makes the decisions.

use futures_util::future::BoxFuture;
use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{Operation, Principal, Reader, Resource, Verdict};
use thalweg_types::batch::BatchHeader;
use thalweg_types::{ErrorCode, ProducerId};

/// The permissions of the caller of one call. A clone has the same permissions.
#[derive(Debug, Clone)]
pub enum Access {
    /// Everything: access control is off, or another server calls, which has checked its client.
    Unlimited,
    /// The operations that the rules allow to the caller.
    Limited(Arc<dyn Permissions>),
}

/// The decisions of access control about one caller. Code that needs a decision calls [`Access`].
pub trait Permissions: Any + Debug + Send + Sync {
    /// See [`Access::check`].
    fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ApiError>;
    /// See [`Access::may`].
    fn may(&self, operation: Operation, resource: Resource<'_>) -> bool;
    /// See [`Access::verdict`].
    fn verdict(&self, operation: Operation, resource: Resource<'_>) -> Verdict;
    /// See [`Access::audit_refusal`].
    fn audit_refusal(&self, operation: Operation, resource: Resource<'_>, why: &str);
    /// Checks that the caller may write to `topic` with this producer id outside of transactions.
    fn check_producer(&self, id: ProducerId, topic: &str) -> Result<(), ApiError>;
    /// See [`Access::may_use`].
    fn may_use(&self, id: ProducerId) -> bool;
    /// See [`Access::principal`].
    fn principal(&self) -> Option<&Principal>;
    /// See [`Access::reader`].
    fn reader(&self) -> Option<Reader>;
    /// See [`Access::owner`]. `None` if the caller is unknown.
    fn owner(&self) -> Option<Reader>;
    /// See [`Access::read_quota`].
    fn read_quota(&self) -> Option<u64>;
    /// See [`Access::charge_read_quota`].
    fn charge_read_quota(&self, bytes: usize);
    /// See [`Access::charge_write_quota`].
    fn charge_write_quota(&self, bytes: usize);
    /// See [`Access::is_over_read_quota`].
    fn is_over_read_quota(&self) -> bool;
    /// See [`Access::lost`].
    fn lost(&self) -> BoxFuture<'_, ApiError>;
}

impl Access {
    fn permissions(&self) -> Option<&dyn Permissions> {
        match self {
            Access::Unlimited => None,
            Access::Limited(permissions) => Some(&**permissions),
        }
    }

    /// Checks that the caller may do this. The result does not depend on whether the resource exists.
    ///
    /// Errors: `PERMISSION_DENIED`, `ACCESS_CHANGED` (the credential has ended since the call began),
    /// `INVALID_REQUEST` (the name is too long).
    pub fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ApiError> {
        self.permissions().map_or(Ok(()), |permissions| permissions.check(operation, resource))
    }

    /// Checks a resource that the request does not name. If the caller may not describe it, the error has
    /// `description` in place of its name.
    pub fn check_unnamed(
        &self,
        operation: Operation,
        resource: Resource<'_>,
        description: &str,
    ) -> Result<(), ApiError> {
        match self.check(operation, resource) {
            Err(error)
                if error.code == ErrorCode::PermissionDenied && !self.may(Operation::Describe, resource) =>
            {
                let message = format!(
                    "the caller has no right to {operation} on {description}; the audit log has its name"
                );
                Err(ApiError::new(error.code, message))
            }
            checked => checked,
        }
    }

    /// Checks that the caller may fill a new topic `target` with the records of `source`. Every way to restore a
    /// topic calls this, because other rules may apply to the copy.
    pub fn check_copy(&self, source: &str, target: &str) -> Result<(), ApiError> {
        self.check_unnamed(Operation::Read, Resource::topic(source), "the source topic")?;
        self.check(Operation::Create, Resource::topic(target))?;
        self.check(Operation::Write, Resource::topic(target))
    }

    /// Checks one permission on each of these topics.
    pub fn check_topics<'a>(
        &self,
        operation: Operation,
        names: impl IntoIterator<Item = &'a String>,
    ) -> Result<(), ApiError> {
        // Requests often name many partitions of one topic in a row.
        let mut last: Option<&String> = None;
        for name in names {
            if last.replace(name) != Some(name) {
                self.check(operation, Resource::topic(name))?;
            }
        }
        Ok(())
    }

    /// Whether the caller may do this. Only for responses that leave out what the caller may not see. To refuse
    /// something, use [`check`](Self::check), which writes to the audit log.
    pub fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.permissions().is_none_or(|permissions| permissions.may(operation, resource))
    }

    /// What the rules say, also if the broker does not enforce them. Use it to choose which of several permissions
    /// to [`check`](Self::check).
    pub fn verdict(&self, operation: Operation, resource: Resource<'_>) -> Verdict {
        self.permissions().map_or(Verdict::Allowed, |permissions| permissions.verdict(operation, resource))
    }

    /// Writes a refusal to the audit log that has another reason than the rules.
    pub fn audit_refusal(&self, operation: Operation, resource: Resource<'_>, why: &str) {
        if let Some(permissions) = self.permissions() {
            permissions.audit_refusal(operation, resource, why);
        }
    }

    /// Checks the permissions for a produce request.
    pub fn check_produce(&self, request: &v1::ProduceRequest) -> Result<(), ApiError> {
        if request.transactional_id.is_empty() {
            return self.check_write(&request.topic, || producer_of(request));
        }
        // The leader checks that the producer id is that of the transactional id.
        self.check(Operation::Write, Resource::topic(&request.topic))?;
        self.check(Operation::Write, Resource::transactional_id(&request.transactional_id))
    }

    /// Checks the permissions for a write outside of transactions. `producer` is called only if the decision
    /// needs the producer id.
    pub(crate) fn check_write(
        &self,
        topic: &str,
        producer: impl FnOnce() -> ProducerId,
    ) -> Result<(), ApiError> {
        let Some(permissions) = self.permissions() else { return Ok(()) };
        permissions.check(Operation::Write, Resource::topic(topic))?;
        permissions.check_producer(producer(), topic)
    }

    /// Whether the caller may write with this producer id outside of transactions.
    pub fn may_use(&self, id: ProducerId) -> bool {
        self.permissions().is_none_or(|permissions| permissions.may_use(id))
    }

    /// The caller; `None` if the broker does not know it.
    pub fn principal(&self) -> Option<&Principal> {
        self.permissions()?.principal()
    }

    /// The caller as a coordinator must know it. `None`: it may read all topics, and speak for all members.
    pub fn reader(&self) -> Option<Reader> {
        self.permissions()?.reader()
    }

    /// The caller as the owner of a setting that acts later, when access control may have become required. An
    /// unknown caller is [`Reader::unknown`].
    pub fn owner(&self) -> Reader {
        self.permissions().and_then(Permissions::owner).unwrap_or_else(Reader::unknown)
    }

    /// Waits until the call must end, because the caller has lost its credential or a permission that the
    /// call uses.
    pub async fn lost(self) -> ApiError {
        match self {
            Access::Unlimited => std::future::pending().await,
            Access::Limited(permissions) => permissions.lost().await,
        }
    }

    /// The bytes that the caller may read per second; `None` if there is no limit.
    pub fn read_quota(&self) -> Option<u64> {
        self.permissions()?.read_quota()
    }

    /// Counts bytes that were read for the caller but are not sent to it. The ports count those that are
    /// sent.
    pub fn charge_read_quota(&self, bytes: usize) {
        if let Some(permissions) = self.permissions() {
            permissions.charge_read_quota(bytes);
        }
    }

    /// Counts bytes that were written for the caller, although it has not sent them.
    pub fn charge_write_quota(&self, bytes: usize) {
        if let Some(permissions) = self.permissions() {
            permissions.charge_write_quota(bytes);
        }
    }

    /// Whether the caller has received so much more than its quota allows that it gets no records now.
    pub fn is_over_read_quota(&self) -> bool {
        self.permissions().is_some_and(Permissions::is_over_read_quota)
    }
}

/// The producer id of a request.
fn producer_of(request: &v1::ProduceRequest) -> ProducerId {
    match &request.payload {
        Some(Payload::RecordBatch(batch)) => producer_of_batch(batch),
        _ => request.producer.map_or(ProducerId::NONE, |producer| ProducerId(producer.producer_id)),
    }
}

/// The producer id of a batch. A batch without a valid header has none, and is refused later.
pub(crate) fn producer_of_batch(batch: &[u8]) -> ProducerId {
    BatchHeader::parse(batch).map_or(ProducerId::NONE, |header| header.producer_id)
}
