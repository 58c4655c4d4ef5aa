//! Refuses flags that have no effect with the other flags of a command. The rules cover the command line and the
//! settings file. Clap's own rules would also refuse variables of the environment, which serve several commands,
//! and would not see the file.

use clap::ArgMatches;
use clap::parser::ValueSource;
use thalweg_cli_args::records::InputFormat;
use thalweg_cli_common::error::CliError;
use thalweg_types::delay::AFTER_HEADER;
use thalweg_types::units::parse_duration;

/// When a flag has no effect. Flags are named by their ids.
enum When {
    Without(&'static str),
    With(&'static str),
    WithInput(InputFormat),
    /// The other flag takes no value, and is on.
    WithSwitch(&'static str),
    /// With both `--null-value` and `--key`.
    WithOneTombstone,
    /// Each of these modes is `off` or not set.
    Off(&'static [&'static str]),
    /// The flag is one of all commands, but a server does not use it.
    InServer,
    /// Always, for this reason.
    Always(&'static str),
}

/// The commands that run a server, and those that run a broker.
const SERVERS: &str = "dev broker controller coordinator";
const BROKERS: &str = "dev broker";

/// The commands that connect to no server.
const OFFLINE: &str = "log/dump cert/create-ca cert/create-node cert/create-client completions";

const NO_CONNECTION: When = When::Always("here, because this command connects to no server");
const NO_ACCESS_CONTROL: When = When::Off(&["access_control"]);
const NO_PORT_WITH_TLS: When = When::Off(&["tls", "metrics_tls"]);

/// Commands, one of their flags, and when that flag has no effect.
const RULES: &[(&str, &str, When)] = &[
    ("produce", "transaction_timeout_ms", When::Without("transactional_id")),
    ("produce", "key_separator", When::WithInput(InputFormat::Json)),
    ("produce", "keep_partitions", When::WithInput(InputFormat::Lines)),
    ("produce", "files", When::WithOneTombstone),
    ("produce", "encode", When::WithSwitch("null_value")),
    ("produce", "subject", When::WithSwitch("null_value")),
    ("produce", "schema_version", When::WithSwitch("null_value")),
    ("produce", "message", When::WithSwitch("null_value")),
    ("queue/work", "reject_status", When::Without("command")),
    ("queue/work", "snooze", When::Without("command")),
    ("queue/work", "snooze_status", When::Without("snooze")),
    ("queue/work", "output", When::With("command")),
    ("consume", "commit_interval_ms", When::Without("group")),
    ("consume", "session_timeout_ms", When::Without("group")),
    ("consume", "max_poll_interval_ms", When::Without("group")),
    ("consume", "output", When::With("format")),
    ("topic/copy", "timeout_ms", When::WithSwitch("follow")),
    ("topic/copy", "without_delayed", When::WithSwitch("follow")),
    (
        "health",
        "bootstrap",
        When::Always("here; use `thalweg health HOST:PORT`, or `thalweg cluster health`"),
    ),
    (OFFLINE, "bootstrap", NO_CONNECTION),
    (OFFLINE, "token_file", NO_CONNECTION),
    (OFFLINE, "allow_plaintext_credentials", NO_CONNECTION),
    (OFFLINE, "profile", NO_CONNECTION),
    (OFFLINE, "tls_ca_file", NO_CONNECTION),
    (OFFLINE, "tls_cert_file", NO_CONNECTION),
    (OFFLINE, "tls_key_file", NO_CONNECTION),
    ("topic/alter", "force", When::Without("partitions")),
    (SERVERS, "metrics_tls", When::Without("metrics_listen")),
    (SERVERS, "tls_server_names", When::Off(&["tls"])),
    (SERVERS, "tls_ca_file", NO_PORT_WITH_TLS),
    (SERVERS, "tls_cert_file", NO_PORT_WITH_TLS),
    (SERVERS, "tls_key_file", NO_PORT_WITH_TLS),
    (SERVERS, "bootstrap", When::InServer),
    (SERVERS, "token_file", When::InServer),
    (SERVERS, "allow_plaintext_credentials", When::InServer),
    ("operator", "allow_plaintext_credentials", When::InServer),
    (SERVERS, "profile", When::InServer),
    (BROKERS, "admin_token_file", NO_ACCESS_CONTROL),
    (BROKERS, "super_users", NO_ACCESS_CONTROL),
    (BROKERS, "oidc_issuer", NO_ACCESS_CONTROL),
    (BROKERS, "oidc_providers", NO_ACCESS_CONTROL),
    (BROKERS, "oidc_audience", When::Without("oidc_issuer")),
    ("broker", "kafka_auto_create_topics", When::Without("kafka_listen")),
    ("broker", "http_path_prefix", When::Without("http_listen")),
    ("broker", "http_hosts", When::Without("http_listen")),
    ("broker", "http_origins", When::Without("http_listen")),
];

/// Fails if a flag has no effect, or a delay has no unit. `in_file` has the ids of the flags in the settings file.
pub(crate) fn check(matches: &ArgMatches, in_file: &[String]) -> Result<(), CliError> {
    let (command, matches) = subcommand(matches);
    for (commands, id, when) in RULES {
        let is_given = || {
            matches.value_source(id) == Some(ValueSource::CommandLine) || in_file.iter().any(|set| set == id)
        };
        if commands.split(' ').any(|name| name == command)
            && is_given()
            && let Some(condition) = when.condition(matches)
        {
            let message = format!("{} has no effect {condition}", flag(id));
            return Err(CliError::usage(message).with_hint("leave it out, or change the other flags"));
        }
    }
    if command == "produce" { check_delay_headers(matches) } else { Ok(()) }
}

impl When {
    /// The condition in words, if it holds.
    fn condition(&self, matches: &ArgMatches) -> Option<String> {
        let is_off = |id: &&str| matches.get_raw(id).into_iter().flatten().all(|value| value == "off");
        let input = || matches.get_one("input").copied().unwrap_or(InputFormat::Lines);
        match *self {
            When::Without(other) if !matches.contains_id(other) => Some(format!("without {}", flag(other))),
            When::With(other) if matches.contains_id(other) => Some(format!("with {}", flag(other))),
            When::WithInput(InputFormat::Json) if input() == InputFormat::Json => {
                Some("with --input json".to_owned())
            }
            When::WithInput(InputFormat::Lines) if input() == InputFormat::Lines => {
                Some("with plain lines; records need --input json".to_owned())
            }
            When::WithSwitch(other) if matches.get_flag(other) => Some(format!("with {}", flag(other))),
            When::WithOneTombstone if matches.get_flag("null_value") && matches.contains_id("key") => {
                Some("with both --null-value and --key".to_owned())
            }
            When::Off(modes) if modes.iter().all(is_off) => {
                Some(format!("without {} required or permissive", flag(modes[0])))
            }
            When::Always(reason) => Some(reason.to_owned()),
            When::InServer => Some("in a server".to_owned()),
            _ => None,
        }
    }
}

/// Refuses a bare number in the delay header, before any input is read.
fn check_delay_headers(matches: &ArgMatches) -> Result<(), CliError> {
    let headers = matches.get_many::<(String, String)>("headers").into_iter().flatten();
    for (name, value) in headers.filter(|(name, _)| name == AFTER_HEADER) {
        if value.trim().parse::<u64>().is_ok() {
            parse_duration(value).map_err(|error| CliError::usage(format_args!("{name}: {error}")))?;
        }
    }
    Ok(())
}

/// The innermost subcommand: its path, such as `queue/work`, and its arguments.
fn subcommand(mut matches: &ArgMatches) -> (String, &ArgMatches) {
    let mut path = Vec::new();
    while let Some((name, inner)) = matches.subcommand() {
        path.push(name);
        matches = inner;
    }
    (path.join("/"), matches)
}

/// The name of an argument in messages.
fn flag(id: &str) -> String {
    match id {
        "command" => "a command".to_owned(),
        "files" => "a file".to_owned(),
        "http_hosts" => "--http-host".to_owned(),
        "http_origins" => "--http-allow-origin".to_owned(),
        _ => format!("--{}", id.replace('_', "-")),
    }
}

#[cfg(test)]
mod tests {
    use crate::Cli;
    use clap::CommandFactory;

    const BROKER: &str = "broker --node-id 1 --controllers a:1 --data-dir d";

    fn refusal(line: &str) -> Option<String> {
        let matches = Cli::command().try_get_matches_from(format!("thalweg {line}").split(' ')).unwrap();
        super::check(&matches, &[]).err().map(|error| error.to_string())
    }

    #[test]
    fn a_command_without_a_connection_refuses_its_flags() {
        for line in
            ["log dump f --bootstrap a:1", "cert create-ca --tls-ca-file f", "completions bash --profile p"]
        {
            assert!(refusal(line).unwrap().contains("connects to no server"), "{line}");
        }
        assert_eq!(refusal("cert create-node a"), None);
    }

    #[test]
    fn health_does_not_check_another_server_than_the_named_one() {
        assert!(refusal("health --bootstrap a:1").unwrap().contains("thalweg health HOST:PORT"));
        assert_eq!(refusal("cluster health --bootstrap a:1"), None);
    }

    #[test]
    fn a_flag_without_effect_is_refused() {
        for (line, flag, condition) in [
            (
                "produce t --transaction-timeout-ms 5",
                "--transaction-timeout-ms",
                "without --transactional-id",
            ),
            ("produce t --key-separator : --input jsonl", "--key-separator", "with --input json"),
            ("produce t file --null-value --key k", "a file", "with both --null-value and --key"),
            (
                "produce t --keep-partitions",
                "--keep-partitions",
                "with plain lines; records need --input json",
            ),
            ("produce t --null-value --encode", "--encode", "with --null-value"),
            ("queue work q t --reject-status 3", "--reject-status", "without a command"),
            ("queue work q t --snooze 1m", "--snooze", "without a command"),
            ("queue work q t --snooze-status 3 -- true", "--snooze-status", "without --snooze"),
            ("queue work q t -o json -- true", "--output", "with a command"),
            ("consume t --commit-interval-ms 5", "--commit-interval-ms", "without --group"),
            ("consume t --session-timeout-ms 5", "--session-timeout-ms", "without --group"),
            ("consume t --max-poll-interval-ms 5", "--max-poll-interval-ms", "without --group"),
            ("consume t --output json --format %s", "--output", "with --format"),
            ("topic copy a b --follow --timeout-ms 5", "--timeout-ms", "with --follow"),
            ("topic copy a b --follow --without-delayed", "--without-delayed", "with --follow"),
            ("topic alter t --force", "--force", "without --partitions"),
            ("dev --metrics-tls required", "--metrics-tls", "without --metrics-listen"),
            ("dev --tls-server-names a", "--tls-server-names", "without --tls required or permissive"),
            ("dev --tls off --tls-cert-file c", "--tls-cert-file", "without --tls required or permissive"),
            ("dev --bootstrap a:1", "--bootstrap", "in a server"),
            ("--token-file t dev", "--token-file", "in a server"),
            ("dev --profile p", "--profile", "in a server"),
            ("dev --super-users a", "--super-users", "without --access-control required or permissive"),
            ("dev --oidc-audience a", "--oidc-audience", "without --oidc-issuer"),
            (&format!("{BROKER} --http-host a"), "--http-host", "without --http-listen"),
        ] {
            assert_eq!(refusal(line), Some(format!("{flag} has no effect {condition}")));
        }
    }

    #[test]
    fn flags_with_an_effect_are_accepted() {
        for line in [
            "produce t",
            "consume t",
            "consume t --group g --commit-interval-ms 5",
            "topic list",
            "topic alter t --partitions 2 --force",
            "queue work q t --reject-status 3 --snooze 1m --snooze-status 4 -- true",
            "broker list --bootstrap a:1",
            "dev --access-control required --admin-token-file t",
            "dev --metrics-listen a:1 --metrics-tls required --tls-cert-file c",
            BROKER,
            "controller --node-id 1 --data-dir d --voters 1@a:1",
            "coordinator --node-id 1 --controllers a:1",
        ] {
            assert_eq!(refusal(line), None, "{line}");
        }
    }

    #[test]
    fn the_delay_header_needs_a_unit() {
        assert!(refusal("produce t -H thalweg-delay=30").unwrap().contains("the unit is missing"));
        assert_eq!(refusal("produce t -H thalweg-delay=30s -H thalweg-delay=0 -H other=30"), None);
    }
}
