//! Checks that every released command, flag, environment variable, topic setting and metric still exists.
//! Programs, scripts, dashboards and configuration files of users depend on these names.
//!
//! `tests/released/names.txt` lists them. `THALWEG_WRITE_DOCS=1 cargo test -p thalweg reference` adds the new
//! names. A line may only be deleted by hand, together with an upgrade step in the changelog.

use clap::{Command, CommandFactory};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;
use thalweg_cli_parser::Cli;
use thalweg_runtime::observe::{Family, PROCESS_FAMILIES};
use thalweg_runtime::telemetry::settings::Settings;
use thalweg_types::config::CATALOGUE;

/// The names of this version, one line each.
fn names() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let mut program = Cli::command();
    program.build();
    add_command(&program, "", &mut names);
    names.extend(telemetry_variables().iter().map(|name| format!("environment {name}")));
    names.extend(CATALOGUE.iter().map(|key| format!("setting {}", key.name)));
    let metrics: [&[&'static Family]; 8] = [
        &PROCESS_FAMILIES,
        &thalweg_runtime::telemetry::FAMILIES,
        &thalweg_runtime::metrics::FAMILIES,
        &thalweg_runtime::tls::FAMILIES,
        &thalweg_broker::metrics::FAMILIES,
        &thalweg_controller::metrics::FAMILIES,
        &thalweg_coordinator::metrics::FAMILIES,
        &thalweg_operator::metrics::FAMILIES,
    ];
    for family in metrics.into_iter().flatten() {
        names.insert(format!("metric {}", family.name));
        names.extend(family.labels.iter().map(|label| format!("metric {} label {label}", family.name)));
    }
    names
}

/// The `OTEL_*` variables that a server reads when it exports everything.
fn telemetry_variables() -> Vec<String> {
    let asked = RefCell::new(Vec::new());
    Settings::read("thalweg", &|name| {
        asked.borrow_mut().push(name.to_owned());
        let value = match name {
            "OTEL_EXPORTER_OTLP_ENDPOINT" => "localhost:4317",
            "OTEL_TRACES_SAMPLER" => "traceidratio",
            _ if name.ends_with("_EXPORTER") => "otlp",
            _ => return None,
        };
        Some(value.to_owned())
    });
    asked.into_inner()
}

/// Adds a command with its flags, environment variables and subcommands. `path` is the text that a user types
/// before its name.
fn add_command(command: &Command, path: &str, names: &mut BTreeSet<String>) {
    for flag in command.get_arguments() {
        let long = flag.get_long_and_visible_aliases().unwrap_or_default();
        let short = flag.get_short_and_visible_aliases().unwrap_or_default();
        names.extend(long.iter().map(|name| format!("flag {path}--{name}")));
        names.extend(short.iter().map(|name| format!("flag {path}-{name}")));
        names.extend(flag.get_env().map(|name| format!("environment {}", name.to_string_lossy())));
    }
    // Clap adds `help` to each command.
    for sub in command.get_subcommands().filter(|sub| sub.get_name() != "help") {
        for name in std::iter::once(sub.get_name()).chain(sub.get_all_aliases()) {
            names.insert(format!("command {path}{name}"));
        }
        add_command(sub, &format!("{path}{} ", sub.get_name()), names);
    }
}

#[test]
fn the_reference_of_released_names_holds() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/names.txt");
    let text = std::fs::read_to_string(&path).unwrap_or_default();
    let mut released: BTreeSet<String> = text.lines().map(str::to_owned).collect();
    let current = names();
    let removed: Vec<_> = released.difference(&current).collect();
    assert!(removed.is_empty(), "released names must not be removed or renamed: {removed:#?}");
    if std::env::var_os("THALWEG_WRITE_DOCS").is_some() {
        released.extend(current.iter().cloned());
        let lines: Vec<&str> = released.iter().map(String::as_str).collect();
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, lines.join("\n") + "\n").unwrap();
    }
    let new: Vec<_> = current.difference(&released).collect();
    assert!(
        new.is_empty(),
        "tests/released/names.txt lacks new names; run THALWEG_WRITE_DOCS=1 cargo test -p thalweg reference: {new:#?}"
    );
}
