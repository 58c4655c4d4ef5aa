//! [`ConsumerConfig`]: the settings of a consumer.

use super::hooks::{ConsumerInterceptor, RebalanceListener};
use crate::reader::ReaderConfig;
use crate::{Client, ConfigError, Isolation, OffsetReset};
use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use thalweg_types::TopicName;
use thalweg_types::group::member::Timeouts;
use thalweg_types::group::timeouts::{
    DEFAULT_REBALANCE_TIMEOUT, DEFAULT_SESSION_TIMEOUT, REBALANCE_TIMEOUTS, SESSION_TIMEOUTS,
};
use thalweg_types::group::{Assignor, GroupId, InstanceId, MemberId, Subscription};

/// Settings of a [`Consumer`](super::Consumer). The name of Kafka's setting stands in parentheses.
///
/// ```
/// use thalweg_client::ConsumerConfig;
///
/// let config = ConsumerConfig::new("billing").max_poll_records(100_usize);
/// ```
#[derive(Clone)]
#[non_exhaustive]
pub struct ConsumerConfig {
    /// The group's id, 1 to 249 bytes (`group.id`). With `None` the consumer can only read partitions that
    /// are [assigned](super::Consumer::assign) to it, and cannot commit.
    pub group: Option<String>,
    /// The member's id, 1 to 249 bytes. It must be unique in the group. Default: a random id for each
    /// consumer.
    pub member_id: Option<String>,
    /// Makes the consumer a static member with this name (`group.instance.id`). A static member that closes
    /// keeps its partitions until its session expires, so a quick restart causes no rebalance. Default: none.
    pub instance_id: Option<String>,
    /// The assignor that this member prefers: `uniform` (also called `sticky`), `range` or `roundrobin`. The
    /// group uses the assignor that most members prefer (`group.remote.assignor`). Default: none, which
    /// counts as `uniform`.
    pub assignor: Option<String>,
    /// The member's rack or zone (`client.rack`). It reads from replicas in that rack, and assignors use it. Default:
    /// that of the client.
    pub rack: Option<String>,
    /// The group removes the member after this time without a heartbeat (`session.timeout.ms`): 1 s to 30
    /// min, or zero for the default of the cluster's coordinators, which is 45 s unless they are configured
    /// otherwise. Default zero.
    pub session_timeout: Duration,
    /// The longest time between two calls for records, and for giving back revoked partitions. A member that
    /// takes longer leaves the group (`max.poll.interval.ms`). Default 300 s; 1 s to 24 h.
    pub max_poll_interval: Duration,
    /// The largest number of records that one [`poll`](super::Consumer::poll) returns (`max.poll.records`).
    /// Default 500.
    pub max_poll_records: usize,
    /// Whether the consumer commits by itself (`enable.auto.commit`). It commits every
    /// [`auto_commit_interval`](Self::auto_commit_interval), before it gives back a partition, and when it
    /// closes. Records count as processed when the application makes its next call for records. Default true.
    pub enable_auto_commit: bool,
    /// The time between automatic commits (`auto.commit.interval.ms`). Default 5 s.
    pub auto_commit_interval: Duration,
    /// Where to start in a partition without a committed offset, or with one beyond the end of the log
    /// (`auto.offset.reset`). Default: earliest in a group, and latest without one.
    ///
    /// If records were deleted before the consumer read them, it continues at the first remaining record,
    /// except with [`OffsetReset::None`]. [`take_changes`](super::Consumer::take_changes) returns the missed
    /// offsets.
    pub offset_reset: OffsetReset,
    /// Time limit for a commit or another call to the group, retries included (`default.api.timeout.ms`).
    /// Default 60 s.
    pub api_timeout: Duration,
    /// Which records the consumer gets (`isolation.level`). Default [`Isolation::ReadCommitted`].
    pub isolation: Isolation,
    /// The number of bytes that each leader may send before the application asks for them. Default 16 MiB.
    pub credit_bytes: u64,
    /// The size of one chunk in bytes (`max.partition.fetch.bytes`). Default 1 MiB, at most 8 MiB. A larger
    /// batch arrives whole.
    pub max_chunk_bytes: u32,
    /// Whether the consumer verifies the checksum of each batch (`check.crcs`). Default true.
    pub check_crcs: bool,
    /// Called when the consumer gets or loses partitions.
    pub listener: Option<Arc<dyn RebalanceListener>>,
    /// Called for records and commits, in this order (`interceptor.classes`).
    pub interceptors: Vec<Arc<dyn ConsumerInterceptor>>,
}

crate::setters::setters!(ConsumerConfig {
    some text member_id,
    some text instance_id,
    some text assignor,
    some text rack,
    session_timeout: Duration,
    max_poll_interval: Duration,
    max_poll_records: usize,
    enable_auto_commit: bool,
    auto_commit_interval: Duration,
    offset_reset: OffsetReset,
    api_timeout: Duration,
    isolation: Isolation,
    credit_bytes: u64,
    max_chunk_bytes: u32,
    check_crcs: bool,
    some listener: Arc<dyn RebalanceListener>,
    interceptors: Vec<Arc<dyn ConsumerInterceptor>>,
});

impl ConsumerConfig {
    /// The defaults, for a member of this group.
    pub fn new(group: impl Into<String>) -> ConsumerConfig {
        ConsumerConfig {
            group: Some(group.into()),
            offset_reset: OffsetReset::Earliest,
            ..ConsumerConfig::without_group()
        }
    }

