//! Permissions on subjects: those of a caller, and those of the user who has set a queue's filter.

use thalweg_cluster_logs::caller::Access;
use thalweg_metadata::MetadataImage;
use thalweg_proto::ApiError;
use thalweg_schema_rules::Rights;
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, Reader, Resource, Verdict};

/// A caller's permissions on subjects.
pub struct SubjectRights<'a>(pub &'a Access);

impl Rights for SubjectRights<'_> {
    fn may(&self, operation: Operation, subject: &str) -> bool {
        self.0.may(operation, Resource::subject(subject))
    }

    fn read_verdict(&self, subject: &str) -> Verdict {
        self.0.verdict(Operation::Read, Resource::subject(subject))
    }

    fn check(&self, operation: Operation, subject: &str) -> Result<(), ApiError> {
        self.0.check(operation, Resource::subject(subject))
    }
}

/// The present permissions of a user who is not calling. They are enforced while a broker requires access control.
pub struct OwnerRights<'a> {
    pub owner: &'a Reader,
    pub image: &'a MetadataImage,
}

impl Rights for OwnerRights<'_> {
    fn may(&self, operation: Operation, subject: &str) -> bool {
        self.image.authorizer().decide(self.owner, operation, Resource::subject(subject)).is_allowed()
            || !self.image.brokers().any(|broker| broker.requires_access)
    }

    fn read_verdict(&self, subject: &str) -> Verdict {
        self.image.authorizer().decide(self.owner, Operation::Read, Resource::subject(subject)).verdict()
    }

    fn check(&self, operation: Operation, subject: &str) -> Result<(), ApiError> {
        if self.may(operation, subject) {
            return Ok(());
        }
        let message = format!("{} has no right to {operation} on a subject", self.owner.principal);
        Err(ApiError::new(ErrorCode::PermissionDenied, message))
    }
}
