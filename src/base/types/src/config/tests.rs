use super::*;

fn overrides(pairs: &[(&str, &str)]) -> Overrides {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn refusal(key: &str, value: &str) -> String {
    TopicConfig::resolve(&overrides(&[(key, value)])).unwrap_err().to_string()
}

#[test]
fn the_catalogue_is_sorted_and_matches_the_typed_defaults() {
    assert!(CATALOGUE.windows(2).all(|pair| pair[0].name < pair[1].name));
    let defaults: Overrides =
        CATALOGUE.iter().map(|key| (key.name.to_owned(), key.default.to_owned())).collect();
    let of_three_replicas = TopicConfig { min_insync_replicas: Some(2), ..TopicConfig::default() };
    assert_eq!(TopicConfig::resolve(&defaults), Ok(of_three_replicas));
    for key in CATALOGUE.iter().chain(WITHOUT_EFFECT) {
        assert_eq!(normalize(key.name, key.default).as_deref(), Ok(key.default), "{}", key.name);
        assert!(key.doc.ends_with('.'), "{}", key.name);
        assert_eq!(ConfigKey::find(key.name).unwrap().name, key.name);
    }
    assert_eq!(CATALOGUE.len(), 45);
}

#[test]
fn every_key_sets_a_field() {
    for (key, value) in [
        ("backup.enable", "false"),
        ("cleanup.policy", "compact"),
        ("compression.type", "zstd"),
        ("delete.retention.ms", "1"),
        ("file.delete.delay.ms", "1"),
        ("flush.messages", "1"),
        ("flush.ms", "1"),
        ("former.partition.counts", "1"),
        ("index.interval.bytes", "1"),
        ("max.compaction.lag.ms", "1"),
        ("max.message.bytes", "100"),
        ("message.timestamp.after.max.ms", "1"),
        ("message.timestamp.before.max.ms", "1"),
        ("message.timestamp.type", "LogAppendTime"),
        ("min.cleanable.dirty.ratio", "0.25"),
        ("min.compaction.lag.ms", "1"),
        ("min.insync.replicas", "2"),
        ("preallocate", "true"),
        ("retention.bytes", "0"),
        ("retention.ms", "-1"),
        ("segment.bytes", "1048576"),
        ("segment.index.bytes", "4096"),
        ("segment.jitter.ms", "1"),
        ("segment.ms", "1"),
        ("unclean.leader.election.enable", "true"),
        ("write.caching", "true"),
    ] {
        let config = TopicConfig::resolve(&overrides(&[(key, value)])).unwrap();
        assert_ne!(config, TopicConfig::default(), "{key}={value} changed nothing");
    }
}

#[test]
fn kafkas_values_for_never_become_none() {
    let config = TopicConfig::resolve(&overrides(&[
        ("retention.ms", "-1"),
        ("retention.bytes", "-1"),
        ("flush.ms", "9223372036854775807"),
        ("message.timestamp.after.max.ms", "9223372036854775807"),
    ]))
    .unwrap();
    assert_eq!((config.retention_ms, config.retention_bytes, config.flush_ms), (None, None, None));
    assert_eq!(config.message_timestamp_after_max_ms, None);
}

#[test]
fn codecs_are_named_as_in_kafka() {
    for (word, codec) in [
        ("producer", None),
        ("uncompressed", Some(Compression::None)),
        ("gzip", Some(Compression::Gzip)),
        ("snappy", Some(Compression::Snappy)),
        ("lz4", Some(Compression::Lz4)),
        ("zstd", Some(Compression::Zstd)),
    ] {
        let config = TopicConfig::resolve(&overrides(&[("compression.type", word)])).unwrap();
        assert_eq!(config.compression_type.codec(), codec, "{word}");
    }
}

#[test]
fn values_at_the_limits_are_accepted_and_others_refused() {
    for (key, good, bad) in [
        ("segment.bytes", "1048576", "1048575"),
        ("segment.bytes", "2147483647", "2147483648"),
        ("segment.ms", "1", "0"),
        ("max.message.bytes", "0", "-1"),
        ("max.message.bytes", "2147483647", "2147483648"),
        ("compression.gzip.level", "-1", "0"),
        ("leader.replication.throttled.replicas", "0:1, 1:2", "0"),
        ("message.format.version", "2.8-IV1", "new"),
        ("remote.storage.enable", "FALSE", "on"),
        ("retention.ms", "-1", "-2"),
        ("retention.ms", "9223372036854775807", "9223372036854775808"),
        ("min.insync.replicas", "1", "0"),
        ("flush.messages", "1", "0"),
        ("flush.ms", "0", "-1"),
        ("former.partition.counts", "1, 10000", "0,1"),
        ("min.cleanable.dirty.ratio", "1", "1.01"),
        ("min.cleanable.dirty.ratio", "0", "-0.1"),
        ("min.cleanable.dirty.ratio", "0.5", "NaN"),
        ("write.caching", "TRUE", "yes"),
        ("write.caching", " false ", ""),
        ("compression.type", "lz4", "LZ4"),
        ("compression.type", "uncompressed", "none"),
        ("message.timestamp.type", "CreateTime", "createtime"),
        ("segment.ms", "+5", "5ms"),
        ("index.interval.bytes", "0", "1e3"),
        ("segment.index.bytes", "4", "3"),
    ] {
        assert!(TopicConfig::resolve(&overrides(&[(key, good)])).is_ok(), "{key}={good}");
        assert!(TopicConfig::resolve(&overrides(&[(key, bad)])).is_err(), "{key}={bad}");
    }
}

#[test]
fn a_refusal_is_a_sentence_that_says_what_to_do() {
    assert_eq!(
        refusal("segment.bytes", "12"),
        "segment.bytes must be a whole number of bytes (or with a unit, such as 64MiB) from 1048576 to 2147483647, not \"12\""
    );
    assert_eq!(
        refusal("retention.ms", "a week"),
        "retention.ms must be a whole number of milliseconds (or with a unit, such as 7d), 0 or more, or -1 for no limit, not \"a week\""
    );
    assert_eq!(refusal("write.caching", "on"), "write.caching must be \"true\" or \"false\", not \"on\"");
    assert_eq!(
        refusal("compression.type", "brotli"),
        "compression.type must be one of producer, uncompressed, gzip, snappy, lz4, zstd, not \"brotli\""
    );
    assert_eq!(
        refusal("retention.msec", "1"),
        "there is no topic configuration \"retention.msec\"; did you mean \"retention.ms\"?"
    );
    assert_eq!(
        refusal("cleanup.policy", "shred"),
        "cleanup.policy must be a list of compact, delete, not \"shred\""
    );
}

#[test]
fn the_cleanup_policy_is_a_list() {
    for (given, compact, delete) in [
        ("compact", true, false),
        (" compact ", true, false),
        ("delete", false, true),
        ("compact,delete", true, true),
        ("delete,compact", true, true),
        ("delete , compact", true, true),
        ("delete,delete", false, true),
        ("", false, false),
    ] {
        let config = TopicConfig::resolve(&overrides(&[("cleanup.policy", given)])).unwrap();
        assert_eq!(config.cleanup_policy, CleanupPolicy { compact, delete }, "{given}");
    }
    for bad in [",", "compact,", "Compact", "compact delete", "none"] {
        let error = TopicConfig::resolve(&overrides(&[("cleanup.policy", bad)])).unwrap_err();
        assert_eq!(error.code(), crate::ErrorCode::InvalidConfig, "{bad}");
    }
}

#[test]
fn compaction_lags_must_not_contradict_each_other() {
    let given = overrides(&[("min.compaction.lag.ms", "10"), ("max.compaction.lag.ms", "5")]);
    let error = TopicConfig::resolve(&given).unwrap_err();
    assert_eq!(
        error.to_string(),
        "min.compaction.lag.ms is 10 but must not be more than max.compaction.lag.ms, which is 5"
    );
    assert_eq!(error.key(), "min.compaction.lag.ms");
}

#[test]
fn a_long_value_is_refused_and_shortened_in_the_message() {
    let message = refusal("retention.ms", &"9".repeat(1 << 20));
    assert!(message.len() < 300, "{} bytes", message.len());
}

#[test]
fn normalizing_gives_one_text_form() {
    for (key, given, stored) in [
        ("write.caching", " TRUE ", "true"),
        ("retention.ms", "007", "7"),
        ("min.cleanable.dirty.ratio", "0.50", "0.5"),
        ("min.cleanable.dirty.ratio", "-0", "0"),
        ("cleanup.policy", " delete", "delete"),
        ("cleanup.policy", "delete , compact", "compact,delete"),
    ] {
        assert_eq!(normalize(key, given).as_deref(), Ok(stored), "{key}");
    }
    assert!(normalize("nope", "1").is_err());
}

#[test]
fn settings_of_another_version_stay_readable() {
    let given = overrides(&[("segment.ms", "5"), ("retention.ms", "-7"), ("future.key", "x")]);
    let config = TopicConfig::resolve_lossy(&given);
    assert_eq!(config, TopicConfig { segment_ms: 5, ..TopicConfig::default() });
}

#[test]
fn s04_no_setting_names_a_file_an_address_or_a_command() {
    for key in CATALOGUE.iter().chain(WITHOUT_EFFECT) {
        match key.kind {
            Kind::Counts | Kind::Replicas | Kind::Version | Kind::Successor => {
                assert!(normalize(key.name, "/bin/sh").is_err())
            }
            Kind::Int { .. } | Kind::Ratio | Kind::Bool | Kind::CleanupPolicy => {}
            // Ids are only compared with those of queues.
            Kind::Queues => assert!(normalize(key.name, "a\nb").is_err()),
            Kind::Choice(words) => assert!(!words.is_empty(), "{}", key.name),
        }
    }
}

#[test]
fn a_size_beyond_what_the_log_can_use_counts_as_its_limit() {
    let given = overrides(&[("max.message.bytes", "2147483647"), ("segment.index.bytes", "4")]);
    let config = TopicConfig::resolve(&given).unwrap();
    assert_eq!((config.max_message_bytes, config.segment_index_bytes), (64 << 20, 12));
    assert!(given.iter().all(|(key, value)| level_of(key, value) == KAFKA_VALUES_LEVEL));
    assert!(CATALOGUE.iter().all(|key| level_of(key.name, key.default) == level_of_key(key.name)));
    assert_eq!(CATALOGUE.iter().filter(|key| level_of_key(key.name) == 1).count(), 24);
}

#[test]
fn retention_waits_for_a_short_list_of_queues_unless_the_topic_is_compacted() {
    assert_eq!(normalize("retention.queues", " b , a,b").as_deref(), Ok("b,a"));
    assert_eq!(level_of("retention.queues", "a"), HELD_RETENTION_LEVEL);
    let too_many = Vec::from_iter((0..17).map(|number| format!("q{number}"))).join(",");
    for refused in ["a,,b", ",", &too_many] {
        assert!(refusal("retention.queues", refused).contains("up to 16 ids"), "{refused}");
    }
    let compacted = overrides(&[("retention.queues", "a"), ("cleanup.policy", "compact,delete")]);
    assert_eq!(TopicConfig::resolve(&compacted), Err(ConfigError::CompactedWithQueues));
}

#[test]
fn each_name_of_a_subject_strategy_sets_it() {
    let class = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";
    for (key, value, expected) in [
        ("value.subject.name.strategy", "record", SubjectStrategy::Record),
        ("confluent.value.subject.name.strategy", class, SubjectStrategy::TopicRecord),
        ("redpanda.value.subject.name.strategy", "RecordNameStrategy", SubjectStrategy::Record),
    ] {
        let settings = overrides(&[("value.subject.name.strategy", "topic"), (key, value)]);
        let config = TopicConfig::resolve(&settings).unwrap();
        assert_eq!(config.value_subject_strategy, expected);
        assert_eq!(config.key_subject_strategy, SubjectStrategy::Topic);
        assert_eq!(level_of(key, value), SUBJECT_STRATEGIES_LEVEL);
    }
}
