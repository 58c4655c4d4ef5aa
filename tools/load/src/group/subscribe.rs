//! `thalweg-load group subscribe`: measures one member that reads decoded records on a Subscribe stream.

use super::{default_fetch, delete_groups, group_name, stubs};
use crate::args::SubscribeBench;
use crate::detailed_report::DetailedReport;
use std::time::{Duration, Instant};
use thalweg_cli_args::bench::Until;
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::Global;
use thalweg_cli_records::bench::BenchTopic;
use thalweg_cli_records::bench::fetch;
use thalweg_cli_records::bench::report::{CpuMeter, Report};
use thalweg_client::proto::partition_data::Data;
use thalweg_client::proto::subscribe_request::Command;
use thalweg_client::proto::subscribe_response::Event;
use thalweg_client::{Client, proto};
use tokio::sync::mpsc;

/// Maximum time without data.
const STALL: Duration = Duration::from_secs(30);
/// Maximum number of unsent messages to the server.
const QUEUE: usize = 64;

/// Runs the benchmark.
pub async fn run(
    global: &Global,
    client: &Client,
    args: &SubscribeBench,
) -> Result<DetailedReport, CliError> {
    let topic = BenchTopic::open(client, &args.common).await?;
    let report = measure(global, client, args, &topic).await;
    topic.close().await?;
    report
}

async fn measure(
    global: &Global,
    client: &Client,
    args: &SubscribeBench,
    topic: &BenchTopic,
) -> Result<DetailedReport, CliError> {
    let available = fetch::fill_if_empty(client, &default_fetch(&args.common), topic).await?;
    let until = match args.common.records {
        // Exactly this number of records was written: read them once.
        Some(records) => Until::Records(records.min(available)),
        None => args.common.until()?,
    };
    let group = group_name(client, "subscribe").await?;
    if let Some(filter) = &args.filter {
        client.admin().set_group_filter(&group, filter).await.map_err(CliError::failed)?;
    }
    let mut stub = stubs(global, client, 1)?.remove(0);
    let (commands, mut queue) = mpsc::channel(QUEUE);
    let send_command = async |command: Command| {
        let request = proto::SubscribeRequest { command: Some(command), ..Default::default() };
        commands.send(request).await.map_err(|_| CliError::failed("the stream has ended"))
    };
    let options = proto::MemberOptions {
        group_id: group.clone(),
        subscription: Some(proto::GroupSubscription {
            topics: vec![topic.name.clone()],
            ..Default::default()
        }),
        client_id: "thalweg-bench".to_owned(),
        offset_reset: proto::OffsetReset::Earliest.into(),
        auto_commit_interval_ms: Some(5_000),
        ..Default::default()
    };
    send_command(Command::Start(proto::SubscribeStart { options: Some(options), ..Default::default() }))
        .await?;
    // Limit the credit by records and not by bytes, because the client counts records exactly.
    let credit = |bytes, records| Command::Credit(proto::FetchStreamCredit { bytes, records: Some(records) });
    send_command(credit(u64::MAX / 4, args.credit_records)).await?;
    let opened = Instant::now();
    let queue = futures_util::stream::poll_fn(move |cx| queue.poll_recv(cx));
    let mut stream = stub.subscribe(queue).await.map_err(failed)?.into_inner();

    let admin = client.admin();
    let mut measured: Option<(CpuMeter<'_>, Instant, Duration)> = None;
    let (mut records, mut bytes, mut round, mut owed) = (0u64, 0u64, 0u64, 0u64);
    loop {
        let message = tokio::time::timeout(STALL, stream.message()).await;
        let message = message.map_err(|_| CliError::failed("no data for 30 s"))?.map_err(failed)?;
        let event = message.and_then(|message| message.event);
        let Some(event) = event else { return Err(CliError::failed("the server ended the stream")) };
        let data = match event {
            Event::Records(data) => data,
            Event::Lost(lost) => {
                let why = lost.error.map_or_else(String::new, |error| error.message);
                return Err(CliError::failed(format_args!("the member lost its partitions: {why}")));
            }
            _ => continue,
        };
        if let Some(error) = data.error {
            return Err(CliError::failed(format_args!(
                "{}-{}: {}",
                data.topic, data.partition, error.message
            )));
        }
        let Some(Data::Records(set)) = data.data else { continue };
        if measured.is_none() {
            measured = Some((CpuMeter::start(&admin).await?, Instant::now(), opened.elapsed()));
        }
        let count = set.records.len() as u64;
        bytes += set
            .records
            .iter()
            .map(|record| record.value.as_ref().map_or(0, |value| value.len()))
            .sum::<usize>() as u64;
        (records, round, owed) = (records + count, round + count, owed + count);
        let finished = match until {
            Until::Records(wanted) => records >= wanted,
            Until::Elapsed(time) => measured.as_ref().is_some_and(|(_, begun, _)| begun.elapsed() >= time),
        };
        if finished {
            break;
        }
        if round >= available {
            // All records were read: start again at the first one.
            round = 0;
            let position =
                |partition| proto::PartitionPosition { topic: topic.name.clone(), partition, offset: 0 };
            let positions = (0..topic.partitions.cast_signed()).map(position).collect();
            send_command(Command::Seek(proto::SubscribeSeek { positions })).await?;
        }
        if owed >= args.credit_records / 4 {
            send_command(credit(0, std::mem::take(&mut owed))).await?;
        }
    }
    let (meter, _, first) = measured.ok_or_else(|| CliError::failed("nothing was read"))?;
    let usage = meter.stop().await?;
    drop(commands);
    // Closing the request stream makes the member leave. Read the remaining messages.
    while let Ok(Ok(Some(_))) = tokio::time::timeout(STALL, stream.message()).await {}
    delete_groups(&admin, &[group]).await?;
    let report = Report { case: "subscribe", records, bytes, usage, latency: None, end_to_end: None };
    let details = vec![
        ("first_record_after_seconds", first.as_secs_f64()),
        ("credit_records", args.credit_records as f64),
        ("server_resident_mb", usage.server_resident_bytes as f64 / 1e6),
    ];
    Ok(DetailedReport { report, details })
}

fn failed(status: tonic::Status) -> CliError {
    CliError::failed(status.message())
}
