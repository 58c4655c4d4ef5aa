//! Converts access rules, roles, tokens and users between messages and the domain.

use crate::internal::v1 as internal;
use crate::{ApiError, v1};
use thalweg_types::Timestamp;
use thalweg_types::access::{
    AccessChange, AccessRule, Login, Operation, PasswordHash, PatternType, Principal, Quota, Reader,
    ResourceType, RoleMember, ScramChange, ScramKeys, ScramMechanism, Token, TokenId, User,
};

/// The domain's value of an operation. `None` if it is unknown or not set.
pub fn operation(operation: i32) -> Option<Operation> {
    Some(match v1::AccessOperation::try_from(operation).ok()? {
        v1::AccessOperation::Unspecified => return None,
        v1::AccessOperation::All => Operation::All,
        v1::AccessOperation::Read => Operation::Read,
        v1::AccessOperation::Write => Operation::Write,
        v1::AccessOperation::Create => Operation::Create,
        v1::AccessOperation::Delete => Operation::Delete,
        v1::AccessOperation::Alter => Operation::Alter,
        v1::AccessOperation::Describe => Operation::Describe,
        v1::AccessOperation::DescribeConfigs => Operation::DescribeConfigs,
        v1::AccessOperation::AlterConfigs => Operation::AlterConfigs,
        v1::AccessOperation::Operate => Operation::Operate,
        v1::AccessOperation::IdempotentWrite => Operation::IdempotentWrite,
        v1::AccessOperation::ClusterAction => Operation::ClusterAction,
    })
}

/// The message's value of an operation.
pub const fn operation_to_proto(operation: Operation) -> v1::AccessOperation {
    match operation {
        Operation::All => v1::AccessOperation::All,
        Operation::Read => v1::AccessOperation::Read,
        Operation::Write => v1::AccessOperation::Write,
        Operation::Create => v1::AccessOperation::Create,
        Operation::Delete => v1::AccessOperation::Delete,
        Operation::Alter => v1::AccessOperation::Alter,
        Operation::Describe => v1::AccessOperation::Describe,
        Operation::DescribeConfigs => v1::AccessOperation::DescribeConfigs,
        Operation::AlterConfigs => v1::AccessOperation::AlterConfigs,
        Operation::Operate => v1::AccessOperation::Operate,
        Operation::IdempotentWrite => v1::AccessOperation::IdempotentWrite,
        Operation::ClusterAction => v1::AccessOperation::ClusterAction,
    }
}

/// The domain's value of a resource type. `None` if it is unknown or not set.
pub fn resource_type(resource_type: i32) -> Option<ResourceType> {
    Some(match v1::ResourceType::try_from(resource_type).ok()? {
        v1::ResourceType::Unspecified => return None,
        v1::ResourceType::Topic => ResourceType::Topic,
        v1::ResourceType::Group => ResourceType::Group,
        v1::ResourceType::TransactionalId => ResourceType::TransactionalId,
        v1::ResourceType::Cluster => ResourceType::Cluster,
        v1::ResourceType::Subject => ResourceType::Subject,
    })
}

/// The message's value of a resource type.
pub const fn resource_type_to_proto(resource_type: ResourceType) -> v1::ResourceType {
    match resource_type {
        ResourceType::Topic => v1::ResourceType::Topic,
        ResourceType::Group => v1::ResourceType::Group,
        ResourceType::TransactionalId => v1::ResourceType::TransactionalId,
        ResourceType::Cluster => v1::ResourceType::Cluster,
        ResourceType::Subject => v1::ResourceType::Subject,
    }
}

/// Checks a principal in a request.
pub fn principal(text: &str, field: &str) -> Result<Principal, ApiError> {
    text.parse().map_err(|error| ApiError::invalid(field, format!("{text:?} is not valid: {error}")))
}

/// The message of a rule.
pub fn rule_to_proto(rule: &AccessRule) -> v1::AccessRule {
    v1::AccessRule {
        principal: rule.principal.to_string(),
        deny: rule.deny,
        operation: operation_to_proto(rule.operation).into(),
        resource_type: resource_type_to_proto(rule.resource_type).into(),
        pattern_type: match rule.pattern_type {
            PatternType::Literal => v1::PatternType::Literal,
            PatternType::Prefixed => v1::PatternType::Prefixed,
        }
        .into(),
        resource_name: rule.name.clone(),
    }
}

