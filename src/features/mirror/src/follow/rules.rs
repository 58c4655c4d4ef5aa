//! Follows the source's access rules.

use super::orphans::Orphans;
use super::{Link, failback, revoked, state};
use crate::problem::{Findings, Problem};
use crate::source::View;
use crate::spec::{matches_all, wants_topic};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_kafka::source::{self as wire, Acl, Code};
use thalweg_metadata::mirror::{Mirror, MirrorChange, MirrorSpec};
use thalweg_proto::internal::v1::ExportRulesRequest;
use thalweg_types::access::{
    AccessRule, MAX_ACCESS_CHANGES, MAX_RULES, Operation, PatternType, Resource, ResourceType, RoleMember,
};
use thalweg_types::internal_topics::is_reserved;

/// Adds the source's rules, and removes those that the mirror has added and the source no longer has. A mirror that does
/// not copy rules still copies those of a Thalweg source that deny.
pub async fn copy(link: Link<'_>, view: &View) -> Result<Findings, Problem> {
    let copied = async {
        match read(link, view).await? {
            Some(access) => apply(link, view, access).await,
            None => Ok(Findings::default()),
        }
    };
    copied.await.map_err(|problem| problem.about("access rules"))
}

/// The access rules of the source.
struct SourceRules {
    acls: Vec<Acl>,
    /// The members of its roles, if the mirror follows them.
    members: Option<BTreeSet<RoleMember>>,
}

/// Whether a mirror from Thalweg copies the members of roles. In a mirror of some topics, a membership would also grant
/// what this cluster allows to the role.
pub fn copies_members(spec: &MirrorSpec) -> bool {
    spec.copies_rules && matches_all(&spec.topics) && spec.excluded_topics.is_empty()
}

/// `None` if the mirror follows no rules.
async fn read(link: Link<'_>, view: &View) -> Result<Option<SourceRules>, Problem> {
    if state::is_carried(link, &view.address).await? {
        let cluster_id = link.image().cluster_id().map(|id| id.0.to_string()).unwrap_or_default();
        let request = ExportRulesRequest { only_denials: !link.spec.copies_rules, cluster_id };
        let (mut rules, members) = link.source.export_rules(&view.address, request).await?;
        if !copies_members(link.spec) {
            rules.extend(denials_for_members(link, &rules, &members)?);
        }
        return Ok(Some(SourceRules {
            acls: rules.into_iter().map(|rule| Acl { is_denial: rule.deny, rule: Ok(rule) }).collect(),
            members: copies_members(link.spec).then(|| members.into_iter().collect()),
        }));
    }
    if !link.spec.copies_rules {
        return Ok(None);
    }
    match link.source.call(&view.address, &wire::describe_acls()).await? {
        Err(Code::SECURITY_DISABLED) => Err(Problem::permanent("the source has no access control")),
        acls => Ok(Some(SourceRules { acls: acls?, members: None })),
    }
}

/// The denials of roles, for each of the source's members who lacks the role in this cluster.
fn denials_for_members(
    link: Link<'_>,
    rules: &[AccessRule],
    members: &[RoleMember],
) -> Result<Vec<AccessRule>, Problem> {
    let image = link.image();
    let mut outsiders = BTreeMap::<_, Vec<_>>::new();
    for member in members.iter().filter(|member| !image.access().has_member(member)) {
        outsiders.entry(&member.role).or_default().push(&member.principal);
    }
    let mut denials = Vec::new();
    for rule in rules.iter().filter(|rule| rule.deny) {
        let of_role = outsiders.get(&rule.principal).into_iter().flatten();
        denials
            .extend(of_role.map(|principal| AccessRule { principal: (*principal).clone(), ..rule.clone() }));
        if denials.len() > MAX_RULES {
            return Err(Problem::permanent("the rules that deny something to roles have too many members"));
        }
    }
    Ok(denials)
}

async fn apply(
    link: Link<'_>,
    view: &View,
    SourceRules { acls, members }: SourceRules,
) -> Result<Findings, Problem> {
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
    let mut orphans = Orphans::find(link).await?;
    let failback = revoked::Failback { link, of_source: &of_source, copied: &copied, own: &own };
    let is_failback = link.spec.is_failback && findings.problems.is_empty();
    if is_failback {
        findings.notes.extend(failback.revoke_permissions(members.as_ref()).await?);
    }
    let (waiting_members, new_members): (Vec<_>, Vec<_>) = members
        .iter()
        .flatten()
        .filter(|member| !image.access().has_member(member))
        .cloned()
        .partition(|member| orphans.hold_back_member(member));
    wanted.extend(denials_for_members(link, &of_source, &waiting_members)?);
    let is_leaving = |member: &RoleMember| {
        members.as_ref().is_some_and(|members| !members.contains(member))
            && (is_failback || mirror.members.contains(member))
    };
    for member in image.access().members().filter(is_leaving) {
        wanted.extend(orphans.denials_for_leaving(&member));
    }
    // A membership can deny too. So it comes before the rules that allow, and goes after them.
    for some in new_members.chunks(MAX_ACCESS_CHANGES) {
        link.mirrors
            .change(link.name, MirrorChange::Members { added: some.to_vec(), removed: Vec::new() })
            .await?;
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
    changes.retain(|(is_added, rule)| *is_added == rule.deny || !orphans.hold_back(rule));
    changes.sort_by_key(|(is_added, rule)| *is_added != rule.deny);
    for some in changes.chunks(MAX_ACCESS_CHANGES) {
        let rules = |adds| {
            some.iter().filter(|(is_added, _)| *is_added == adds).map(|(_, rule)| (*rule).clone()).collect()
        };
        link.mirrors
            .change(link.name, MirrorChange::Rules { added: rules(true), removed: rules(false) })
            .await?;
    }
    let old_members = members.iter().flat_map(|members| mirror.members.difference(members));
    for some in Vec::from_iter(old_members.cloned()).chunks(MAX_ACCESS_CHANGES) {
        link.mirrors
            .change(link.name, MirrorChange::Members { added: Vec::new(), removed: some.to_vec() })
            .await?;
    }
    if is_failback {
        failback.remove_denials_and_members(members.as_ref(), &mut orphans).await?;
    }
    findings.problems.extend(orphans.into_problems());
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
        ResourceType::Group | ResourceType::TransactionalId | ResourceType::Cluster => {
            matches_all(&spec.topics)
        }
    };
    Vec::from_iter(is_kept.then(|| rule.clone()))
}

/// Whether a rule belongs to a topic that this cluster owns now.
pub fn is_of_promoted_topic(rule: &AccessRule, mirror: &Mirror) -> bool {
    (rule.resource_type, rule.pattern_type) == (ResourceType::Topic, PatternType::Literal)
        && mirror.promoted.contains(rule.name.as_str())
}

/// Whether `one` covers the operation of `other` on a topic.
pub(super) fn grants_as_much(one: &AccessRule, other: &AccessRule, topic: &str) -> bool {
    [other.operation, Operation::All].contains(&one.operation) && one.selects(Resource::topic(topic))
}

/// The names of the source's topics that the mirror copies, is about to take over, or has promoted.
/// A local topic can have taken a name.
pub(super) fn copied_topics<'a>(link: Link<'_>, view: &'a View) -> BTreeSet<&'a str> {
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
