//! `thalweg token`, `acl`, `role` and `quota`: who may do what, and how much.

use serde_json::{Value, json};
use thalweg_cli_args::{
    AclArgs, AclCommand, QuotaArgs, QuotaCommand, RoleArgs, RoleCommand, RoleMembers, TokenArgs, TokenCommand,
};
use thalweg_cli_common::connect::{connect, refused};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line, print_lines, table};
use thalweg_cli_common::permissions;
use thalweg_cli_common::time::now;
use thalweg_client::{Admin, ClientError, proto};
use thalweg_proto::access::{operation_to_proto, resource_type_to_proto};
use thalweg_types::Timestamp;
use thalweg_types::access::{AccessRule, Operation, PatternType, Resource};

pub fn failed(error: ClientError) -> CliError {
    refused(error, None)
}

/// Fails unless the caller may change users, roles and quotas. For commands that list them first, because a refusal
/// of the list would name too small a right.
pub async fn require_manager(admin: &Admin) -> Result<(), CliError> {
    permissions::require(admin, Operation::Alter, Resource::CLUSTER).await
}

/// Runs `thalweg token`.
pub async fn token(global: &Global, args: TokenArgs) -> Result<(), CliError> {
    let admin = connect(global).await?.admin();
    match args.command {
        TokenCommand::Create { user, expires_in, label } => {
            let created = admin.create_token(user.as_str(), &label, expires_in).await.map_err(failed)?;
            match global.output {
                OutputFormat::Text => print_line(&created.token),
                OutputFormat::Json => {
                    let mut value = created.description.as_ref().map(token_json).unwrap_or_default();
                    value["token"] = created.token.into();
                    print_json(&value)
                }
            }
        }
        TokenCommand::List { user } => {
            let user = user.as_ref().map(|user| user.as_str());
            let tokens = admin.list_tokens(user).await.map_err(failed)?;
            match global.output {
                OutputFormat::Text => {
                    let now = now();
                    let header = ["ID", "PRINCIPAL", "AGE", "EXPIRES-IN", "LABEL"];
                    let mut rows = vec![header.map(str::to_owned).to_vec()];
                    rows.extend(tokens.iter().map(|token| {
                        vec![
                            token.id.clone(),
                            token.principal.clone(),
                            between(Timestamp(token.created_at_ms), now),
                            token.expires_at_ms.map_or("-".to_owned(), |at| between(now, Timestamp(at))),
                            if token.is_login { "(login)".to_owned() } else { token.label.clone() },
                        ]
                    }));
                    print_lines(table(&rows))
                }
                OutputFormat::Json => print_json(&tokens.iter().map(token_json).collect()),
            }
        }
        TokenCommand::Delete { ids } => {
            if ids.len() > 1 {
                let tokens = admin.list_tokens(None).await.map_err(failed)?;
                let owners = tokens.into_iter().filter(|token| ids.contains(&token.id));
                permissions::require_for_users(&admin, owners.map(|token| token.principal).collect()).await?;
            }
            for id in &ids {
                admin.delete_token(id).await.map_err(failed)?;
                say(global, &format!("deleted token {id}"))?;
            }
            Ok(())
        }
        TokenCommand::WhoAmI => {
            let caller = admin.describe_caller().await.map_err(failed)?;
            let proto::DescribeCallerResponse { principal, roles, is_super_user, .. } = caller;
            match global.output {
                OutputFormat::Text if principal.is_empty() => {
                    print_line("the cluster does not know you: it needs no credential")
                }
                OutputFormat::Text => {
                    let roles: String = roles.iter().map(|role| format!(", role:{role}")).collect();
                    let all = if is_super_user { " (may do everything)" } else { "" };
                    print_line(&format!("{principal}{roles}{all}"))
                }
                OutputFormat::Json => {
                    print_json(&json!({"principal": principal, "roles": roles, "super_user": is_super_user}))
                }
            }
        }
    }
}

/// The time from one moment to another, in its largest unit: `45s`, `12m`, `5h` or `30d`.
pub fn between(from: Timestamp, to: Timestamp) -> String {
    let seconds = to.millis_since(from).max(0) / 1_000;
    match seconds {
        0..120 => format!("{seconds}s"),
        120..7_200 => format!("{}m", seconds / 60),
        7_200..172_800 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", seconds / 86_400),
    }
}

fn token_json(token: &proto::TokenDescription) -> Value {
    json!({
        "id": token.id,
        "principal": token.principal,
        "label": token.label,
        "created_at": token.created_at_ms,
        "expires_at": token.expires_at_ms,
        "login": token.is_login,
    })
}

/// Prints what was done, for people.
pub fn say(global: &Global, what: &str) -> Result<(), CliError> {
    match global.output {
        OutputFormat::Text => print_line(what),
        OutputFormat::Json => Ok(()),
    }
}

