//! `thalweg produce`: writes one record per line of input.

mod encoder;
mod files;
mod input;
mod message_id;
mod outcomes;
mod pieces;
mod transactions;

use crate::callers_span::callers_span;
use encoder::Encoder;
use indicatif::{ProgressBar, ProgressStyle};
use input::{Input, InputRecord, LineLocation};
use outcomes::{Acknowledged, Printer, Results, UndeliveredRecord};
use std::convert::Infallible;
use std::fmt::Display;
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cli_args::records::ProduceArgs;
use thalweg_cli_common::connect::{connect, refused};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::leader::warn_without_leader;
use thalweg_cli_common::permissions;
use thalweg_client::trace::opentelemetry::trace::FutureExt;
use thalweg_client::{
    Acks, Client, Delay, DeliveryError, Header, Offset, Producer, ProducerConfig, Transaction,
    TransactionError,
};
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation;
use thalweg_types::message_id::{ID_REUSED, WRITE_ENDED};
use thalweg_types::partitioner::partition_for_key;
use tokio::sync::mpsc;

/// Runs `thalweg produce`.
pub async fn run(global: &Global, args: ProduceArgs) -> Result<(), CliError> {
    produce(global, args).with_context(callers_span()).await
}

async fn produce(global: &Global, args: ProduceArgs) -> Result<(), CliError> {
    let client = connect(global).await?;
    let config = ProducerConfig {
        acks: args.acks,
        compression: args.compression,
        linger: Duration::from_millis(args.linger_ms),
        batch_size: args.batch_size,
        delivery_timeout: Duration::from_millis(args.delivery_timeout_ms),
        max_request_size: args.max_request_size,
        // The largest record must fit.
        buffer_memory: ProducerConfig::default().buffer_memory.max(args.max_request_size),
        // A record may wait as long for its partition as for its acknowledgement.
        max_block: Duration::from_millis(args.delivery_timeout_ms),
        // The input checks the timestamps itself, except those of exported records.
        check_timestamps: false,
        ..ProducerConfig::default()
    };
    // A request must not take longer than the delivery timeout of its records.
    let left = config.delivery_timeout.saturating_sub(config.linger);
    let config = ProducerConfig { request_timeout: config.request_timeout.min(left), ..config };
    // Report a missing topic before parsing any input.
    let metadata = permissions::metadata_for(&client, Operation::Write, &args.topic)
        .await
        .map_err(|error| refused(error, Some(&args.topic)))?;
    let sending = Sending {
        args: &args,
        headers: headers(&args),
        delay: delay(&args),
        results: Arc::default(),
        printer: (global.output == OutputFormat::Json).then(Printer::start),
    };
    sending.refuse_ignored_delay(&client).await?;
    let rerun = message_id::check(&args, &client).await?;
    let progress = progress_bar(&args.files);
    let encoder = Encoder::of(&args, client.admin());
    let layout = pieces::layout(&args, encoder.as_ref()).await?;
    let mut input = Input::open(&args, &metadata, &progress, encoder, layout)?;
    let sent = match &args.transactional_id {
        None => sending.without_transactions(&client, config, &mut input).await,
        Some(id) => transactions::run(&sending, &client, config, id, &mut input).await,
    };
    progress.finish_and_clear();
    if let Some(printer) = sending.printer {
        printer.finish().await?;
    }
    let may_have_stored = sending.results.delivered() + sending.results.failed() > 0;
    let written = sent.map_err(|error| match rerun {
        Some(rerun) if may_have_stored => {
            error.with_detail(format_args!("\nnote: {}", rerun.advice(thalweg_cli_common::time::now())))
        }
        _ => error,
    })?;
    if global.output == OutputFormat::Text && io::stderr().is_terminal() {
        eprintln!(
            "{written} {} {}{}",
            if sending.delay.is_some() { "stored for" } else { "written to" },
            args.topic,
            if args.message_id.is_some() { ", by this run or an earlier one" } else { "" }
        );
    }
    Ok(())
}

