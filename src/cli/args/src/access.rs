//! Arguments of access control: the commands `token`, `acl`, `role` and `quota`.

use clap::builder::FalseyValueParser;
use clap::{Args, Subcommand};
use std::str::FromStr;
use std::time::Duration;
use thalweg_client::proto;
use thalweg_proto::access::rule_to_proto;
use thalweg_types::access::{Operation, OperationError, PatternType, Principal, ResourcePattern};
use thalweg_types::units::{parse_bytes, parse_duration};

#[derive(Debug, Args)]
pub struct TokenArgs {
    #[command(subcommand)]
    pub command: TokenCommand,
}

#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a token for a user and print it. It cannot be printed again
    #[command(after_help = "Examples:
  thalweg token create billing > billing.token
  thalweg token create ci --expires-in 30d --label 'nightly tests'

Commands use it with --token-file billing.token, other programs with the header `authorization: Bearer TOKEN`.
A new user may do nothing. Grant rights with `thalweg acl add`.")]
    Create {
        /// Name of the user
        #[arg(value_name = "USER", value_parser = principal)]
        user: Principal,
        /// How long the token is valid, for example 30d [default: until it is deleted]
        #[arg(long, env = "THALWEG_TOKEN_EXPIRES_IN", value_name = "TIME", value_parser = parse_duration)]
        expires_in: Option<Duration>,
        /// Note about its use
        #[arg(long, env = "THALWEG_TOKEN_LABEL", value_name = "TEXT", default_value = "")]
        label: String,
    },
    /// List the tokens, without their secrets
    #[command(visible_alias = "ls")]
    List {
        /// Show only the tokens of this user
        #[arg(value_name = "USER", value_parser = principal)]
        user: Option<Principal>,
    },
    /// Delete tokens. Their users are disconnected
    #[command(visible_aliases = ["rm", "revoke"])]
    Delete {
        /// Ids of the tokens, as `thalweg token list` shows them
        #[arg(value_name = "ID", required = true)]
        ids: Vec<String>,
    },
    /// Show as whom the cluster knows this command
    #[command(name = "whoami")]
    WhoAmI,
}

#[derive(Debug, Args)]
pub struct AclArgs {
    #[command(subcommand)]
    pub command: AclCommand,
}

/// The text about principals and resources in the help of `acl`.
const ACL_HELP: &str = "PRINCIPAL is a user, or user:NAME, cert:NAME, oidc:SUBJECT, role:NAME, a SPIFFE id, or '*' for everyone who has authenticated.
OPERATION is read, write, create, delete, alter, describe, describe-configs, alter-configs, operate or all.
RESOURCE is a topic, or topic:NAME, group:NAME, transactional-id:NAME, subject:NAME or cluster. NAME* selects all names that begin with NAME.";

#[derive(Debug, Subcommand)]
pub enum AclCommand {
    /// Allow or deny operations
    #[command(after_help = format!("Examples:
  thalweg acl add billing read,write invoices 'audit-*'
  thalweg acl add billing read group:billing
  thalweg acl add billing write secrets --deny

{ACL_HELP}"))]
    Add(RuleArgs),
    /// Remove rules
    #[command(visible_alias = "rm", after_help = format!("Example:
  thalweg acl remove billing write invoices

{ACL_HELP}"))]
    Remove {
        #[command(flatten)]
        rules: RuleArgs,
        /// Take a * at the end of a name as a part of the name. Kafka's tools can add such rules
        #[arg(long, env = "THALWEG_ACL_LITERAL", value_parser = FalseyValueParser::new())]
        literal: bool,
    },
    /// List the rules
    #[command(visible_alias = "ls")]
    List {
        /// Show only the rules for this principal
        #[arg(long, env = "THALWEG_ACL_PRINCIPAL", value_name = "PRINCIPAL", value_parser = principal)]
        principal: Option<Principal>,
        /// Show only the rules that apply to this resource
        #[arg(value_name = "RESOURCE", value_parser = ResourcePattern::from_str)]
        resource: Option<ResourcePattern>,
    },
    /// Show whether a principal may do something, and which rule decides
    #[command(after_help = format!("Example:
  thalweg acl check billing write invoices

The exit code is 0 if the operation is allowed, and 1 if it is not. '*' asks about all topics, and 'subject:*' about all subjects.

{ACL_HELP}"))]
    Check {
        /// Who wants to do something
        #[arg(value_name = "PRINCIPAL", value_parser = principal)]
        principal: Principal,
        /// What it wants to do
        #[arg(value_name = "OPERATION", value_parser = Operation::from_str)]
        operation: Operation,
        /// With what
        #[arg(value_name = "RESOURCE", value_parser = ResourcePattern::from_str)]
        resource: ResourcePattern,
    },
}

/// Several operations in one argument. Clap would read a field of the type `Vec` as several arguments.
pub type Operations = Vec<Operation>;

