//! Manages who may do what with Kafka's tools: ACLs, quotas and users of SCRAM.

mod acls;
mod delegation;
mod quotas;
mod users;

pub(crate) use acls::{authorized_operations, create_acls, delete_acls, describe_acls, to_rule};
pub(crate) use delegation::{create_token, describe_tokens, expire_token, renew_token};
pub(crate) use quotas::{alter_quotas, describe_quotas};
pub(crate) use users::{alter_users, describe_users};

use crate::session::Call;
use thalweg_proto::ApiError;
use thalweg_types::access::{Operation, Resource};

/// Checks that the caller may manage access, before a request is compared with what exists.
fn check_manager(call: &Call) -> Result<(), ApiError> {
    call.operations.check(Operation::Alter, Resource::CLUSTER)
}
