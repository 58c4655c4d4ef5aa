//! `thalweg queue dead`, `retry` and `discard`.

use serde_json::{Value, json};
use thalweg_cli_args::queues::{DeadSelection, DiscardArgs, RetryArgs};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::hints::queue_error;
use thalweg_cli_common::output::{print_json, print_line, print_lines, table};
use thalweg_cli_common::permissions;
use thalweg_client::{Admin, Client, ClientError, proto};
use thalweg_json::{dead_range_json, dead_record_json, redrive_json, retry_json};
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation;

/// How many refused letters get a warning each.
const MAX_WARNINGS: usize = 20;

/// The dead records that a command is about.
struct Selected {
    queue: String,
    /// Empty: all topics.
    topic: String,
    /// One entry for each request. `None`: all partitions.
    partitions: Vec<Option<i32>>,
    offset: Option<i64>,
}

impl Selected {
    fn new(DeadSelection { queue, topic, offset }: DeadSelection) -> Result<Selected, CliError> {
        let (topic, named) = topic.map(|choice| (choice.topic, choice.partitions)).unwrap_or_default();
        if offset.is_some() && named.len() != 1 {
            return Err(CliError::usage(
                "--offset needs --topic with one partition, for example --topic mails:0",
            ));
        }
        let partitions = if named.is_empty() { vec![None] } else { named.into_iter().map(Some).collect() };
        Ok(Selected { queue, topic, partitions, offset })
    }

    fn error(&self, error: ClientError) -> CliError {
        queue_error(error, &self.queue)
    }

    /// Says if a command has found nothing because of the caller's rights.
    async fn note_hidden_topics(&self, admin: &Admin, is_empty: bool) {
        if is_empty && self.topic.is_empty() {
            permissions::note_hidden_topics(admin, Operation::Read).await;
        }
    }

    fn note_letters(&self, records: i64) {
        if records > 0 {
            eprintln!(
                "note: dead records that can be sent back only from their letters, unless those have expired: \
                 {records}; use: thalweg queue retry {} --from-dead-letter-topic",
                self.queue
            );
        }
    }
}

/// Runs `queue dead`.
pub async fn list(global: &Global, admin: &Admin, selection: DeadSelection) -> Result<(), CliError> {
    let selected = Selected::new(selection)?;
    if let (Some(offset), &[Some(partition)]) = (selected.offset, &selected.partitions[..]) {
        let group_id = selected.queue.clone();
        let request =
            proto::GetDeadRecordRequest { group_id, topic: selected.topic.clone(), partition, offset };
        return show(global, admin, &request).await;
    }
    let ranges = all_pages(admin, &selected).await?;
    selected.note_hidden_topics(admin, ranges.is_empty()).await;
    match global.output {
        OutputFormat::Text => print_ranges(&ranges),
        OutputFormat::Json => print_json(&Value::from_iter(ranges.iter().map(dead_range_json))),
    }
}

async fn all_pages(admin: &Admin, selected: &Selected) -> Result<Vec<proto::DeadRecords>, CliError> {
    let mut request = proto::ListDeadRecordsRequest {
        group_id: selected.queue.clone(),
        topic: selected.topic.clone(),
        ..Default::default()
    };
    let is_selected = |range: &proto::DeadRecords| {
        selected.partitions.iter().any(|wanted| wanted.is_none_or(|index| index == range.partition))
    };
    let mut ranges = Vec::new();
    loop {
        let page = admin.list_dead_records(&request).await.map_err(|error| selected.error(error))?;
        selected.note_letters(page.only_in_letters);
        request.after = page.ranges.last().cloned();
        ranges.extend(page.ranges.into_iter().filter(is_selected));
        if !page.has_more {
            return Ok(ranges);
        }
    }
}

