//! Finds the outcome of transactions that stay open in the partitions that this broker leads.
//!
//! A coordinator sends each marker until the partition has it, or does not exist. The marker can still be
//! missing later: after an unclean election, or in a topic that was set aside and restored. The coordinator's
//! own record can get lost too. So a leader asks about each transaction that it sees open twice in a row:
//!
//! | the coordinators say | the leader |
//! |---|---|
//! | it has ended | writes the marker |
//! | it is open, without this partition | joins it, so that the marker will come |
//! | nothing, but its first record is in the object store | writes the marker with the outcome from there |
//! | nothing | reports a problem, until an operator resolves the transaction |

use super::check;
use super::open::{self, MAX_ASKED, Open};
use crate::Transactions;
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::hooks::{JoinMode, TransactionHook};
use thalweg_cluster_logs::problems::ProblemKind;
use thalweg_cluster_logs::transaction::{Transaction, check_transactional_id};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_transaction_rules::ProducerIdentity;
use thalweg_types::TopicPartition;
use thalweg_types::planted::{Bug, planted};
use tokio::time::Instant;

/// How long one step waits for coordinators or replicas. The next round tries again.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);
/// The most transactions that are reported as problems. The others follow when these are resolved.
const MAX_REPORTED: usize = 100;

/// Checks the open transactions once per `interval`, until the shutdown.
pub async fn watch(transactions: Arc<Transactions>, interval: Duration) {
    let work = async {
        let mut before = BTreeSet::new();
        loop {
            tokio::time::sleep(interval).await;
            let (open, failed) = open::list(&transactions, &step_caller()).await;
            let open: BTreeSet<Open> = open.into_iter().collect();
            let old: Vec<&Open> = open.intersection(&before).collect();
            settle(&transactions, &old, failed.is_none()).await;
            before = open;
        }
    };
    tokio::select! {
        () = work => {}
        () = transactions.context.shutdown.triggered() => {}
    }
}

fn step_caller() -> Caller {
    Caller::of_broker(Instant::now() + STEP_TIMEOUT)
}

/// Asks about the transactions, and acts on the answers. `is_complete` is false if others may be open too.
async fn settle(transactions: &Transactions, open: &[&Open], is_complete: bool) {
    let mut unknown: BTreeMap<ProducerIdentity, Vec<&TopicPartition>> = BTreeMap::new();
    let mut unanswered = BTreeSet::new();
    for part in open.chunks(MAX_ASKED) {
        let asked = part.iter().map(|open| open.query()).collect();
        let (known, failed) = open::ask(transactions, &step_caller(), asked).await;
        let mut steps = Vec::new();
        let mut forgotten: Vec<&Open> = Vec::new();
        for (open, found) in part.iter().zip(known) {
            match found {
                Some(found) => steps.push(apply(transactions, open, found)),
                None if failed.is_some() => _ = unanswered.insert(subject(open.who)),
                None => forgotten.push(open),
            }
        }
        for error in join_all(steps).await.into_iter().filter_map(Result::err) {
            tracing::debug!(%error, "an open transaction could not be ended yet");
        }
        let ends: Vec<_> = forgotten.iter().map(|open| end_as_uploaded(transactions, open)).collect();
        for (open, has_ended) in forgotten.into_iter().zip(join_all(ends).await) {
            match has_ended {
                Ok(true) => {}
                Ok(false) => unknown.entry(open.who).or_default().push(&open.at),
                // A failed read is reported as a problem of the store. No operator must guess meanwhile.
                Err(error) => {
                    tracing::debug!(%error, "an uploaded transaction could not be ended yet");
                    unanswered.insert(subject(open.who));
                }
            }
        }
    }
    let mut stays = unanswered;
    for (who, partitions) in unknown.into_iter().take(MAX_REPORTED) {
        report(transactions, who, &partitions);
        stays.insert(subject(who));
    }
    if is_complete {
        transactions
            .context
            .problems
            .clear_except(ProblemKind::UnknownOutcome, |subject| stays.contains(subject));
    }
}

/// Acts on what a coordinator knows of a transaction.
async fn apply(
    transactions: &Transactions,
    open: &Open,
    found: internal::FoundOutcome,
) -> Result<(), ApiError> {
    let Open { who, at, .. } = open;
    if let Ok(outcome) = check::outcome(found.outcome)
        && !(planted(Bug::LostMarkerStays) || planted(Bug::NextMarkerDecides))
    {
        open::end(transactions, &step_caller(), open, outcome, found.marker_number).await?;
        tracing::info!(id = found.transactional_id, producer = %who, partition = %at, ?outcome, "wrote a missing marker");
    } else if found.must_join && !planted(Bug::WriteWithoutJoining) {
        let id = check_transactional_id(&found.transactional_id, "transactional_id")?;
        let transaction = Transaction { id, producer_id: who.id, producer_epoch: who.epoch };
        let partitions = [(at.topic.as_str(), at.partition.get())];
        let joined = transactions.join(&step_caller(), &transaction, &partitions, JoinMode::OwnEpoch).await?;
        transactions.write_markers(&transaction, &joined, &partitions).await?;
    }
    Ok(())
}

/// Ends a transaction with the outcome that the object store has. Returns whether it has one.
async fn end_as_uploaded(transactions: &Transactions, open: &Open) -> Result<bool, ApiError> {
    let Some(outcome) = open::ask_store(transactions, open).await? else { return Ok(false) };
    open::end(transactions, &step_caller(), open, outcome, None).await?;
    tracing::info!(producer = %open.who, partition = %open.at, ?outcome, "wrote a missing marker from the object store");
    Ok(true)
}

/// The subject of the problem of a transaction.
pub fn subject(who: ProducerIdentity) -> String {
    who.to_string()
}

fn report(transactions: &Transactions, who: ProducerIdentity, partitions: &[&TopicPartition]) {
    let mut named = partitions.iter().take(3).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    if partitions.len() > 3 {
        named += &format!(" and {} more partitions", partitions.len() - 3);
    }
    let message = format!(
        "the transaction of {who} is open in {named}, and no coordinator knows its outcome; readers of committed records \
         wait for it"
    );
    let remedy = format!(
        "thalweg transaction resolve --producer-id {} --producer-epoch {} --outcome commit, or --outcome abort \
         (docs/runbooks/hanging-transactions.md)",
        who.id, who.epoch
    );
    transactions.context.problems.set(ProblemKind::UnknownOutcome, &subject(who), message, remedy);
}
