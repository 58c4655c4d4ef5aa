//! Reports the outcomes of writes to the coordinators. A report is repeated until a coordinator has stored it or the
//! broker stops, also if the client has cancelled its call. A commit through this broker waits for the reports.

use crate::{Transactions, call};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thalweg_cluster_logs::caller::{COORDINATOR_WAIT, Caller};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1 as internal;
use thalweg_runtime::byte_budget::ByteBudget;
use thalweg_transaction_rules::{ProducerIdentity, WriteReport};
use thalweg_types::ErrorCode;
use thalweg_types::transaction::TransactionalId;
use tokio::time::{Instant, sleep, timeout_at};
use tonic_prost::prost::Message as _;

/// The pause after a failed attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The memory limit of the reports that are on their way.
const MAX_BYTES: usize = 32 << 20;
/// The memory that a report counts for in addition to its message.
const REPORT_BYTES: usize = 2 << 10;

/// A report, and the transaction that it is about.
pub struct Report {
    pub id: TransactionalId,
    /// `None` if the writes name no valid producer.
    pub producer: Option<ProducerIdentity>,
    pub writes: WriteReport,
}

impl Report {
    fn to_message(&self) -> internal::ReportWrites {
        internal::ReportWrites {
            transactional_id: self.id.to_string(),
            producer_id: self.producer.map(|producer| producer.id.get()),
            producer_epoch: self.producer.map_or(0, |producer| producer.epoch.get().into()),
            refused: self.writes.refused.iter().cloned().map(Into::into).collect(),
            accepted: self.writes.accepted.iter().cloned().map(Into::into).collect(),
        }
    }
}

/// The reports of one broker.
pub struct Reports {
    memory: Arc<ByteBudget>,
    unsent: Mutex<BTreeMap<TransactionalId, Unsent>>,
    /// When the stopping broker gives up. All reports share this time, so that they delay the stop only once.
    give_up_at: OnceLock<Instant>,
}

/// The reports about one transactional id that the coordinator has not stored. They are sent in their order.
#[derive(Clone)]
pub struct Unsent {
    count: usize,
    /// Since when the first of them is being sent.
    since: Instant,
    /// The end of the last one, and whether a coordinator has stored it.
    sent: Shared<BoxFuture<'static, bool>>,
}

impl Reports {
    /// No report was made yet.
    pub fn new() -> Reports {
        Reports { memory: ByteBudget::new(MAX_BYTES), unsent: Mutex::default(), give_up_at: OnceLock::new() }
    }

    /// Waits until the coordinator has this broker's reports about a transactional id.
    ///
    /// Errors: `COORDINATOR_NOT_AVAILABLE`.
    pub async fn wait_until_sent(&self, id: &TransactionalId, until: Instant) -> Result<(), ApiError> {
        let Some(sent) = self.unsent.lock().get(id).map(|unsent| unsent.sent.clone()) else {
            return Ok(());
        };
        if timeout_at(until, sent).await.unwrap_or(false) {
            return Ok(());
        }
        let message = "the coordinator does not know the outcome of all writes of the transaction yet; retry";
        Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, message))
    }

    fn finish(&self, id: &TransactionalId) {
        let mut all = self.unsent.lock();
        let Some(unsent) = all.get_mut(id) else { return };
        unsent.count -= 1;
        unsent.since = Instant::now();
        if unsent.count == 0 {
            all.remove(id);
        }
    }
}

/// Sends a report of successes, and waits for it until `until`. While no coordinator responds, all such reports
/// about a transactional id together wait for at most [`COORDINATOR_WAIT`].
pub async fn send_success(transactions: &Arc<Transactions>, report: &Report, until: Instant) {
    let (since, sent) = send(transactions, report);
    let _ = timeout_at(until.min(since + COORDINATOR_WAIT), sent).await;
}

/// Sends a report with refused writes, and waits until a coordinator has stored it. Returns false if the broker
/// stops first.
pub async fn send_refusal(transactions: &Arc<Transactions>, report: &Report) -> bool {
    let (_, sent) = send(transactions, report);
    sent.await
}

/// Returns since when the coordinator has been awaited, and a future that tells whether it has stored the report.
fn send<'a>(transactions: &'a Arc<Transactions>, report: &'a Report) -> (Instant, BoxFuture<'a, bool>) {
    match send_in_background(transactions, report) {
        Some(Unsent { since, sent, .. }) => (since, sent.boxed()),
        // Without memory for the report, only the waiting call remembers it.
        None => (Instant::now(), deliver(transactions, &report.id, report.to_message()).boxed()),
    }
}

/// Sends a report after the earlier ones about its transactional id. `None` if there is no memory for it.
pub fn send_in_background(transactions: &Arc<Transactions>, report: &Report) -> Option<Unsent> {
    let request = report.to_message();
    let charge = transactions.reports.memory.try_charge(REPORT_BYTES + request.encoded_len())?;
    let id = report.id.clone();
    let mut all = transactions.reports.unsent.lock();
    let unsent = all.entry(id.clone()).or_insert_with(|| Unsent {
        count: 0,
        since: Instant::now(),
        sent: std::future::ready(true).boxed().shared(),
    });
    let earlier = unsent.sent.clone();
    let transactions = Arc::clone(transactions);
    let task = tokio::spawn(async move {
        earlier.await;
        let is_stored = deliver(&transactions, &id, request).await;
        transactions.reports.finish(&id);
        drop(charge);
        is_stored
    });
    unsent.count += 1;
    unsent.sent = task.map(|ended| ended.unwrap_or(false)).boxed().shared();
    Some(unsent.clone())
}

/// Repeats a report until a coordinator has stored it or has no use for it. Returns false if the broker stops first.
async fn deliver(transactions: &Transactions, id: &TransactionalId, request: internal::ReportWrites) -> bool {
    loop {
        let caller = Caller::of_broker(Instant::now() + COORDINATOR_WAIT);
        let Err(error) = call::report_writes(transactions, &caller, id, request.clone()).await else {
            return true;
        };
        // There is no transaction to protect, or the coordinator's version does not know reports.
        if matches!(error.code, ErrorCode::UnknownTransactionalId | ErrorCode::Unsupported) {
            tracing::debug!(%id, %error, "the coordinator does not take a report about writes");
            return true;
        }
        if is_out_of_time(transactions) {
            tracing::warn!(%id, %error, "the coordinator has not learned the outcome of a transaction's write");
            return false;
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Whether the broker is stopping, and has waited long enough for a coordinator. The stop itself can fail some
/// attempts, because it moves leaderships and ends the streams to the coordinators.
fn is_out_of_time(transactions: &Transactions) -> bool {
    if !transactions.local.context.shutdown.is_triggered() {
        return false;
    }
    let now = Instant::now();
    now >= *transactions.reports.give_up_at.get_or_init(|| now + COORDINATOR_WAIT)
}
