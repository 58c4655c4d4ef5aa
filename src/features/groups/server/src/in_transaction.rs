//! AddOffsets: commits consumer offsets as a part of a transaction.
//!
//! First the group's shard joins the transaction, like a partition with records. Then the group's coordinator
//! stores the offsets as pending. They become committed offsets when the transaction's commit marker reaches
//! the shard.

use crate::Groups;
use crate::member::{CommitKind, commit};
use thalweg_cluster_logs::api::DEFAULT_TIMEOUT;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::transaction::Transaction;
use thalweg_coordinator_client::ids::Ids;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::byte_budget::Charge;

/// Serves one call. If the request names exactly one partition, its error is the error of the call. Keep the
/// charge as long as the answer.
pub async fn add(
    groups: &Groups,
    caller: &Caller,
    request: v1::AddOffsetsRequest,
) -> Result<(v1::AddOffsetsResponse, Charge), ApiError> {
    let transaction =
        Transaction::named(&request.transactional_id, request.producer_id, request.producer_epoch)?;
    let Some(offsets) = request.commit else {
        return Err(ApiError::invalid("commit", "name the group and the offsets to commit"));
    };
    let caller = &caller.clone().with_timeout(DEFAULT_TIMEOUT);
    let committed = commit(groups, caller, offsets, CommitKind::InTransaction(&transaction)).await;
    let (answer, charge) = committed.map_err(in_commit)?;
    Ok((v1::AddOffsetsResponse { results: answer.results }, charge))
}

/// Like [`add`], for a transaction that may end without a new epoch. With `only_verifies`, the producer must
/// have added the group to it. A commit without offsets does only that.
pub async fn add_in_shared_epoch(
    groups: &Groups,
    caller: &Caller,
    request: v1::AddOffsetsRequest,
    only_verifies: bool,
) -> Result<(v1::AddOffsetsResponse, Charge), ApiError> {
    let transaction =
        Transaction::named(&request.transactional_id, request.producer_id, request.producer_epoch)?;
    let offsets = request.commit.unwrap_or_default();
    let kind = CommitKind::InSharedEpoch { transaction: &transaction, only_verifies };
    if offsets.offsets.is_empty() {
        let group = Ids::of(caller).group(&offsets.group_id, "group_id")?;
        kind.begin(groups, caller, &group).await?;
        return Ok((v1::AddOffsetsResponse::default(), groups.context.answers.charge(0)));
    }
    let (answer, charge) = commit(groups, caller, offsets, kind).await?;
    Ok((v1::AddOffsetsResponse { results: answer.results }, charge))
}

/// The fields of a commit are inside of the field `commit` of this request.
fn in_commit(error: ApiError) -> ApiError {
    match &error.field {
        Some(field) if !matches!(field.as_str(), "transactional_id" | "producer_id" | "producer_epoch") => {
            let field = format!("commit.{field}");
            error.with_field(field)
        }
        _ => error,
    }
}
