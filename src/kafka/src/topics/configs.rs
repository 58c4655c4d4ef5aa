//! Settings: DescribeConfigs, AlterConfigs and IncrementalAlterConfigs.

use super::invalid_config;
use crate::codes;
use crate::session::Call;
use kafka_wire::describe_configs_request::DescribeConfigsResource;
use kafka_wire::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_wire::incremental_alter_configs_request::AlterableConfig;
use kafka_wire::{
    AlterConfigsRequest, AlterConfigsResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, alter_configs_response,
    incremental_alter_configs_response,
};
use std::collections::{BTreeMap, HashSet};
use thalweg_core::access::{Operation, Resource};
use thalweg_core::config::{ConfigKey, Kind};
use thalweg_proto::{ApiError, v1};

// The kinds of resources.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

// Where a value comes from.
const FROM_TOPIC: i8 = 1;
const FROM_BROKER: i8 = 4;
const FROM_DEFAULT: i8 = 5;

// The types of values.
const BOOLEAN: i8 = 1;
const STRING: i8 = 2;
const INT: i8 = 3;
const LONG: i8 = 5;
const DOUBLE: i8 = 6;
const LIST: i8 = 7;

/// Kafka's settings of topics that Thalweg lacks, with their defaults. Tools copy whole sets of settings, so
/// these values are accepted. They ask for what Thalweg does anyway.
const KAFKA_DEFAULTS: [(&str, &str); 18] = [
    ("compression.gzip.level", "-1"),
    ("compression.lz4.level", "9"),
    ("compression.zstd.level", "3"),
    ("errors.deadletterqueue.group.enable", "false"),
    ("follower.replication.throttled.replicas", ""),
    ("leader.replication.throttled.replicas", ""),
    ("local.retention.bytes", "-2"),
    ("local.retention.ms", "-2"),
    ("max.decompressed.message.bytes", "2147483639"),
    ("message.downconversion.enable", "true"),
    ("message.format.version", "3.0-IV1"),
    ("message.timestamp.difference.max.ms", "9223372036854775807"),
    ("preallocate", "false"),
    ("remote.copy.lag.bytes", "-1"),
    ("remote.copy.lag.ms", "0"),
    ("remote.log.copy.disable", "false"),
    ("remote.log.delete.on.disable", "false"),
    ("remote.storage.enable", "false"),
];

/// Kafka's default, if only Kafka has this setting.
fn kafka_default(key: &str) -> Option<&'static str> {
    let found = KAFKA_DEFAULTS.iter().find(|(name, _)| *name == key);
    found.filter(|_| ConfigKey::find(key).is_none()).map(|(_, default)| *default)
}

/// The settings to store, from the keys and values of a request.
pub(super) fn to_set<'a>(
    given: impl Iterator<Item = (&'a str, Option<&'a str>)>,
) -> Result<BTreeMap<String, String>, ApiError> {
    let mut set = BTreeMap::new();
    for (key, value) in given {
        let value = value.ok_or_else(|| invalid_config(format!("{key} has no value")))?;
        match kafka_default(key) {
            Some(default) if value.eq_ignore_ascii_case(default) => {}
            Some(default) => return Err(invalid_config(format!("only {default:?} is supported for {key}"))),
            None if set.insert(key.to_owned(), value.to_owned()).is_none() => {}
            None => return Err(ApiError::invalid("configs", format!("{key} is named twice"))),
        }
    }
    Ok(set)
}

/// Where the value of a topic's setting comes from.
pub(super) fn source(is_set_on_topic: bool) -> i8 {
    if is_set_on_topic { FROM_TOPIC } else { FROM_DEFAULT }
}

async fn of_topic(call: &Call, topic: &str) -> Result<Vec<v1::ConfigEntry>, ApiError> {
    if topic.is_empty() {
        // The operation would answer with the defaults.
        return Err(ApiError::invalid("resource_name", "name the topic"));
    }
    Ok(call
        .operations
        .describe_configs(v1::DescribeConfigsRequest { topic: topic.to_owned() })
        .await?
        .configs)
}