/// The message of a token, without its hash.
pub fn token_to_proto(token: &Token) -> v1::TokenDescription {
    v1::TokenDescription {
        id: token.id.to_string(),
        principal: token.principal.to_string(),
        label: token.label.clone(),
        created_at_ms: token.created.as_millis(),
        expires_at_ms: token.expires.map(Timestamp::as_millis),
        is_login: false,
    }
}

/// The message of a login's token, without its hash.
pub fn login_to_proto(token: &Token) -> v1::TokenDescription {
    v1::TokenDescription { is_login: true, ..token_to_proto(token) }
}

/// The message of a user, without the hash of the password.
pub fn user_to_proto(user: &User, login_count: u32) -> v1::UserDescription {
    v1::UserDescription {
        principal: user.principal.to_string(),
        password_set_at_ms: user.changed.as_millis(),
        login_count,
        scram: user.scram.iter().map(describe_scram).collect(),
    }
}

fn describe_scram(keys: &ScramKeys) -> v1::ScramDescription {
    v1::ScramDescription { mechanism: keys.mechanism.as_str().to_owned(), iterations: keys.iterations }
}

fn scram_to_proto(keys: &ScramKeys) -> internal::ScramKeys {
    let ScramKeys { salt, stored_key, server_key, .. } = keys.clone();
    internal::ScramKeys { description: Some(describe_scram(keys)), salt, stored_key, server_key }
}

fn mechanism(name: &str) -> Result<ScramMechanism, ApiError> {
    ScramMechanism::named(name).ok_or_else(|| ApiError::invalid("mechanism", "not known to this version"))
}

impl TryFrom<internal::ScramKeys> for ScramKeys {
    type Error = ApiError;

    fn try_from(keys: internal::ScramKeys) -> Result<ScramKeys, ApiError> {
        let internal::ScramKeys { description, salt, stored_key, server_key } = keys;
        let v1::ScramDescription { mechanism: name, iterations } = description.unwrap_or_default();
        // Copies, because the bytes may be a small part of a large buffer.
        let [salt, stored_key, server_key] =
            [salt, stored_key, server_key].map(|bytes| bytes.to_vec().into());
        let keys = ScramKeys { mechanism: mechanism(&name)?, iterations, salt, stored_key, server_key };
        keys.mistake().map_or(Ok(keys), |mistake| Err(ApiError::invalid("scram", mistake)))
    }
}

fn issuer_to_proto(issuer: &Reader) -> internal::CredentialIssuer {
    internal::CredentialIssuer {
        principal: issuer.principal.to_string(),
        roles: issuer.roles.iter().map(Principal::to_string).collect(),
    }
}

fn issuer(issuer: internal::CredentialIssuer) -> Result<Reader, ApiError> {
    Ok(Reader {
        principal: principal(&issuer.principal, "issuer")?,
        roles: issuer.roles.iter().map(|role| principal(role, "issuer")).collect::<Result<_, _>>()?,
        is_super_user: false,
    })
}

fn hashed(token: &Token) -> internal::HashedToken {
    internal::HashedToken {
        description: Some(token_to_proto(token)),
        hash: token.hash.to_vec().into(),
        issuer: token.issuer.as_ref().map(issuer_to_proto),
    }
}

fn password_to_proto(user: &User) -> internal::HashedPassword {
    internal::HashedPassword {
        principal: user.principal.to_string(),
        set_at_ms: user.changed.as_millis(),
        salt: user.password.as_ref().map(|password| password.salt.to_vec().into()).unwrap_or_default(),
        hash: user.password.as_ref().map(|password| password.hash.to_vec().into()).unwrap_or_default(),
        scram: user.scram.iter().map(scram_to_proto).collect(),
        issuers: user.issuers.iter().map(issuer_to_proto).collect(),
    }
}

