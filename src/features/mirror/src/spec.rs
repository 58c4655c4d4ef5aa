//! Checks the settings of a mirror, and converts them between the API and the metadata.

use thalweg_metadata::mirror::{MirrorSpec, SourceAccess, SourceLogin, SourceTls};
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::ScramMechanism;
use thalweg_types::config::{self, Overrides};
use thalweg_types::internal_topics::is_reserved;
use thalweg_types::limits::{MAX_CONFIG_ENTRIES, MAX_REPLICATION_FACTOR};
use thalweg_types::successor::{MovedState, REPLACED_BY};
use thalweg_types::wildcard::matches_one_of;
use thalweg_types::{Endpoint, ErrorCode, TopicName};

/// The name of the mechanism that sends the password itself.
pub const PLAIN: &str = "PLAIN";
const MAX_ADDRESSES: usize = 32;
pub const MAX_PATTERNS: usize = 1_000;
/// The longest pattern, user or password, in bytes.
const MAX_TEXT_BYTES: usize = 1_024;
/// The largest TLS file, in bytes. The list of all public CAs has about 200 KiB.
const MAX_TLS_BYTES: usize = 256 << 10;

/// The topics that Kafka and its operators keep about their own brokers. A mirror copies one only by its exact name.
const TOPICS_OF_BROKERS: [&str; 8] = [
    "__CruiseControlMetrics",
    "__KafkaCruiseControl*",
    "__amazon_msk_canary*",
    "__cluster_metadata",
    "__redpanda*",
    "__remote_log_metadata",
    "__share_group_state",
    "__strimzi*",
];

/// Reads the addresses and credentials. No error repeats them.
pub fn access(source: v1::MirrorSource) -> Result<SourceAccess, ApiError> {
    let v1::MirrorSource { bootstrap, tls, ca, certificate, key, sasl_mechanism, user, password } = source;
    if !(1..=MAX_ADDRESSES).contains(&bootstrap.len())
        || bootstrap.iter().any(|address| address.parse::<Endpoint>().is_err())
    {
        return Err(ApiError::invalid(
            "source.bootstrap",
            format!("name 1 to {MAX_ADDRESSES} addresses as HOST:PORT"),
        ));
    }
    let files = [&ca, &certificate, &key];
    if files.iter().any(|file| file.len() > MAX_TLS_BYTES) {
        return Err(ApiError::invalid(
            "source",
            format!("a TLS file has at most {} KiB", MAX_TLS_BYTES >> 10),
        ));
    }
    let is_encrypted = tls || files.iter().any(|file| !file.is_empty());
    let tls = is_encrypted.then_some(SourceTls { ca, certificate, key });

    let mechanism = sasl_mechanism.to_ascii_uppercase();
    if mechanism.is_empty() && user.is_empty() && password.is_empty() {
        return Ok(SourceAccess { bootstrap, tls, login: None });
    }
    if mechanism != PLAIN && ScramMechanism::named(&mechanism).is_none() {
        return Err(ApiError::invalid("source.sasl_mechanism", "use PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"));
    }
    if [&user, &password]
        .iter()
        .any(|text| !(1..=MAX_TEXT_BYTES).contains(&text.len()) || text.contains('\0'))
    {
        let message = format!("a login needs a user and a password of 1 to {MAX_TEXT_BYTES} bytes");
        return Err(ApiError::invalid("source.user", message));
    }
    Ok(SourceAccess { bootstrap, tls, login: Some(SourceLogin { mechanism, user, password }) })
}

/// `spec` with other settings.
pub fn with_settings(spec: MirrorSpec, settings: v1::MirrorSettings) -> Result<MirrorSpec, ApiError> {
    let factor = usize::try_from(settings.replication_factor).unwrap_or(usize::MAX);
    if factor > MAX_REPLICATION_FACTOR {
        let message = format!("a topic has 1 to {MAX_REPLICATION_FACTOR} replicas");
        return Err(ApiError::invalid("settings.replication_factor", message));
    }
    let schemas_topic = Some(settings.schemas_topic).filter(|name| !name.is_empty());
    if let Some(Err(error)) = schemas_topic.as_deref().map(TopicName::new) {
        return Err(ApiError::invalid("settings.schemas_topic", error.to_string()));
    }
    let fits_topics = |pattern: &String| TopicName::new(&pattern.replace('*', "x")).is_ok();
    if !settings.topics.iter().chain(&settings.excluded_topics).all(fits_topics) {
        let message =
            "a pattern of topics has only letters, digits, \".\", \"_\", \"-\", and \"*\" for any text";
        return Err(ApiError::invalid("settings.topics", message));
    }
    // Users of MirrorMaker write this for all topics.
    if let Some(pattern) = settings.topics.iter().chain(&settings.groups).find(|pattern| *pattern == ".*") {
        return Err(ApiError::invalid(
            "settings",
            format!("{pattern} is a regular expression; write * for all"),
        ));
    }
    Ok(MirrorSpec {
        topics: patterns(settings.topics, "settings.topics")?,
        excluded_topics: patterns(settings.excluded_topics, "settings.excluded_topics")?,
        groups: patterns(settings.groups, "settings.groups")?,
        copies_schemas: !settings.without_schemas,
        schemas_topic,
        copies_rules: settings.with_access_rules,
        max_bytes_per_second: Some(settings.max_bytes_per_second).filter(|rate| *rate > 0),
        replication_factor: Some(settings.replication_factor).filter(|factor| *factor > 0),
        configs: configs(settings.configs.into_iter().collect())?,
        ..spec
    })
}

