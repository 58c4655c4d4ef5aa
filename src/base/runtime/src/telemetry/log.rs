//! The process's log: text or JSON on stderr. The level can be changed while the process runs.

use parking_lot::Mutex;
use std::fmt;
use std::io::{self, IsTerminal};
use std::str::FromStr;
use std::sync::Arc;

use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, reload};

use super::log_export::LogLayer;
use crate::supervisor::panic_message;

/// The default log filter.
pub const DEFAULT_LOG_FILTER: &str = "info";

/// Libraries that log too much below `warn`. A filter that names one of them overrides this.
const NOISY_LIBRARIES: &str = "h2=warn,hyper=warn,hyper_util=warn,tower=warn,tonic=warn,sled=warn,raft=warn";

/// The target of the audit log.
const AUDIT: &str = "thalweg_audit";

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    /// For people: one line for each event, with colours only on a terminal.
    #[default]
    Text,
    /// For programs: one JSON object on each line.
    Json,
}

impl FromStr for LogFormat {
    type Err = LogError;

    fn from_str(text: &str) -> Result<Self, LogError> {
        match text {
            "text" => Ok(Self::Text),
            "json" => Ok(Self::Json),
            _ => Err(LogError::Format(text.to_owned())),
        }
    }
}

impl fmt::Display for LogFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Text => "text",
            Self::Json => "json",
        })
    }
}

/// Why the log's settings are refused. A retry does not help.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The format is unknown.
    #[error("unknown log format `{0}`: use `text` or `json`")]
    Format(String),
    /// The filter is invalid.
    #[error(
        "bad log filter `{filter}`: {reason}; write a level (`debug`) or targets with levels (`info,thalweg_raft=debug`)"
    )]
    Filter {
        /// The filter.
        filter: String,
        /// The reason.
        reason: String,
    },
    /// The process already has a log.
    #[error("logging is already set up in this process")]
    AlreadySet,
    /// The log of this handle does not exist any more.
    #[error("the log is gone")]
    Gone,
}

/// Changes the log filter while the process runs. Cheap to clone.
#[derive(Clone)]
pub struct LogHandle {
    reload: reload::Handle<EnvFilter, Registry>,
    current: Arc<Mutex<String>>,
    /// The directives for the audit log, which are set at the start.
    audit: Arc<str>,
}

impl LogHandle {
    /// Applies `filter`. If it is invalid, the old filter stays. It does not apply to the audit log.
    pub fn set_filter(&self, filter: &str) -> Result<(), LogError> {
        let others: Vec<_> = filter.split(',').filter(|directive| !is_for_audit(directive)).collect();
        let parsed = parse_filter(&others.join(","), &self.audit)?;
        let mut current = self.current.lock();
        self.reload.reload(parsed).map_err(|_| LogError::Gone)?;
        filter.clone_into(&mut current);
        drop(current);
        tracing::info!(target: AUDIT, filter, "log filter changed");
        Ok(())
    }

    /// The current filter, as it was given.
    pub fn filter(&self) -> String {
        self.current.lock().clone()
    }
}

/// Sets up the process's log on stderr. This can be done once. `filter` has the syntax of [`EnvFilter`]; an
/// empty one means [`DEFAULT_LOG_FILTER`]. From then on, panics are logged too.
pub fn init_logging(format: LogFormat, filter: &str) -> Result<LogHandle, LogError> {
    install(format, filter, None)
}

/// Like [`init_logging`], with an additional layer that exports the log.
pub(super) fn install(
    format: LogFormat,
    filter: &str,
    exported: Option<LogLayer>,
) -> Result<LogHandle, LogError> {
    let filter = if filter.trim().is_empty() { DEFAULT_LOG_FILTER } else { filter };
    let named = filter.split(',').filter(|directive| is_for_audit(directive));
    let audit = named.fold(format!("{AUDIT}=info"), |all, directive| format!("{all},{directive}"));
    let (reloadable, reload) = reload::Layer::new(parse_filter(filter, &audit)?);
    let lines = tracing_subscriber::fmt::layer().with_writer(io::stderr);
    let lines: Box<dyn Layer<_> + Send + Sync> = match format {
        LogFormat::Text => lines.with_ansi(io::stderr().is_terminal()).boxed(),
        LogFormat::Json => lines.with_ansi(false).json().flatten_event(true).boxed(),
    };
    tracing_subscriber::registry()
        .with(reloadable)
        .with(lines)
        .with(exported)
        .try_init()
        .map_err(|_| LogError::AlreadySet)?;
    log_panics();
    Ok(LogHandle { reload, current: Arc::new(Mutex::new(filter.to_owned())), audit: audit.into() })
}

fn is_for_audit(directive: &str) -> bool {
    directive.trim_start().starts_with(AUDIT)
}

/// Parses a filter, followed by the directives for the audit log.
fn parse_filter(filter: &str, audit: &str) -> Result<EnvFilter, LogError> {
    // Later directives override earlier ones for the same target, so the caller's come last.
    let broker = broker_crates(filter);
    EnvFilter::builder()
        .parse(format!("{NOISY_LIBRARIES},{broker}{filter},{audit}"))
        .map_err(|error| LogError::Filter { filter: filter.to_owned(), reason: error.to_string() })
}

