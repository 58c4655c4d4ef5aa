//! The options of a member, for Subscribe and Join.

use super::check;
use crate::Groups;
use std::time::Duration;
use thalweg_cluster_logs::api::{Format, millis};
use thalweg_cluster_logs::logs::{Isolation, OffsetQuery};
use thalweg_coordinator_client::ids::{Ids, client_id};
use thalweg_proto::{ApiError, v1};
use thalweg_types::group::{GroupId, InstanceId, MemberEpoch, MemberId, Subscription};

/// The largest `auto.commit.interval.ms`: one day.
const MAX_AUTO_COMMIT_MS: u32 = 86_400_000;
/// The shortest interval of automatic commits. Smaller values count as this one.
const MIN_AUTO_COMMIT: Duration = Duration::from_millis(10);

/// `auto.offset.reset`: where reading starts if a partition has no committed offset, or one outside the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Reset {
    /// At the end of the log.
    Latest = 1,
    /// At the first offset that still exists.
    Earliest = 2,
    /// Nowhere. The member must seek.
    None = 3,
}

impl Reset {
    /// Reads the value from a field of a request.
    pub fn of(number: i32, field: &str) -> Result<Reset, ApiError> {
        match v1::OffsetReset::try_from(number) {
            Ok(v1::OffsetReset::Latest) => Ok(Reset::Latest),
            Ok(v1::OffsetReset::Unspecified | v1::OffsetReset::Earliest) => Ok(Reset::Earliest),
            Ok(v1::OffsetReset::None) => Ok(Reset::None),
            Err(_) => {
                let message = format!("{number} is not a valid offset reset: 1 latest, 2 earliest, 3 none");
                Err(ApiError::invalid(field, message))
            }
        }
    }

    /// Reads the value from a cursor.
    pub fn from_number(number: u8) -> Option<Reset> {
        [Reset::Latest, Reset::Earliest, Reset::None].into_iter().find(|reset| *reset as u8 == number)
    }

    /// The offset to look up. `None` for [`Reset::None`].
    pub fn query(self) -> Option<OffsetQuery> {
        match self {
            Reset::Latest => Some(OffsetQuery::Latest),
            Reset::Earliest => Some(OffsetQuery::Earliest),
            Reset::None => None,
        }
    }
}

/// The topics that a subscription names and that do not exist.
pub fn missing_topics(groups: &Groups, subscription: &v1::GroupSubscription) -> Vec<String> {
    let image = groups.context.metadata.image();
    subscription.topics.iter().filter(|name| image.topic(name).is_none()).cloned().collect()
}

/// The checked options of a member.
#[derive(Debug, Clone)]
pub struct Options {
    /// The group id.
    pub group: GroupId,
    /// The member id.
    pub member: MemberId,
    /// Chosen at random for each Subscribe and Join. See [`v1::HeartbeatRequest::join_life`].
    pub life: u64,
    /// The instance id of a static member.
    pub instance: Option<InstanceId>,
    /// The checked subscription.
    pub subscription: Subscription,
    /// The subscription as it came in the request.
    pub subscription_message: v1::GroupSubscription,
    /// The client id.
    pub client_id: String,
    /// `session.timeout.ms`. `None`: the coordinator applies its default.
    pub session: Option<Duration>,
    /// `max.poll.interval.ms`.
    pub rebalance: Duration,
    /// `auto.offset.reset`.
    pub reset: Reset,
    /// `auto.commit.interval.ms`. `None` without automatic commits.
    pub auto_commit: Option<Duration>,
    /// The number of a [`v1::RecordFormat`].
    pub format: i32,
    /// The number of a [`v1::IsolationLevel`].
    pub isolation: i32,
}

