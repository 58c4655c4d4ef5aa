//! Follows the source's access rules.

use super::{Link, failback, state};
use crate::CHANGE_TIME;
use crate::problem::{Findings, Problem};
use crate::source::View;
use crate::spec::{matches_all, wants_topic};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_kafka::source::{self as wire, Acl, Code};
use thalweg_metadata::mirror::{Mirror, MirrorChange, MirrorSpec};
use thalweg_proto::internal::v1::ExportRulesRequest;
use thalweg_types::access::{
    AccessChange, AccessRule, MAX_ACCESS_CHANGES, MAX_RULES, Operation, PatternType, Resource, ResourceType,
};
use thalweg_types::internal_topics::is_reserved;
use tokio::time::Instant;

/// Adds the source's rules, and removes those that the mirror has added and the source no longer has. A mirror that does
/// not copy rules still copies those of a Thalweg source that deny.
pub async fn copy(link: Link<'_>, view: &View) -> Result<Findings, Problem> {
    let copied = async {
        match read(link, view).await? {
            Some(acls) => apply(link, view, acls).await,
            None => Ok(Findings::default()),
        }
    };
    copied.await.map_err(|problem| problem.about("access rules"))
}

/// The rules of the source. `None` if the mirror follows none.
async fn read(link: Link<'_>, view: &View) -> Result<Option<Vec<Acl>>, Problem> {
    if state::is_carried(link, &view.address).await? {
        let cluster_id = link.image().cluster_id().map(|id| id.0.to_string()).unwrap_or_default();
        let request = ExportRulesRequest { only_denials: !link.spec.copies_rules, cluster_id };
        let (mut rules, members) = link.source.export_rules(&view.address, request).await?;
        // A membership would also grant what this cluster allows to the role.
        let mut of_members = Vec::new();
        for rule in rules.iter().filter(|rule| rule.deny && rule.principal.role_name().is_some()) {
            let of_role = members.iter().filter(|member| member.role == rule.principal);
            of_members.extend(
                of_role.map(|member| AccessRule { principal: member.principal.clone(), ..rule.clone() }),
            );
            if of_members.len() > MAX_RULES {
                return Err(Problem::permanent(
                    "the rules that deny something to roles have too many members",
                ));
            }
        }
        rules.append(&mut of_members);
        return Ok(Some(
            rules.into_iter().map(|rule| Acl { is_denial: rule.deny, rule: Ok(rule) }).collect(),
        ));
    }
    if !link.spec.copies_rules {
        return Ok(None);
    }
    match link.source.call(&view.address, &wire::describe_acls()).await? {
        Err(Code::SECURITY_DISABLED) => Err(Problem::permanent("the source has no access control")),
        acls => Ok(Some(acls?)),
    }
}

