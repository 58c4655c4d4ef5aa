//! `thalweg consume`: prints records as they arrive, on its own or as a member of a consumer group.

mod decoder;
mod ends;
mod group_ends;
mod last_records;
mod member;
mod offsets;
mod printer;
mod standalone;
mod topics;

use crate::callers_span::callers_span;
use crate::stalls;
pub use ends::Ends;
use printer::Printer;
pub use standalone::{CHECK_INTERVAL, print_changes};
use thalweg_cli_args::records::{ConsumeArgs, Formatter};
use thalweg_cli_common::connect::{connect_in_rack, refused};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::Global;
use thalweg_cli_common::permissions;
use thalweg_cli_common::signals::{exit_on_second_signal, stop_signal};
use thalweg_client::Client;
use thalweg_client::trace::opentelemetry::trace::FutureExt;
use thalweg_types::access::Operation;
use thalweg_types::internal_topics::OFFSETS_TOPIC;

/// Runs `thalweg consume`.
pub async fn run(global: &Global, args: ConsumeArgs) -> Result<(), CliError> {
    consume(global, args).with_context(callers_span()).await
}

async fn consume(global: &Global, args: ConsumeArgs) -> Result<(), CliError> {
    let client = connect_in_rack(global, args.member.rack.clone()).await?;
    for topic in &args.topics {
        check_topic(&client, topic, &args).await?;
    }
    if let Some(rack) = args.member.rack.as_deref().filter(|rack| !rack.is_empty()) {
        note_unknown_rack(&client, rack).await;
    }
    let mut printer = Printer::new(global, &args, &client);
    if let Some(group) = &args.member.group {
        return member::run(&client, group, &args, printer).await;
    }
    let mut reader = standalone::Reader::start(&client, &args).await?;
    tokio::select! {
        printed = reader.print(&mut printer, &args) => printed?,
        stopped = stop_printing(&args) => stopped?,
    }
    printer.flush()?;
    printer.check_count(&args)
}

/// Prints a note if no broker is in the rack. A caller that may not list the brokers gets none.
async fn note_unknown_rack(client: &Client, rack: &str) {
    if let Ok(cluster) = client.admin().describe_cluster().await
        && cluster.brokers.iter().all(|broker| broker.rack != rack)
    {
        eprintln!("note: no broker is in the rack {rack:?}, so all records come from the leaders");
    }
}

/// Waits for a signal. Until this is called, a signal ends the process at once.
async fn stop_printing(args: &ConsumeArgs) -> Result<(), CliError> {
    tokio::spawn(exit_on_second_signal("stopped before all records were printed"));
    stop_signal().await?;
    stalls::stopped(args.until_end)
}

/// Refuses to read an internal topic without `--include-internal`.
async fn check_topic(client: &Client, topic: &str, args: &ConsumeArgs) -> Result<(), CliError> {
    if args.formatter == Some(Formatter::Offsets) && topic != OFFSETS_TOPIC {
        return Err(CliError::usage(format_args!(
            "--formatter offsets decodes {OFFSETS_TOPIC}, not {topic}"
        )));
    }
    let metadata = permissions::metadata_for(client, Operation::Read, topic).await.map_err(|error| {
        let is_pattern = error.code().is_some() && topic.contains(['*', '+', '?', '|', '[', '(', '^', '$']);
        let error = refused(error, Some(topic));
        match is_pattern {
            // In the shell, `*` stands for any text. In a regular expression, `.*` does.
            true => error.with_hint(format!(
                "to read all topics with such a name: thalweg consume --pattern '{}'",
                topic.replace(".*", "*").replace('*', ".*")
            )),
            false => error,
        }
    })?;
    if metadata.internal && !args.include_internal {
        return Err(CliError::failed(format_args!("{topic} is an internal topic")).with_hint(format!(
            "to read it: thalweg consume {topic} --include-internal --formatter offsets --from-beginning"
        )));
    }
    Ok(())
}