/// The rules of `acl add` and `acl remove`: one for each operation and resource.
#[derive(Debug, Args)]
pub struct RuleArgs {
    /// Whom the rules are for
    #[arg(value_name = "PRINCIPAL", value_parser = principal)]
    pub principal: Principal,
    /// Operations, separated by commas
    #[arg(value_name = "OPERATION,...", value_parser = operations)]
    pub operations: Operations,
    /// Resources
    #[arg(value_name = "RESOURCE", value_parser = ResourcePattern::from_str, required = true)]
    pub resources: Vec<ResourcePattern>,
    /// Deny the operations. A rule that denies wins over all rules that allow
    #[arg(long)]
    pub deny: bool,
}

impl RuleArgs {
    /// Reads each `NAME*` as one name instead of a prefix.
    pub fn make_literal(&mut self) {
        for resource in self.resources.iter_mut().filter(|found| found.pattern == PatternType::Prefixed) {
            resource.pattern = PatternType::Literal;
            resource.name.push('*');
        }
    }

    /// The rules as messages.
    pub fn rules(&self) -> Vec<proto::AccessRule> {
        let rule = |operation, resource: &ResourcePattern| {
            rule_to_proto(&resource.rule(&self.principal, operation, self.deny))
        };
        let of = |operation: &Operation| {
            let operation = *operation;
            self.resources.iter().map(move |resource| rule(operation, resource))
        };
        self.operations.iter().flat_map(of).collect()
    }
}

#[derive(Debug, Args)]
pub struct RoleArgs {
    #[command(subcommand)]
    pub command: RoleCommand,
}

#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// Give a role to principals
    #[command(after_help = "Example:
  thalweg acl add role:operators operate cluster
  thalweg role grant operators alice bob")]
    Grant(RoleMembers),
    /// Take a role away from principals
    Revoke(RoleMembers),
    /// List who has which role
    #[command(visible_alias = "ls")]
    List {
        /// Show only this role
        #[arg(value_name = "ROLE")]
        role: Option<String>,
    },
}

/// A role and its members.
#[derive(Debug, Args)]
pub struct RoleMembers {
    /// Name of the role
    #[arg(value_name = "ROLE")]
    pub role: String,
    /// Who gets or loses the role
    #[arg(value_name = "PRINCIPAL", value_parser = principal, required = true)]
    pub principals: Vec<Principal>,
}

#[derive(Debug, Args)]
pub struct QuotaArgs {
    #[command(subcommand)]
    pub command: QuotaCommand,
}

#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// Set rate limits: how much a principal may use of each broker
    #[command(after_help = "Examples:
  thalweg quota set billing --bytes-in 10MiB --bytes-out 50MiB
  thalweg quota set '*' --calls 1000                 each principal without a quota of its own

Limits that are not named stay, and 0 removes a limit. The streams of a caller at its limit are slowed down.
Other calls can be refused with THROTTLED, and clients retry them.")]
    Set {
        /// Whom to limit
        #[arg(value_name = "PRINCIPAL", value_parser = principal)]
        principal: Principal,
        /// Bytes that it may send per second
        #[arg(long, env = "THALWEG_QUOTA_BYTES_IN", value_name = "BYTES", value_parser = parse_bytes)]
        bytes_in: Option<u64>,
        /// Bytes that it may receive per second
        #[arg(long, env = "THALWEG_QUOTA_BYTES_OUT", value_name = "BYTES", value_parser = parse_bytes)]
        bytes_out: Option<u64>,
        /// Calls that it may make per second. A stream is one call
        #[arg(long, env = "THALWEG_QUOTA_CALLS", value_name = "N")]
        calls: Option<u64>,
        /// Connections that it may have open
        #[arg(long, env = "THALWEG_QUOTA_CONNECTIONS", value_name = "N")]
        connections: Option<u64>,
    },
    /// List the quotas
    #[command(visible_alias = "ls")]
    List,
    /// Remove the quota of a principal
    #[command(visible_alias = "rm")]
    Remove {
        /// Whose quota to remove
        #[arg(value_name = "PRINCIPAL", value_parser = principal)]
        principal: Principal,
    },
}

/// Parses a principal. A name alone is a user.
pub fn principal(text: &str) -> Result<Principal, String> {
    let parsed =
        if text.contains(':') || text == Principal::EVERYONE { text.parse() } else { Principal::user(text) };
    parsed.map_err(|error| error.to_string())
}

/// Parses operations that are separated by commas.
fn operations(text: &str) -> Result<Vec<Operation>, OperationError> {
    text.split(',').map(str::parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_operations_are_read_as_kafka_writes_them() {
        assert_eq!(principal("alice").unwrap().as_str(), "user:alice");
        assert_eq!(principal("User:alice").unwrap().as_str(), "user:alice");
        assert_eq!(principal("*").unwrap().as_str(), "*");
        assert_eq!(operations("read,AlterConfigs"), Ok(vec![Operation::Read, Operation::AlterConfigs]));
        assert!(operations("read,").is_err());
    }
}