/// The headers of `--header`.
fn headers(args: &ProduceArgs) -> Vec<Header<'_>> {
    let headers = args.headers.iter();
    headers.map(|(key, value)| Header { key: key.as_bytes(), value: Some(value.as_bytes()) }).collect()
}

/// The delay of `--delay` or `--deliver-at`.
fn delay(args: &ProduceArgs) -> Option<Delay<'_>> {
    let at = args.deliver_at.map(|time| Delay::at(time.resolve(thalweg_cli_common::time::now())));
    let delay = args.delay.map(Delay::after).or(at)?;
    let delay = if args.replace { delay.replace() } else { delay };
    Some(args.delay_id.as_deref().map_or(delay, |id| delay.id(id)))
}

/// What all ways of sending need.
struct Sending<'a> {
    args: &'a ProduceArgs,
    /// The headers of `--header`.
    headers: Vec<Header<'a>>,
    delay: Option<Delay<'a>>,
    results: Arc<Results>,
    printer: Option<Printer>,
}

/// Takes the records.
enum Target<'a, 't> {
    Producer(&'a Producer),
    /// The channel is closed when all outcomes of the transaction are noted.
    Transaction(&'a Transaction<'t>, mpsc::Sender<Infallible>),
}

impl Target<'_, '_> {
    async fn partition_count(&self, topic: &str) -> Result<u32, TransactionError> {
        match self {
            Target::Producer(producer) => Ok(producer.partition_count(topic).await?),
            Target::Transaction(transaction, _) => transaction.partition_count(topic).await,
        }
    }
}

impl Sending<'_> {
    /// Fails if `--header` names a delay that does not apply. A caller may be unable to read the settings.
    async fn refuse_ignored_delay(&self, client: &Client) -> Result<(), CliError> {
        let id_header = thalweg_types::delay::ID_HEADER;
        if self.delay.is_some() && self.headers.iter().any(|header| header.key == id_header.as_bytes()) {
            let error =
                CliError::usage(format_args!("{id_header} has no effect with --delay or --deliver-at"));
            return Err(error.with_hint("use --delay-id"));
        }
        if !thalweg_types::delay::Delay::is_named(self.headers.iter().copied()) {
            return Ok(());
        }
        if self.delay.is_some() {
            return Err(CliError::usage("a delay header has no effect with --delay or --deliver-at"));
        }
        if let Ok(settings) = client.admin().describe_configs(&self.args.topic).await
            && !settings.iter().any(|one| one.name == "delay.header.enable" && one.value == "true")
        {
            let error =
                CliError::usage("a delay header has no effect without the topic setting delay.header.enable");
            return Err(error.with_hint("use --delay or --deliver-at"));
        }
        Ok(())
    }

    /// Sends the whole input. Returns what was written, for people.
    async fn without_transactions(
        &self,
        client: &Client,
        config: ProducerConfig,
        input: &mut Input<'_>,
    ) -> Result<String, CliError> {
        // If a later record overtook a refused one, sending the refused one again would overwrite its key.
        let mut config = config.stop_after_refusal(true);
        if config.acks == Acks::Leader {
            // Without sequences, the broker would store the later batches that are in flight.
            config.max_in_flight = 1;
        }
        // An idempotent producer needs an id, for which a broker may have to ask the controllers.
        let limit = config.delivery_timeout;
        let creating = warn_without_leader(client, client.producer(config));
        let producer = match tokio::time::timeout(limit, creating).await {
            Ok(producer) => producer.map_err(|error| refused(error, Some(&self.args.topic)))?,
            Err(_) => {
                let error =
                    CliError::failed(format_args!("the brokers gave no producer id within {limit:?}"));
                return Err(error.with_hint("the controllers may have no leader: thalweg cluster health"));
            }
        };
        if let Some(expected) = self.args.expect_offset {
            return self.send_conditional(&producer, input, Offset(expected)).await;
        }
        let sent = self.send_all(&producer, input).await;
        let closed = producer.close().await;
        let delivered = self.results.delivered();
        if let Some(UndeliveredRecord { error, place }) = self.results.take_failure() {
            let failed = self.results.failed();
            let reason = outcomes::reason(&error);
            let failure = self.failed(at(place.as_ref(), &reason), error.code());
            if reason.contains(ID_REUSED) {
                let detail = " (an earlier run may have stored this line and later ones)";
                return Err(failure.with_detail(detail).with_hint(message_id::CHANGED_INPUT_HINT));
            }
            return Err(
                failure.with_detail(format_args!(" ({delivered} records were written, {failed} were not)"))
            );
        }
        sent.map_err(|error| {
            error.with_detail(format_args!(" ({delivered} records were written before it)"))
        })?;
        closed.map_err(CliError::failed)?;
        Ok(format!("{delivered} records"))
    }

