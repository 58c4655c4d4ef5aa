//! Tells coordinators what has become of writes. If none answers, the reports go on in the background, and a
//! commit through this broker waits for them.

use crate::{Transactions, call};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::caller::{COORDINATOR_WAIT, Caller};
use thalweg_cluster_logs::transaction::Transaction;
use thalweg_core::transaction::WriteReport;
use thalweg_core::{ErrorCode, Retriable};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_runtime::byte_budget::ByteBudget;
use tokio::time::{Instant, sleep, timeout_at};
use tonic_prost::prost::Message as _;

/// How long a report is repeated: the longest timeout of a transaction, unless the coordinators allow more.
const REPORT_TIME: Duration = Duration::from_secs(15 * 60);
/// The pause after a failed attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The memory limit of the reports that are on their way.
const MAX_BYTES: usize = 32 << 20;
/// The memory that a report counts for in addition to its message.
const REPORT_BYTES: usize = 2 << 10;
/// The most transactions that are remembered to have refused writes. Each join tells it again.
const MAX_REMEMBERED: usize = 10_000;

/// The reports of one broker.
pub struct Reports {
    memory: Arc<ByteBudget>,
    unsent: Mutex<BTreeMap<Transaction, Unsent>>,
    with_refused_writes: Mutex<BTreeSet<Transaction>>,
}

/// The reports about one transaction that the coordinator has not answered. They are sent in their order.
struct Unsent {
    count: usize,
    /// When the first of them was made.
    since: Instant,
    /// The end of the last one.
    sent: Shared<BoxFuture<'static, ()>>,
}

impl Reports {
    /// No report was made yet.
    pub fn new() -> Reports {
        Reports {
            memory: ByteBudget::new(MAX_BYTES),
            unsent: Mutex::default(),
            with_refused_writes: Mutex::default(),
        }
    }

    /// Notes that a transaction has refused writes.
    pub fn note_refused_writes(&self, transaction: &Transaction) {
        let mut remembered = self.with_refused_writes.lock();
        if remembered.len() >= MAX_REMEMBERED {
            remembered.clear();
        }
        remembered.insert(transaction.clone());
    }

    /// Whether a transaction had refused writes at its last join through this broker, or has got one here since.
    pub fn has_refused_writes(&self, transaction: &Transaction) -> bool {
        self.with_refused_writes.lock().contains(transaction)
    }

    /// Waits until the coordinator has this broker's reports about a transaction.
    ///
    /// Errors: `COORDINATOR_NOT_AVAILABLE`.
    pub async fn wait_until_sent(&self, transaction: &Transaction, until: Instant) -> Result<(), ApiError> {
        let Some(sent) = self.unsent.lock().get(transaction).map(|unsent| unsent.sent.clone()) else {
            return Ok(());
        };
        timeout_at(until, sent).await.map_err(|_| {
            let message =
                "the coordinator does not know the outcome of all writes of the transaction yet; retry";
            ApiError::new(ErrorCode::CoordinatorNotAvailable, message)
        })
    }

    fn finish(&self, transaction: &Transaction) {
        let mut all = self.unsent.lock();
        let Some(unsent) = all.get_mut(transaction) else { return };
        unsent.count -= 1;
        if unsent.count == 0 {
            all.remove(transaction);
        }
    }
}

/// Sends a report, and waits for the answer. While no coordinator answers, all reports about a transaction
/// together wait for at most [`COORDINATOR_WAIT`].
pub async fn send(
    transactions: &Arc<Transactions>,
    caller: &Caller,
    transaction: Transaction,
    report: WriteReport,
) {
    let reports = &transactions.reports;
    if !report.refused.is_empty() {
        reports.note_refused_writes(&transaction);
    }
    let request = internal::ReportWrites {
        transactional_id: transaction.id.to_string(),
        producer_id: transaction.producer_id.get(),
        producer_epoch: transaction.producer_epoch.get().into(),
        refused: report.refused.into_iter().map(Into::into).collect(),
        accepted: report.accepted.into_iter().map(Into::into).collect(),
    };
    let Some(charge) = reports.memory.try_charge(REPORT_BYTES + request.encoded_len()) else {
        let until = caller.cap(Instant::now() + COORDINATOR_WAIT);
        return deliver(transactions, &transaction, request, until).await;
    };
    let (since, sent) = {
        let mut all = reports.unsent.lock();
        let unsent = all.entry(transaction.clone()).or_insert_with(|| Unsent {
            count: 0,
            since: Instant::now(),
            sent: std::future::ready(()).boxed().shared(),
        });
        let earlier = unsent.sent.clone();
        let transactions = Arc::clone(transactions);
        let until = Instant::now() + REPORT_TIME;
        let task = tokio::spawn(async move {
            earlier.await;
            deliver(&transactions, &transaction, request, until).await;
            transactions.reports.finish(&transaction);
            drop(charge);
        });
        unsent.count += 1;
        unsent.sent = task.map(drop).boxed().shared();
        (unsent.since, unsent.sent.clone())
    };
    let _ = timeout_at(caller.cap(since + COORDINATOR_WAIT), sent).await;
}

/// Repeats a report until a coordinator answers it, `until` has come or the broker stops.
async fn deliver(
    transactions: &Transactions,
    transaction: &Transaction,
    request: internal::ReportWrites,
    until: Instant,
) {
    let id = &transaction.id;
    loop {
        let caller = Caller::of_broker(until.min(Instant::now() + COORDINATOR_WAIT));
        let Err(error) = call::report_writes(transactions, &caller, id, request.clone()).await else {
            return;
        };
        if error.retriable() == Retriable::No {
            tracing::debug!(%id, %error, "the coordinator does not take a report about writes");
            return;
        }
        if Instant::now() >= until || transactions.engine.shutdown.is_triggered() {
            tracing::warn!(%id, %error, "the coordinator has not learned the outcome of a transaction's write");
            return;
        }
        sleep(RETRY_PAUSE).await;
    }
}