/// The message of a change.
pub fn change_to_proto(change: &AccessChange) -> internal::AccessChange {
    use internal::access_change::Change;
    let change = match change {
        AccessChange::AddRule(rule) => Change::AddRule(rule_to_proto(rule)),
        AccessChange::RemoveRule(rule) => Change::RemoveRule(rule_to_proto(rule)),
        AccessChange::AddMember(member) => Change::AddMember(member_to_proto(member)),
        AccessChange::RemoveMember(member) => Change::RemoveMember(member_to_proto(member)),
        AccessChange::AddToken(token) => Change::AddToken(hashed(token)),
        AccessChange::RemoveToken(id) => Change::RemoveToken(id.to_string()),
        AccessChange::SetQuota(quota) => Change::SetQuota(quota_to_proto(quota)),
        AccessChange::AddUser(user) => Change::AddUser(password_to_proto(user)),
        AccessChange::SetPassword(user) => Change::SetPassword(password_to_proto(user)),
        AccessChange::RemoveUser(principal) => Change::RemoveUser(principal.to_string()),
        AccessChange::SetScram(change) => Change::SetScram(internal::ScramChange {
            principal: change.principal.to_string(),
            mechanism: change.mechanism.as_str().to_owned(),
            keys: change.keys.as_ref().map(scram_to_proto),
            set_at_ms: change.changed.as_millis(),
            issuer: change.issuer.as_ref().map(issuer_to_proto),
        }),
        AccessChange::AddLogin(login) => Change::AddLogin(internal::LoginToken {
            token: Some(hashed(&login.token)),
            salt: login.salt.to_vec().into(),
        }),
    };
    internal::AccessChange { change: Some(change) }
}

/// The message of a quota.
pub fn quota_to_proto(quota: &Quota) -> v1::Quota {
    v1::Quota {
        principal: quota.principal.to_string(),
        bytes_in_per_second: quota.bytes_in,
        bytes_out_per_second: quota.bytes_out,
        calls_per_second: quota.calls,
        connections: quota.connections,
    }
}

impl TryFrom<v1::Quota> for Quota {
    type Error = ApiError;

    fn try_from(quota: v1::Quota) -> Result<Quota, ApiError> {
        Ok(Quota {
            principal: principal(&quota.principal, "principal")?,
            bytes_in: quota.bytes_in_per_second,
            bytes_out: quota.bytes_out_per_second,
            calls: quota.calls_per_second,
            connections: quota.connections,
        })
    }
}

/// The message of a membership.
pub fn member_to_proto(member: &RoleMember) -> v1::RoleMember {
    v1::RoleMember {
        role: member.role.role_name().unwrap_or_default().to_owned(),
        principal: member.principal.to_string(),
    }
}

impl TryFrom<v1::AccessRule> for AccessRule {
    type Error = ApiError;

    fn try_from(rule: v1::AccessRule) -> Result<AccessRule, ApiError> {
        let unset = |field: &str| ApiError::invalid(field, "missing, or not known to this version");
        let rule = AccessRule {
            principal: principal(&rule.principal, "principal")?,
            deny: rule.deny,
            operation: operation(rule.operation).ok_or_else(|| unset("operation"))?,
            resource_type: resource_type(rule.resource_type).ok_or_else(|| unset("resource_type"))?,
            pattern_type: match v1::PatternType::try_from(rule.pattern_type) {
                Ok(v1::PatternType::Unspecified | v1::PatternType::Literal) => PatternType::Literal,
                Ok(v1::PatternType::Prefixed) => PatternType::Prefixed,
                Err(_) => return Err(unset("pattern_type")),
            },
            name: rule.resource_name,
        };
        match rule.mistake() {
            Some(mistake) => Err(ApiError::invalid("resource_name", mistake)),
            None => Ok(rule),
        }
    }
}

impl TryFrom<v1::RoleMember> for RoleMember {
    type Error = ApiError;

    fn try_from(member: v1::RoleMember) -> Result<RoleMember, ApiError> {
        let role = Principal::role(&member.role);
        let role = role.map_err(|_| ApiError::invalid("role", "name the role, without \"role:\""))?;
        Ok(RoleMember { role, principal: principal(&member.principal, "principal")? })
    }
}