/// The crates of the broker, each with the path below `thalweg_broker` that stands for it in a filter.
const BROKER_CRATES: [(&str, &str); 16] = [
    ("thalweg_partition", ""),
    ("thalweg_cluster_logs", ""),
    ("thalweg_controller_client", ""),
    ("thalweg_cluster_tasks", ""),
    ("thalweg_offset_import", ""),
    ("thalweg_backup_format", "::backup"),
    ("thalweg_backup", "::backup"),
    ("thalweg_mirror", "::mirror"),
    ("thalweg_coordinator_client", "::coordinator"),
    ("thalweg_delays", "::delay"),
    ("thalweg_groups", "::group"),
    ("thalweg_queues", "::queue"),
    ("thalweg_schemas", "::schemas"),
    ("thalweg_search", "::search"),
    ("thalweg_tiering", "::store"),
    ("thalweg_transactions", "::transaction"),
];

/// Each crate of the broker has a target of its own. Returns the directives that extend a filter for
/// `thalweg_broker` to them.
fn broker_crates(filter: &str) -> String {
    let mut directives = String::new();
    for directive in filter.split(',') {
        let Some(rest) = directive.trim().strip_prefix("thalweg_broker") else { continue };
        for (target, path) in BROKER_CRATES {
            let rest = if rest.starts_with("::") { rest.strip_prefix(path) } else { Some(rest) };
            if let Some(rest) = rest
                && (rest.is_empty() || rest.starts_with(['=', ':']))
            {
                directives.push_str(&format!("{target}{rest},"));
            }
        }
    }
    directives
}

/// Logs panics with their location. The standard hook would write plain text between JSON lines.
fn log_panics() {
    std::panic::set_hook(Box::new(|panic| {
        let message = panic_message(panic.payload());
        let place = panic.location().map(ToString::to_string).unwrap_or_default();
        let thread = std::thread::current();
        let backtrace = std::backtrace::Backtrace::capture();
        tracing::error!(message_text = message, place, thread = thread.name(), %backtrace, "panic");
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn noisy_libraries_are_limited_unless_the_filter_names_them() {
        let shown = parse_filter("debug", "").unwrap().to_string();
        assert!(shown.contains("h2=warn") && shown.contains("debug"), "{shown}");
        let shown = parse_filter("info,h2=trace", "").unwrap().to_string();
        assert!(shown.contains("h2=trace") && !shown.contains("h2=warn"), "{shown}");
    }

    #[test]
    fn a_filter_for_the_broker_includes_the_partition_engine() {
        let shown = parse_filter("info,thalweg_broker=debug", "").unwrap().to_string();
        assert!(shown.contains("thalweg_partition=debug"), "{shown}");
        let shown = parse_filter("thalweg_broker=debug,thalweg_partition=warn", "").unwrap().to_string();
        assert!(
            shown.contains("thalweg_partition=warn") && !shown.contains("thalweg_partition=debug"),
            "{shown}"
        );
    }

    #[test]
    fn a_filter_for_the_broker_or_one_of_its_parts_includes_the_crate_of_that_part() {
        let shown = parse_filter("thalweg_broker=debug", "").unwrap().to_string();
        assert!(
            shown.contains("thalweg_cluster_logs=debug") && shown.contains("thalweg_queues=debug"),
            "{shown}"
        );
        let shown = parse_filter("thalweg_broker::group::poll=trace,thalweg_broker::read=debug", "")
            .unwrap()
            .to_string();
        assert!(
            shown.contains("thalweg_groups::poll=trace")
                && shown.contains("thalweg_cluster_logs::read=debug"),
            "{shown}"
        );
        assert!(!shown.contains("thalweg_queues"), "{shown}");
    }

    #[test]
    fn invalid_settings_say_what_to_write() {
        let error = parse_filter("a=b=c", "").unwrap_err().to_string();
        assert!(error.contains("a=b=c") && error.contains("debug"), "{error}");
        assert!("xml".parse::<LogFormat>().unwrap_err().to_string().contains("`json`"));
        for format in [LogFormat::Text, LogFormat::Json] {
            assert_eq!(format.to_string().parse::<LogFormat>().unwrap(), format);
        }
    }

    #[test]
    fn the_filter_changes_while_running() {
        // The only test that sets up the process's log.
        let handle = init_logging(LogFormat::Json, "").unwrap();
        assert_eq!(handle.filter(), DEFAULT_LOG_FILTER);
        assert!(!tracing::enabled!(tracing::Level::DEBUG));
        handle.set_filter("debug").unwrap();
        assert!(tracing::enabled!(tracing::Level::DEBUG));
        assert!(handle.set_filter("=,=").is_err());
        assert_eq!(handle.filter(), "debug");
        for off in [
            "off",
            "thalweg_audit=off",
            "off,thalweg_audit[{principal}]=off",
            "[{principal}]=off",
            "thalweg=off",
        ] {
            handle.set_filter(off).unwrap();
            assert!(tracing::event_enabled!(target: AUDIT, tracing::Level::INFO, principal), "{off}");
        }
        assert!(matches!(init_logging(LogFormat::Text, "info"), Err(LogError::AlreadySet)));
    }
}
