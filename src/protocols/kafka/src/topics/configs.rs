//! Settings: DescribeConfigs, AlterConfigs, IncrementalAlterConfigs and ListConfigResources.

use super::{check_name, invalid_config, repeated};
use crate::cluster::look_up;
use crate::session::Call;
use crate::{codes, share};
use kafka_wire::describe_configs_request::DescribeConfigsResource;
use kafka_wire::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_wire::list_config_resources_response::ConfigResource;
use kafka_wire::{
    AlterConfigsRequest, AlterConfigsResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, ListConfigResourcesRequest,
    ListConfigResourcesResponse, alter_configs_response, incremental_alter_configs_response,
};
use kafka_wire_core::StrBytes;
use std::collections::HashSet;
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::config::{CATALOGUE, ConfigKey, Kind, OF_KAFKA_3, OTHER_NAMES, Overrides, WITHOUT_EFFECT};
use thalweg_types::partitioner::FORMER_COUNTS;
use thalweg_types::successor::REPLACED_BY;

// The kinds of resources.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

// The operations on a setting.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

// Where a value comes from.
const FROM_TOPIC: i8 = 1;
const FROM_BROKER: i8 = 4;
const FROM_DEFAULT: i8 = 5;
const FROM_GROUP: i8 = 8;

// The types of values.
const BOOLEAN: i8 = 1;
const STRING: i8 = 2;
const INT: i8 = 3;
const LONG: i8 = 5;
const DOUBLE: i8 = 6;
const LIST: i8 = 7;

/// What converts the errors about a kind of resource.
fn code_of(kind: i8) -> fn(&ApiError) -> i16 {
    match kind {
        TOPIC => codes::of_topic,
        GROUP => codes::of_group,
        _ => codes::of_cluster,
    }
}

/// The settings to store, from the keys and values of a request. Of two values for a key, the last one counts.
pub(super) fn to_set<'a>(
    given: impl Iterator<Item = (&'a str, Option<&'a str>)>,
) -> Result<Overrides, ApiError> {
    let given = given.map(|(key, value)| {
        Ok((key.to_owned(), value.ok_or_else(|| invalid_config(format!("{key} has no value")))?.to_owned()))
    });
    given.collect()
}

/// The settings that are set on a topic.
async fn of_topic(call: &Call, topic: &str) -> Result<Overrides, ApiError> {
    Ok(overrides_in(&entries_of(call, topic).await?))
}

async fn entries_of(call: &Call, topic: &str) -> Result<Vec<v1::ConfigEntry>, ApiError> {
    // For the empty name, the operation would answer with the defaults.
    check_name(topic)?;
    Ok(call
        .operations
        .describe_configs(v1::DescribeConfigsRequest { topic: topic.to_owned() })
        .await?
        .configs)
}

fn overrides_in(entries: &[v1::ConfigEntry]) -> Overrides {
    let set = entries.iter().filter(|entry| entry.is_overridden);
    set.map(|entry| (entry.name.clone(), entry.value.clone())).collect()
}

/// All settings of an existing topic.
async fn described_topic(call: &Call, topic: &str) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
    let entries = entries_of(call, topic).await?;
    let default_of = |key: &ConfigKey| match entries.iter().find(|entry| entry.name == key.name) {
        Some(entry) => entry.default_value.clone(),
        None => key.default.to_owned(),
    };
    Ok(described(&overrides_in(&entries), default_of))
}