impl TryFrom<internal::HashedToken> for Token {
    type Error = ApiError;

    fn try_from(token: internal::HashedToken) -> Result<Token, ApiError> {
        let description = token.description.unwrap_or_default();
        Ok(Token {
            id: token_id(&description.id)?,
            principal: principal(&description.principal, "principal")?,
            hash: array(&token.hash, "hash")?,
            label: description.label,
            created: Timestamp(description.created_at_ms),
            expires: description.expires_at_ms.map(Timestamp),
            issuer: token.issuer.map(issuer).transpose()?,
        })
    }
}

impl TryFrom<internal::HashedPassword> for User {
    type Error = ApiError;

    fn try_from(user: internal::HashedPassword) -> Result<User, ApiError> {
        let password = match user.hash.is_empty() && !user.scram.is_empty() {
            true => None,
            false => {
                Some(PasswordHash { salt: array(&user.salt, "salt")?, hash: array(&user.hash, "hash")? })
            }
        };
        Ok(User {
            principal: principal(&user.principal, "principal")?,
            password,
            scram: user.scram.into_iter().map(ScramKeys::try_from).collect::<Result<_, _>>()?,
            changed: Timestamp(user.set_at_ms),
            issuers: user.issuers.into_iter().map(issuer).collect::<Result<_, _>>()?,
        })
    }
}

impl TryFrom<internal::LoginToken> for Login {
    type Error = ApiError;

    fn try_from(login: internal::LoginToken) -> Result<Login, ApiError> {
        let token = login.token.ok_or_else(|| ApiError::invalid("token", "missing"))?;
        Ok(Login { token: token.try_into()?, salt: array(&login.salt, "salt")? })
    }
}

fn array<const N: usize>(bytes: &[u8], field: &str) -> Result<[u8; N], ApiError> {
    bytes.try_into().map_err(|_| ApiError::invalid(field, format!("{N} bytes")))
}

/// Checks the id of a token. The error does not repeat the text, which can be a whole token with its secret.
pub fn token_id(text: &str) -> Result<TokenId, ApiError> {
    text.parse::<TokenId>().map_err(|error| ApiError::invalid("id", error.to_string()))
}

impl TryFrom<internal::AccessChange> for AccessChange {
    type Error = ApiError;

