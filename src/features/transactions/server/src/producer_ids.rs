//! Ids for idempotent producers. The broker takes them from blocks that the controllers allocate.

use crate::Transactions;
use std::time::Duration;
use thalweg_cluster_logs::caller::Access;
use thalweg_proto::{ApiError, v1};
use thalweg_types::{ProducerEpoch, ProducerId};

/// Serves InitProducer without a transactional id. Returns a new id with epoch 0, or the caller's id with its
/// next epoch. A caller gets a new id if the one that it names has no epochs left, or belongs to somebody
/// else.
pub async fn init(
    transactions: &Transactions,
    access: &Access,
    within: Duration,
    request: v1::InitProducerRequest,
) -> Result<v1::InitProducerResponse, ApiError> {
    let (id, epoch) = match next_epoch(&request)?.filter(|(id, _)| access.may_use(*id)) {
        Some(kept) => kept,
        None => {
            let unused = transactions.local.new_producer_id(within).await?;
            let id = match access.principal() {
                Some(owner) => transactions.owners.bind(unused, Some(owner)),
                None => unused,
            };
            (id, ProducerEpoch(0))
        }
    };
    Ok(v1::InitProducerResponse { producer_id: id.get(), producer_epoch: i32::from(epoch.get()) })
}

/// The caller's id with its next epoch; `None` if the caller needs a new id.
fn next_epoch(request: &v1::InitProducerRequest) -> Result<Option<(ProducerId, ProducerEpoch)>, ApiError> {
    if request.transaction_timeout_ms.is_some() {
        let message = "only a producer with a transactional_id has transactions";
        return Err(ApiError::invalid("transaction_timeout_ms", message));
    }
    let Some(id) = request.producer_id.filter(|id| *id != ProducerId::NONE.get()) else {
        return Ok(None);
    };
    if id < 0 {
        return Err(ApiError::invalid(
            "producer_id",
            "a producer id must not be negative; leave it out for a new one",
        ));
    }
    let Some(epoch) = request.producer_epoch.and_then(|epoch| i16::try_from(epoch).ok()).filter(|e| *e >= 0)
    else {
        return Err(ApiError::invalid("producer_epoch", "name the epoch of the id to keep, from 0 to 32767"));
    };
    // The last epoch is never handed out, as in Kafka: there must be a higher epoch to fence the producer
    // with.
    Ok((epoch < i16::MAX - 1).then_some((ProducerId(id), ProducerEpoch(epoch + 1))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(id: Option<i64>, epoch: Option<i32>) -> Result<Option<(i64, i16)>, String> {
        next_epoch(&v1::InitProducerRequest { producer_id: id, producer_epoch: epoch, ..Default::default() })
            .map(|kept| kept.map(|(id, epoch)| (id.get(), epoch.get())))
            .map_err(|error| error.field.unwrap_or_default())
    }

    #[test]
    fn a_kept_id_gets_the_next_epoch_until_none_is_left() {
        assert_eq!(ask(None, None), Ok(None));
        assert_eq!(ask(Some(-1), Some(3)), Ok(None));
        assert_eq!(ask(Some(7), Some(0)), Ok(Some((7, 1))));
        assert_eq!(ask(Some(7), Some(32_765)), Ok(Some((7, 32_766))));
        assert_eq!(ask(Some(7), Some(32_766)), Ok(None));
        assert_eq!(ask(Some(-2), Some(0)), Err("producer_id".into()));
        assert_eq!(ask(Some(7), None), Err("producer_epoch".into()));
        assert_eq!(ask(Some(7), Some(32_768)), Err("producer_epoch".into()));
    }
}
