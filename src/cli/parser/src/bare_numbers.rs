//! Warnings about numbers without a unit that count as milliseconds, where seconds are likely meant.

use crate::ignored_flags::subcommand;
use clap::ArgMatches;
use thalweg_core::delay::AFTER_HEADER;
use thalweg_core::units::bare_number_warning;

/// The ids of the flags of `queue configure` that take a duration.
const QUEUE_DURATIONS: [&str; 4] = ["lock", "pause", "max_pause", "job_timeout"];

/// One sentence for each suspect number in a flag, a setting or a header.
pub fn warnings(matches: &ArgMatches) -> Vec<String> {
    let (command, matches) = subcommand(matches);
    let flags = QUEUE_DURATIONS.iter().filter(|_| command == "queue/configure");
    let of_flags = flags.filter_map(|id| {
        bare_number_warning(&format!("--{}", id.replace('_', "-")), matches.get_one::<String>(id)?)
    });
    let pairs = |id| matches.try_get_many::<(String, String)>(id).ok().flatten().into_iter().flatten();
    let settings = pairs("configs").filter(|(name, _)| name.ends_with(".ms"));
    let headers = pairs("headers").filter(|(name, _)| name == AFTER_HEADER);
    let of_pairs = settings.chain(headers).filter_map(|(name, value)| bare_number_warning(name, value));
    of_flags.chain(of_pairs).collect()
}

#[cfg(test)]
mod tests {
    use crate::Cli;
    use clap::CommandFactory;

    #[test]
    fn flags_settings_and_the_delay_header_are_checked() {
        for (line, count) in [
            ("queue configure q --pause 60 --lock 3600 --max-pause 600 --job-timeout 1800", 4),
            ("queue configure q --pause 60ms --lock 30000 --deliveries 60", 0),
            ("queue configure q --config share.retry.backoff.ms=60", 1),
            ("topic create t --config retention.ms=86400 --config retention.bytes=86400", 1),
            ("produce t -H thalweg-delay=30 -H other=30", 1),
            ("queue work q t --lock 5s", 0),
        ] {
            let matches = Cli::command().try_get_matches_from(format!("thalweg {line}").split(' ')).unwrap();
            assert_eq!(super::warnings(&matches).len(), count, "{line}");
        }
    }
}
