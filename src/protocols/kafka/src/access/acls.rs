//! DescribeAcls, CreateAcls and DeleteAcls. Tools read back what they wrote, so an ACL is stored exactly or refused.

use super::check_manager;
use crate::codes;
use crate::session::Call;
use kafka_wire::create_acls_request::AclCreation;
use kafka_wire::create_acls_response::AclCreationResult;
use kafka_wire::delete_acls_request::DeleteAclsFilter as Filter;
use kafka_wire::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl as Acl};
use kafka_wire::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_wire::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest,
    DescribeAclsResponse,
};
use kafka_wire_core::StrBytes;
use std::collections::BTreeMap;
use thalweg_proto::access::{principal, rule_to_proto};
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{AccessRule, Operation, PatternType, Principal, Resource, ResourceType};

/// In a filter: every value of a field.
const ANY: i8 = 1;
/// In a filter: every pattern that selects the named resource.
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
/// Kafka's numbers. It has none for [`Operation::Operate`], so its tools do not see such rules.
const OPERATIONS: [(i8, Operation); 11] = [
    (2, Operation::All),
    (3, Operation::Read),
    (4, Operation::Write),
    (5, Operation::Create),
    (6, Operation::Delete),
    (7, Operation::Alter),
    (8, Operation::Describe),
    (9, Operation::ClusterAction),
    (10, Operation::DescribeConfigs),
    (11, Operation::AlterConfigs),
    (12, Operation::IdempotentWrite),
];
const RESOURCES: [(i8, ResourceType); 4] = [
    (2, ResourceType::Topic),
    (3, ResourceType::Group),
    (4, ResourceType::Cluster),
    (5, ResourceType::TransactionalId),
];
const PATTERNS: [(i8, PatternType); 2] = [(LITERAL, PatternType::Literal), (4, PatternType::Prefixed)];
/// Whether each type of permission denies.
const DENIALS: [(i8, bool); 2] = [(2, true), (3, false)];
const CLUSTER_NAME: &str = "kafka-cluster";
/// The most rules that one operation may name.
const MAX_RULES: usize = 1_000;

type Refusal = (i16, Option<StrBytes>);

fn value<T: Copy>(table: &[(i8, T)], number: i8, what: &str) -> Result<T, ApiError> {
    let found = table.iter().find(|(known, _)| *known == number).map(|(_, value)| *value);
    found.ok_or_else(|| ApiError::invalid(what, format!("the {what} {number} is not supported")))
}

fn number<T: PartialEq>(table: &[(i8, T)], value: &T) -> Option<i8> {
    table.iter().find(|(_, known)| known == value).map(|(number, _)| *number)
}

/// The operations that the caller may do with a resource, as Kafka's set of bits. If the request does not ask for
/// them, the value that stands for that.
pub(crate) fn authorized_operations(call: &Call, is_wanted: bool, resource: Resource<'_>) -> i32 {
    use Operation::{
        All, AlterConfigs, ClusterAction, Delete, Describe, DescribeConfigs, IdempotentWrite, Read, Write,
    };
    let exists = |operation| match resource.kind {
        ResourceType::Topic => !matches!(operation, All | ClusterAction | IdempotentWrite),
        ResourceType::Cluster => !matches!(operation, All | Read | Write | Delete),
        ResourceType::Group => matches!(operation, Read | Delete | Describe | DescribeConfigs | AlterConfigs),
        ResourceType::TransactionalId => matches!(operation, Write | Describe),
        // Kafka's protocol has no such resource.
        ResourceType::Subject => false,
    };
    let allowed =
        OPERATIONS.into_iter().filter(|(_, one)| exists(*one) && call.operations.may(*one, resource));
    if is_wanted { allowed.fold(0, |bits, (number, _)| bits | 1 << number) } else { i32::MIN }
}

fn principal_name(principal: &Principal) -> String {
    match principal.as_str() {
        Principal::EVERYONE => "User:*".to_owned(),
        text => text.strip_prefix("user:").map_or_else(|| text.to_owned(), |name| format!("User:{name}")),
    }
}