async fn apply(link: Link<'_>, view: &View, acls: Vec<Acl>) -> Result<Findings, Problem> {
    let mut findings = Findings::default();
    let mut wanted = BTreeSet::new();
    let mut of_source = Vec::new();
    let copied = copied_topics(link, view);
    let image = link.image();
    let own =
        Vec::from_iter(image.topics().map(|topic| topic.name.as_str()).filter(|name| !copied.contains(name)));
    for acl in acls {
        match acl.rule {
            Ok(rule) if !link.spec.copies_rules => {
                wanted.extend(denials_for_data(&rule, link.spec, &copied, &own));
                of_source.push(rule);
            }
            Ok(rule) => {
                let limited = limited(&rule, link.spec, &copied, &own);
                if limited.is_empty() && rule.resource_type == ResourceType::Cluster {
                    let why = "the mirror copies only some topics";
                    findings.notes.push(format!("the access rule \"{rule}\" is not copied, because {why}"));
                } else if !limited.is_empty() && !limited.contains(&rule) {
                    findings
                        .notes
                        .push(format!("the access rule \"{rule}\" applies only to the copied topics"));
                }
                wanted.extend(limited);
                of_source.push(rule);
            }
            Err(why) if acl.is_denial => findings.problems.push(Problem::permanent(format!(
                "no access rule that allows is copied, because one that denies cannot be: {why}"
            ))),
            Err(why) => findings.notes.push(format!("an access rule is not copied: {why}")),
        }
    }
    // Without a denial, the other rules would allow more here than at the source.
    if !findings.problems.is_empty() {
        wanted.retain(|rule| rule.deny);
    }
    let Some(mirror) = image.mirrors().get(link.name) else { return Ok(findings) };
    if link.spec.is_failback && findings.problems.is_empty() {
        remove_revoked(link, &of_source, &copied, &own).await?;
    }
    let added = wanted.iter().filter(|rule| !image.access().rules().contains(rule)).map(|rule| (true, rule));
    // The rules from a time with `--acls` stay, and so do the denials that limit them. A denial for one topic can be
    // newer than this view of the topics.
    let mut denials = BTreeMap::<_, Vec<&AccessRule>>::new();
    for rule in of_source.iter().filter(|rule| rule.deny) {
        denials.entry((&rule.principal, rule.operation)).or_default().push(rule);
    }
    let is_denied_at_source = |own: &AccessRule| {
        let covers = |rule: &&AccessRule| {
            let is_for_topic =
                (own.resource_type, own.pattern_type) == (ResourceType::Topic, PatternType::Literal);
            *rule == own || (is_for_topic && rule.selects(Resource::topic(&own.name)))
        };
        denials.get(&(&own.principal, own.operation)).is_some_and(|rules| rules.iter().any(covers))
    };
    let is_followed =
        |rule: &&AccessRule| link.spec.copies_rules || (rule.deny && !is_denied_at_source(rule));
    let removed = mirror.rules.difference(&wanted).filter(is_followed).map(|rule| (false, rule));
    // Changes that take rights away come first.
    let mut changes = Vec::from_iter(added.chain(removed));
    // A promoted topic keeps a permission that it has had through a wider rule.
    let replaces_wider = |rule: &AccessRule| {
        let mut wider = mirror.rules.difference(&wanted).filter(|old| !old.deny && *old != rule);
        !rule.deny
            && wider.any(|old| old.principal == rule.principal && grants_as_much(old, rule, &rule.name))
    };
    changes.retain(|(is_added, rule)| {
        !is_of_promoted_topic(rule, mirror) || (*is_added && replaces_wider(rule))
    });
    changes.sort_by_key(|(is_added, rule)| *is_added != rule.deny);
    for some in changes.chunks(MAX_ACCESS_CHANGES) {
        let rules = |adds| {
            some.iter().filter(|(is_added, _)| *is_added == adds).map(|(_, rule)| (*rule).clone()).collect()
        };
        link.mirrors
            .change(link.name, MirrorChange::Rules { added: rules(true), removed: rules(false) })
            .await?;
    }
    Ok(findings)
}

/// The rules that stand for a denial of the source in a mirror that copies no other rules. They protect what is copied,
/// and take nothing from the users of this cluster's `own` topics.
fn denials_for_data(
    rule: &AccessRule,
    spec: &MirrorSpec,
    copied: &BTreeSet<&str>,
    own: &[&str],
) -> Vec<AccessRule> {
    let selects = |topic: &&str| rule.selects(Resource::topic(topic)) && !is_reserved(topic);
    let is_kept = match rule.resource_type {
        ResourceType::Topic if own.iter().any(selects) => {
            let for_topic = |topic: &str| AccessRule {
                pattern_type: PatternType::Literal,
                name: topic.to_owned(),
                ..rule.clone()
            };
            return copied.iter().copied().filter(selects).map(for_topic).collect();
        }
        ResourceType::Topic => matches_all(&spec.topics) || copied.iter().any(selects),
        ResourceType::Subject => spec.copies_schemas,
        ResourceType::Group => matches_all(&spec.topics),
        ResourceType::TransactionalId | ResourceType::Cluster => false,
    };
    Vec::from_iter(is_kept.then(|| rule.clone()))
}

/// Whether a rule belongs to a topic that this cluster owns now.
pub fn is_of_promoted_topic(rule: &AccessRule, mirror: &Mirror) -> bool {
    (rule.resource_type, rule.pattern_type) == (ResourceType::Topic, PatternType::Literal)
        && mirror.promoted.contains(rule.name.as_str())
}

/// Whether `one` covers the operation of `other` on a topic.
fn grants_as_much(one: &AccessRule, other: &AccessRule, topic: &str) -> bool {
    [other.operation, Operation::All].contains(&one.operation) && one.selects(Resource::topic(topic))
}

