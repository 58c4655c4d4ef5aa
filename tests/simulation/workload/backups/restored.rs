//! Restores an empty cluster from a point, and reads all that the checker needs.

use super::{GROUP, INPUTS, OUTPUTS, PAUSE, QUEUE, accept, receive, values};
use crate::checker::{RestoredCluster, Value};
use crate::plan::Plan;
use crate::run_state::{TOPICS, TRANSACTION_TOPICS, number};
use crate::workload::api::{Api, call};
use crate::workload::queue::read_topic;
use crate::workload::{connect, decode, delays, schemas, transactions};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_client::Admin;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use tokio::time::sleep;

/// Names a restore point.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wanted {
    /// The cluster that has taken it.
    pub cluster_id: String,
    /// Its id.
    pub point: i64,
    /// The topics to restore by their names, so that the features import their state. Empty: the whole cluster.
    pub topics: Vec<String>,
}

/// Retries each step until it succeeds.
pub async fn restore_and_read(plan: &Plan, bootstrap: &[String], wanted: Wanted) -> RestoredCluster {
    let admin = connect(bootstrap).await.admin();
    let api = Api::new(bootstrap, 0);
    let mut restored = RestoredCluster { point: wanted.point, ..Default::default() };
    restore(&admin, wanted, bootstrap.len().min(3) as i32).await;
    for topic in TOPICS.into_iter().chain(TRANSACTION_TOPICS.into_iter().filter(|_| plan.transactions)) {
        for (index, record) in read_topic(&api, topic.name).await {
            let partition = number(topic.name, index).expect("these topics never grow");
            restored.records.entry(decode(record.value.as_deref())).or_insert((partition, record.offset));
        }
    }
    restored.copied = retry(async || api.offsets(transactions::GROUP, None).await).await;
    restored.committed = retry(async || committed_input(&api).await).await;
    restored.inputs = values(&api, INPUTS).await;
    restored.outputs = values(&api, OUTPUTS).await;
    restored.delivered_jobs = finish_jobs(&admin, &api).await;
    // The topic has one replica, so a lost disk can take it out of the metadata.
    if admin
        .list_all_topics()
        .await
        .is_ok_and(|topics| topics.iter().any(|topic| topic.name == schemas::TYPED))
    {
        restored.schemas = schemas_of_records(&api).await;
    }
    while plan.delays && restored.delays.is_none() {
        sleep(PAUSE).await;
        restored.delays = retry(async || delays::at_end(&api).await).await;
    }
    restored
}

async fn retry<T>(step: impl AsyncFn() -> Result<T, ApiError>) -> T {
    loop {
        match step().await {
            Ok(value) => return value,
            Err(error) => tracing::info!(target: "thalweg_simulation", %error, "not read yet"),
        }
        sleep(PAUSE).await;
    }
}

async fn restore(admin: &Admin, wanted: Wanted, replication_factor: i32) {
    let request = v1::RestoreBackupRequest {
        cluster_id: wanted.cluster_id,
        point_id: Some(wanted.point),
        with_access: wanted.topics.is_empty(),
        topics: wanted.topics,
        replication_factor: Some(replication_factor),
        ..Default::default()
    };
    loop {
        match admin.describe_restore().await.map(|described| (described.state(), described)) {
            Ok((v1::BackupRestoreState::Finished, _)) => return,
            Ok((v1::BackupRestoreState::Unspecified, _)) => {
                let begun = admin.restore_backup(&request).await.map(|plan| plan.restore_id);
                tracing::info!(target: "thalweg_simulation", ?begun, "a restore is requested");
            }
            other => tracing::info!(target: "thalweg_simulation", ?other, "not restored yet"),
        }
        sleep(PAUSE).await;
    }
}

async fn committed_input(api: &Api) -> Result<i64, ApiError> {
    let request = v1::FetchOffsetsRequest { group_id: GROUP.to_owned(), ..Default::default() };
    Ok(call!(api, service.fetch_offsets(request))?.offsets.first().map_or(0, |committed| committed.offset))
}

/// Accepts jobs until the queue has none. Returns them.
async fn finish_jobs(admin: &Admin, api: &Api) -> BTreeSet<Value> {
    let mut delivered = BTreeSet::new();
    loop {
        let (jobs, settlements): (Vec<_>, Vec<_>) = receive(api, 500).await.into_iter().unzip();
        if !jobs.is_empty() {
            delivered.extend(jobs);
            accept(api, settlements).await;
        }
        let is_done =
            |one: &v1::QueuePartition| one.log_end_offset.is_some() && one.start_offset == one.log_end_offset;
        if admin.describe_queue(QUEUE).await.is_ok_and(|queue| queue.partitions.first().is_some_and(is_done))
        {
            return delivered;
        }
    }
}

async fn schemas_of_records(api: &Api) -> BTreeMap<i32, Option<Value>> {
    let mut schemas = BTreeMap::new();
    for (_, record) in read_topic(api, schemas::TYPED).await {
        let value = record.value.unwrap_or_default();
        let id = i32::from_be_bytes(*value[1..].first_chunk().expect("each record begins with a schema id"));
        let find = async || match call!(
            api,
            schemas.get_schema(v1::GetSchemaRequest { id, ..Default::default() })
        ) {
            Ok(found) => Ok(found.schema.as_ref().map(schemas::value_of)),
            Err(error) if error.code == ErrorCode::UnknownSchema => Ok(None),
            Err(error) => Err(error),
        };
        schemas.insert(id, retry(find).await);
    }
    schemas
}
