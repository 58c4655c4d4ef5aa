//! Generates the reference pages `docs/reference/metrics.md` and `docs/reference/configuration.md` from the code.
//!
//! The tests below fail if a page is out of date. `THALWEG_WRITE_DOCS=1 cargo test -p thalweg reference`
//! writes the pages.

use clap::{Arg, Command, CommandFactory};
use std::fmt::Write;
use thalweg_cli_common::global::TLS_FILES;
use thalweg_cli_parser::Cli;
use thalweg_runtime::observe::{Family, PROCESS_FAMILIES, reference};
use thalweg_types::config::CATALOGUE;

/// The servers whose flags the page of settings lists.
const SERVERS: [&str; 5] = ["dev", "controller", "broker", "coordinator", "operator"];

/// Returns the page of metrics.
fn metrics() -> String {
    let parts: [(&str, &[&'static Family]); 8] = [
        ("Every process", &PROCESS_FAMILIES),
        ("Every process that exports telemetry", &thalweg_runtime::telemetry::FAMILIES),
        ("Every gRPC server", &thalweg_runtime::metrics::FAMILIES),
        ("Every server with `--tls permissive` or `--tls required`", &thalweg_runtime::tls::FAMILIES),
        ("Brokers", &thalweg_broker::metrics::FAMILIES),
        ("Controllers", &thalweg_controller::metrics::FAMILIES),
        ("Coordinators", &thalweg_coordinator::metrics::FAMILIES),
        ("Operators", &thalweg_operator::metrics::FAMILIES),
    ];
    let mut page = "# Metrics

This page is generated from the code; do not edit it. With `--metrics-listen HOST:PORT` (`THALWEG_METRICS_LISTEN`), a server exposes these metrics
for Prometheus at `GET /metrics`. The same port serves gRPC health checks and the log filter (`GET` and `PUT /log-filter`). A metric's name ends with its
unit. All metrics except those of the process have the labels `service` (broker, controller, coordinator, operator) and `node` (the id). A broker reports
at most 1,000 topics separately and sums up the others as `(other)`. The counters of a partition start at zero when the partition moves to another broker.
"
    .to_owned();
    for (title, families) in parts {
        write!(page, "\n## {title}\n\n{}", reference(families.iter().copied()))
            .expect("writing to a string cannot fail");
    }
    page
}

/// Returns the page of settings: the flags of all servers and the settings of topics and queues.
fn configuration() -> String {
    let mut page = "# Configuration

This page is generated from the code; do not edit it. You can set each option as a flag, as an environment variable or as a key in the TOML file of `--config`
(the flag's name without the leading dashes, with `_` for `-`). Flags win over environment variables, and environment variables win over the file.
"
    .to_owned();
    let program = Cli::command();
    for name in SERVERS {
        let Some(server) = program.find_subcommand(name) else { continue };
        write!(page, "\n## thalweg {name}\n\n{}", flags(&program, server))
            .expect("writing to a string cannot fail");
    }
    write!(page, "\n## Topics\n\n{}", topic_keys()).expect("writing to a string cannot fail");
    page += "\n## Queues\n\n| key | default | allowed | what it does |\n|---|---|---|---|\n";
    for key in &thalweg_types::queue::settings::KEYS {
        let default = if key.default.is_empty() { String::new() } else { format!("`{}`", key.default) };
        writeln!(page, "| `{}` | {default} | {} | {} |", key.name, cell(&key.allowed()), cell(key.doc))
            .expect("writing to a string cannot fail");
    }
    page
}

fn flags(program: &Command, server: &Command) -> String {
    let mut table = "| flag | environment | default | what it does |\n|---|---|---|---|\n".to_owned();
    let own = server.get_arguments().filter(|flag| flag.get_long().is_some() && !flag.is_global_set());
    let shared = program.get_arguments().filter(|flag| TLS_FILES.contains(&flag.get_id().as_str()));
    for flag in own.chain(shared) {
        writeln!(
            table,
            "| `--{}` | {} | {} | {} |",
            flag.get_long().unwrap_or_default(),
            flag.get_env().map_or(String::new(), |name| format!("`{}`", name.to_string_lossy())),
            default(flag),
            cell(&flag.get_help().map(ToString::to_string).unwrap_or_default())
        )
        .expect("writing to a string cannot fail");
    }
    table
}

fn default(flag: &Arg) -> String {
    let values: Vec<_> =
        flag.get_default_values().iter().map(|value| format!("`{}`", value.to_string_lossy())).collect();
    values.join(", ")
}

fn topic_keys() -> String {
    let mut table = "| key | default | unit | allowed | what it does |\n|---|---|---|---|---|\n".to_owned();
    for key in CATALOGUE {
        writeln!(
            table,
            "| `{}` | `{}` | {} | {} | {} |",
            key.name,
            key.default,
            key.unit,
            cell(&key.kind.allowed(key.unit).to_string()),
            cell(key.doc)
        )
        .expect("writing to a string cannot fail");
    }
    table
}

/// Escapes text for a table cell.
fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('\n', " ")
}

mod tests {
    use super::*;
    use std::path::Path;

    fn check(page: &str, expected: &str) {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(page);
        if std::env::var_os("THALWEG_WRITE_DOCS").is_some() {
            std::fs::write(&path, expected).unwrap();
        }
        let current = std::fs::read_to_string(&path).unwrap_or_default();
        assert!(
            current == expected,
            "docs/{page} is out of date; run THALWEG_WRITE_DOCS=1 cargo test -p thalweg reference"
        );
    }

    #[test]
    fn metrics_page_is_up_to_date() {
        check("reference/metrics.md", &metrics());
    }

    #[test]
    fn configuration_page_is_up_to_date() {
        check("reference/configuration.md", &configuration());
    }

    #[test]
    fn metric_names_follow_prometheus_conventions() {
        let parts = [
            &PROCESS_FAMILIES[..],
            &thalweg_runtime::telemetry::FAMILIES,
            &thalweg_runtime::metrics::FAMILIES,
            &thalweg_runtime::tls::FAMILIES,
            &thalweg_broker::metrics::FAMILIES,
            &thalweg_controller::metrics::FAMILIES,
            &thalweg_coordinator::metrics::FAMILIES,
            &thalweg_operator::metrics::FAMILIES,
        ];
        let mut names = Vec::new();
        for family in parts.concat() {
            let counter = family.kind == thalweg_runtime::observe::Kind::Counter;
            assert_eq!(counter, family.name.ends_with("_total"), "{}", family.name);
            assert!(family.help.ends_with('.') && !family.help.contains('|'), "{}", family.name);
            names.push(family.name);
        }
        names.sort_unstable();
        assert!(names.windows(2).all(|two| two[0] != two[1]), "duplicate name: {names:?}");
    }

    /// Dashboards and alerts must only use metrics that exist.
    #[test]
    fn dashboards_and_alerts_use_existing_metrics() {
        let known = metrics();
        let deploy = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy");
        let mut used = 0;
        for folder in ["prometheus", "grafana"] {
            for file in std::fs::read_dir(deploy.join(folder)).unwrap() {
                let path = file.unwrap().path();
                if path.is_dir() {
                    continue;
                }
                let text = std::fs::read_to_string(&path).unwrap();
                for name in text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_') {
                    if !name.starts_with("thalweg_") && !name.starts_with("process_") {
                        continue;
                    }
                    let family = name.strip_suffix("_bucket").unwrap_or(name);
                    assert!(known.contains(&format!("| `{family}` |")), "{}: {name}", path.display());
                    used += 1;
                }
            }
        }
        assert!(used > 50, "{used}");
    }
}
