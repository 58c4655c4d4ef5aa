//! The warnings of `thalweg topic alter` about the queues of a topic.

use std::io::{self, IsTerminal};
use std::time::Duration;
use thalweg_cli_common::error::CliError;
use thalweg_client::Admin;
use thalweg_core::ErrorCode;
use tokio::time::timeout;

/// How long to look for queues. Partitions can be added also while no coordinator answers.
const SEARCH_LIMIT: Duration = Duration::from_secs(3);

/// Warns if queues read the topic with order by key. On a terminal, it then asks whether to go on.
pub async fn warn_before_new_partitions(admin: &Admin, topic: &str) -> Result<(), CliError> {
    let queues = match timeout(SEARCH_LIMIT, admin.ordered_queues(topic)).await {
        Ok(Ok(queues)) if queues.is_empty() => return Ok(()),
        Ok(Ok(queues)) => queues.join(", "),
        // For example, the topic is unknown or forbidden. The change itself reports that.
        Ok(Err(error)) if !error.retriable() => return Ok(()),
        _ => {
            eprintln!("warning: could not check whether a queue reads {topic} with order by key");
            return Ok(());
        }
    };
    eprintln!(
        "warning: new partitions break the order by key of these queues: {queues}. Keys move to other \
         partitions, so a new job can overtake an unfinished one with the same key. To keep the order, stop \
         the producers until the queues are empty"
    );
    if io::stdin().is_terminal() && io::stderr().is_terminal() && !is_confirmed() {
        return Err(CliError::failed("the topic was not changed"));
    }
    Ok(())
}

fn is_confirmed() -> bool {
    eprint!("Add the partitions now? [y/N] ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).is_ok() && matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

/// Warns if these settings make retention wait for a queue that does not exist, which may be a typo.
pub async fn warn_of_unknown_queues(admin: &Admin, configs: &[(String, String)]) {
    let Some((_, names)) = configs.iter().rfind(|(key, _)| key == "retention.queues") else { return };
    for name in names.split(',') {
        let name = name.trim();
        let Ok(described) = timeout(SEARCH_LIMIT, admin.describe_queue_settings(name)).await else { return };
        let code = described.err().and_then(|error| error.code());
        if matches!(code, Some(ErrorCode::UnknownGroup | ErrorCode::WrongGroupKind)) {
            eprintln!(
                "warning: there is no queue {name}; retention keeps all records for it, up to its limit"
            );
        }
    }
}
