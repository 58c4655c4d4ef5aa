//! Passes the steps of members with Kafka's classic protocol on to the coordinator.

use super::{Groups, check};
use crate::access::{COORDINATOR_WAIT, Caller};
use crate::byte_budget::Charge;
use crate::coordinator::call::ask;
use crate::coordinator::{Repeat, Subject, unexpected_reply};
use thalweg_core::ErrorCode;
use thalweg_core::metadata::features::KAFKA_LEVEL;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::{ClassicCall, ClassicReply};

/// Takes one step. Every step can be repeated. Keep the charge as long as the answer.
pub async fn step(
    groups: &Groups,
    caller: &Caller,
    request: ClassicCall,
) -> Result<(ClassicReply, Charge), ApiError> {
    let group = check::group(&request.group_id, "group_id")?;
    if groups.engine.metadata.image().feature_level() < KAFKA_LEVEL {
        let message =
            format!("classic groups need feature level {KAFKA_LEVEL}: thalweg cluster features upgrade");
        return Err(ApiError::new(ErrorCode::IncompatibleFeatureLevel, message));
    }
    let call = Call::Classic(request);
    let caller = caller.clone().with_timeout(COORDINATOR_WAIT);
    match ask(&groups.coordinators, &caller, Subject::Group(&group), call, Repeat::Safe).await? {
        (Reply::Classic(reply), charge) => Ok((reply, charge)),
        _ => Err(unexpected_reply()),
    }
}
