//! `thalweg delayed`: counts, lists, reschedules and cancels delayed records.

use serde_json::Value;
use thalweg_cli_args::delays::{DelayedArgs, DelayedCommand, RescheduleArgs};
use thalweg_cli_common::connect::{connect, refused};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line, print_lines, table};
use thalweg_cli_common::time::now;
use thalweg_client::proto::reschedule_delayed_records_request::Due;
use thalweg_client::{Admin, Client, proto};
use thalweg_json::{cancellation_json, delayed_json, delays_json, rescheduling_json};
use thalweg_types::units::whole_millis;

/// The most records of one page.
const PAGE: usize = 1_000;
/// The most characters of a key or a value in a table.
const SHOWN: usize = 60;

/// Runs a subcommand.
pub async fn run(global: &Global, args: DelayedArgs) -> Result<(), CliError> {
    let client = connect(global).await?;
    match args.command {
        DelayedCommand::Describe { topic } => describe(global, &client, topic.as_deref()).await,
        DelayedCommand::List { topic, id, partition, limit } => {
            let request = proto::ListDelayedRecordsRequest {
                topic,
                partition,
                id: id.unwrap_or_default(),
                ..Default::default()
            };
            list(global, &client.admin(), request, if limit == 0 { usize::MAX } else { limit }).await
        }
        DelayedCommand::Reschedule(args) => reschedule(global, &client.admin(), args).await,
        DelayedCommand::Cancel { topic, ids, all, undeliverable } => {
            let request =
                proto::CancelDelayedRecordsRequest { topic, ids, all, undeliverable, partition: None };
            cancel(global, &client.admin(), &request).await
        }
    }
}

async fn cancel(
    global: &Global,
    admin: &Admin,
    request: &proto::CancelDelayedRecordsRequest,
) -> Result<(), CliError> {
    let response = admin.cancel_delayed_records(request).await;
    let response = response.map_err(|error| refused(error, Some(&request.topic)))?;
    match global.output {
        OutputFormat::Json => print_json(&cancellation_json(&response))?,
        OutputFormat::Text => print_line(&format!("cancelled: {}", response.cancelled))?,
    }
    let error = response.error.map(|error| error.message);
    check_pending(
        error.or_else(|| error_of_counts(&request.ids, response.cancelled, response.too_late)),
        &request.topic,
    )
}

async fn reschedule(global: &Global, admin: &Admin, args: RescheduleArgs) -> Result<(), CliError> {
    let RescheduleArgs { topic, ids, delay, deliver_at, partition } = args;
    let after = delay.map(|delay| Due::AfterMs(whole_millis(delay).unwrap_or(u64::MAX)));
    let at = deliver_at.map(|moment| Due::AtMs(moment.resolve(now()).as_millis()));
    let request = proto::RescheduleDelayedRecordsRequest { topic, ids, partition, due: after.or(at) };
    let response = admin.reschedule_delayed_records(&request).await;
    let response = response.map_err(|error| refused(error, Some(&request.topic)))?;
    match global.output {
        OutputFormat::Json => print_json(&rescheduling_json(&response))?,
        OutputFormat::Text => {
            print_line(&format!("rescheduled to {}: {}", time(response.due_ms), response.rescheduled))?;
        }
    }
    let error = response.error.map(|error| error.message);
    check_pending(
        error.or_else(|| error_of_counts(&request.ids, response.rescheduled, response.too_late)),
        &request.topic,
    )
}

/// The error that the counts of a change show. Clients are upgraded before the brokers, and those of 0.11 report none.
fn error_of_counts(ids: &[String], changed: u64, too_late: u64) -> Option<String> {
    if too_late > 0 {
        return Some(format!("the delivery of {too_late} of the records has begun"));
    }
    let first = ids.first()?;
    (changed == 0).then(|| format!("no record waits with the id {first:?}"))
}

/// Fails if a change has not reached all of its records.
fn check_pending(error: Option<String>, topic: &str) -> Result<(), CliError> {
    let Some(message) = error else { return Ok(()) };
    Err(CliError::failed(message).with_hint(format!(
        "the topic may have these records; see what still waits: thalweg delayed list {topic}"
    )))
}

async fn describe(global: &Global, client: &Client, topic: Option<&str>) -> Result<(), CliError> {
    let mut topics = client.admin().describe_delays(topic).await.map_err(|error| refused(error, topic))?;
    if let Some(name) = topic.filter(|_| topics.is_empty()) {
        client.metadata(name).await.map_err(|error| refused(error, topic))?;
        topics.push(proto::TopicDelays { topic: name.to_owned(), ..Default::default() });
    }
    if global.output == OutputFormat::Json {
        return print_json(&Value::from_iter(topics.iter().map(delays_json)));
    }
    let mut rows =
        vec![["TOPIC", "WAITING", "BYTES", "NEXT", "LATE", "UNDELIVERABLE"].map(str::to_owned).to_vec()];
    rows.extend(topics.into_iter().map(|one| {
        let (next, late) =
            (one.next_due_ms.map_or("-".to_owned(), time), format!("{:.1}s", one.lateness_ms as f64 / 1e3));
        vec![
            one.topic,
            one.records.to_string(),
            one.bytes.to_string(),
            next,
            late,
            one.undeliverable_records.to_string(),
        ]
    }));
    print_lines(table(&rows))
}

/// Prints a table for each page, or one line of JSON for each record.
async fn list(
    global: &Global,
    admin: &Admin,
    mut request: proto::ListDelayedRecordsRequest,
    mut left: usize,
) -> Result<(), CliError> {
    let mut rows = vec![["DUE", "ID", "PARTITION", "KEY", "VALUE"].map(str::to_owned).to_vec()];
    loop {
        request.limit = left.min(PAGE) as u32;
        let page = admin
            .list_delayed_records(&request)
            .await
            .map_err(|error| refused(error, Some(&request.topic)))?;
        match global.output {
            OutputFormat::Json => {
                print_lines(page.records.iter().map(|record| delayed_json(record).to_string()))?
            }
            OutputFormat::Text => {
                rows.extend(page.records.iter().map(row));
                print_lines(table(&std::mem::take(&mut rows)))?;
            }
        }
        (request.page_token, left) = (page.next_page_token, left - page.records.len().min(left));
        if request.page_token.is_empty() {
            return Ok(());
        }
        if left == 0 {
            eprintln!("more records wait; --limit 0 shows all");
            return Ok(());
        }
    }
}

fn row(delayed: &proto::DelayedRecord) -> Vec<String> {
    let shown = |bytes: Option<&[u8]>| {
        let Some(text) = bytes.map(String::from_utf8_lossy) else { return "-".to_owned() };
        let start = String::from_iter(text.chars().take(SHOWN)).replace(char::is_control, " ");
        if text.chars().nth(SHOWN).is_some() { start + "..." } else { start }
    };
    let (key, value) = delayed
        .record
        .as_ref()
        .map_or((None, None), |record| (record.key.as_deref(), record.value.as_deref()));
    let due = time(delayed.due_ms) + if delayed.undeliverable { " (undeliverable)" } else { "" };
    vec![
        due,
        delayed.id.replace(char::is_control, " "),
        delayed.partition.to_string(),
        shown(key),
        shown(value),
    ]
}

fn time(millis: i64) -> String {
    jiff::Timestamp::from_millisecond(millis).map_or_else(|_| millis.to_string(), |time| format!("{time:.3}"))
}
