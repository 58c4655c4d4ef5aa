//! Refuses a message id with which `produce` would drop records, or store them twice, and says when a rerun is safe.

use thalweg_cli_args::records::ProduceArgs;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::time::{now, utc_text};
use thalweg_client::{Acks, Client};
use thalweg_types::Timestamp;
use thalweg_types::message_id::{ID_HEADER, MAX_REQUEST_ID_BYTES, unnumbered};

/// The hint for a rerun that contradicts what a partition has stored.
pub const CHANGED_INPUT_HINT: &str = "to finish an import within the topic's dedup.window.ms, keep the id and the stored \
                                      lines, and move the corrected lines to the end. If the topic is a copy with \
                                      other partitions, finish it in the source. If version 0.11 began the import, \
                                      look up which lines are stored, and send the others with a new id. Use a new \
                                      id only for records that are not stored yet";

/// What decides whether a rerun of a failed import recognises the stored records.
#[derive(Debug, Clone, Copy)]
pub struct Rerun {
    /// No record of this run was stored earlier.
    started: Timestamp,
    /// `None` if the caller cannot read the topic's settings.
    window_ms: Option<i64>,
    is_delayed: bool,
}

impl Rerun {
    /// Says how to finish the import without storing a record twice.
    pub fn advice(self, now: Timestamp) -> String {
        let started = utc_text(self.started);
        let limit = match self.window_ms.map(|window| self.started.saturating_add_millis(window)) {
            Some(end) if end <= now => {
                "the first message ids may have expired, so a rerun can store records twice".to_owned()
            }
            Some(end) => format!(
                "a rerun with this --message-id skips the stored records only if it ends before {}, or sooner if \
                 an earlier run has stored some",
                utc_text(end)
            ),
            None => {
                "a rerun with this --message-id skips the stored records only if it ends within the topic's \
                     dedup.window.ms after the start of the first run"
                    .to_owned()
            }
        };
        let remedy = if self.is_delayed {
            // These ids keep the window that applied at their write.
            "send only the records that are neither waiting nor delivered, with a new id".to_owned()
        } else {
            format!(
                "raise the topic's dedup.window.ms before the rerun, so that it covers all runs (this one began at \
                 {started}). If stored records were delayed, deleted or compacted, send only the missing ones \
                 instead, with a new id"
            )
        };
        format!("{limit}. Once the ids have expired, {remedy}")
    }
}

/// Checks `--message-id` before anything is written. Returns `None` if a failure needs no advice on a rerun.
pub async fn check(args: &ProduceArgs, client: &Client) -> Result<Option<Rerun>, CliError> {
    let Some(id) = &args.message_id else { return Ok(None) };
    if unnumbered(id) != id || id.len() > MAX_REQUEST_ID_BYTES {
        let error = CliError::usage(format_args!(
            "--message-id has at most {MAX_REQUEST_ID_BYTES} bytes, and must not end with \"(record N)\", \
             because the command adds that"
        ));
        return Err(
            error.with_hint(format!("to send one record with exactly this id, use --header {ID_HEADER}=ID"))
        );
    }
    // A caller may be unable to read the topic's settings.
    let settings = client.admin().describe_configs(&args.topic).await.unwrap_or_default();
    let window = settings.iter().find(|one| one.name == "dedup.window.ms");
    let window_ms = window.and_then(|one| one.value.parse::<i64>().ok());
    // The message id is also the default id of delayed records.
    let is_delayed = args.delay.is_some() || args.deliver_at.is_some();
    if !is_delayed && window_ms == Some(0) {
        let error = CliError::usage("--message-id has no effect, because the topic's dedup.window.ms is 0");
        return Err(error.with_hint("remove the flag, or give the topic a window"));
    }
    let is_one_transaction = args.transactional_id.is_some()
        && args.transaction_ms.is_none()
        && args.transaction_records.is_none();
    // A failed transaction leaves no records. Without acknowledgements, no rerun is safe.
    let needs_advice = !is_one_transaction && args.acks != Acks::None;
    Ok(needs_advice.then(|| Rerun { started: now(), window_ms, is_delayed }))
}

/// Checks that the input may have more than one record.
pub fn check_further_record(args: &ProduceArgs) -> Result<(), CliError> {
    if args.headers.iter().all(|(name, _)| name != ID_HEADER) {
        return Ok(());
    }
    let error = CliError::usage(format_args!(
        "with --header {ID_HEADER}, all records have the same message id, so a partition would store only its first one"
    ));
    Err(error
        .with_hint("use --message-id with the same id: it numbers the records, and recognises the first one"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rerun_is_advised_only_while_it_recognises_the_stored_records() {
        let rerun = Rerun { started: Timestamp(0), window_ms: Some(3_600_000), is_delayed: false };
        let in_time = rerun.advice(Timestamp(3_599_999));
        assert!(in_time.contains("ends before 1970-01-01T01:00:00Z"), "{in_time}");
        let late = rerun.advice(Timestamp(3_600_000));
        assert!(!late.contains("skips") && late.contains("raise"), "{late}");
        let delayed = Rerun { is_delayed: true, ..rerun }.advice(Timestamp(3_600_000));
        assert!(!delayed.contains("skips") && !delayed.contains("raise"), "{delayed}");
    }
}
