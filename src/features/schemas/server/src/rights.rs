//! [`SubjectRights`]: a caller's permissions on subjects.

use thalweg_cluster_logs::caller::Access;
use thalweg_proto::ApiError;
use thalweg_schema_rules::Rights;
use thalweg_types::access::{Operation, Resource, Verdict};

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
