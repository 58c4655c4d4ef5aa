//! Checks the ids that consumer groups and queues have in common. Each error names the invalid field.

use thalweg_cluster_logs::caller::Caller;
use thalweg_proto::ApiError;
use thalweg_types::group::ids::{MAX_ID_LEN, MAX_KAFKA_ID_LEN};
use thalweg_types::group::{GroupId, InstanceId, MemberId};

/// Checks the ids of groups, members and instances against a limit on their bytes.
#[derive(Debug, Clone, Copy)]
pub struct Ids(usize);

impl Ids {
    /// The limit of gRPC.
    pub const OF_GRPC: Ids = Ids(MAX_ID_LEN);

    /// The limit for a call about a group that may come from any protocol.
    pub const STORED: Ids = Ids(MAX_KAFKA_ID_LEN);

    /// The limit for a call that may create a group or a member.
    pub fn of(caller: &Caller) -> Ids {
        Ids(caller.max_id_len())
    }

    /// Checks a group id.
    pub fn group(self, id: &str, field: &str) -> Result<GroupId, ApiError> {
        GroupId::up_to(id, self.0).map_err(|error| ApiError::invalid(field, error.to_string()))
    }

    /// Checks a member id.
    pub fn member(self, id: &str, field: &str) -> Result<MemberId, ApiError> {
        MemberId::up_to(id, self.0).map_err(|error| ApiError::invalid(field, error.to_string()))
    }

    /// Checks the instance id of a static member. Empty means none.
    pub fn instance(self, id: &str, field: &str) -> Result<Option<InstanceId>, ApiError> {
        let id = (!id.is_empty()).then(|| InstanceId::up_to(id, self.0)).transpose();
        id.map_err(|error| ApiError::invalid(field, error.to_string()))
    }
}

/// Checks a client id.
pub fn client_id(id: &str, field: &str) -> Result<(), ApiError> {
    if id.len() > MAX_ID_LEN || id.chars().any(char::is_control) {
        let message = format!("a client id has at most {MAX_ID_LEN} bytes without control characters");
        return Err(ApiError::invalid(field, message));
    }
    Ok(())
}
