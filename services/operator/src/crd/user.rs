//! The `User` resource.
#![allow(
    clippy::duplicated_attributes,
    reason = "each printed column names its own type, and two may have the same"
)]

use super::{Condition, NamedRef};
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Operations that the user may do with some resources, or may not do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Permission {
    /// The operations: read, write, create, delete, alter, describe, describe-configs, alter-configs, operate or
    /// all.
    #[schemars(length(min = 1, max = 10), inner(length(min = 1, max = 20)))]
    pub operations: Vec<String>,
    /// The resources: a topic, or topic:NAME, group:NAME, transactional-id:NAME, subject:NAME or cluster. NAME* selects all
    /// names that begin with NAME.
    #[schemars(length(min = 1, max = 100), inner(length(min = 1, max = 270)))]
    pub resources: Vec<String>,
    /// Deny the operations. This wins over all that allows them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deny: bool,
}

/// How much of each broker the user may use. A limit that is absent does not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UserQuota {
    /// Bytes that the user may send per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 65_536))]
    pub bytes_in_per_second: Option<i64>,
    /// Bytes that the user may receive per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 65_536))]
    pub bytes_out_per_second: Option<i64>,
    /// Calls that the user may make per second. A stream is one call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub calls_per_second: Option<i64>,
    /// Connections that the user may have open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub connections: Option<i64>,
}

/// How a Kafka client logs in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum SaslMechanism {
    #[serde(rename = "PLAIN")]
    #[allow(missing_docs, reason = "a comment would become a schema that Kubernetes refuses")]
    Plain,
    #[serde(rename = "SCRAM-SHA-256")]
    #[allow(missing_docs, reason = "as above")]
    ScramSha256,
    #[serde(rename = "SCRAM-SHA-512")]
    #[allow(missing_docs, reason = "as above")]
    ScramSha512,
}

/// A user of a Thalweg cluster, as it shall be.
#[derive(CustomResource, Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "thalweg.io",
    version = "v1alpha1",
    kind = "User",
    namespaced,
    shortname = "twu",
    category = "thalweg",
    status = "UserStatus",
    derive = "PartialEq",
    doc = "A user of a Thalweg cluster, with a token in a Secret.",
    printcolumn(name = "User", type_ = "string", json_path = ".status.principal"),
    printcolumn(name = "Secret", type_ = "string", json_path = ".status.secretName"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason"
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        priority = 1,
        json_path = ".status.conditions[?(@.type==\"Ready\")].message"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "has(self.clusterRef) != has(self.bootstrap)",
        "message": "name the cluster once: with clusterRef or with bootstrap"
    },
    {
        "rule": "has(self.userName) == has(oldSelf.userName) && (!has(self.userName) || self.userName == oldSelf.userName)",
        "message": "userName does not change: make another resource"
    },
    {
        "rule": "has(self.secretName) == has(oldSelf.secretName) && (!has(self.secretName) || self.secretName == oldSelf.secretName)",
        "message": "secretName does not change: make another resource"
    }
]))]
pub struct UserSpec {
    /// The Cluster resource, in this namespace, whose cluster the user belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_ref: Option<NamedRef>,
    /// Instead of clusterRef: brokers to begin with, each host:port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 16), inner(length(min = 3, max = 300)))]
    pub bootstrap: Option<Vec<String>>,
    /// The user's name. Default: the resource's own. Does not change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 250))]
    pub user_name: Option<String>,
    /// The Secret for the user's token, which the operator creates. Default: the resource's name with -token
    /// at the end. Does not change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// What the user may do.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    pub permissions: Vec<Permission>,
    /// Roles of the user. It has all rights of its roles.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 50), inner(length(min = 1, max = 250)))]
    pub roles: Vec<String>,
    /// How much of each broker the user may use. Default: as everyone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<UserQuota>,
    /// How Kafka's clients log in as the user. The Secret then also has the keys username, password, sasl.mechanism
    /// and sasl.jaas.config.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sasl_mechanism: Option<SaslMechanism>,
}

/// What the operator has given to the user. It takes away nothing else.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Given {
    /// The permissions, each with one operation and one resource.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub permissions: Vec<Permission>,
    /// The roles.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<String>,
    /// Whether the user has a quota from the operator.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub quota: bool,
    /// Whether the user has a password from the operator.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub password: bool,
}

/// A user, as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct UserStatus {
    /// The generation of the resource that was acted on last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Ready: whether the user is as asked for, and if not, why.
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// The user as the cluster knows it, such as user:billing. Set when this resource has the user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub principal: Option<String>,
    /// The Secret with the user's token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_name: Option<String>,
    /// The id of the cluster that the user belongs to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// What the operator has given to the user.
    pub given: Given,
}
