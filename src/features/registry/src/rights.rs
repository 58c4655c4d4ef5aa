//! [`SubjectRights`]: a caller's permissions on subjects.

use thalweg_cluster_logs::caller::Access;
use thalweg_core::access::{Operation, Resource};
use thalweg_proto::ApiError;
use thalweg_schema::Rights;

/// A caller's permissions on subjects. `read` or `write` on a topic includes reading its two subjects.
pub struct SubjectRights<'a>(pub &'a Access);

impl Rights for SubjectRights<'_> {
    fn may_read(&self, subject: &str) -> bool {
        let access = self.0;
        let topic = subject.strip_suffix("-value").or(subject.strip_suffix("-key")).map(Resource::topic);
        let may_use =
            |resource| access.may(Operation::Read, resource) || access.may(Operation::Write, resource);
        may_use(Resource::subject(subject)) || topic.is_some_and(may_use)
    }

    fn check(&self, operation: Operation, subject: &str) -> Result<(), ApiError> {
        self.0.check(operation, Resource::subject(subject))
    }
}