pub(crate) async fn describe_configs(
    call: &Call,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let mut results = Vec::new();
    let mut of_this_broker = None;
    let mut seen = HashSet::new();
    let distinct = request
        .resources
        .into_iter()
        .filter(|one| seen.insert((one.resource_type, one.resource_name.to_string())));
    for DescribeConfigsResource { resource_type, resource_name, configuration_keys, .. } in distinct {
        let found = match resource_type {
            TOPIC => of_topic(call, &resource_name)
                .await
                .map(|entries| entries.into_iter().map(topic_setting).collect()),
            // The empty name stands for settings that were changed for all brokers at run time.
            BROKER if resource_name.is_empty() => {
                call.operations.check(Operation::DescribeConfigs, Resource::CLUSTER).map(|()| Vec::new())
            }
            BROKER => match &of_this_broker {
                Some(known) => Result::clone(known),
                None => of_this_broker.insert(of_broker(call).await).clone(),
            },
            _ => Err(ApiError::invalid("resource_type", "only topics and brokers have settings")),
        };
        let (error_code, error_message) =
            codes::of(&found, if resource_type == TOPIC { codes::of_topic } else { codes::of_cluster });
        let mut configs: Vec<DescribeConfigsResourceResult> = found.unwrap_or_default();
        if let Some(keys) = configuration_keys.filter(|keys| !keys.is_empty()) {
            configs.retain(|config| keys.contains(&config.name));
        }
        for config in &mut configs {
            config.documentation.take_if(|_| !request.include_documentation);
            if request.include_synonyms {
                let (name, value) = (config.name.clone(), config.value.clone());
                config.synonyms =
                    vec![message!(DescribeConfigsSynonym { name, value, source: config.config_source })];
            }
        }
        results.push(message!(DescribeConfigsResult {
            error_code,
            error_message,
            resource_type,
            resource_name,
            configs
        }));
    }
    message!(DescribeConfigsResponse { results })
}

fn topic_setting(entry: v1::ConfigEntry) -> DescribeConfigsResourceResult {
    let config_type = match ConfigKey::find(&entry.name).map(|key| &key.kind) {
        Some(Kind::Int { max, .. }) if i32::try_from(*max).is_ok() => INT,
        Some(Kind::Int { .. }) => LONG,
        Some(Kind::Ratio) => DOUBLE,
        Some(Kind::Bool) => BOOLEAN,
        Some(Kind::CleanupPolicy) => LIST,
        Some(Kind::Choice(_)) | None => STRING,
    };
    message!(DescribeConfigsResourceResult {
        name: entry.name.into(),
        value: Some(entry.value.into()),
        config_source: source(entry.is_overridden),
        config_type,
        documentation: Some(entry.documentation.into()),
    })
}

/// The settings of a broker by which tools decide what they do.
async fn of_broker(call: &Call) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
    let default = |key: &str| ConfigKey::find(key).map_or("", |key| key.default).to_owned();
    let mut settings = vec![
        ("auto.create.topics.enable", BOOLEAN, call.settings.auto_create_topics.to_string()),
        ("broker.id", INT, call.settings.me.to_string()),
        ("delete.topic.enable", BOOLEAN, true.to_string()),
        ("inter.broker.protocol.version", STRING, "3.8".to_owned()),
        ("log.cleanup.policy", LIST, default("cleanup.policy")),
        ("log.retention.ms", LONG, default("retention.ms")),
        ("message.max.bytes", INT, default("max.message.bytes")),
    ];
    if let Some(topic) = call.operations.topic_defaults().await? {
        settings.push(("default.replication.factor", INT, topic.replication_factor.to_string()));
        settings.push(("num.partitions", INT, topic.partition_count.to_string()));
    }
    let setting = |(name, config_type, value): (&str, i8, String)| {
        message!(DescribeConfigsResourceResult {
            name: name.into(),
            value: Some(value.into()),
            read_only: true,
            config_source: FROM_BROKER,
            config_type,
            documentation: None,
        })
    };
    Ok(settings.into_iter().map(setting).collect())
}

/// The changes of a topic's settings: the values to set, and the keys to reset.
type Changes = (BTreeMap<String, String>, Vec<String>);

