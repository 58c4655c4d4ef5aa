//! `thalweg produce --transactional-id`: writes the input in transactions.

use super::input::{Input, InputRecord};
use super::{Sending, Target};
use futures_util::future::BoxFuture;
use std::convert::Infallible;
use std::io::{self, Write};
use std::time::Duration;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::leader::warn_without_leader;
use thalweg_cli_common::signals::{exit_on_second_signal, stop_signal};
use thalweg_client::{
    Client, ClientError, ProducerConfig, Transaction, TransactionError, TransactionalProducer,
    TransactionalProducerConfig,
};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

/// After this time without input, the id is renewed before the next transaction. It is short, because the
/// command does not know when the coordinators let an id expire.
const RENEW_AFTER: Duration = Duration::from_secs(1);
/// How long the callbacks of a failed transaction may take after the producer is closed.
const CALLBACK_WAIT: Duration = Duration::from_secs(5);

/// What is committed so far.
#[derive(Default)]
struct Committed {
    records: u64,
    transactions: u64,
}

/// Writes the whole input. Returns what was written, for people.
pub(super) async fn run(
    sending: &Sending<'_>,
    client: &Client,
    config: ProducerConfig,
    id: &str,
    input: &mut Input<'_>,
) -> Result<String, CliError> {
    let timeout = Duration::from_millis(sending.args.transaction_timeout_ms);
    let config =
        TransactionalProducerConfig::new(id).timeout(timeout).renew_after(RENEW_AFTER).producer(config);
    let producer = warn_without_leader(client, client.transactional_producer(config)).await;
    let mut producer = producer.map_err(|error| refused(sending, &error))?;
    let mut committed = Committed::default();
    tokio::spawn(exit_on_second_signal(
        "stopped without ending the transaction: it is aborted after its timeout",
    ));
    let mut input = UntilSignal { input, stop: Box::pin(stop_signal()), is_stopped: false };
    let (_, mut noted) = mpsc::channel(1);
    let mut written = write(sending, &mut producer, &mut input, &mut committed, &mut noted).await;
    // Wait until a failed transaction is aborted. Otherwise its records would block readers until its
    // timeout.
    let closed = producer.close().await;
    // The transaction can fail before the callback of the record that was refused has run.
    let _ = timeout_at(Instant::now() + CALLBACK_WAIT, noted.recv()).await;
    if let Some(place) = sending.results.take_failure().and_then(|failure| failure.place) {
        written = written.map_err(|error| error.with_detail(format_args!(" ({place})")));
    }
    let Committed { records, transactions } = committed;
    let (records_end, transactions_end) =
        (if records == 1 { "" } else { "s" }, if transactions == 1 { "" } else { "s" });
    let all = format!("{records} record{records_end} in {transactions} transaction{transactions_end}");
    written.map_err(|error| error.with_detail(format_args!(" (committed before it: {all})")))?;
    closed.map_err(|error| refused(sending, &error))?;
    Ok(all)
}

/// The input, which ends at Ctrl-C or SIGTERM.
struct UntilSignal<'a, 'i> {
    input: &'a mut Input<'i>,
    stop: BoxFuture<'a, Result<(), CliError>>,
    is_stopped: bool,
}

impl UntilSignal<'_, '_> {
    /// The next record. Cancel safe.
    async fn next(&mut self) -> Result<Option<InputRecord>, CliError> {
        if self.is_stopped {
            return Ok(None);
        }
        tokio::select! {
            biased;
            stopped = &mut self.stop => {
                self.is_stopped = true;
                stopped.map(|()| None)
            }
            next = self.input.next() => next,
        }
    }
}

/// `noted` becomes a channel that is closed when all outcomes of the last transaction are noted.
async fn write(
    sending: &Sending<'_>,
    producer: &mut TransactionalProducer,
    input: &mut UntilSignal<'_, '_>,
    committed: &mut Committed,
    noted: &mut mpsc::Receiver<Infallible>,
) -> Result<(), CliError> {
    let is_whole = sending.args.transaction_ms.is_none() && sending.args.transaction_records.is_none();
    // While the input is idle, no transaction is open.
    while let Some(first) = input.next().await? {
        let mut transaction = producer.begin().await.map_err(|error| refused(sending, &error))?;
        let open;
        (open, *noted) = mpsc::channel(1);
        let target = Target::Transaction(&transaction, open);
        let (mut next, mut count, mut is_read) = (Some(first), 0, true);
        let until = sending.args.transaction_ms.map(|millis| Instant::now() + Duration::from_millis(millis));
        while let Some(record) = next {
            if !sending.send(&target, input.input, record).await? {
                // A record has failed, which the commit reports, or nobody reads the output any more.
                is_read = sending.results.failed() > 0;
                break;
            }
            count += 1;
            if Some(count) == sending.args.transaction_records {
                break;
            }
            next = match until {
                None => input.next().await?,
                // `timeout_at` does not check the time if a record is ready.
                Some(until) if Instant::now() >= until => None,
                Some(until) => timeout_at(until, input.next()).await.unwrap_or(Ok(None))?,
            };
        }
        drop(target);
        if !is_read {
            // The printer's error ends the command, but has no message if a pipe was closed. Standard error
            // may be the same pipe, and then `eprintln!` would panic before the abort.
            let _ = writeln!(
                io::stderr(),
                "error: the transaction is aborted, because standard output cannot be written \
                     (records committed before it: {})",
                committed.records
            );
            return Ok(());
        }
        if input.is_stopped && is_whole {
            return Err(CliError::failed(
                "stopped: the transaction is aborted, and none of its records count",
            ));
        }
        commit(sending, &mut transaction).await?;
        // The callbacks of the last records may still run. Their lines come before the one below.
        noted.recv().await;
        committed.records += count;
        committed.transactions += 1;
        if let Some(printer) = &sending.printer
            && let Some(ticket) = printer.ticket().await
        {
            ticket.print_committed(count);
        }
    }
    Ok(())
}

async fn commit(sending: &Sending<'_>, transaction: &mut Transaction<'_>) -> Result<(), CliError> {
    loop {
        match transaction.commit().await {
            // Only the servers know whether the records count.
            Err(error @ TransactionError::Undecided(_)) => eprintln!("warning: {error}; trying again"),
            other => return other.map_err(|error| refused(sending, &error)),
        }
    }
}

fn refused(sending: &Sending<'_>, error: &TransactionError) -> CliError {
    match error {
        TransactionError::Client(ClientError::Config(error)) => {
            let flag = match error.setting {
                "timeout" => "--transaction-timeout-ms",
                "id" => "--transactional-id",
                "acks" => "--acks",
                other => other,
            };
            CliError::usage(format_args!("{flag}: {}", error.reason))
        }
        TransactionError::Client(ClientError::Refused(api))
            if api.field.as_deref() == Some("transaction_timeout_ms") =>
        {
            CliError::failed(error).with_hint("set another time with --transaction-timeout-ms")
        }
        TransactionError::TimedOut { .. } => CliError::failed(error).with_hint(
            "commit more often with --transaction-ms or --transaction-records, or raise --transaction-timeout-ms",
        ),
        error => sending.failed(error, error.code()),
    }
}