/// Runs `thalweg acl`.
pub async fn acl(global: &Global, args: AclArgs) -> Result<(), CliError> {
    let admin = connect(global).await?.admin();
    match args.command {
        AclCommand::Add(args) => {
            let rules = args.rules();
            admin.add_access_rules(&rules).await.map_err(failed)?;
            print_rules(global, &rules)
        }
        AclCommand::Remove { rules: mut args, literal } => {
            if literal {
                args.make_literal();
            }
            let rules = args.rules();
            let removed = admin.remove_access_rules(&rules).await.map_err(failed)?;
            if !removed.is_empty() {
                print_rules(global, &removed)?;
            }
            let missing = Vec::from_iter(rules.iter().filter(|rule| !removed.contains(rule)).map(describe));
            if missing.is_empty() {
                return Ok(());
            }
            let hint = match args.resources.iter().any(|one| one.pattern == PatternType::Prefixed) {
                true => "list the rules: thalweg acl list. If the * is a part of the name, add --literal",
                false => "list the rules: thalweg acl list",
            };
            Err(CliError::failed(format_args!("there is no such rule: {}", missing.join("; ")))
                .with_hint(hint))
        }
        AclCommand::List { principal, resource } => {
            let request = proto::ListAccessRulesRequest {
                principal: principal.map(|principal| principal.to_string()).unwrap_or_default(),
                resource_type: resource
                    .as_ref()
                    .map_or(0, |resource| resource_type_to_proto(resource.kind).into()),
                resource_name: resource.map(|resource| resource.name).unwrap_or_default(),
            };
            print_rules(global, &admin.list_access_rules(request).await.map_err(failed)?)
        }
        AclCommand::Check { principal, operation, resource } => {
            let request = proto::CheckAccessRequest {
                principal: principal.to_string(),
                operation: operation_to_proto(operation).into(),
                resource_type: resource_type_to_proto(resource.kind).into(),
                resource_name: resource.name,
                enforce: false,
                ..Default::default()
            };
            let answer = admin.check_access(request).await.map_err(failed)?;
            let why = match answer.is_super_user {
                true => format!("{principal} may do everything"),
                false => answer.reason.clone(),
            };
            match global.output {
                OutputFormat::Text => {
                    let decision = if answer.allowed { "allowed" } else { "denied" };
                    print_line(&format!("{decision}: {why}"))?;
                    if principal.as_str().starts_with("oidc:") {
                        eprintln!(
                            "note: the groups of a provider count only if the command has this user's token"
                        );
                    }
                }
                OutputFormat::Json => {
                    let rule = answer.rule.as_ref().map(rule_json);
                    let allowed = answer.allowed;
                    print_json(
                        &json!({"allowed": allowed, "rule": rule, "super_user": answer.is_super_user, "reason": why}),
                    )?;
                }
            }
            if answer.allowed { Ok(()) } else { Err(CliError::quiet()) }
        }
    }
}

fn print_rules(global: &Global, rules: &[proto::AccessRule]) -> Result<(), CliError> {
    match global.output {
        OutputFormat::Text => rules.iter().try_for_each(|rule| print_line(&describe(rule))),
        OutputFormat::Json => print_json(&rules.iter().map(rule_json).collect()),
    }
}

/// A rule as a sentence. A rule of a newer version may have parts that this version does not know.
fn describe(rule: &proto::AccessRule) -> String {
    AccessRule::try_from(rule.clone()).map_or_else(|_| format!("{rule:?}"), |rule| rule.to_string())
}

fn rule_json(rule: &proto::AccessRule) -> Value {
    let short = |name: &str, prefix: &str| name.strip_prefix(prefix).unwrap_or(name).to_ascii_lowercase();
    json!({
        "principal": rule.principal,
        "effect": if rule.deny { "deny" } else { "allow" },
        "operation": short(rule.operation().as_str_name(), "ACCESS_OPERATION_").replace('_', "-"),
        "resource_type": short(rule.resource_type().as_str_name(), "RESOURCE_TYPE_").replace('_', "-"),
        "pattern_type": short(rule.pattern_type().as_str_name(), "PATTERN_TYPE_"),
        "name": rule.resource_name,
    })
}