/// The settings of a mirror, without its credentials.
pub fn settings_of(spec: &MirrorSpec) -> v1::MirrorSettings {
    v1::MirrorSettings {
        topics: spec.topics.clone(),
        excluded_topics: spec.excluded_topics.clone(),
        groups: spec.groups.clone(),
        without_schemas: !spec.copies_schemas,
        schemas_topic: spec.schemas_topic.clone().unwrap_or_default(),
        with_access_rules: spec.copies_rules,
        max_bytes_per_second: spec.max_bytes_per_second.unwrap_or(0),
        replication_factor: spec.replication_factor.unwrap_or(0),
        configs: spec.configs.clone().into_iter().collect(),
    }
}

fn patterns(given: Vec<String>, field: &str) -> Result<Vec<String>, ApiError> {
    if given.len() > MAX_PATTERNS || given.iter().any(|one| !(1..=MAX_TEXT_BYTES).contains(&one.len())) {
        let message = format!("name at most {MAX_PATTERNS} patterns of 1 to {MAX_TEXT_BYTES} bytes");
        return Err(ApiError::invalid(field, message));
    }
    Ok(given)
}

fn configs(given: Overrides) -> Result<Overrides, ApiError> {
    let refused =
        |message: String| ApiError::new(ErrorCode::InvalidConfig, message).with_field("settings.configs");
    if given.len() > MAX_CONFIG_ENTRIES {
        return Err(refused(format!("set at most {MAX_CONFIG_ENTRIES} keys")));
    }
    let mut configs = Overrides::new();
    for (key, value) in given {
        // The search for missed tombstones needs the source's values of the first two.
        if ["cleanup.policy", "delete.retention.ms", REPLACED_BY].contains(&key.as_str()) {
            return Err(refused(format!("a mirror cannot have its own {key}")));
        }
        let value = config::expand_unit(&key, &value);
        let value = config::normalize(&key, &value).map_err(|error| refused(error.to_string()))?;
        configs.insert(key, value);
    }
    Ok(configs)
}

/// Whether a mirror copies the topic with this name.
pub fn wants_topic(spec: &MirrorSpec, name: &str) -> bool {
    let is_excluded = matches_one_of(&spec.excluded_topics, name);
    let is_of_brokers =
        matches_one_of(&TOPICS_OF_BROKERS, name) && spec.topics.iter().all(|pattern| pattern != name);
    !is_reserved(name) && !is_of_brokers && !is_excluded && matches_any(&spec.topics, name)
}

/// What a planned promotion moves from a Thalweg source besides the records.
pub fn moved_state(spec: &MirrorSpec) -> MovedState {
    if matches_all(&spec.groups) { MovedState::All } else { MovedState::Groups(spec.groups.clone()) }
}

/// Whether the patterns match every name.
pub fn matches_all(patterns: &[String]) -> bool {
    patterns.is_empty() || patterns.iter().any(|pattern| pattern == "*")
}

/// Whether one of the patterns matches a name. No patterns stand for all names.
pub fn matches_any(patterns: &[String], name: &str) -> bool {
    patterns.is_empty() || matches_one_of(patterns, name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_repeats_no_credential() {
        let source = |bootstrap: &str, sasl_mechanism: &str| v1::MirrorSource {
            bootstrap: vec![bootstrap.to_owned()],
            sasl_mechanism: sasl_mechanism.to_owned(),
            user: "user".to_owned(),
            password: "hunter22".to_owned(),
            ..Default::default()
        };
        for wrong in [source("user:hunter22@kafka:9092", "plain"), source("kafka:9092", "hunter22")] {
            assert!(!format!("{wrong:?}").contains("hunter22"));
            assert!(!access(wrong).unwrap_err().message.to_lowercase().contains("hunter22"));
        }
        let right = source("kafka:9092", "scram-sha-512");
        assert!(!format!("{right:?} {:?}", access(right.clone()).unwrap()).contains("hunter22"));
    }
}