    /// Sends the whole input as one conditional write.
    async fn send_conditional(
        &self,
        producer: &Producer,
        input: &mut Input<'_>,
        expected: Offset,
    ) -> Result<String, CliError> {
        let (mut records, mut bytes, limit) = (Vec::new(), 0, self.args.max_request_size);
        while let Some(mut record) = input.next().await? {
            input.assign_position(&mut record, None);
            let headers = record.headers(&self.headers);
            let one = input.to_send(&record, &headers);
            bytes += thalweg_types::batch::record_size_bound(one.key, one.value, one.headers);
            if bytes > limit {
                let error = CliError::failed(format_args!(
                    "a conditional write has at most {limit} bytes; nothing was written"
                ));
                return Err(error.with_hint(
                    "raise --max-request-size; the topic's max.message.bytes must allow this size too",
                ));
            }
            records.push(record);
        }
        let headers = Vec::from_iter(records.iter().map(|record| record.headers(&self.headers)));
        let all = records.iter().zip(&headers).map(|(record, headers)| input.to_send(record, headers));
        let delivery = producer
            .send_conditional(all, expected)
            .await
            .map_err(|error| self.failed(&error, error.code()))?;
        let first = delivery.await.map_err(|error| self.failed(&error, error.code()))?;
        for index in (0..).take(records.len()) {
            let Some(printer) = &self.printer else { break };
            let Some(ticket) = printer.ticket().await else { break };
            ticket.print(Acknowledged::At(
                first.partition,
                if first.offset == Offset::NONE { first.offset } else { first.offset.advance(index) },
            ));
        }
        Ok(format!("{} records", records.len()))
    }

    async fn send_all(&self, producer: &Producer, input: &mut Input<'_>) -> Result<(), CliError> {
        let target = Target::Producer(producer);
        while let Some(record) = input.next().await? {
            if !self.send(&target, input, record).await? {
                break;
            }
        }
        Ok(())
    }