/// Runs `thalweg role`.
pub async fn role(global: &Global, args: RoleArgs) -> Result<(), CliError> {
    let admin = connect(global).await?.admin();
    let members = |args: &RoleMembers| -> Vec<proto::RoleMember> {
        let role = args.role.strip_prefix("role:").unwrap_or(&args.role);
        let member = |principal: &thalweg_types::access::Principal| proto::RoleMember {
            role: role.to_owned(),
            principal: principal.to_string(),
        };
        args.principals.iter().map(member).collect()
    };
    match args.command {
        RoleCommand::Grant(args) => {
            admin.alter_roles(&members(&args), &[]).await.map_err(failed)?;
            args.principals.iter().try_for_each(|who| say(global, &format!("{who} has role {}", args.role)))
        }
        RoleCommand::Revoke(args) => revoke(global, &admin, &members(&args)).await,
        RoleCommand::List { role } => {
            let role = role.unwrap_or_default();
            let request = proto::ListRolesRequest { role, principal: String::new() };
            let members = admin.list_roles(request).await.map_err(failed)?;
            match global.output {
                OutputFormat::Text => {
                    let mut rows = vec![vec!["ROLE".to_owned(), "PRINCIPAL".to_owned()]];
                    rows.extend(members.into_iter().map(|member| vec![member.role, member.principal]));
                    print_lines(table(&rows))
                }
                OutputFormat::Json => {
                    let member = |member: &proto::RoleMember| json!({"role": member.role, "principal": member.principal});
                    print_json(&members.iter().map(member).collect())
                }
            }
        }
    }
}

/// Takes a role away. Fails if a principal did not have it, because a misspelt name leaves the rights in place.
async fn revoke(global: &Global, admin: &Admin, members: &[proto::RoleMember]) -> Result<(), CliError> {
    let role = members.first().map(|member| member.role.clone()).unwrap_or_default();
    let request = proto::ListRolesRequest { role: role.clone(), principal: String::new() };
    require_manager(admin).await?;
    let before = admin.list_roles(request).await.map_err(failed)?;
    admin.alter_roles(&[], members).await.map_err(failed)?;
    let mut missing = Vec::new();
    for member in members {
        match before.contains(member) {
            true => say(global, &format!("{} no longer has role {role}", member.principal))?,
            false => missing.push(member.principal.as_str()),
        }
    }
    if missing.is_empty() {
        return Ok(());
    }
    let error = CliError::failed(format_args!("{} did not have role {role}", missing.join(", ")));
    Err(error.with_hint("see who has which role: thalweg role list"))
}

/// Runs `thalweg quota`.
pub async fn quota(global: &Global, args: QuotaArgs) -> Result<(), CliError> {
    let admin = connect(global).await?.admin();
    match args.command {
        QuotaCommand::Set { principal, bytes_in, bytes_out, calls, connections } => {
            if [bytes_in, bytes_out, calls, connections].iter().all(Option::is_none) {
                let message = "set at least one of --bytes-in, --bytes-out, --calls and --connections";
                return Err(CliError::usage(message));
            }
            require_manager(&admin).await?;
            let quotas = admin.list_quotas().await.map_err(failed)?;
            let before =
                quotas.into_iter().find(|quota| quota.principal == principal.as_str()).unwrap_or_default();
            let quota = proto::Quota {
                principal: principal.to_string(),
                bytes_in_per_second: bytes_in.unwrap_or(before.bytes_in_per_second),
                bytes_out_per_second: bytes_out.unwrap_or(before.bytes_out_per_second),
                calls_per_second: calls.unwrap_or(before.calls_per_second),
                connections: connections.unwrap_or(before.connections),
            };
            admin.set_quota(quota).await.map_err(failed)?;
            say(global, &format!("set the quota of {principal}"))
        }
        QuotaCommand::Remove { principal } => {
            let quota = proto::Quota { principal: principal.to_string(), ..Default::default() };
            admin.set_quota(quota).await.map_err(failed)?;
            say(global, &format!("{principal} has no quota"))
        }
        QuotaCommand::List => {
            let quotas = admin.list_quotas().await.map_err(failed)?;
            match global.output {
                OutputFormat::Text => {
                    let header = ["PRINCIPAL", "BYTES-IN/S", "BYTES-OUT/S", "CALLS/S", "CONNECTIONS"];
                    let mut rows = vec![header.map(str::to_owned).to_vec()];
                    let limit = |limit: u64| if limit == 0 { "-".to_owned() } else { limit.to_string() };
                    rows.extend(quotas.into_iter().map(|quota| {
                        vec![
                            quota.principal,
                            limit(quota.bytes_in_per_second),
                            limit(quota.bytes_out_per_second),
                            limit(quota.calls_per_second),
                            limit(quota.connections),
                        ]
                    }));
                    print_lines(table(&rows))
                }
                OutputFormat::Json => {
                    let limit = |limit: u64| (limit > 0).then_some(limit);
                    let quota = |quota: &proto::Quota| {
                        json!({
                            "principal": quota.principal,
                            "bytes_in": limit(quota.bytes_in_per_second),
                            "bytes_out": limit(quota.bytes_out_per_second),
                            "calls": limit(quota.calls_per_second),
                            "connections": limit(quota.connections),
                        })
                    };
                    print_json(&quotas.iter().map(quota).collect())
                }
            }
        }
    }
}