/// All settings of a topic on which these are set.
pub(super) fn described(
    set: &Overrides,
    default_of: impl Fn(&ConfigKey) -> String,
) -> Vec<DescribeConfigsResourceResult> {
    let keys = CATALOGUE.iter().chain(WITHOUT_EFFECT).chain(OTHER_NAMES);
    // Kafka refuses these if a tool copies the defaults to it.
    let is_unknown_to_kafka = |name: &str| {
        matches!(name, "write.caching" | "remote.max.lag.ms" | FORMER_COUNTS)
            || name.contains(".validation")
            || name.ends_with(".subject.name.strategy")
            || name.starts_with("retention.queues")
            || name.starts_with("dedup.")
            || name.starts_with("delay.")
            || OF_KAFKA_3.contains(&name)
    };
    let keys = keys.filter(|key| set.contains_key(key.name) || !is_unknown_to_kafka(key.name));
    Vec::from_iter(keys.map(|key| {
        let config_type = match key.kind {
            Kind::Int { max, .. } if i32::try_from(max).is_ok() => INT,
            Kind::Int { .. } => LONG,
            Kind::Ratio => DOUBLE,
            Kind::Bool => BOOLEAN,
            Kind::CleanupPolicy | Kind::Replicas | Kind::Queues | Kind::Counts => LIST,
            Kind::Choice(_) | Kind::Version | Kind::Successor => STRING,
        };
        let value = set.get(key.name);
        message!(DescribeConfigsResourceResult {
            name: key.name.into(),
            value: Some(value.cloned().unwrap_or_else(|| default_of(key)).into()),
            config_source: if value.is_some() { FROM_TOPIC } else { FROM_DEFAULT },
            config_type,
            documentation: Some(key.doc.into()),
        })
    }))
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
            TOPIC => described_topic(call, &resource_name).await,
            // The empty name stands for settings that were changed for all brokers at run time.
            BROKER if resource_name.is_empty() => {
                call.operations.check(Operation::DescribeConfigs, Resource::CLUSTER).map(|()| Vec::new())
            }
            BROKER if resource_name.parse() != Ok(call.settings.me.get()) => {
                Err(ApiError::invalid("resource_name", "ask each broker for its own settings"))
            }
            GROUP => of_group(call, &resource_name).await,
            BROKER => match &of_this_broker {
                Some(known) => Result::clone(known),
                None => of_this_broker.insert(of_broker(call).await).clone(),
            },
            _ => {
                Err(ApiError::invalid("resource_type", "only topics, brokers and share groups have settings"))
            }
        };
        let (error_code, error_message) = codes::of(&found, code_of(resource_type));
        let mut configs: Vec<DescribeConfigsResourceResult> = found.unwrap_or_default();
        if let Some(keys) = configuration_keys.filter(|keys| !keys.is_empty()) {
            configs.retain(|config| keys.contains(&config.name));
        } else {
            // In Kafka, new partitions change no setting. A tool would remove this one, or copy it to Kafka.
            configs.retain(|config| &*config.name != FORMER_COUNTS);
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

async fn of_group(call: &Call, group: &str) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
    let settings = share::settings(call, group).await?.into_iter().map(|(key, value, is_set)| {
        message!(DescribeConfigsResourceResult {
            name: key.name.into(),
            value: Some(value.into()),
            config_source: if is_set { FROM_GROUP } else { FROM_DEFAULT },
            config_type: if key.is_number() {
                INT
            } else if key.is_flag() || key.default == "true" {
                BOOLEAN
            } else {
                STRING
            },
            documentation: Some(key.doc.into()),
        })
    });
    Ok(settings.collect())
}

