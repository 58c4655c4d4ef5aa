//! Passes the steps of members with Kafka's classic protocol on to the coordinator.

use crate::Groups;
use thalweg_cluster_logs::caller::{Access, COORDINATOR_WAIT, Caller};
use thalweg_coordinator_client::ids::Ids;
use thalweg_coordinator_client::{Repeat, Subject, unexpected_reply};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::classic_call::Step;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::{ClassicCall, ClassicReply};
use thalweg_runtime::byte_budget::Charge;
use thalweg_types::access::{Operation, Resource};

/// Takes one step. Every step can be repeated. Keep the charge as long as the answer.
pub async fn step(
    groups: &Groups,
    caller: &Caller,
    request: ClassicCall,
) -> Result<(ClassicReply, Charge), ApiError> {
    let group = Ids::of(caller).group(&request.group_id, "group_id")?;
    Ids::of(caller).instance(&request.instance_id, "instance_id")?;
    let mut caller = caller.clone().with_timeout(COORDINATOR_WAIT);
    // Whoever may delete the group may remove the members of others.
    if matches!(request.step, Some(Step::Leave(_)))
        && caller.access.may(Operation::Delete, Resource::group(group.as_str()))
    {
        caller.access = Access::Unlimited;
    }
    let call = Call::Classic(request);
    match groups.coordinators.ask(&caller, Subject::Group(&group), call, Repeat::Safe).await? {
        (Reply::Classic(reply), charge) => Ok((reply, charge)),
        _ => Err(unexpected_reply()),
    }
}
