//! Kafka's settings of topics that have no effect here. They are checked and stored, because tools copy whole
//! definitions of topics, and read back what they wrote.

use super::catalogue::{ConfigKey, MAX_I32, at_least, between};
use super::value::{Kind, Unit};

const CODEC: &str = "Has no effect: the broker compresses with the codec's default level.";
const THROTTLE: &str = "Has no effect: the brokers' own limit applies to all moves of replicas.";
const TIERS: &str = "Has no effect: a segment is uploaded as soon as it is closed.";
const OTHER: &str = "Has no effect; exists for compatibility with Kafka's tools.";

const fn key(name: &'static str, kind: Kind, default: &'static str, doc: &'static str) -> ConfigKey {
    ConfigKey { name, kind, unit: Unit::None, default, doc, set: |_, _| () }
}

/// The keys that only Kafka 3 has. They are not described unless they are set.
pub const OF_KAFKA_3: [&str; 3] =
    ["message.downconversion.enable", "message.format.version", "message.timestamp.difference.max.ms"];

/// The keys, ordered by name.
pub static WITHOUT_EFFECT: &[ConfigKey] = &[
    key("compression.gzip.level", Kind::Int { min: 1, max: 9, minus_one: Some("the default") }, "-1", CODEC),
    key("compression.lz4.level", between(1, 17), "9", CODEC),
    key("compression.zstd.level", between(-131_072, 22), "3", CODEC),
    key("errors.deadletterqueue.group.enable", Kind::Bool, "false", OTHER),
    key("follower.replication.throttled.replicas", Kind::Replicas, "", THROTTLE),
    key("leader.replication.throttled.replicas", Kind::Replicas, "", THROTTLE),
    key("max.decompressed.message.bytes", between(1, MAX_I32 - 8), "2147483639", OTHER),
    key("message.downconversion.enable", Kind::Bool, "true", OTHER),
    key("message.format.version", Kind::Version, "3.0-IV1", OTHER),
    key("message.timestamp.difference.max.ms", at_least(0), "9223372036854775807", OTHER),
    key("remote.copy.lag.bytes", at_least(-1), "-1", TIERS),
    key("remote.copy.lag.ms", at_least(-1), "0", TIERS),
];