/// Takes from the users of a former primary the permissions on the copied topics that they lack at its successor.
/// Also lifts the denials for single topics that the successor has got and removed.
/// The mirror has not added these rules, because they are from before the switch.
async fn remove_revoked(
    link: Link<'_>,
    of_source: &[AccessRule],
    copied: &BTreeSet<&str>,
    own: &[&str],
) -> Result<(), Problem> {
    let image = link.image();
    let Some(mirror) = image.mirrors().get(link.name) else { return Ok(()) };
    let mut allowed = BTreeMap::<_, Vec<&AccessRule>>::new();
    for rule in of_source.iter().filter(|rule| !rule.deny) {
        allowed.entry(&rule.principal).or_default().push(rule);
    }
    let is_revoked = |rule: &AccessRule| {
        let selects = |topic: &str| rule.selects(Resource::topic(topic));
        let is_allowed_at_source = |topic: &str| {
            allowed.get(&rule.principal).into_iter().flatten().any(|other| grants_as_much(other, rule, topic))
        };
        link.spec.copies_rules
            && !rule.deny
            && !mirror.rules.contains(rule)
            && copied
                .iter()
                .any(|topic| selects(topic) && !is_reserved(topic) && !is_allowed_at_source(topic))
            && !own.iter().any(|topic| selects(topic) && !is_reserved(topic))
            && !mirror.promoted.iter().any(|topic| selects(topic.as_str()))
    };
    let denials = BTreeSet::from_iter(of_source.iter().filter(|rule| rule.deny));
    let is_lifted = |rule: &AccessRule| {
        let origin = image.topic(&rule.name).and_then(|topic| topic.unpromoted_mirror());
        let fork = origin.filter(|origin| origin.mirror == link.name).and_then(|origin| origin.fork.as_ref());
        rule.deny
            && (rule.resource_type, rule.pattern_type) == (ResourceType::Topic, PatternType::Literal)
            && fork.is_some_and(|fork| !fork.moved_state.is_unknown())
            && !mirror.rules.contains(rule)
            && !denials.contains(rule)
    };
    let revoked =
        Vec::from_iter(image.access().rules().iter().filter(|rule| is_revoked(rule) || is_lifted(rule)));
    for some in revoked.chunks(MAX_ACCESS_CHANGES) {
        let changes = some.iter().cloned().map(AccessChange::RemoveRule).collect();
        let version = link.mirrors.local.controller.change_access(changes, CHANGE_TIME).await?;
        link.mirrors.local.wait_applied(version.get(), Instant::now() + CHANGE_TIME).await?;
        for rule in some {
            tracing::info!(mirror = link.name, %rule, "a failback has removed a rule that its source lacks");
        }
    }
    Ok(())
}

/// The names of the source's topics that the mirror copies, is about to take over, or has promoted.
/// A local topic can have taken a name.
fn copied_topics<'a>(link: Link<'_>, view: &'a View) -> BTreeSet<&'a str> {
    let image = link.image();
    let promoted = image.mirrors().get(link.name).map(|mirror| &mirror.promoted);
    let is_copied = |name: &&str| match image.topic(name) {
        None => wants_topic(link.spec, name),
        Some(own) => {
            own.mirror.as_ref().is_some_and(|origin| origin.mirror == link.name)
                || promoted.is_some_and(|promoted| promoted.contains(*name))
                || (wants_topic(link.spec, name)
                    && view.topic(name).is_some_and(|source| failback::check(link, own, source).is_ok()))
        }
    };
    view.metadata.topics.keys().map(String::as_str).filter(is_copied).collect()
}

/// The rules that stand for a rule of the source. A mirror of some topics allows nothing on other ones, such
/// as this cluster's `own`.
fn limited(rule: &AccessRule, spec: &MirrorSpec, copied: &BTreeSet<&str>, own: &[&str]) -> Vec<AccessRule> {
    let selects_all = matches_all(&spec.topics);
    match rule.resource_type {
        ResourceType::Cluster if !rule.deny && !selects_all => return Vec::new(),
        ResourceType::Topic if !rule.deny && !(selects_all && spec.excluded_topics.is_empty()) => {}
        _ => return vec![rule.clone()],
    }
    let with_name =
        |pattern_type, name: &str| AccessRule { pattern_type, name: name.to_owned(), ..rule.clone() };
    let prefix = match rule.pattern_type {
        PatternType::Literal if rule.name == "*" => "",
        PatternType::Literal => return Vec::from_iter(copied.contains(&*rule.name).then(|| rule.clone())),
        PatternType::Prefixed => &rule.name,
    };
    // A rule for a prefix also covers the topics that are created after the promotion.
    let patterns: &[String] = if spec.excluded_topics.is_empty() { &spec.topics } else { &[] };
    let prefixes =
        patterns.iter().filter_map(|pattern| pattern.strip_suffix('*')).filter(|start| !start.contains('*'));
    let mut common = Vec::from_iter(prefixes.filter_map(|wanted| {
        if wanted.starts_with(prefix) { Some(wanted) } else { prefix.starts_with(wanted).then_some(prefix) }
    }));
    common.retain(|one| !own.iter().any(|name| name.starts_with(one)));
    let others = copied
        .iter()
        .filter(|name| name.starts_with(prefix) && !common.iter().any(|one| name.starts_with(one)));
    let for_prefixes = common.iter().map(|one| with_name(PatternType::Prefixed, one));
    for_prefixes.chain(others.map(|name| with_name(PatternType::Literal, name))).collect()
}
