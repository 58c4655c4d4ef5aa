//! Signals that end a command: the first one cleanly, the second one at once.

use crate::error::CliError;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;

/// Signals within this time count as one. `timeout` of coreutils sends two.
const ONE_SIGNAL: Duration = Duration::from_millis(200);

/// Waits for Ctrl-C or SIGTERM.
pub async fn stop_signal() -> Result<(), CliError> {
    let unwatched = |error| CliError::failed(format_args!("signals cannot be watched: {error}"));
    let mut terminate = signal(SignalKind::terminate()).map_err(unwatched)?;
    tokio::select! {
        interrupted = tokio::signal::ctrl_c() => interrupted.map_err(unwatched),
        _ = terminate.recv() => Ok(()),
    }
}

/// Exits on the second signal, with this message. The command may be unable to stop cleanly, for example
/// because nobody reads its output.
pub async fn exit_on_second_signal(message: &'static str) {
    let (Ok(mut interrupt), Ok(mut terminate)) =
        (signal(SignalKind::interrupt()), signal(SignalKind::terminate()))
    else {
        return;
    };
    let mut first = None;
    loop {
        let kind = tokio::select! {
            _ = interrupt.recv() => SignalKind::interrupt(),
            _ = terminate.recv() => SignalKind::terminate(),
        };
        if first.get_or_insert_with(Instant::now).elapsed() < ONE_SIGNAL {
            continue;
        }
        eprintln!("{message}");
        // Shells use this exit code for a program that was ended by a signal.
        std::process::exit(128 + kind.as_raw_value());
    }
}