fn to_acl(rule: &AccessRule) -> Option<Acl> {
    let is_cluster = rule.resource_type == ResourceType::Cluster;
    Some(message!(Acl {
        error_message: None,
        resource_type: number(&RESOURCES, &rule.resource_type)?,
        resource_name: if is_cluster { CLUSTER_NAME } else { &rule.name }.into(),
        pattern_type: number(&PATTERNS, &rule.pattern_type)?,
        principal: principal_name(&rule.principal).into(),
        host: "*".into(),
        operation: number(&OPERATIONS, &rule.operation)?,
        permission_type: number(&DENIALS, &rule.deny)?,
    }))
}

pub(crate) fn to_rule(acl: &AclCreation) -> Result<AccessRule, ApiError> {
    let resource_type = value(&RESOURCES, acl.resource_type, "resource type")?;
    let is_cluster = resource_type == ResourceType::Cluster && &*acl.resource_name == CLUSTER_NAME;
    let rule = AccessRule {
        principal: principal(&acl.principal, "principal")?,
        deny: value(&DENIALS, acl.permission_type, "permission type")?,
        operation: value(&OPERATIONS, acl.operation, "operation")?,
        resource_type,
        pattern_type: value(&PATTERNS, acl.resource_pattern_type, "pattern type")?,
        name: if is_cluster { "" } else { &acl.resource_name }.to_owned(),
    };
    let spelled = principal_name(&rule.principal);
    let mistake = match rule.mistake() {
        _ if &*acl.host != "*" => "a rule applies to all hosts; name the host *".to_owned(),
        _ if *acl.principal != spelled => format!("write the principal as {spelled}"),
        // Kafka's name for a certificate. Such a rule would apply to nobody.
        _ if acl.principal.starts_with("User:CN=") => {
            "write the principal of a certificate as cert:NAME".to_owned()
        }
        _ if acl.resource_name.is_empty() => "name the resource".to_owned(),
        Some(mistake) => mistake,
        None => return Ok(rule),
    };
    Err(ApiError::invalid("acl", mistake))
}

fn matches(filter: &Filter, acl: &Acl) -> bool {
    let is = |wanted: i8, number: i8| wanted == ANY || wanted == number;
    let is_text =
        |wanted: &Option<StrBytes>, text: &str| wanted.as_deref().is_none_or(|wanted| wanted == text);
    let is_name = || match (filter.pattern_type_filter, filter.resource_name_filter.as_deref()) {
        (MATCH, Some(name)) if acl.pattern_type == LITERAL => [name, "*"].contains(&&*acl.resource_name),
        (MATCH, name) => name.is_none_or(|name| name.starts_with(&*acl.resource_name)),
        (pattern, _) => {
            is(pattern, acl.pattern_type) && is_text(&filter.resource_name_filter, &acl.resource_name)
        }
    };
    is(filter.resource_type_filter, acl.resource_type)
        && is(filter.operation, acl.operation)
        && is(filter.permission_type, acl.permission_type)
        && is_text(&filter.principal_filter, &acl.principal)
        && is_text(&filter.host_filter, &acl.host)
        && is_name()
}

fn refusal(error: ApiError) -> Refusal {
    (codes::of_cluster(&error), codes::message(&error))
}

fn check_on(call: &Call) -> Result<(), Refusal> {
    let off = || (codes::SECURITY_DISABLED, Some("access control is off".into()));
    call.operations.checks_access().then_some(()).ok_or_else(off)
}

/// All rules that Kafka's protocol can express.
async fn all(call: &Call) -> Result<Vec<(AccessRule, Acl)>, Refusal> {
    check_on(call)?;
    let listed =
        call.operations.list_access_rules(v1::ListAccessRulesRequest::default()).await.map_err(refusal)?;
    let rules = listed.rules.into_iter().flat_map(AccessRule::try_from);
    Ok(rules.filter_map(|rule| to_acl(&rule).map(|acl| (rule, acl))).collect())
}