/// Changes the settings of a resource. `changes` gets the present ones.
async fn alter(
    call: &Call,
    (resource_type, topic): (i8, &str),
    validate_only: bool,
    changes: impl FnOnce(&[v1::ConfigEntry]) -> Result<Changes, ApiError>,
) -> Result<(), ApiError> {
    if resource_type != TOPIC {
        let message = "only the settings of topics can be changed; a broker has its settings from its flags";
        return Err(ApiError::invalid("resource_type", message));
    }
    call.check_topic(Operation::AlterConfigs, topic)?;
    let (set, unset) = changes(&of_topic(call, topic).await?)?;
    if set.is_empty() && unset.is_empty() {
        return Ok(());
    }
    let request = v1::AlterConfigsRequest {
        topic: topic.to_owned(),
        set: set.into_iter().collect(),
        unset,
        validate_only,
    };
    call.operations.alter_configs(request).await.map(drop)
}

/// AlterConfigs: the keys that the request does not name go back to their defaults.
pub(crate) async fn replace_configs(call: &Call, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let mut responses = Vec::new();
    for resource in request.resources {
        let changes = |present: &[v1::ConfigEntry]| {
            let set = to_set(resource.configs.iter().map(|config| (&*config.name, config.value.as_deref())))?;
            let others = present.iter().filter(|entry| entry.is_overridden && !set.contains_key(&entry.name));
            let unset = others.map(|entry| entry.name.clone()).collect();
            Ok((set, unset))
        };
        let outcome =
            alter(call, (resource.resource_type, &resource.resource_name), request.validate_only, changes)
                .await;
        let (error_code, error_message) = codes::of(&outcome, codes::of_topic);
        responses.push(message!(alter_configs_response::AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
        }));
    }
    message!(AlterConfigsResponse { responses })
}

/// IncrementalAlterConfigs: only the named keys change.
pub(crate) async fn alter_configs(
    call: &Call,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let mut responses = Vec::new();
    for resource in request.resources {
        let changes = |present: &[v1::ConfigEntry]| incremental_changes(&resource.configs, present);
        let outcome =
            alter(call, (resource.resource_type, &resource.resource_name), request.validate_only, changes)
                .await;
        let (error_code, error_message) = codes::of(&outcome, codes::of_topic);
        responses.push(message!(incremental_alter_configs_response::AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
        }));
    }
    message!(IncrementalAlterConfigsResponse { responses })
}

fn incremental_changes(wanted: &[AlterableConfig], present: &[v1::ConfigEntry]) -> Result<Changes, ApiError> {
    const SET: i8 = 0;
    const DELETE: i8 = 1;
    const APPEND: i8 = 2;
    const SUBTRACT: i8 = 3;
    let (mut values, mut unset) = (Vec::new(), Vec::new());
    for config in wanted {
        let (key, given) = (&*config.name, config.value.as_deref());
        let is_list = ConfigKey::find(key).is_some_and(|key| matches!(key.kind, Kind::CleanupPolicy));
        match config.config_operation {
            SET => values.push((key, given.map(str::to_owned))),
            DELETE if kafka_default(key).is_some() => {}
            DELETE => unset.push(key.to_owned()),
            operation @ (APPEND | SUBTRACT) if is_list => {
                let given = Vec::from_iter(given.unwrap_or_default().split(',').map(str::trim));
                let before =
                    present.iter().filter(|entry| entry.name == key).flat_map(|entry| entry.value.split(','));
                let mut list = Vec::from_iter(before.filter(|item| !given.contains(item)));
                if operation == APPEND {
                    list.extend(given);
                }
                values.push((key, Some(list.join(","))));
            }
            APPEND | SUBTRACT => return Err(invalid_config(format!("{key} is not a list"))),
            other => {
                return Err(ApiError::invalid("config_operation", format!("{other} is not an operation")));
            }
        }
    }
    Ok((to_set(values.iter().map(|(key, value)| (*key, value.as_deref())))?, unset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_that_only_kafka_has_is_accepted_only_with_its_default() {
        let set = |value| to_set([("remote.storage.enable", Some(value))].into_iter());
        assert!(set("FALSE").unwrap().is_empty());
        assert!(set("true").unwrap_err().to_string().contains("only \"false\" is supported"));
    }
}