    /// The defaults, for a consumer without a group. It reads the partitions that are assigned to it, and
    /// cannot commit.
    pub fn without_group() -> ConsumerConfig {
        let reader = ReaderConfig::default();
        ConsumerConfig {
            group: None,
            member_id: None,
            instance_id: None,
            assignor: None,
            rack: None,
            session_timeout: Duration::ZERO,
            max_poll_interval: DEFAULT_REBALANCE_TIMEOUT,
            max_poll_records: 500,
            enable_auto_commit: true,
            auto_commit_interval: Duration::from_secs(5),
            offset_reset: OffsetReset::Latest,
            api_timeout: Duration::from_secs(60),
            isolation: Isolation::default(),
            credit_bytes: reader.credit_bytes,
            max_chunk_bytes: reader.max_chunk_bytes,
            check_crcs: reader.check_crcs,
            listener: None,
            interceptors: Vec::new(),
        }
    }

    pub(super) fn check(&self) -> Result<(Option<GroupId>, Option<InstanceId>), ConfigError> {
        let group = self.group.as_deref().map(GroupId::new).transpose();
        let group = group.map_err(|error| ConfigError::new("group", error.to_string()))?;
        let instance = self.instance_id.as_deref().map(InstanceId::new).transpose();
        let instance = instance.map_err(|error| ConfigError::new("instance_id", error.to_string()))?;
        if let Some(Err(error)) = self.member_id.as_deref().map(MemberId::new) {
            return Err(ConfigError::new("member_id", error.to_string()));
        }
        if let Some(Err(error)) = self.assignor.as_deref().map(str::parse::<Assignor>) {
            return Err(ConfigError::new("assignor", error.to_string()));
        }
        let between = |setting, value: Duration, range: RangeInclusive<Duration>| {
            if range.contains(&value) {
                return Ok(());
            }
            let (least, most) = range.into_inner();
            Err(ConfigError::new(setting, format!("it must be between {least:?} and {most:?}")))
        };
        if !self.session_timeout.is_zero() {
            between("session_timeout", self.session_timeout, SESSION_TIMEOUTS)?;
        }
        between("max_poll_interval", self.max_poll_interval, REBALANCE_TIMEOUTS)?;
        if self.max_poll_records == 0 {
            return Err(ConfigError::new("max_poll_records", "no poll would ever give a record; raise it"));
        }
        if self.enable_auto_commit && self.auto_commit_interval.is_zero() {
            let reason = "give a time, or turn enable_auto_commit off";
            return Err(ConfigError::new("auto_commit_interval", reason));
        }
        Ok((group, instance))
    }

    pub(super) fn subscription(
        &self,
        client: &Client,
        topics: BTreeSet<TopicName>,
        pattern: Option<String>,
    ) -> Result<Subscription, ConfigError> {
        if topics.is_empty() && pattern.is_none() {
            return Err(ConfigError::new("topics", "name at least one topic, or a pattern"));
        }
        if self.group.is_none() {
            return Err(ConfigError::new(
                "group",
                "a subscription needs a group; name one, or assign partitions",
            ));
        }
        let rack = self.rack.as_deref().or(client.config().rack.as_deref()).map(Arc::from);
        Ok(Subscription { topics, pattern, rack, assignor: self.assignor.clone(), reader: None })
    }

    pub(super) fn timeouts(&self) -> Timeouts {
        // The answer to the first heartbeat says what the coordinator's default is.
        let session = Some(self.session_timeout).filter(|timeout| !timeout.is_zero());
        let session = session.unwrap_or(DEFAULT_SESSION_TIMEOUT);
        Timeouts { session, rebalance: self.max_poll_interval, ..Timeouts::default() }
    }

    pub(super) fn reader(&self) -> ReaderConfig {
        ReaderConfig {
            isolation: self.isolation,
            credit_bytes: self.credit_bytes,
            max_chunk_bytes: self.max_chunk_bytes,
            check_crcs: self.check_crcs,
            offset_reset: self.offset_reset,
        }
    }
}

impl fmt::Debug for ConsumerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsumerConfig")
            .field("group", &self.group)
            .field("instance_id", &self.instance_id)
            .field("session_timeout", &self.session_timeout)
            .field("max_poll_interval", &self.max_poll_interval)
            .field("enable_auto_commit", &self.enable_auto_commit)
            .field("offset_reset", &self.offset_reset)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_settings_are_named() {
        let wrong = |change: &dyn Fn(&mut ConsumerConfig)| {
            let mut config = ConsumerConfig::new("g");
            change(&mut config);
            config.check().map(drop).map_err(|error| error.setting)
        };
        assert_eq!(wrong(&|_| ()), Ok(()));
        assert_eq!(wrong(&|config| config.group = None), Ok(()));
        assert_eq!(wrong(&|config| config.group = Some(String::new())), Err("group"));
        assert_eq!(wrong(&|config| config.member_id = Some(String::new())), Err("member_id"));
        assert_eq!(wrong(&|config| config.instance_id = Some(String::new())), Err("instance_id"));
        assert_eq!(wrong(&|config| config.assignor = Some("best".into())), Err("assignor"));
        assert_eq!(
            wrong(&|config| config.session_timeout = Duration::from_millis(1)),
            Err("session_timeout")
        );
        assert_eq!(wrong(&|config| config.max_poll_interval = Duration::MAX), Err("max_poll_interval"));
        assert_eq!(wrong(&|config| config.max_poll_records = 0), Err("max_poll_records"));
        assert_eq!(
            wrong(&|config| config.auto_commit_interval = Duration::ZERO),
            Err("auto_commit_interval")
        );
    }
}
