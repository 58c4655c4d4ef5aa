//! The requests about a source's topics, settings and access rules.

use super::{Code, MIB, Request, WireError, malformed, shown};
use crate::access::to_rule;
use kafka_wire::create_acls_request::AclCreation;
use kafka_wire::describe_configs_request::DescribeConfigsResource;
use kafka_wire::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_wire::metadata_request::MetadataRequestTopic;
use kafka_wire::metadata_response::MetadataResponseTopic;
use kafka_wire::{
    DescribeAclsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest, MetadataRequest,
};
use std::collections::BTreeMap;
use thalweg_types::access::AccessRule;
use thalweg_types::{Endpoint, LeaderEpoch, TopicId};

/// The most brokers of a source.
const MAX_BROKERS: usize = 1_000;
/// The number that stands for topics in requests about settings.
const TOPIC_RESOURCE: i8 = 2;
/// In a filter of access rules: every value.
const ANY: i8 = 1;
/// The type of permission that allows.
const ALLOW: i8 = 3;

/// What a broker of the source knows about its cluster.
#[derive(Debug, Clone, Default)]
pub struct Metadata {
    /// The cluster's id.
    pub cluster_id: String,
    /// The `host:port` of each live broker, by its id.
    pub brokers: BTreeMap<i32, String>,
    /// The topics, by name.
    pub topics: BTreeMap<String, Result<SourceTopic, Code>>,
}

/// A topic of the source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceTopic {
    /// Its id.
    pub id: TopicId,
    /// Whether the source calls it internal.
    pub is_internal: bool,
    /// Its partitions, by index. There is at least one.
    pub partitions: Vec<SourcePartition>,
}

/// A partition of the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourcePartition {
    /// The id of its leader; -1 if it has none.
    pub leader: i32,
    /// The leader's epoch.
    pub epoch: LeaderEpoch,
    /// The number of its replicas.
    pub replicas: usize,
}

/// An access rule of the source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acl {
    /// Whether it denies.
    pub is_denial: bool,
    /// The rule, or why Thalweg cannot express it.
    pub rule: Result<AccessRule, String>,
}

/// Metadata, for these topics or for all that the user may see. It never creates a topic.
pub fn metadata(topics: Option<&[&str]>) -> Request<Metadata> {
    let wanted = |name: &&str| message!(MetadataRequestTopic { name: Some((*name).into()) });
    let topics = topics.map(|names| names.iter().map(wanted).collect());
    let request = message!(MetadataRequest { topics, allow_auto_topic_creation: false });
    Request::new(&request, 12, 64 * MIB, |response| {
        let Some(cluster_id) = response.cluster_id.filter(|id| !id.is_empty() && shown(id) == **id) else {
            return malformed("it has no valid cluster id");
        };
        if response.brokers.len() > MAX_BROKERS {
            return malformed("it has too many brokers");
        }
        let mut brokers = BTreeMap::new();
        for broker in response.brokers {
            let port = u16::try_from(broker.port).unwrap_or(0);
            let address =
                Endpoint::new(&broker.host, port).or_else(|_| malformed("a broker has no valid address"))?;
            brokers.insert(broker.node_id, address.to_string());
        }
        let topics = response.topics.into_iter().map(read_topic).collect::<Result<_, _>>()?;
        Ok(Metadata { cluster_id: cluster_id.into_string(), brokers, topics })
    })
}

fn read_topic(mut topic: MetadataResponseTopic) -> Result<(String, Result<SourceTopic, Code>), WireError> {
    let name = shown(topic.name.as_deref().unwrap_or_default());
    if let Err(code) = Code::check(topic.error_code) {
        return Ok((name, Err(code)));
    }
    topic.partitions.sort_by_key(|partition| partition.partition_index);
    let is_complete = (0..).zip(&topic.partitions).all(|(index, one)| one.partition_index == index);
    if !is_complete || topic.partitions.is_empty() {
        return malformed("a topic lacks a partition");
    }
    let partitions = topic.partitions.iter().map(|partition| SourcePartition {
        leader: partition.leader_id,
        epoch: LeaderEpoch(partition.leader_epoch),
        replicas: partition.replica_nodes.len(),
    });
    let id = TopicId(topic.topic_id.to_bytes());
    Ok((name, Ok(SourceTopic { id, is_internal: topic.is_internal, partitions: partitions.collect() })))
}

/// The results of a request, by the name of the topic.
type ByTopic<T> = BTreeMap<String, Result<T, Code>>;

/// DescribeConfigs: the effective values of these keys, as far as the source knows them.
pub fn describe_configs(topics: &[&str], keys: &[&str]) -> Request<ByTopic<BTreeMap<String, String>>> {
    let resources = topics.iter().map(|name| {
        message!(DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: (*name).into(),
            configuration_keys: Some(keys.iter().map(|key| (*key).into()).collect()),
        })
    });
    let request = message!(DescribeConfigsRequest { resources: resources.collect() });
    Request::new(&request, 4, 16 * MIB, |response| {
        let results = response.results.into_iter().map(|result| {
            let values = result.configs.into_iter();
            let values = values.filter_map(|one| Some((one.name.into_string(), one.value?.into_string())));
            (result.resource_name.into_string(), Code::check(result.error_code).map(|()| values.collect()))
        });
        Ok(results.collect())
    })
}

/// IncrementalAlterConfigs: sets one key of some topics, each to its own value.
pub fn set_configs(key: &str, values: &[(&str, String)], validate_only: bool) -> Request<ByTopic<()>> {
    let resources = values.iter().map(|(topic, value)| {
        message!(AlterConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: (*topic).into(),
            configs: vec![message!(AlterableConfig { name: key.into(), value: Some(value.as_str().into()) })],
        })
    });
    let request = message!(IncrementalAlterConfigsRequest { resources: resources.collect(), validate_only });
    Request::new(&request, 1, 4 * MIB, |response| {
        let results = response.responses.into_iter();
        Ok(results.map(|one| (one.resource_name.into_string(), Code::check(one.error_code))).collect())
    })
}

/// DescribeAcls: all access rules.
pub fn describe_acls() -> Request<Result<Vec<Acl>, Code>> {
    let request = message!(DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    });
    Request::new(&request, 2, 16 * MIB, |response| {
        let mut acls = Vec::new();
        for resource in response.resources {
            // Each rule gets a copy of the name.
            if resource.resource_name.len() > 1_024 || acls.len() + resource.acls.len() > 200_000 {
                return malformed("it has too many rules, or a name that is too long");
            }
            for acl in resource.acls {
                let acl = message!(AclCreation {
                    resource_type: resource.resource_type,
                    resource_name: resource.resource_name.clone(),
                    resource_pattern_type: resource.pattern_type,
                    principal: acl.principal,
                    host: acl.host,
                    operation: acl.operation,
                    permission_type: acl.permission_type,
                });
                let name = |why| shown(&format!("{} on {}: {why}", &*acl.principal, &*acl.resource_name));
                let rule = to_rule(&acl).map_err(|error| name(error.message));
                acls.push(Acl { is_denial: acl.permission_type != ALLOW, rule });
            }
        }
        Ok(Code::check(response.error_code).map(|()| acls))
    })
}
