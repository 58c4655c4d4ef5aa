//! Open transactions that hold back the records of a reader.

use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_cli_common::error::CliError;
use thalweg_client::{Client, Isolation, Start};
use thalweg_types::{Offset, TopicPartition};
use tokio::time::Instant;

/// How long a command waits for open transactions without `--timeout-ms`. By then the servers have aborted an
/// abandoned transaction that has the default timeout of 60 s.
pub const DEFAULT_WAIT: Duration = Duration::from_secs(75);
/// The wait after which a note tells the user about it.
const NOTE_AFTER: Duration = Duration::from_secs(1);
/// How often to check whether a transaction has ended.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// An open transaction, which holds back the records of a partition from its first offset on.
pub struct HeldBack {
    at: TopicPartition,
    /// The last stable offset.
    pub from: Offset,
}

impl HeldBack {
    /// The oldest open transaction of a partition, if it begins before `end`.
    pub async fn before(
        client: &Client,
        at: &TopicPartition,
        end: Offset,
    ) -> Result<Option<HeldBack>, CliError> {
        let admin = client.admin();
        let stable =
            admin.offset_with(at.topic.as_str(), at.partition, Start::Latest, Isolation::ReadCommitted);
        let from = stable.await.map_err(CliError::failed)?;
        Ok((from < end).then(|| HeldBack { at: at.clone(), from }))
    }

    /// The error of a command that has waited for the transaction for this time.
    pub fn into_error(self, waited: Duration) -> CliError {
        let error = CliError::failed(format_args!("{self}, and has not ended within {waited:?}"));
        error.with_hint(format!(
            "wait longer with --timeout-ms, or find the transaction: {}",
            self.list_command()
        ))
    }

    fn list_command(&self) -> String {
        format!("thalweg transaction list --topic {}", self.at.topic)
    }
}

impl std::fmt::Display for HeldBack {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "an open transaction holds back the records from offset {} in {}", self.from, self.at)
    }
}

/// The end of all records of a partition, committed or not.
async fn high_watermark(client: &Client, at: &TopicPartition) -> Result<Offset, CliError> {
    client.admin().offset_of(at.topic.as_str(), at.partition, Start::Latest).await.map_err(CliError::failed)
}

/// Waits until all transactions that begin before these ends have ended. Fails after `timeout_ms`, or after
/// [`DEFAULT_WAIT`].
pub async fn wait_until_ended(
    client: &Client,
    ends: &BTreeMap<TopicPartition, Offset>,
    timeout_ms: Option<u64>,
) -> Result<(), CliError> {
    let limit = timeout_ms.map_or(DEFAULT_WAIT, Duration::from_millis);
    let mut waiting_since = None;
    let mut has_noted = false;
    for (at, end) in ends {
        while let Some(held_back) = HeldBack::before(client, at, *end).await? {
            let waited = waiting_since.get_or_insert_with(Instant::now).elapsed();
            if waited >= limit {
                return Err(held_back.into_error(limit));
            }
            if waited >= NOTE_AFTER && !std::mem::replace(&mut has_noted, true) {
                eprintln!("note: {held_back}; waiting for it for up to {limit:?}");
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
    Ok(())
}

/// Prints a note for each of these partitions in which an open transaction holds back records. For commands
/// that end because no record arrives.
pub async fn note_held_back(client: &Client, partitions: Vec<TopicPartition>, isolation: Isolation) {
    if isolation == Isolation::ReadUncommitted {
        return;
    }
    for at in partitions {
        let held_back = async { HeldBack::before(client, &at, high_watermark(client, &at).await?).await };
        match held_back.await {
            Ok(None) => {}
            Ok(Some(held_back)) => eprintln!("note: {held_back}: {}", held_back.list_command()),
            Err(error) => {
                return eprintln!(
                    "warning: it is not known whether open transactions hold back records: {error}"
                );
            }
        }
    }
}