pub(crate) async fn describe_acls(call: &Call, request: DescribeAclsRequest) -> DescribeAclsResponse {
    let filter = message!(Filter {
        resource_type_filter: request.resource_type_filter,
        resource_name_filter: request.resource_name_filter,
        pattern_type_filter: request.pattern_type_filter,
        principal_filter: request.principal_filter,
        host_filter: request.host_filter,
        operation: request.operation,
        permission_type: request.permission_type,
    });
    let all = match all(call).await {
        Ok(all) => all,
        Err((error_code, error_message)) => {
            return message!(DescribeAclsResponse { error_code, error_message });
        }
    };
    let mut resources: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (_, acl) in all.into_iter().filter(|(_, acl)| matches(&filter, acl)) {
        let Acl { principal, host, operation, permission_type, .. } = acl;
        let of_resource = resources
            .entry((acl.resource_type, acl.resource_name.into_string(), acl.pattern_type))
            .or_default();
        of_resource.push(message!(AclDescription { principal, host, operation, permission_type }));
    }
    let resources = resources.into_iter().map(|((resource_type, name, pattern_type), acls)| {
        message!(DescribeAclsResource { resource_type, resource_name: name.into(), pattern_type, acls })
    });
    message!(DescribeAclsResponse { error_message: None, resources: resources.collect() })
}

/// Adds rules with as few operations as possible. If the caller may not add one, the others are still added.
async fn add_each(call: &Call, rules: &[v1::AccessRule]) -> Vec<Result<(), Refusal>> {
    let add =
        async |rules| call.operations.add_access_rules(v1::AddAccessRulesRequest { rules }).await.map(drop);
    let mut results = Vec::new();
    for some in rules.chunks(MAX_RULES) {
        match add(some.to_vec()).await.map_err(refusal) {
            Err((codes::CLUSTER_AUTHORIZATION_FAILED, _)) if some.len() > 1 => {
                for one in some {
                    results.push(add(vec![one.clone()]).await.map_err(refusal));
                }
            }
            result => results.extend(vec![result; some.len()]),
        }
    }
    results
}

pub(crate) async fn create_acls(call: &Call, request: CreateAclsRequest) -> CreateAclsResponse {
    let allowed = check_on(call).and_then(|()| check_manager(call).map_err(refusal));
    let rules = Vec::from_iter(
        request.creations.iter().map(|acl| allowed.clone().and_then(|()| to_rule(acl).map_err(refusal))),
    );
    let valid = Vec::from_iter(rules.iter().flatten().map(rule_to_proto));
    let mut added = add_each(call, &valid).await.into_iter();
    let results = rules.into_iter().map(|rule| {
        let result = rule.and_then(|_| added.next().expect("each rule has a result"));
        let (error_code, error_message) = result.err().unwrap_or_default();
        message!(AclCreationResult { error_code, error_message })
    });
    message!(CreateAclsResponse { results: results.collect() })
}

pub(crate) async fn delete_acls(call: &Call, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let found = async { check_manager(call).map_err(refusal).and(all(call).await) };
    let mut left = match found.await {
        Ok(all) => all,
        Err((error_code, error_message)) => {
            let refused = message!(DeleteAclsFilterResult { error_code, error_message });
            return message!(DeleteAclsResponse { filter_results: vec![refused; request.filters.len()] });
        }
    };
    let mut filter_results = Vec::new();
    for filter in &request.filters {
        // A rule belongs to the first filter that deletes it, so the answer is not larger than the list of all rules.
        let matching = Vec::from_iter(left.extract_if(.., |(_, acl)| matches(filter, acl)));
        let rules = Vec::from_iter(matching.iter().map(|(rule, _)| rule_to_proto(rule)));
        // The error is that of the filter, because clients ignore those of single rules.
        filter_results.push(match remove(call, &rules).await.map_err(refusal) {
            Ok(()) => {
                let matching_acls = matching.into_iter().map(|(_, acl)| acl).collect();
                message!(DeleteAclsFilterResult { error_message: None, matching_acls })
            }
            Err((error_code, error_message)) => {
                left.extend(matching);
                message!(DeleteAclsFilterResult { error_code, error_message })
            }
        });
    }
    message!(DeleteAclsResponse { filter_results })
}

/// Removes rules. Up to [`MAX_RULES`] are removed together or not at all.
async fn remove(call: &Call, rules: &[v1::AccessRule]) -> Result<(), ApiError> {
    for some in rules.chunks(MAX_RULES) {
        call.operations.remove_access_rules(v1::RemoveAccessRulesRequest { rules: some.to_vec() }).await?;
    }
    Ok(())
}
