//! Warnings about flags that have no effect with the other flags of a command. Released versions accept them, so
//! they are not refused. Variables of the environment get no warning, because they serve several commands.

use crate::args::records::InputFormat;
use clap::ArgMatches;
use clap::parser::ValueSource;

/// When a flag has no effect. Flags are named by their ids.
enum When {
    Without(&'static str),
    With(&'static str),
    WithInput(InputFormat),
    /// With both `--null-value` and `--key`.
    WithOneTombstone,
}

/// A command, one of its flags, and when that flag has no effect.
const RULES: [(&str, &str, When); 8] = [
    ("produce", "transaction_timeout_ms", When::Without("transactional_id")),
    ("produce", "key_separator", When::WithInput(InputFormat::Json)),
    ("produce", "keep_partitions", When::WithInput(InputFormat::Lines)),
    ("produce", "files", When::WithOneTombstone),
    ("consume", "commit_interval_ms", When::Without("group")),
    ("consume", "session_timeout_ms", When::Without("group")),
    ("consume", "max_poll_interval_ms", When::Without("group")),
    ("consume", "output", When::With("format")),
];

/// One sentence for each flag on the command line that has no effect.
pub fn warnings(matches: &ArgMatches) -> Vec<String> {
    let Some((name, matches)) = matches.subcommand() else { return Vec::new() };
    let flag = |id: &str| format!("--{}", id.replace('_', "-"));
    // A key separator implies plain lines.
    let input = || {
        matches
            .get_one("input")
            .copied()
            .or(matches.contains_id("key_separator").then_some(InputFormat::Lines))
    };
    let given = RULES.iter().filter(|(command, id, _)| {
        *command == name && matches.value_source(id) == Some(ValueSource::CommandLine)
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
            When::WithOneTombstone if matches.get_flag("null_value") && matches.contains_id("key") => {
                return Some("no file is read with both --null-value and --key".to_owned());
            }
            _ => return None,
        };
        Some(format!("{} has no effect {when}", flag(id)))
    };
    given.filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    use crate::args::Cli;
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
            ("consume t --commit-interval-ms 5", "--commit-interval-ms has no effect without --group"),
            ("consume t --session-timeout-ms 5", "--session-timeout-ms has no effect without --group"),
            ("consume t --max-poll-interval-ms 5", "--max-poll-interval-ms has no effect without --group"),
            ("consume t --output json --format %s", "--output has no effect with --format"),
        ] {
            assert_eq!(warnings(line), [warning]);
        }
        for line in ["produce t", "consume t", "consume t --group g --commit-interval-ms 5", "topic list"] {
            assert!(warnings(line).is_empty(), "{line}");
        }
    }
}