    /// Sends one record. Returns whether to send more; not after a failure, which is reported later.
    async fn send(
        &self,
        target: &Target<'_, '_>,
        input: &mut Input<'_>,
        mut record: InputRecord,
    ) -> Result<bool, CliError> {
        let ticket = match &self.printer {
            Some(printer) => match printer.ticket().await {
                Some(ticket) => Some(ticket),
                // The printer has ended. Its own error is reported later.
                None => return Ok(false),
            },
            None => None,
        };
        let (results, place) = (Arc::clone(&self.results), record.place().cloned());
        let open = if let Target::Transaction(_, open) = target { Some(open.clone()) } else { None };
        let note = move |outcome: Result<Acknowledged, DeliveryError>| {
            results.record(
                outcome.map(|acknowledged| ticket.map_or((), |ticket| ticket.print(acknowledged))),
                place,
            );
            drop(open);
        };
        let partition = self.partition_of_numbered(target, input, &record).await?;
        input.assign_position(&mut record, partition);
        let headers = record.headers(&self.headers);
        let mut to_send = input.to_send(&record, &headers);
        if to_send.key.is_none() {
            to_send.partition = to_send.partition.or(partition);
        }
        let sent = match (target, self.delay) {
            (Target::Producer(producer), None) => producer
                .send_with(to_send, |at| note(at.map(Into::into)))
                .await
                .map_err(TransactionError::from),
            (Target::Producer(producer), Some(delay)) => producer
                .send_delayed_with(to_send, delay, |at| note(at.map(Acknowledged::Delayed)))
                .await
                .map_err(TransactionError::from),
            (Target::Transaction(transaction, _), None) => {
                transaction.send_with(to_send, |at| note(at.map(Into::into))).await
            }
            (Target::Transaction(transaction, _), Some(delay)) => {
                transaction.send_delayed_with(to_send, delay, |at| note(at.map(Acknowledged::Delayed))).await
            }
        };
        match sent {
            // The first failure explains more than the producer's refusal that follows from it.
            _ if self.results.failed() > 0 => Ok(false),
            Ok(()) => Ok(true),
            Err(error) => {
                // A transaction also has this code if the broker has refused an earlier record.
                if !matches!(error, TransactionError::Send(_))
                    || error.code() != Some(ErrorCode::MessageTooLarge)
                {
                    return Err(self.failed(&error, error.code()));
                }
                // The producer's own limit. That of the topic is checked by the broker.
                let hint = "raise the limit: --max-request-size SIZE; the topic's max.message.bytes must allow this size too";
                Err(CliError::failed(at(record.place(), &error)).with_hint(hint))
            }
        }
    }

    /// The partition of a record that has its id from `--message-id`. Those without a key stay together, in the
    /// partition that an HTTP write with this id chooses too.
    async fn partition_of_numbered(
        &self,
        target: &Target<'_, '_>,
        input: &Input<'_>,
        record: &InputRecord,
    ) -> Result<Option<i32>, CliError> {
        let (Some(id), true) = (&self.args.message_id, record.has_numbered_id()) else { return Ok(None) };
        let to_send = input.to_send(record, &[]);
        if to_send.partition.is_some() {
            return Ok(to_send.partition);
        }
        let count = target.partition_count(&self.args.topic).await;
        let count = count.map_err(|error| self.failed(&error, error.code()))?;
        Ok(Some(partition_for_key(to_send.key.unwrap_or(id.as_bytes()), count).get()))
    }

    /// Makes an error with the hint for its code.
    fn failed(&self, message: impl Display, code: Option<ErrorCode>) -> CliError {
        let error = CliError::failed(&message);
        if message.to_string().contains(WRITE_ENDED) {
            return error.with_hint("run the command with another --message-id");
        }
        match code.and_then(|code| CliError::hint_for(code, Some(&self.args.topic))) {
            Some(hint) => error.with_hint(hint),
            None => error,
        }
    }
}

/// Puts the place of a record before an error that concerns only this record.
fn at(place: Option<&LineLocation>, error: &impl Display) -> String {
    place.map_or_else(|| error.to_string(), |place| format!("{place}: {error}"))
}

fn progress_bar(files: &[PathBuf]) -> ProgressBar {
    let sizes: Option<u64> =
        files.iter().map(|file| std::fs::metadata(file).ok().map(|meta| meta.len())).sum();
    let total = sizes.filter(|total| *total > 0 && !files.is_empty());
    match total {
        Some(total) if io::stderr().is_terminal() => {
            let style =
                ProgressStyle::with_template("{wide_bar} {bytes}/{total_bytes} {bytes_per_sec} {eta}");
            let style = style.expect("the template is a constant that parses");
            ProgressBar::new(total).with_style(style)
        }
        _ => ProgressBar::hidden(),
    }
}
