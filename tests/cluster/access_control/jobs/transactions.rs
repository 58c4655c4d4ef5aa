//! The jobs with transactions.

use super::effect::{Effect, lacks, shows};
use super::groups::{GROUP_AT_END, GROUP_AT_START};
use super::scope::Scope;
use super::trial::Outcome;
use super::{Job, Secured, run};
use crate::transactions::lost_outcomes::lose_controller;
use std::time::Duration;
use thalweg_client::{Client, ConsumerConfig};

const WRITE: &str = "produce TOPIC --transactional-id ID";
const DESCRIBE: &str = "transaction describe ID";
const LIST_OPEN: &str = "transaction list --topic TOPIC";
const COMMITTED: Effect =
    shows("consume TOPIC --from-beginning --until-end --isolation read_committed", "hello");
const UNCOMMITTED: Effect =
    shows("consume TOPIC --from-beginning --until-end --isolation read_uncommitted", "hello");
/// Like [`COMMITTED`], but does not wait long for a transaction that hangs.
const RESOLVED: Effect = shows("consume TOPIC --from-beginning --until-end --timeout-ms 2000", "hello");
const ENDED: Effect = lacks(LIST_OPEN, "TOPIC");

pub const JOBS: &[Job] = &[
    ("write in a transaction", |job| {
        job.prepare(&["topic create TOPIC"]);
        job.changes(WRITE, &[COMMITTED, shows(DESCRIBE, "ID")]);
    }),
    ("commit offsets in a transaction", |job| {
        job.prepare(GROUP_AT_START);
        job.calls(&[GROUP_AT_END], async |client| commit_offset(job, client).await);
    }),
    ("list transactional ids", |job| {
        job.prepare(&["topic create TOPIC", WRITE]);
        job.lists("transaction list", "ID");
    }),
    ("see a transaction", |job| {
        job.prepare(&["topic create TOPIC", WRITE]);
        job.reads(DESCRIBE, "ID");
    }),
    ("see a topic's open transactions", |job| {
        leave_open(job);
        job.reads(LIST_OPEN, "TOPIC");
    }),
    ("abort a producer's transaction", |job| {
        leave_open(job);
        job.changes("transaction abort ID", &[ENDED]);
    }),
];

/// The jobs that begin with a hanging transaction in `TOPIC`.
pub const HANGING: &[Job] = &[
    ("list a topic's hanging transactions", |job| job.lists(LIST_OPEN, "hangs: ")),
    ("abort a hanging transaction in one partition", |job| {
        let id = &job.json(LIST_OPEN)[0]["producer_id"];
        let abort = format!("transaction abort --partition TOPIC:0 --producer-id {id} --first-offset 0");
        job.changes(&abort, &[ENDED]);
    }),
    ("resolve a hanging transaction", |job| {
        let open = &job.json(LIST_OPEN)[0];
        let (id, epoch) = (&open["producer_id"], &open["producer_epoch"]);
        let resolve =
            format!("transaction resolve --producer-id {id} --producer-epoch {epoch} --outcome commit");
        job.changes(&resolve, &[ENDED, RESOLVED]);
    }),
];

/// Creates `TOPIC`, and kills a producer while its transaction is open there.
fn leave_open(job: &Scope) {
    job.prepare(&["topic create TOPIC"]);
    let _producer = job.start(&format!("{WRITE} --transaction-timeout-ms 600000"));
    UNCOMMITTED.wait(job);
}

async fn commit_offset(job: &Scope, client: Client) -> Outcome {
    let mut producer = client.transactional_producer(job.expand("ID").as_str()).await?;
    let mut consumer = client.consumer(ConsumerConfig::new(job.expand("GROUP")).enable_auto_commit(false))?;
    consumer.subscribe([job.expand("TOPIC")])?;
    while consumer.poll(Duration::from_secs(1)).await?.is_empty() {}
    let mut transaction = producer.begin().await?;
    transaction.send_offsets(&consumer).await?;
    Ok(transaction.commit().await?)
}

#[test]
#[ignore = "slow"]
fn jobs_with_hanging_transactions_need_exactly_their_permissions() {
    let mut secured = Secured::start(&[]);
    let endpoint = secured.dev.addr().to_string();
    let scopes = Vec::from_iter(HANGING.iter().map(|(name, _)| Scope::new(&endpoint, name)));
    scopes.iter().for_each(leave_open);
    lose_controller(&mut secured.dev, Some("__transaction_state"));
    for scope in &scopes {
        scope.repeat("cluster set-aside restore TOPIC");
        shows(LIST_OPEN, r#""hangs":true"#).wait(scope);
    }
    run(&endpoint, &[HANGING]);
}
