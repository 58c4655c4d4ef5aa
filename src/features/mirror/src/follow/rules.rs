//! Follows the source's access rules.

use super::orphans::Orphans;
use super::revoked::Revoker;
use super::{Link, failback, state};
use crate::export::ExportedRules;
use crate::problem::{Findings, Problem};
use crate::source::View;
use crate::spec::{matches_all, wants_topic};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_kafka::source::{self as wire, Acl, Code};
use thalweg_metadata::MetadataImage;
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
#[derive(Default)]
struct SourceRules {
    acls: Vec<Acl>,
    /// The further rules that it has copied from this cluster.
    copied_from_here: Vec<AccessRule>,
    /// The members of its roles, if it is Thalweg and the mirror copies rules.
    members: Option<BTreeSet<RoleMember>>,
}

/// Whether a mirror from Thalweg adds members to roles. In a mirror of some topics, a membership would also grant
/// what this cluster allows to the role.
pub fn copies_members(spec: &MirrorSpec) -> bool {
    spec.copies_rules && matches_all(&spec.topics) && spec.excluded_topics.is_empty()
}

/// `None` if the mirror follows no rules.
async fn read(link: Link<'_>, view: &View) -> Result<Option<SourceRules>, Problem> {
    if state::is_carried(link, &view.address).await? {
        let cluster_id = link.image().cluster_id().map(|id| id.0.to_string()).unwrap_or_default();
        let request = ExportRulesRequest { only_denials: !link.spec.copies_rules, cluster_id };
        let ExportedRules { mut rules, copied_from_caller, members } =
            link.source.export_rules(&view.address, request).await?;
        if !copies_members(link.spec) {
            rules.extend(denials_for_members(link, &rules, &members)?);
        }
        return Ok(Some(SourceRules {
            acls: rules.into_iter().map(|rule| Acl { is_denial: rule.deny, rule: Ok(rule) }).collect(),
            copied_from_here: copied_from_caller,
            members: link.spec.copies_rules.then(|| members.into_iter().collect()),
        }));
    }
    if !link.spec.copies_rules {
        return Ok(None);
    }
    match link.source.call(&view.address, &wire::describe_acls()).await? {
        Err(Code::SECURITY_DISABLED) => Err(Problem::permanent("the source has no access control")),
        acls => Ok(Some(SourceRules { acls: acls?, ..SourceRules::default() })),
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

async fn apply(link: Link<'_>, view: &View, source: SourceRules) -> Result<Findings, Problem> {
    let SourceRules { acls, copied_from_here, members } = source;
    let image = link.image();
    let Some(mirror) = image.mirrors().get(link.name) else { return Ok(Findings::default()) };
    let copied = copied_topics(link, view);
    let own =
        Vec::from_iter(image.topics().map(|topic| topic.name.as_str()).filter(|name| !copied.contains(name)));
    let of_source = Vec::from_iter(acls.iter().filter_map(|acl| acl.rule.clone().ok()));
    let (mut wanted, mut findings) = wanted_rules(link.spec, acls, &copied, &own);
    let mut orphans = Orphans::find(link).await?;
    let revoker = (link.spec.is_failback && findings.problems.is_empty()).then_some(Revoker {
        link,
        of_source: &of_source,
        copied_from_here: &copied_from_here,
        members: members.as_ref(),
        copied: &copied,
        own: &own,
    });

    let missing = members.iter().flatten().filter(|member| !image.access().has_member(member));
    let (waiting_members, new_members): (Vec<_>, Vec<_>) = missing
        .filter(|_| copies_members(link.spec))
        .cloned()
        .partition(|member| orphans.hold_back_member(member));
    wanted.extend(denials_for_members(link, &of_source, &waiting_members)?);
    let old_members = members.iter().flat_map(|members| mirror.members.difference(members));
    let old_members = Vec::from_iter(old_members.cloned());
    let revoked_members = revoker.iter().flat_map(|revoker| revoker.revoked_members(&image));
    for member in old_members.iter().cloned().chain(revoked_members) {
        wanted.extend(orphans.denials_for_leaving(&member));
    }
    let (mut granting, restricting): (Vec<_>, Vec<_>) =
        rule_changes(&image, mirror, &wanted, &of_source).into_iter().partition(RuleChange::grants);
    granting.retain(|change| !orphans.hold_back(change.rule));

    // Nobody may do more in between. A membership can deny too, so it comes before the rules that allow.
    if let Some(revoker) = &revoker {
        revoker.remove_permissions().await?;
    }
    change_rules(link, &restricting).await?;
    let add = |added| MirrorChange::Members { added, removed: Vec::new() };
    if findings.ok(change_members(link, &new_members, add).await).is_some() {
        change_rules(link, &granting).await?;
    }
    let remove = |removed| MirrorChange::Members { added: Vec::new(), removed };
    change_members(link, &old_members, remove).await?;
    if let Some(revoker) = &revoker {
        revoker.remove_denials_and_members(&mut orphans).await?;
        findings.problems.extend(revoker.excess_rights());
        findings.notes.extend(revoker.note_on_the_rest());
    }
    findings.extend(orphans.into_findings());
    Ok(findings)
}

/// The rules that stand for those of the source in this cluster, and what is left out.
fn wanted_rules(
    spec: &MirrorSpec,
    acls: Vec<Acl>,
    copied: &BTreeSet<&str>,
    own: &[&str],
) -> (BTreeSet<AccessRule>, Findings) {
    let mut findings = Findings::default();
    let mut wanted = BTreeSet::new();
    for acl in acls {
        match acl.rule {
            Ok(rule) if !spec.copies_rules => wanted.extend(denials_for_data(&rule, spec, copied, own)),
            Ok(rule) => {
                let limited = limited(&rule, spec, copied, own);
                if limited.is_empty() && rule.resource_type == ResourceType::Cluster {
                    let why = "the mirror copies only some topics";
                    findings.notes.push(format!("the access rule \"{rule}\" is not copied, because {why}"));
                } else if !limited.is_empty() && !limited.contains(&rule) {
                    findings
                        .notes
                        .push(format!("the access rule \"{rule}\" applies only to the copied topics"));
                }
                wanted.extend(limited);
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
    (wanted, findings)
}

/// The addition or the removal of a rule.
struct RuleChange<'a> {
    rule: &'a AccessRule,
    is_added: bool,
}

impl RuleChange<'_> {
    /// Whether somebody may do more afterwards.
    fn grants(&self) -> bool {
        self.is_added != self.rule.deny
    }
}

/// The changes after which this cluster has the `wanted` rules, and no others of the mirror.
fn rule_changes<'a>(
    image: &MetadataImage,
    mirror: &'a Mirror,
    wanted: &'a BTreeSet<AccessRule>,
    of_source: &[AccessRule],
) -> Vec<RuleChange<'a>> {
    // The rules from a time with `--acls` stay, and so do the denials that limit them. A denial for one topic can be
    // newer than this view of the topics.
    let mut denials = BTreeMap::<_, Vec<&AccessRule>>::new();
    for rule in of_source.iter().filter(|rule| rule.deny) {
        denials.entry((&rule.principal, rule.operation)).or_default().push(rule);
    }
    let is_denied_at_source = |own: &AccessRule| {
        let covers = |rule: &&AccessRule| {
            *rule == own || (is_for_one_topic(own) && rule.selects(Resource::topic(&own.name)))
        };
        denials.get(&(&own.principal, own.operation)).is_some_and(|rules| rules.iter().any(covers))
    };
    let is_removed = |rule: &&AccessRule| {
        (mirror.spec.copies_rules || (rule.deny && !is_denied_at_source(rule)))
            && !is_of_promoted_topic(rule, mirror)
    };
    // A promoted topic keeps a permission that it has had through a wider rule.
    let replaces_wider = |rule: &AccessRule| {
        let mut wider = mirror.rules.difference(wanted).filter(|old| !old.deny && *old != rule);
        !rule.deny
            && wider.any(|old| old.principal == rule.principal && grants_as_much(old, rule, &rule.name))
    };
    let is_added = |rule: &&AccessRule| {
        !image.access().rules().contains(rule)
            && (!is_of_promoted_topic(rule, mirror) || replaces_wider(rule))
    };
    let added = wanted.iter().filter(is_added).map(|rule| RuleChange { rule, is_added: true });
    let removed = mirror.rules.difference(wanted).filter(is_removed);
    added.chain(removed.map(|rule| RuleChange { rule, is_added: false })).collect()
}

async fn change_rules(link: Link<'_>, changes: &[RuleChange<'_>]) -> Result<(), Problem> {
    for some in changes.chunks(MAX_ACCESS_CHANGES) {
        let rules = |is_added| {
            some.iter()
                .filter(|change| change.is_added == is_added)
                .map(|change| change.rule.clone())
                .collect()
        };
        link.mirrors
            .change(link.name, MirrorChange::Rules { added: rules(true), removed: rules(false) })
            .await?;
    }
    Ok(())
}

async fn change_members(
    link: Link<'_>,
    members: &[RoleMember],
    change: fn(Vec<RoleMember>) -> MirrorChange,
) -> Result<(), Problem> {
    for some in members.chunks(MAX_ACCESS_CHANGES) {
        link.mirrors.change(link.name, change(some.to_vec())).await?;
    }
    Ok(())
}

/// Whether a rule names exactly one topic.
pub(super) fn is_for_one_topic(rule: &AccessRule) -> bool {
    (rule.resource_type, rule.pattern_type) == (ResourceType::Topic, PatternType::Literal) && rule.name != "*"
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
    is_for_one_topic(rule) && mirror.promoted.contains(rule.name.as_str())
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
