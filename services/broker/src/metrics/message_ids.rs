//! The metrics of deduplication, for the partitions that this broker leads.

use thalweg_partition::LogManager;
use thalweg_runtime::observe::{Family, Samples};

pub(super) static IDS: Family =
    Family::gauge("thalweg_broker_message_ids", "Message ids that this broker remembers.", &[]);
pub(super) static LIMIT: Family = Family::gauge(
    "thalweg_broker_message_ids_limit",
    "The value of --max-message-ids. One partition can use half of it.",
    &[],
);
pub(super) static REPEATS: Family = Family::counter(
    "thalweg_broker_message_id_repeats_total",
    "Records that were not stored, because they repeated a message id.",
    &[],
);
pub(super) static REFUSALS: Family = Family::counter(
    "thalweg_broker_message_id_refusals_total",
    "Writes that were refused, because their partition had no memory for more message ids.",
    &[],
);

pub(super) fn report(logs: &LogManager, samples: &mut Samples<'_>) {
    let budget = logs.message_ids();
    samples.count(&IDS, &[], budget.used());
    samples.count(&LIMIT, &[], budget.limit());
    samples.count(&REPEATS, &[], budget.repeats());
    samples.count(&REFUSALS, &[], budget.refusals());
}
