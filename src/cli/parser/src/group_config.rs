//! Flags with the limits of consumer groups, for all commands that run coordinators.

use clap::Args;
use std::time::Duration;
use thalweg_cli_common::error::CliError;
use thalweg_coordinator::GroupConfig;
use thalweg_group_rules::heartbeat::MAX_MEMBERS;
use thalweg_types::units::parse_duration;

/// Limits and timeouts of consumer groups.
#[derive(Debug, Clone, Copy, Args)]
pub struct GroupConfigArgs {
    /// How long the offsets of a deleted topic are kept after their group became empty or stopped reading the topic
    #[arg(long, env = "THALWEG_OFFSETS_RETENTION", value_name = "TIME", default_value = "7d", value_parser = parse_duration)]
    pub offsets_retention: Duration,
    /// Maximum number of members of a group
    #[arg(long, env = "THALWEG_GROUP_MAX_SIZE", value_name = "N", default_value_t = MAX_MEMBERS)]
    pub group_max_size: usize,
    /// Session timeout of members that do not request one. A member is removed from its group if it sends no
    /// heartbeat for this time
    #[arg(long, env = "THALWEG_GROUP_SESSION_TIMEOUT", value_name = "TIME", default_value = "45s", value_parser = parse_duration)]
    pub group_session_timeout: Duration,
    /// Shortest session timeout that a member may request
    #[arg(long, env = "THALWEG_GROUP_MIN_SESSION_TIMEOUT", value_name = "TIME", default_value = "1s", value_parser = parse_duration)]
    pub group_min_session_timeout: Duration,
    /// Longest session timeout that a member may request
    #[arg(long, env = "THALWEG_GROUP_MAX_SESSION_TIMEOUT", value_name = "TIME", default_value = "30m", value_parser = parse_duration)]
    pub group_max_session_timeout: Duration,
    /// Time between two heartbeats of a member
    #[arg(long, env = "THALWEG_GROUP_HEARTBEAT_INTERVAL", value_name = "TIME", default_value = "3s", value_parser = parse_duration)]
    pub group_heartbeat_interval: Duration,
    /// How long the first rebalance of a group with Kafka's classic protocol waits for a further member
    /// [default: 3s, and 100ms in dev]
    #[arg(long, env = "THALWEG_GROUP_INITIAL_REBALANCE_DELAY", value_name = "TIME", value_parser = parse_duration)]
    pub group_initial_rebalance_delay: Option<Duration>,
    /// Maximum number of groups in a shard. A shard is a partition of __consumer_offsets
    #[arg(long, env = "THALWEG_SHARD_MAX_GROUPS", value_name = "N", default_value_t = 10_000)]
    pub shard_max_groups: usize,
    /// Maximum number of members in all groups of a shard
    #[arg(long, env = "THALWEG_SHARD_MAX_MEMBERS", value_name = "N", default_value_t = 50_000)]
    pub shard_max_members: usize,
    /// Maximum number of committed offsets in all groups of a shard
    #[arg(long, env = "THALWEG_SHARD_MAX_OFFSETS", value_name = "N", default_value_t = 2_000_000)]
    pub shard_max_offsets: usize,
}

impl GroupConfigArgs {
    /// Converts and validates the flags. An error names the flag.
    pub fn config(self) -> Result<GroupConfig, CliError> {
        let config = GroupConfig {
            max_group_size: self.group_max_size,
            max_groups: self.shard_max_groups,
            max_members: self.shard_max_members,
            max_offsets: self.shard_max_offsets,
            session_timeouts: self.group_min_session_timeout..=self.group_max_session_timeout,
            session_timeout: self.group_session_timeout,
            heartbeat_interval: self.group_heartbeat_interval,
            offsets_retention: self.offsets_retention,
            initial_rebalance_delay: self
                .group_initial_rebalance_delay
                .unwrap_or(GroupConfig::default().initial_rebalance_delay),
            ..GroupConfig::default()
        };
        match config.validate() {
            Ok(()) => Ok(config),
            Err(wrong) => Err(CliError::usage(format_args!("{}: {}", flag_of(wrong.setting), wrong.problem))),
        }
    }
}

/// Returns the flag that sets a field of `GroupConfig`.
fn flag_of(setting: &str) -> &str {
    match setting {
        "groups.max_group_size" => "--group-max-size",
        "groups.max_groups" => "--shard-max-groups",
        "groups.max_members" => "--shard-max-members",
        "groups.max_offsets" => "--shard-max-offsets",
        "groups.session_timeouts" => "--group-min-session-timeout and --group-max-session-timeout",
        "groups.session_timeout" => "--group-session-timeout",
        "groups.heartbeat_interval" => "--group-heartbeat-interval",
        "groups.offsets_retention" => "--offsets-retention",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Only {
        #[command(flatten)]
        groups: GroupConfigArgs,
    }

    fn read(line: &str) -> Result<GroupConfig, CliError> {
        Only::try_parse_from(line.split(' ')).unwrap().groups.config()
    }

    #[test]
    fn defaults_match_the_coordinator_and_every_flag_is_passed_on() {
        assert_eq!(read("x").unwrap(), GroupConfig::default());
        let all = "x --offsets-retention 14d --group-max-size 500 --group-session-timeout 30s \
            --group-min-session-timeout 6s --group-max-session-timeout 5m --group-heartbeat-interval 2s \
            --shard-max-groups 7 --shard-max-members 8 --shard-max-offsets 9";
        let expected = GroupConfig {
            max_group_size: 500,
            max_groups: 7,
            max_members: 8,
            max_offsets: 9,
            session_timeouts: Duration::from_secs(6)..=Duration::from_secs(300),
            session_timeout: Duration::from_secs(30),
            heartbeat_interval: Duration::from_secs(2),
            offsets_retention: Duration::from_secs(14 * 24 * 3600),
            ..GroupConfig::default()
        };
        assert_eq!(read(all).unwrap(), expected);
    }

    #[test]
    fn errors_name_the_flag() {
        for (wrong, flag) in [
            ("--offsets-retention 0s", "--offsets-retention: "),
            ("--group-max-size 0", "--group-max-size: "),
            ("--group-session-timeout 31m", "--group-session-timeout: "),
            ("--group-min-session-timeout 1ms", "--group-min-session-timeout and "),
            ("--group-max-session-timeout 31m", "--group-min-session-timeout and "),
            ("--group-heartbeat-interval 45s", "--group-heartbeat-interval: "),
            ("--shard-max-groups 0", "--shard-max-groups: "),
            ("--shard-max-members 0", "--shard-max-members: "),
            ("--shard-max-offsets 0", "--shard-max-offsets: "),
        ] {
            let error = read(&format!("x {wrong}")).unwrap_err().to_string();
            assert!(error.starts_with(flag), "{wrong}: {error}");
        }
    }
}
