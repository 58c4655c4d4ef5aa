//! Runs the command of a program.

use crate::CommandFuture;
use crate::error::CliError;
use std::process::ExitCode;
use thalweg_runtime::Telemetry;
use thalweg_runtime::telemetry::ServiceInfo;

/// Runs a command on a new async runtime, and prints its error. Returns the exit code of the process.
pub fn run(command: CommandFuture<'static>) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("error: the async runtime cannot start: {error}");
            return ExitCode::from(1);
        }
    };
    // Run on a worker thread. On the main thread, every message would need a wake-up from another thread.
    let result = runtime.block_on(async { tokio::spawn(command).await });
    let result =
        result.unwrap_or_else(|died| Err(CliError::failed(format_args!("the command died: {died}"))));
    // A blocking read of standard input cannot be cancelled: do not wait for that thread.
    runtime.shutdown_background();
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => error.report(),
    }
}

/// Runs a command and exports its spans, if the environment configures an exporter.
pub async fn traced(service: &'static str, command: CommandFuture<'_>) -> Result<(), CliError> {
    let telemetry = Telemetry::of_command(ServiceInfo { service, version: env!("CARGO_PKG_VERSION") });
    let result = command.await;
    telemetry.end().await;
    result
}