impl Options {
    /// Checks the options. `field` is their place in the request. A member without an id gets a random one.
    pub fn of(options: Option<v1::MemberOptions>, field: &str) -> Result<Options, ApiError> {
        let options = options.ok_or_else(|| ApiError::invalid(field, "name the group and the member"))?;
        let at = |part: &str| format!("{field}.{part}");
        let subscription_message = options.subscription.unwrap_or_default();
        let auto_commit = options.auto_commit_interval_ms.unwrap_or(0);
        if auto_commit > MAX_AUTO_COMMIT_MS {
            let message = format!("at most {MAX_AUTO_COMMIT_MS} ms");
            return Err(ApiError::invalid(at("auto_commit_interval_ms"), message));
        }
        client_id(&options.client_id, &at("client_id"))?;
        let renamed = |error: ApiError, part: &str| error.with_field(at(part));
        Format::of(options.format).map_err(|error| renamed(error, "format"))?;
        Isolation::from_field(options.isolation_level).map_err(|error| renamed(error, "isolation_level"))?;
        let member = if options.member_id.is_empty() { random_member_id() } else { options.member_id };
        let auto_commit = Duration::from_millis(auto_commit.into());
        Ok(Options {
            group: Ids::OF_GRPC.group(&options.group_id, &at("group_id"))?,
            member: Ids::OF_GRPC.member(&member, &at("member_id"))?,
            life: rand::random(),
            instance: Ids::OF_GRPC.instance(&options.instance_id, &at("instance_id"))?,
            subscription: check::subscription(&subscription_message, &at("subscription"))?,
            subscription_message,
            client_id: options.client_id,
            session: check::session(options.session_timeout_ms, &at("session_timeout_ms"))?,
            rebalance: check::rebalance(options.max_poll_interval_ms, &at("max_poll_interval_ms"))?,
            reset: Reset::of(options.offset_reset, &at("offset_reset"))?,
            auto_commit: if auto_commit.is_zero() { None } else { Some(auto_commit.max(MIN_AUTO_COMMIT)) },
            format: options.format,
            isolation: options.isolation_level,
        })
    }

    /// A heartbeat that joins the group, or changes the subscription. It has all options. `attempt` is its
    /// number.
    pub fn join_request(&self, attempt: u64) -> v1::HeartbeatRequest {
        v1::HeartbeatRequest {
            subscription: Some(self.subscription_message.clone()),
            has: Some(v1::AssignedPartitions::default()),
            client_id: self.client_id.clone(),
            session_timeout_ms: self.session.map(millis),
            rebalance_timeout_ms: Some(millis(self.rebalance)),
            join_life: Some(self.life),
            join_attempt: Some(attempt),
            applies_filter: self.format != v1::RecordFormat::Batches as i32,
            ..self.heartbeat(MemberEpoch::JOIN)
        }
    }

    /// A heartbeat with the member's ids and epoch only.
    pub fn heartbeat(&self, epoch: MemberEpoch) -> v1::HeartbeatRequest {
        v1::HeartbeatRequest {
            group_id: self.group.to_string(),
            member_id: self.member.to_string(),
            member_epoch: epoch.0,
            instance_id: self.instance.as_ref().map(ToString::to_string).unwrap_or_default(),
            ..Default::default()
        }
    }
}

/// A random UUID (version 4).
fn random_member_id() -> String {
    let mut bytes: [u8; 16] = rand::random();
    bytes[6] = (bytes[6] & 0x0f) | 0x40;
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    let digits = data_encoding::HEXLOWER.encode(&bytes);
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &digits[part]).join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_invalid_option() {
        let good = v1::MemberOptions {
            group_id: "g".into(),
            subscription: Some(v1::GroupSubscription { topics: vec!["t".into()], ..Default::default() }),
            ..Default::default()
        };
        let options = Options::of(Some(good.clone()), "options").unwrap();
        assert_eq!((options.member.as_str().len(), options.auto_commit), (36, None));
        assert_eq!(options.reset, Reset::Earliest);
        let field = |change: &dyn Fn(&mut v1::MemberOptions)| {
            let mut options = good.clone();
            change(&mut options);
            Options::of(Some(options), "o").unwrap_err().field.unwrap()
        };
        assert_eq!(Options::of(None, "options").unwrap_err().field.as_deref(), Some("options"));
        assert_eq!(field(&|o| o.group_id.clear()), "o.group_id");
        assert_eq!(field(&|o| o.member_id = "\n".into()), "o.member_id");
        assert_eq!(field(&|o| o.instance_id = "\n".into()), "o.instance_id");
        assert_eq!(field(&|o| o.subscription = None), "o.subscription.topics");
        assert_eq!(field(&|o| o.client_id = "\n".into()), "o.client_id");
        assert_eq!(field(&|o| o.session_timeout_ms = Some(1)), "o.session_timeout_ms");
        assert_eq!(field(&|o| o.max_poll_interval_ms = Some(1)), "o.max_poll_interval_ms");
        assert_eq!(field(&|o| o.offset_reset = 9), "o.offset_reset");
        assert_eq!(field(&|o| o.auto_commit_interval_ms = Some(u32::MAX)), "o.auto_commit_interval_ms");
        assert_eq!(field(&|o| o.format = 9), "o.format");
        assert_eq!(field(&|o| o.isolation_level = 9), "o.isolation_level");
    }
}