fn print_ranges(ranges: &[proto::DeadRecords]) -> Result<(), CliError> {
    let heading = ["TOPIC", "PARTITION", "OFFSETS", "DELIVERIES", "COPIED", "REASON"];
    let mut rows = vec![heading.map(str::to_owned).to_vec()];
    for range in ranges {
        let offsets = if range.offset == range.last_offset {
            range.offset.to_string()
        } else {
            format!("{}-{}", range.offset, range.last_offset)
        };
        rows.push(vec![
            range.topic.clone(),
            range.partition.to_string(),
            offsets,
            range.delivery_count.to_string(),
            if range.is_copied { "yes" } else { "no" }.to_owned(),
            range.reason.replace(char::is_control, " "),
        ]);
    }
    print_lines(table(&rows))
}

/// Prints one dead record with its content.
async fn show(global: &Global, admin: &Admin, request: &proto::GetDeadRecordRequest) -> Result<(), CliError> {
    let queue = &request.group_id;
    let found = admin.dead_record(request).await.map_err(|error| match error.code() {
        Some(ErrorCode::OffsetOutOfRange) => {
            CliError::failed(error).with_hint(format!("list the dead records: thalweg queue dead {queue}"))
        }
        _ => queue_error(error, queue),
    })?;
    if global.output == OutputFormat::Json {
        return print_json(&dead_record_json(found));
    }
    print_ranges(found.dead.as_slice())?;
    let Some(record) = found.record else { return print_line("\nthe topic no longer has this record") };
    print_line(&format!("\nkey:    {}", printable(record.key.as_deref())))?;
    for header in &record.headers {
        let name = printable(Some(header.stored_key()));
        print_line(&format!("header: {name}={}", printable(header.value.as_deref())))?;
    }
    print_line(&format!("value:  {}", printable(record.value.as_deref())))
}

/// Bytes as one line that is safe for a terminal.
fn printable(bytes: Option<&[u8]>) -> String {
    let Some(bytes) = bytes else { return "(none)".to_owned() };
    match str::from_utf8(bytes) {
        Ok(text) if !text.contains(char::is_control) => text.to_owned(),
        _ => bytes.escape_ascii().to_string(),
    }
}

/// Runs `queue retry`.
pub async fn retry(global: &Global, client: &Client, args: RetryArgs) -> Result<(), CliError> {
    let selected = Selected::new(args.selection)?;
    let admin = &client.admin();
    if args.from_dead_letter_topic {
        return redrive(global, admin, &selected, args.include_unknown).await;
    }
    let mut total = proto::RetryDeadRecordsResponse::default();
    for &partition in &selected.partitions {
        let request = proto::RetryDeadRecordsRequest {
            group_id: selected.queue.clone(),
            topic: selected.topic.clone(),
            partition,
            offset: selected.offset,
        };
        let result =
            admin.retry_dead_records_in_detail(&request).await.map_err(|error| selected.error(error))?;
        total.records += result.records;
        total.only_in_letters += result.only_in_letters;
    }
    selected.note_hidden_topics(admin, total.records == 0).await;
    selected.note_letters(total.only_in_letters);
    match global.output {
        OutputFormat::Text => print_line(&format!("dead records sent back: {}", total.records)),
        OutputFormat::Json => print_json(&retry_json(&selected.queue, &total)),
    }
}

async fn redrive(
    global: &Global,
    admin: &Admin,
    selected: &Selected,
    include_unknown: bool,
) -> Result<(), CliError> {
    let mut total = proto::RedriveDeadLettersResponse::default();
    for &partition in &selected.partitions {
        let request = proto::RedriveDeadLettersRequest {
            group_id: selected.queue.clone(),
            topic: selected.topic.clone(),
            partition,
            offset: selected.offset,
            include_unknown,
            resume: None,
        };
        let step = admin.redrive_dead_letters(&request).await;
        total.add_step(step.map_err(|error| redrive_error(error, selected))?);
    }
    explain(&total);
    note_remaining(admin, selected).await;
    if global.output == OutputFormat::Json {
        print_json(&redrive_json(&selected.queue, &total))?;
        return check_refusals(&total);
    }
    check_refusals(&total)?;
    print_line(&format!("dead records sent back: {}", total.records))
}

