//! Tells the user when a reader gets no records although there are some.

use futures_util::{StreamExt, stream};
use std::fmt::Display;
use std::time::Duration;
use thalweg_cli_common::error::CliError;
use thalweg_client::Client;
use thalweg_client::proto::OffsetSpec;
use thalweg_types::{Offset, TopicPartition};
use tokio::time::Instant;

/// A failure must last for this time before a warning is printed.
const WARN_AFTER: Duration = Duration::from_secs(2);
/// The time limit of the check at the end of a command.
pub const CHECK_LIMIT: Duration = Duration::from_secs(3);
/// How many partitions are checked at the same time.
const CHECKED_AT_ONCE: usize = 32;

/// Prints one warning for each lasting failure.
#[derive(Default)]
pub struct FailureWarning {
    failing_since: Option<Instant>,
    has_warned: bool,
}

impl FailureWarning {
    /// Takes the reader's current failure, if it has one.
    pub fn update(&mut self, failure: Option<String>) {
        let Some(why) = failure else {
            *self = FailureWarning::default();
            return;
        };
        if !self.has_warned && self.failing_since.get_or_insert_with(Instant::now).elapsed() >= WARN_AFTER {
            eprintln!("warning: {why}; retrying");
            self.has_warned = true;
        }
    }
}

/// The error of a command that ends before it has read all records.
pub fn unread(why: impl Display) -> CliError {
    CliError::failed(format_args!("some records may be unread: {why}"))
}

/// The error of a command with `--until-end` whose `--timeout-ms` has passed.
pub fn end_not_reached(what: impl Display) -> CliError {
    unread(format_args!("the end of {what} was not reached before the timeout"))
        .with_hint("raise --timeout-ms, or leave it out")
}

/// The result of a command that a signal has stopped.
pub fn stopped(until_end: bool) -> Result<(), CliError> {
    if until_end { Err(unread("stopped before the end was reached")) } else { Ok(()) }
}

/// Fails if the records at one of these positions are only in the object store. This is for commands that end
/// because no record arrives: a broker reports a store that does not respond only after some seconds.
pub async fn check_object_store(
    client: &Client,
    positions: Vec<(TopicPartition, Offset)>,
) -> Result<(), CliError> {
    let checks = Vec::from_iter(positions.into_iter().map(|(at, offset)| if_in_store(client, at, offset)));
    let mut found = stream::iter(checks).buffer_unordered(CHECKED_AT_ONCE).filter_map(std::future::ready);
    match tokio::time::timeout(CHECK_LIMIT, found.next()).await {
        Ok(Some(at)) => {
            Err(unread(format_args!("the next records of {at} have not arrived from the object store"))
                .with_hint("raise --timeout-ms, or see whether the store fails: thalweg cluster health"))
        }
        _ => Ok(()),
    }
}

/// Returns the partition if its leader says that the records at this offset are only in the store.
async fn if_in_store(client: &Client, at: TopicPartition, offset: Offset) -> Option<TopicPartition> {
    let admin = client.admin();
    let local =
        admin.list_offset(at.topic.as_str(), at.partition, OffsetSpec::EarliestLocal, 0).await.ok()?;
    if offset.get() >= local.offset {
        return None;
    }
    let first = admin.list_offset(at.topic.as_str(), at.partition, OffsetSpec::Earliest, 0).await.ok()?;
    (first.offset < local.offset).then_some(at)
}