    fn try_from(change: internal::AccessChange) -> Result<AccessChange, ApiError> {
        use internal::access_change::Change;
        let change =
            change.change.ok_or_else(|| ApiError::invalid("changes", "not known to this version"))?;
        Ok(match change {
            Change::AddRule(rule) => AccessChange::AddRule(rule.try_into()?),
            Change::RemoveRule(rule) => AccessChange::RemoveRule(rule.try_into()?),
            Change::AddMember(member) => AccessChange::AddMember(member.try_into()?),
            Change::RemoveMember(member) => AccessChange::RemoveMember(member.try_into()?),
            Change::AddToken(token) => AccessChange::AddToken(token.try_into()?),
            Change::RemoveToken(id) => AccessChange::RemoveToken(token_id(&id)?),
            Change::SetQuota(quota) => AccessChange::SetQuota(quota.try_into()?),
            Change::AddUser(user) => AccessChange::AddUser(user.try_into()?),
            Change::SetPassword(user) => AccessChange::SetPassword(user.try_into()?),
            Change::RemoveUser(name) => AccessChange::RemoveUser(principal(&name, "principal")?),
            Change::SetScram(change) => AccessChange::SetScram(ScramChange {
                principal: principal(&change.principal, "principal")?,
                mechanism: mechanism(&change.mechanism)?,
                keys: change.keys.map(ScramKeys::try_from).transpose()?,
                changed: Timestamp(change.set_at_ms),
                issuer: change.issuer.map(issuer).transpose()?,
            }),
            Change::AddLogin(login) => AccessChange::AddLogin(login.try_into()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_survive_the_way_to_the_controllers() {
        let role = Principal::role("ops").unwrap();
        let user = Principal::user("a").unwrap();
        assert_eq!(operation(v1::AccessOperation::Operate.into()), Some(Operation::Operate));
        let of_topics = Operation::EACH.into_iter().filter(|operation| !operation.is_for_cluster());
        let rules = of_topics.flat_map(|operation| {
            let kinds = [ResourceType::Topic, ResourceType::Group, ResourceType::TransactionalId];
            let patterns = [PatternType::Literal, PatternType::Prefixed];
            let role = role.clone();
            kinds.into_iter().flat_map(move |resource_type| {
                let role = role.clone();
                patterns.map(move |pattern_type| AccessRule {
                    principal: role.clone(),
                    deny: operation == Operation::Read,
                    operation,
                    resource_type,
                    pattern_type,
                    name: "x".to_owned(),
                })
            })
        });
        let member = RoleMember { role: role.clone(), principal: user.clone() };
        let token = Token {
            id: TokenId::new(5),
            principal: user,
            hash: [3; 32],
            label: "ci".to_owned(),
            created: Timestamp(1),
            expires: Some(Timestamp(2)),
            issuer: None,
        };
        let password = Some(PasswordHash { salt: [4; 16], hash: [5; 32] });
        let (mechanism, changed) = (ScramMechanism::Sha256, Timestamp(3));
        let [salt, stored_key, server_key] = [6, 7, 8].map(|byte| vec![byte; 32].into());
        let keys = ScramKeys { mechanism, iterations: 4_096, salt, stored_key, server_key };
        let person = User {
            principal: token.principal.clone(),
            password,
            scram: vec![keys.clone()],
            changed,
            issuers: Vec::new(),
        };
        let scram = ScramChange {
            principal: token.principal.clone(),
            mechanism,
            keys: Some(keys),
            changed,
            issuer: None,
        };
        let mut changes: Vec<_> = rules.clone().map(AccessChange::AddRule).collect();
        changes.extend(rules.map(AccessChange::RemoveRule));
        changes.extend([
            AccessChange::AddMember(member.clone()),
            AccessChange::RemoveMember(member),
            AccessChange::RemoveToken(token.id.clone()),
            AccessChange::AddToken(token.clone()),
            AccessChange::AddUser(person.clone()),
            AccessChange::AddUser(User { password: None, ..person.clone() }),
            AccessChange::SetScram(ScramChange { keys: None, ..scram.clone() }),
            AccessChange::SetScram(scram),
            AccessChange::RemoveUser(person.principal.clone()),
            AccessChange::SetPassword(person),
            AccessChange::AddLogin(Login { token, salt: [4; 16] }),
            AccessChange::SetQuota(Quota {
                principal: role,
                bytes_in: 1,
                bytes_out: 2,
                calls: 3,
                connections: 4,
            }),
        ]);
        for change in changes {
            assert_eq!(AccessChange::try_from(change_to_proto(&change)), Ok(change));
        }
    }

    #[test]
    fn incomplete_rules_name_the_missing_field() {
        let whole = v1::AccessRule {
            principal: "user:a".to_owned(),
            operation: 2,
            resource_type: 1,
            resource_name: "t".to_owned(),
            ..Default::default()
        };
        assert!(AccessRule::try_from(whole.clone()).is_ok());
        let field = |rule: v1::AccessRule| AccessRule::try_from(rule).unwrap_err().field.unwrap();
        assert_eq!(field(v1::AccessRule { principal: "a".to_owned(), ..whole.clone() }), "principal");
        assert_eq!(field(v1::AccessRule { operation: 0, ..whole.clone() }), "operation");
        assert_eq!(field(v1::AccessRule { resource_type: 99, ..whole.clone() }), "resource_type");
        assert_eq!(field(v1::AccessRule { pattern_type: 99, ..whole.clone() }), "pattern_type");
        assert_eq!(field(v1::AccessRule { resource_name: String::new(), ..whole }), "resource_name");
    }

    #[test]
    fn the_error_for_a_wrong_token_id_does_not_repeat_it() {
        assert_eq!(token_id("marked-secret").unwrap_err().message.find("marked-secret"), None);
    }
}
