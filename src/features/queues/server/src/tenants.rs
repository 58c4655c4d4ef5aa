//! Finds the names of a fair queue's tenants. The coordinator knows only their hashes, and a record of each.

use crate::read::{Format, read};
use crate::{Queues, check};
use bytes::Bytes;
use futures_util::future::join_all;
use std::time::Duration;
use thalweg_cluster_logs::caller::Caller;
use thalweg_proto::internal::v1::{LockedRange, LockedRecords, QueuedPartition};
use thalweg_proto::v1;
use thalweg_types::queue::FairBy;
use thalweg_types::queue::settings::FAIR_BY;
use tokio::time::Instant;

/// The most bytes of a name in a description.
const MAX_NAME_BYTES: usize = 256;
/// How long a description waits for the names.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Adds the names to the tenants of a description. Removes the tenants unless the caller may read all topics, because
/// the names are content of records.
pub async fn name_tenants(queues: &Queues, caller: &Caller, description: &mut v1::DescribeQueueResponse) {
    if description.tenants.is_empty() {
        return;
    }
    let may_read_all = check::may_read_all(caller, description);
    let setting = description.settings.iter().find(|setting| setting.name == FAIR_BY);
    let Some(fair_by) = setting.and_then(|setting| FairBy::parse(&setting.value)).filter(|_| may_read_all)
    else {
        description.tenants.clear();
        return;
    };
    let until = caller.cap(Instant::now() + TIMEOUT);
    let reads = Vec::from_iter(description.tenants.iter().map(|one| read_name(queues, one, &fair_by, until)));
    let names = join_all(reads).await;
    for (tenant, name) in description.tenants.iter_mut().zip(names) {
        tenant.name = name;
    }
}

async fn read_name(
    queues: &Queues,
    tenant: &v1::QueueTenant,
    fair_by: &FairBy,
    until: Instant,
) -> Option<Bytes> {
    if tenant.is_unnamed {
        return None;
    }
    let partition =
        QueuedPartition { topic: tenant.topic.clone(), partition: tenant.partition, ..Default::default() };
    let wanted = LockedRecords {
        partition: Some(partition),
        ranges: vec![LockedRange {
            offset: tenant.offset,
            end_offset: tenant.offset + 1,
            ..Default::default()
        }],
        // A random version matches no entry of the cache.
        log_version: rand::random(),
    };
    let record = read(queues, wanted, Format::Records, 1, until).await.records.pop()?;
    let name = match fair_by {
        FairBy::Key => record.key,
        FairBy::Header(wanted) => record.headers.into_iter().rfind(|header| header.key == *wanted)?.value,
    }?;
    Some(Bytes::copy_from_slice(&name[..name.len().min(MAX_NAME_BYTES)]))
}