fn redrive_error(error: ClientError, selected: &Selected) -> CliError {
    let hint = match error.code() {
        Some(ErrorCode::InvalidConfig) => "leave out --from-dead-letter-topic",
        Some(ErrorCode::UnknownTopic | ErrorCode::UnknownPartition) => return selected.error(error),
        _ if !error.retriable() => return selected.error(error),
        _ => "some letters may be sent back already; run the command again soon, to send the rest",
    };
    CliError::failed(error).with_hint(hint)
}

/// Says if the queue still lists dead records after a redrive of all, for example because their letters are gone.
async fn note_remaining(admin: &Admin, Selected { queue, topic, .. }: &Selected) {
    if topic.is_empty()
        && let Ok(described) = admin.describe_queue(queue).await
        && described.partitions.iter().any(|partition| partition.dead > 0)
    {
        eprintln!(
            "note: the queue still lists dead records; this needs no letters: thalweg queue retry {queue}"
        );
    }
}

/// Prints what a redrive has left out, or could not check.
fn explain(total: &proto::RedriveDeadLettersResponse) {
    for letter in total.refused.iter().take(MAX_WARNINGS) {
        let proto::RefusedLetter { partition, offset, error, .. } = letter;
        let reason = error.as_ref().map_or("", |error| &error.message);
        eprintln!(
            "warning: the letter at offset {offset} of partition {partition} is not sent back: {reason}"
        );
    }
    let further = total.refused.len().saturating_sub(MAX_WARNINGS) as i64;
    let errors = total.refused.iter().filter_map(|letter| letter.error.as_ref());
    let unknown =
        errors.filter(|error| ApiError::from_proto(error).code == ErrorCode::OffsetOutOfRange).count() as i64;
    for (count, text) in [
        (unknown, "warning: letters that only --include-unknown sends back"),
        (further, "warning: further letters that are not sent back, which -o json lists"),
        (total.uncopied, "warning: dead records that are not sent back because they have no letter yet"),
        (total.unverified, "note: letters that were sent back although the queue does not know them as dead"),
        (total.skipped, "note: letters that were left out because their records are no longer dead"),
    ] {
        if count > 0 {
            eprintln!("{text}: {count}");
        }
    }
}

/// Fails if a letter was refused for a reason that the user can remove.
fn check_refusals(total: &proto::RedriveDeadLettersResponse) -> Result<(), CliError> {
    let usable = Vec::from_iter(total.refused.iter().filter(|letter| !letter.is_unusable));
    let Some(first) = usable.iter().find_map(|letter| letter.error.as_ref()) else { return Ok(()) };
    let hint = "their records stay dead; remove the cause and try again, or use: thalweg queue discard";
    let counts = format!("dead records sent back: {}; refused letters: {}", total.records, usable.len());
    Err(CliError::failed(format_args!("{counts}; the first: {}", first.message)).with_hint(hint))
}

/// Runs `queue discard`.
pub async fn discard(global: &Global, admin: &Admin, args: DiscardArgs) -> Result<(), CliError> {
    let selected = Selected::new(args.selection)?;
    if args.all == selected.offset.is_some() {
        return Err(CliError::usage("give either --offset for one record, or --all"));
    }
    let mut records = 0;
    for &partition in &selected.partitions {
        let request = proto::DiscardDeadRecordsRequest {
            group_id: selected.queue.clone(),
            topic: selected.topic.clone(),
            partition,
            offset: selected.offset,
            all: args.all,
        };
        records += admin.discard_dead_records(&request).await.map_err(|error| selected.error(error))?;
    }
    selected.note_hidden_topics(admin, records == 0).await;
    match global.output {
        OutputFormat::Text => print_line(&format!("dead records discarded: {records}")),
        OutputFormat::Json => print_json(&json!({"queue": selected.queue, "records": records})),
    }
}
