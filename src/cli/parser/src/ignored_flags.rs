//! Warnings about flags that have no effect with the other flags of a command. Released versions accept them, so
//! they are not refused. Variables of the environment get no warning, because they serve several commands.

use clap::ArgMatches;
use clap::parser::ValueSource;
use thalweg_cli_args::records::InputFormat;

/// When a flag has no effect. Flags are named by their ids.
enum When {
    Without(&'static str),
    With(&'static str),
    WithInput(InputFormat),
    /// With `--null-value`.
    WithoutValues,
    /// With both `--null-value` and `--key`.
    WithOneTombstone,
    /// The other flag has the value `off`.
    Off(&'static str),
    /// The flag is one of all commands, but a server does not use it.
    InServer,
}

/// The commands that run a server, and those that run a broker.
const SERVERS: &str = "dev broker controller coordinator";
const BROKERS: &str = "dev broker";

/// Commands, one of their flags, and when that flag has no effect.
const RULES: &[(&str, &str, When)] = &[
    ("produce", "transaction_timeout_ms", When::Without("transactional_id")),
    ("produce", "key_separator", When::WithInput(InputFormat::Json)),
    ("produce", "keep_partitions", When::WithInput(InputFormat::Lines)),
    ("produce", "files", When::WithOneTombstone),
    ("produce", "encode", When::WithoutValues),
    ("produce", "subject", When::WithoutValues),
    ("produce", "schema_version", When::WithoutValues),
    ("produce", "message", When::WithoutValues),
    ("queue/work", "reject_status", When::Without("command")),
    ("queue/work", "snooze", When::Without("command")),
    ("queue/work", "snooze_status", When::Without("snooze")),
    ("queue/work", "output", When::With("command")),
    ("consume", "commit_interval_ms", When::Without("group")),
    ("consume", "session_timeout_ms", When::Without("group")),
    ("consume", "max_poll_interval_ms", When::Without("group")),
    ("consume", "output", When::With("format")),
    (SERVERS, "metrics_tls", When::Without("metrics_listen")),
    (SERVERS, "tls_server_names", When::Off("tls")),
    (SERVERS, "bootstrap", When::InServer),
    (SERVERS, "token_file", When::InServer),
    (SERVERS, "profile", When::InServer),
    (BROKERS, "admin_token_file", When::Off("access_control")),
    (BROKERS, "super_users", When::Off("access_control")),
    (BROKERS, "oidc_issuer", When::Off("access_control")),
    (BROKERS, "oidc_providers", When::Off("access_control")),
    (BROKERS, "oidc_audience", When::Without("oidc_issuer")),
];

/// The innermost subcommand: its path, such as `queue/work`, and its arguments.
pub(crate) fn subcommand(mut matches: &ArgMatches) -> (String, &ArgMatches) {
    let mut path = Vec::new();
    while let Some((name, inner)) = matches.subcommand() {
        path.push(name);
        matches = inner;
    }
    (path.join("/"), matches)
}

/// One sentence for each flag on the command line that has no effect.
pub fn warnings(matches: &ArgMatches) -> Vec<String> {
    let (name, matches) = subcommand(matches);
    let flag = |id: &str| match id {
        "command" => "a command".to_owned(),
        _ => format!("--{}", id.replace('_', "-")),
    };
    // A key separator implies plain lines.
    let input = || {
        matches
            .get_one("input")
            .copied()
            .or(matches.contains_id("key_separator").then_some(InputFormat::Lines))
    };
    let given = RULES.iter().filter(|(commands, id, _)| {
        commands.split(' ').any(|command| command == name)
            && matches.value_source(id) == Some(ValueSource::CommandLine)
    });
    let warning = |(_, id, when): &(&str, &str, When)| {
        let when = match *when {
            When::Without(other) if !matches.contains_id(other) => format!("without {}", flag(other)),
            When::With(other) if matches.contains_id(other) => format!("with {}", flag(other)),
            When::WithInput(InputFormat::Json) if input() == Some(InputFormat::Json) => {
                "with --input json".to_owned()
            }
            When::WithInput(InputFormat::Lines) if input() == Some(InputFormat::Lines) => {
                "with plain lines".to_owned()
            }
            When::WithoutValues if matches.get_flag("null_value") => "with --null-value".to_owned(),
            When::WithOneTombstone if matches.get_flag("null_value") && matches.contains_id("key") => {
                return Some("no file is read with both --null-value and --key".to_owned());
            }
            When::Off(other)
                if matches.get_raw(other).is_some_and(|mut values| values.all(|value| value == "off")) =>
            {
                format!("with {} off", flag(other))
            }
            When::InServer => "in a server".to_owned(),
            _ => return None,
        };
        Some(format!("{} has no effect {when}", flag(id)))
    };
    given.filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    use crate::Cli;
    use clap::CommandFactory;

    fn warnings(line: &str) -> Vec<String> {
        super::warnings(&Cli::command().try_get_matches_from(format!("thalweg {line}").split(' ')).unwrap())
    }

    #[test]
    fn each_rule_warns_only_where_the_flag_has_no_effect() {
        for (line, warning) in [
            (
                "produce t --transaction-timeout-ms 5",
                "--transaction-timeout-ms has no effect without --transactional-id",
            ),
            (
                "produce t --key-separator : --input jsonl --keep-partitions",
                "--key-separator has no effect with --input json",
            ),
            ("produce t file --null-value --key k", "no file is read with both --null-value and --key"),
            (
                "produce t --keep-partitions --key-separator :",
                "--keep-partitions has no effect with plain lines",
            ),
            ("produce t --null-value --encode", "--encode has no effect with --null-value"),
            ("queue work q t --reject-status 3", "--reject-status has no effect without a command"),
            ("queue work q t --snooze 1m", "--snooze has no effect without a command"),
            ("queue work q t --snooze-status 3 -- true", "--snooze-status has no effect without --snooze"),
            ("queue work q t -o json -- true", "--output has no effect with a command"),
            ("consume t --commit-interval-ms 5", "--commit-interval-ms has no effect without --group"),
            ("consume t --session-timeout-ms 5", "--session-timeout-ms has no effect without --group"),
            ("consume t --max-poll-interval-ms 5", "--max-poll-interval-ms has no effect without --group"),
            ("consume t --output json --format %s", "--output has no effect with --format"),
            ("dev --metrics-tls required", "--metrics-tls has no effect without --metrics-listen"),
            ("dev --tls-server-names a", "--tls-server-names has no effect with --tls off"),
            ("dev --bootstrap a:1", "--bootstrap has no effect in a server"),
            ("--token-file t dev", "--token-file has no effect in a server"),
            ("dev --profile p", "--profile has no effect in a server"),
            ("dev --admin-token-file t", "--admin-token-file has no effect with --access-control off"),
            ("dev --oidc-audience a", "--oidc-audience has no effect without --oidc-issuer"),
        ] {
            assert_eq!(warnings(line), [warning]);
        }
        for line in [
            "produce t",
            "consume t",
            "consume t --group g --commit-interval-ms 5",
            "topic list",
            "queue work q t --reject-status 3 --snooze 1m --snooze-status 4 -- true",
            "broker list --bootstrap a:1",
            "dev --access-control required --admin-token-file t",
            "broker --node-id 1 --controllers a:1 --data-dir d",
            "controller --node-id 1 --data-dir d --voters 1@a:1",
            "coordinator --node-id 1 --controllers a:1",
        ] {
            assert!(warnings(line).is_empty(), "{line}");
        }
    }
}
