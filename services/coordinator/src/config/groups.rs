//! Limits and timeouts of consumer groups.

use super::ConfigError;
use std::ops::RangeInclusive;
use std::time::Duration;
use thalweg_group_rules::heartbeat::MAX_MEMBERS;
use thalweg_group_rules::records::MAX_OFFSET_METADATA;
use thalweg_types::group::timeouts::{
    DEFAULT_REBALANCE_TIMEOUT, DEFAULT_SESSION_TIMEOUT, REBALANCE_TIMEOUTS, SESSION_TIMEOUTS,
};
use thalweg_types::shard::MAX_VALUE_BYTES;

/// More frequent heartbeats cost more than they are worth.
const MIN_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);

/// Limits and timeouts of groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupConfig {
    /// Maximum number of members in one group (`group.max.size`). Default 10,000, which is also the maximum.
    pub max_group_size: usize,
    /// Maximum number of groups in one shard. Further groups are refused with THROTTLED. Default 10,000.
    pub max_groups: usize,
    /// Maximum number of members in one shard, over all its groups. Further members are refused with
    /// THROTTLED. Default 50,000.
    pub max_members: usize,
    /// Maximum number of committed offsets in one shard, over all its groups. Offsets that are part of open
    /// transactions count too. Beyond it, existing offsets can still be updated, but new ones are refused
    /// with THROTTLED. Default 2,000,000.
    pub max_offsets: usize,
    /// Maximum number of producers whose last transaction a shard remembers, to refuse late requests. Beyond
    /// it, the oldest are forgotten before their day is over. Default 100,000.
    pub max_ended_transactions: usize,
    /// Maximum number of held heartbeats in one shard. Further heartbeats get their responses at once. Default
    /// 50,000.
    pub max_held: usize,
    /// Maximum number of offsets in one commit. Default 10,000.
    pub max_commit: usize,
    /// Maximum number of partitions that one request may name. Default 200,000.
    pub max_named: usize,
    /// Maximum size of one record in bytes. The `max.message.bytes` of `__consumer_offsets` also limits it.
    /// Requests that need a larger record are refused with INVALID_REQUEST. Default 8 MiB, which is also the
    /// maximum.
    pub max_record_bytes: usize,
    /// The session timeouts that a member may request (`group.consumer.min.session.timeout.ms` and
    /// `group.consumer.max.session.timeout.ms`). Default 1 s to 30 min.
    pub session_timeouts: RangeInclusive<Duration>,
    /// The session timeout of a member that requests none (`group.consumer.session.timeout.ms`). Default 45
    /// s.
    pub session_timeout: Duration,
    /// The rebalance timeouts that a member may request. Default 1 s to 24 h.
    pub rebalance_timeouts: RangeInclusive<Duration>,
    /// The rebalance timeout of a member that requests none. Clients send `max.poll.interval.ms`. Default 5
    /// min.
    pub rebalance_timeout: Duration,
    /// The heartbeat interval that members are told (`group.consumer.heartbeat.interval.ms`). Default 3 s.
    pub heartbeat_interval: Duration,
    /// The longest time that a heartbeat is held, even if its `max_wait_ms` is longer. Default 60 s.
    pub max_hold: Duration,
    /// How long the first round of a group with Kafka's classic protocol waits for a further member
    /// (`group.initial.rebalance.delay.ms`). Default 3 s.
    pub initial_rebalance_delay: Duration,
    /// Delay before a new assignment is computed, so that several changes need only one assignment. Default
    /// 20 ms.
    pub assignment_delay: Duration,
    /// Additional delay for each member of the group, so that a large group that is starting is not assigned
    /// too often. Default 100 µs.
    pub assignment_delay_per_member: Duration,
    /// How long the offsets of a deleted topic are kept after the group became empty. In a group with members, they
    /// are kept for this time after their commit, or while a member subscribes to the topic. Offsets of an existing
    /// topic never expire. Default 7 d.
    pub offsets_retention: Duration,
    /// How often expired offsets are searched (`offsets.retention.check.interval.ms`). Default 10 min.
    pub offsets_check_interval: Duration,
    /// How long after its start a shard waits until it trusts its metadata image to be as new as the former
    /// owner's. Must be longer than a coordinator's session. Default 10 s.
    pub image_settles: Duration,
    /// Maximum size in bytes of the metadata text in a committed offset (`offset.metadata.max.bytes`).
    /// Default 4,096, which is also the maximum.
    pub max_offset_metadata: usize,
}

