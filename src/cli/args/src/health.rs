//! Arguments of `thalweg health`.

use crate::values::millis;
use clap::Args;
use thalweg_runtime::config::HostPort;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  thalweg health
  thalweg health controller-1:9490
  thalweg health --service thalweg.v1.ProducerService

Exit code 0: the server is ready. Exit code 1: it is not ready or cannot be reached.")]
pub struct HealthArgs {
    /// Address of the controller, broker or coordinator. 0.0.0.0 and [::] mean this machine
    #[allow(rustdoc::broken_intra_doc_links, reason = "the help text has an IPv6 address in brackets")]
    #[arg(env = "THALWEG_LISTEN", value_name = "HOST:PORT", default_value = "127.0.0.1:9292")]
    pub endpoint: HostPort,
    /// Name of one gRPC service to check [default: the whole server]
    #[arg(
        long,
        env = "THALWEG_HEALTH_SERVICE",
        value_name = "NAME",
        default_value = "",
        hide_default_value = true
    )]
    pub service: String,
    /// Maximum time to wait for the answer, in milliseconds
    #[arg(long, env = "THALWEG_TIMEOUT_MS", value_name = "T", default_value_t = 3_000, value_parser = timeout)]
    pub timeout_ms: u64,
}

fn timeout(text: &str) -> Result<u64, String> {
    let time = millis(text)?;
    if (1..=600_000).contains(&time) { Ok(time) } else { Err("choose 1 ms to 10 minutes".to_owned()) }
}