/// The settings of a broker by which tools decide what they do.
async fn of_broker(call: &Call) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
    let default = |key: &str| ConfigKey::find(key).map_or("", |key| key.default).to_owned();
    let mut settings = vec![
        ("auto.create.topics.enable", BOOLEAN, call.settings.auto_create_topics.to_string()),
        ("broker.id", INT, call.settings.me.to_string()),
        ("delete.topic.enable", BOOLEAN, true.to_string()),
        ("inter.broker.protocol.version", STRING, "4.0".to_owned()),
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
type Changes = (Overrides, Vec<String>);

/// A resource whose settings a request changes.
struct Altered<'a> {
    /// Its kind and its name.
    id: (i8, &'a str),
    /// The operation, the key and the value of each change.
    changes: Vec<(i8, &'a str, Option<&'a str>)>,
}

/// Changes the settings of resources. With `resets_others`, the keys that are not named go back to their defaults.
/// Returns the code and the text for each resource.
async fn alter_all(
    call: &Call,
    all: Vec<Altered<'_>>,
    resets_others: bool,
    validate_only: bool,
) -> Vec<(i16, Option<StrBytes>)> {
    let twice = repeated(all.iter().map(|resource| resource.id));
    let mut outcomes = Vec::new();
    for resource in &all {
        let invalid = |message: &str| Err(ApiError::invalid("resources", message));
        let changes = || resource.changes.iter();
        let outcome = match resource.id {
            id if twice.contains(&id) => invalid("the request names the resource twice"),
            _ if !repeated(changes().map(|(_, key, _)| *key)).is_empty() => {
                invalid("the request names a key twice")
            }
            _ if changes().any(|(operation, _, value)| *operation != DELETE && value.is_none()) => {
                invalid("a key has no value")
            }
            (TOPIC, _) => alter_topic(call, resource, resets_others, validate_only).await,
            // A broker has no such settings. kafka-reassign-partitions removes some after each move.
            (BROKER, _) if changes().all(|(operation, ..)| *operation == DELETE) => {
                call.operations.check(Operation::AlterConfigs, Resource::CLUSTER)
            }
            (GROUP, "") => invalid("the group's id is empty"),
            (GROUP, _) if changes().any(|(operation, ..)| ![SET, DELETE].contains(operation)) => {
                Err(invalid_config("no setting of a group is a list".to_owned()))
            }
            (GROUP, group) => {
                let of = |wanted| changes().filter(move |(operation, ..)| *operation == wanted);
                let set = of(SET)
                    .map(|(_, key, value)| (key.to_string(), value.unwrap_or_default().to_owned()))
                    .collect();
                let unset = of(DELETE).map(|(_, key, _)| key.to_string()).collect();
                let request = v1::ConfigureQueueRequest {
                    group_id: group.to_owned(),
                    set,
                    unset,
                    validate_only,
                    topics: Vec::new(),
                };
                share::alter_settings(call, request, resets_others).await
            }
            _ => invalid(
                "only the settings of topics and share groups can be changed; a broker has its settings from its flags",
            ),
        };
        outcomes.push(codes::of(&outcome, code_of(resource.id.0)));
    }
    outcomes
}

async fn alter_topic(
    call: &Call,
    resource: &Altered<'_>,
    resets_others: bool,
    validate_only: bool,
) -> Result<(), ApiError> {
    let topic = resource.id.1;
    call.check_topic(Operation::AlterConfigs, topic)?;
    let present = of_topic(call, topic).await?;
    let (set, mut unset) = changes(&resource.changes, &present)?;
    let set = to_set(set.iter().map(|(key, value)| (&**key, Some(&**value))))?;
    if resets_others {
        // The brokers or a mirror may have set these, so a tool does not know that it must repeat them.
        let is_kept = |key: &str| {
            [REPLACED_BY, FORMER_COUNTS].contains(&key)
                || (key == "remote.storage.enable" && present[key] == "true")
        };
        unset = present.keys().filter(|key| !set.contains_key(*key) && !is_kept(key)).cloned().collect();
    }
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

fn changes(wanted: &[(i8, &str, Option<&str>)], present: &Overrides) -> Result<Changes, ApiError> {
    let (mut set, mut unset) = Changes::default();
    for &(operation, key, given) in wanted {
        let (known, given) = (ConfigKey::find(key), given.unwrap_or_default());
        match (
            operation,
            known.filter(|key| matches!(key.kind, Kind::CleanupPolicy | Kind::Replicas | Kind::Queues)),
        ) {
            (SET, _) => drop(set.insert(key.to_owned(), given.to_owned())),
            (DELETE, _) => unset.extend(known.map(|key| key.name.to_owned())),
            (APPEND | SUBTRACT, Some(list)) => {
                let given = Vec::from_iter(given.split(',').map(str::trim));
                let before = present.get(key).map_or(list.default, String::as_str).split(',');
                let kept = before.filter(|item| !item.is_empty() && !given.contains(item));
                let items = kept.chain(given.iter().copied().filter(|_| operation == APPEND));
                set.insert(key.to_owned(), Vec::from_iter(items).join(","));
            }
            (APPEND | SUBTRACT, None) => return Err(invalid_config(format!("{key} is not a list"))),
            (other, _) => {
                return Err(ApiError::invalid("config_operation", format!("{other} is not an operation")));
            }
        }
    }
    Ok((set, unset))
}

/// AlterConfigs: the keys that the request does not name go back to their defaults.
pub(crate) async fn replace_configs(call: &Call, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let all = request.resources.iter().map(|resource| Altered {
        id: (resource.resource_type, &resource.resource_name),
        changes: resource.configs.iter().map(|one| (SET, &*one.name, one.value.as_deref())).collect(),
    });
    let outcomes = alter_all(call, all.collect(), true, request.validate_only).await;
    let responses =
        request.resources.into_iter().zip(outcomes).map(|(resource, (error_code, error_message))| {
            message!(alter_configs_response::AlterConfigsResourceResponse {
                error_code,
                error_message,
                resource_type: resource.resource_type,
                resource_name: resource.resource_name,
            })
        });
    message!(AlterConfigsResponse { responses: responses.collect() })
}

/// IncrementalAlterConfigs: only the named keys change.
pub(crate) async fn alter_configs(
    call: &Call,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let all = request.resources.iter().map(|resource| Altered {
        id: (resource.resource_type, &resource.resource_name),
        changes: resource
            .configs
            .iter()
            .map(|one| (one.config_operation, &*one.name, one.value.as_deref()))
            .collect(),
    });
    let outcomes = alter_all(call, all.collect(), false, request.validate_only).await;
    let responses =
        request.resources.into_iter().zip(outcomes).map(|(resource, (error_code, error_message))| {
            message!(incremental_alter_configs_response::AlterConfigsResourceResponse {
                error_code,
                error_message,
                resource_type: resource.resource_type,
                resource_name: resource.resource_name,
            })
        });
    message!(IncrementalAlterConfigsResponse { responses: responses.collect() })
}

/// ListConfigResources. Share groups are listed only if the request names their kind.
pub(crate) async fn list_config_resources(
    call: &Call,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let refused = |error_code| message!(ListConfigResourcesResponse { error_code });
    if let Err(error) = call.operations.check(Operation::DescribeConfigs, Resource::CLUSTER) {
        return refused(codes::of_cluster(&error));
    }
    let kinds = &request.resource_types;
    if kinds.iter().any(|kind| ![TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP].contains(kind)) {
        return refused(codes::UNSUPPORTED_VERSION);
    }
    let found = match look_up(call, None).await {
        Ok(found) => found,
        Err(error) => return refused(codes::of_cluster(&error)),
    };
    let topics = found.topics.into_iter().filter_map(|one| Some((TOPIC, one.topic?.name)));
    let all = topics.chain(found.brokers.iter().map(|broker| (BROKER, broker.id.to_string())));
    let queues = v1::ListGroupsRequest { kinds: vec![v1::GroupKind::Queue as i32], ..Default::default() };
    let queues = match kinds.contains(&GROUP) {
        true => call.operations.list_groups(queues).await,
        false => Ok(Default::default()),
    };
    let all = match queues {
        Ok(queues) => all.chain(queues.groups.into_iter().map(|queue| (GROUP, queue.group_id))),
        Err(error) => return refused(codes::of_group(&error)),
    };
    // Version 0 asks only for the settings of clients' metrics.
    let wanted =
        all.filter(|(kind, _)| call.header.version > 0 && (kinds.is_empty() || kinds.contains(kind)));
    let resources = wanted
        .map(|(resource_type, name)| message!(ConfigResource { resource_type, resource_name: name.into() }));
    message!(ListConfigResourcesResponse { config_resources: resources.collect() })
}