impl Default for GroupConfig {
    fn default() -> GroupConfig {
        GroupConfig {
            max_group_size: MAX_MEMBERS,
            max_groups: 10_000,
            max_members: 50_000,
            max_offsets: 2_000_000,
            max_ended_transactions: 100_000,
            max_held: 50_000,
            max_commit: 10_000,
            max_named: 200_000,
            max_record_bytes: MAX_VALUE_BYTES,
            session_timeouts: SESSION_TIMEOUTS,
            session_timeout: DEFAULT_SESSION_TIMEOUT,
            rebalance_timeouts: REBALANCE_TIMEOUTS,
            rebalance_timeout: DEFAULT_REBALANCE_TIMEOUT,
            heartbeat_interval: Duration::from_secs(3),
            max_hold: Duration::from_secs(60),
            initial_rebalance_delay: Duration::from_secs(3),
            assignment_delay: Duration::from_millis(20),
            assignment_delay_per_member: Duration::from_micros(100),
            offsets_retention: Duration::from_secs(7 * 24 * 3600),
            offsets_check_interval: Duration::from_secs(600),
            image_settles: Duration::from_secs(10),
            max_offset_metadata: MAX_OFFSET_METADATA,
        }
    }
}

impl GroupConfig {
    /// Checks the settings.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let wrong = |setting, problem| Err(ConfigError { setting, problem });
        if !(1..=MAX_MEMBERS).contains(&self.max_group_size) {
            return wrong("groups.max_group_size", format!("must be from 1 to {MAX_MEMBERS}"));
        }
        let bounds = [
            ("groups.max_groups", self.max_groups),
            ("groups.max_members", self.max_members),
            ("groups.max_offsets", self.max_offsets),
            ("groups.max_ended_transactions", self.max_ended_transactions),
        ];
        if let Some((setting, _)) = bounds.into_iter().find(|(_, bound)| *bound == 0) {
            return wrong(setting, "must be above 0".to_owned());
        }
        let (least, most) = (*self.session_timeouts.start(), *self.session_timeouts.end());
        if !SESSION_TIMEOUTS.contains(&least) || !SESSION_TIMEOUTS.contains(&most) || least > most {
            let (shortest, longest) = SESSION_TIMEOUTS.into_inner();
            let problem =
                format!("must be from {shortest:?} to {longest:?}, the longest not below the shortest");
            return wrong("groups.session_timeouts", problem);
        }
        if !self.session_timeouts.contains(&self.session_timeout) {
            let problem = format!("must be what a member may ask for, from {least:?} to {most:?}");
            return wrong("groups.session_timeout", problem);
        }
        // The session must survive a lost heartbeat.
        let most = self.session_timeout / 3;
        if !(MIN_HEARTBEAT_INTERVAL..=most).contains(&self.heartbeat_interval) {
            let problem = format!(
                "must be from {MIN_HEARTBEAT_INTERVAL:?} to a third of the session timeout, {most:?}"
            );
            return wrong("groups.heartbeat_interval", problem);
        }
        if self.offsets_retention.is_zero() {
            return wrong("groups.offsets_retention", "must be above 0".to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_of_an_invalid_setting_names_it() {
        let named = |change: &dyn Fn(&mut GroupConfig)| {
            let mut config = GroupConfig::default();
            change(&mut config);
            config.validate().map_err(|error| error.setting)
        };
        let seconds = Duration::from_secs;
        assert_eq!(named(&|_| ()), Ok(()));
        assert_eq!(named(&|c| c.max_group_size = MAX_MEMBERS + 1), Err("groups.max_group_size"));
        assert_eq!(named(&|c| c.max_offsets = 0), Err("groups.max_offsets"));
        assert_eq!(named(&|c| c.session_timeouts = seconds(9)..=seconds(8)), Err("groups.session_timeouts"));
        assert_eq!(named(&|c| c.session_timeouts = seconds(0)..=seconds(50)), Err("groups.session_timeouts"));
        assert_eq!(named(&|c| c.session_timeouts = seconds(46)..=seconds(50)), Err("groups.session_timeout"));
        assert_eq!(named(&|c| c.heartbeat_interval = seconds(16)), Err("groups.heartbeat_interval"));
        assert_eq!(named(&|c| c.heartbeat_interval = Duration::ZERO), Err("groups.heartbeat_interval"));
        assert_eq!(named(&|c| c.offsets_retention = Duration::ZERO), Err("groups.offsets_retention"));
    }
}
