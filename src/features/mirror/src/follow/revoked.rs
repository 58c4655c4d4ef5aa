//! Removes the access rules of a former primary that its successor lacks. The mirror has not added these rules, because
//! they are from before the switch.

use super::Link;
use super::orphans::Orphans;
use super::rules::{copies_members, grants_as_much, is_for_one_topic};
use crate::CHANGE_TIME;
use crate::problem::Problem;
use crate::spec::{matches_all, wants_topic};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_metadata::MetadataImage;
use thalweg_metadata::mirror::Fork;
use thalweg_types::access::{
    AccessChange, AccessRule, MAX_ACCESS_CHANGES, Principal, Resource, ResourceType, RoleMember,
};
use thalweg_types::internal_topics::is_reserved;
use tokio::time::Instant;

/// One round of a failback's removals.
pub struct Revoker<'a> {
    pub link: Link<'a>,
    /// The rules of the source.
    pub of_source: &'a [AccessRule],
    /// Its further rules, which it has copied from this cluster.
    pub copied_from_here: &'a [AccessRule],
    /// The members of its roles, if the mirror copies rules.
    pub members: Option<&'a BTreeSet<RoleMember>>,
    /// The topics that the mirror copies.
    pub copied: &'a BTreeSet<&'a str>,
    /// The other topics of this cluster.
    pub own: &'a [&'a str],
}

impl Revoker<'_> {
    /// Takes the permissions away that users lack at the source.
    pub async fn remove_permissions(&self) -> Result<(), Problem> {
        let image = self.link.image();
        let Some(mirror) = image.mirrors().get(self.link.name) else { return Ok(()) };
        let allowed = by_principal(self.of_source.iter().filter(|rule| !rule.deny));
        let is_revoked = |rule: &AccessRule| {
            let selects = |topic: &str| rule.selects(Resource::topic(topic)) && !is_reserved(topic);
            self.copied.iter().any(|topic| selects(topic) && !covers(&allowed, rule, topic))
                && !self.own.iter().any(|topic| selects(topic))
                && !mirror.promoted.iter().any(|topic| selects(topic.as_str()))
        };
        let is_pure_standby = self.is_pure_standby(&image);
        let revoked = self.permissions_only_here(&image).filter(|rule| is_pure_standby || is_revoked(rule));
        self.change(revoked.map(AccessChange::RemoveRule).collect()).await
    }

    /// The memberships that [`Self::remove_denials_and_members`] ends.
    pub fn revoked_members(&self, image: &MetadataImage) -> Vec<RoleMember> {
        if self.is_pure_standby(image) { self.members_only_here(image) } else { Vec::new() }
    }

    /// Removes the denials that the source has received and later removed, and the memberships that it lacks.
    pub async fn remove_denials_and_members(&self, orphans: &mut Orphans<'_>) -> Result<(), Problem> {
        let image = self.link.image();
        // After a forced failover, the source may never have had a denial.
        let (planned, forced): (BTreeMap<_, _>, BTreeMap<_, _>) =
            self.forks(&image).partition(|(_, fork)| !fork.moved_state.is_unknown());
        let have_all_moved = self.is_pure_standby(&image) && forced.is_empty() && !planned.is_empty();
        let kept_permissions = Vec::from_iter(self.permissions_only_here(&image));
        let is_lifted = |rule: &AccessRule| {
            // A mirror of some topics brings no other denials. So these go only together with the permissions.
            if have_all_moved {
                return self.link.spec.copies_rules || rule.resource_type == ResourceType::Topic;
            }
            is_for_one_topic(rule)
                && planned.contains_key(rule.name.as_str())
                && !kept_permissions.iter().any(|kept| kept.selects(Resource::topic(&rule.name)))
        };
        let lifted =
            self.only_here(&image).filter(|rule| rule.deny && is_lifted(rule) && !orphans.hold_back(rule));
        let ended = self.revoked_members(&image).into_iter().map(AccessChange::RemoveMember);
        let changes = lifted.map(AccessChange::RemoveRule).chain(ended).collect();
        self.change(changes).await
    }

    /// The permissions and memberships that open a copied topic only here. They may also be meant for this cluster's own
    /// topics, so a user must decide.
    pub fn excess_rights(&self) -> Vec<Problem> {
        let image = self.link.image();
        let unpromoted =
            image.topics_of_mirror(self.link.name).filter(|(_, origin)| origin.phase.is_read_only());
        let topics = Vec::from_iter(unpromoted.map(|(topic, _)| topic.name.as_str()));
        let allowed = by_principal(self.of_source.iter().filter(|rule| !rule.deny));
        let denials = Vec::from_iter(image.access().rules().iter().filter(|rule| rule.deny));
        let denied = by_principal(denials.iter());
        let mut problems = Vec::new();
        for rule in self.permissions_only_here(&image) {
            let opens = |topic: &str| {
                rule.selects(Resource::topic(topic))
                    && !covers(&allowed, &rule, topic)
                    && !covers(&denied, &rule, topic)
            };
            if let Some(topic) = topics.iter().find(|topic| opens(topic)) {
                problems.push(Problem::permanent(format!(
                    "the source lacks the rule \"{rule}\", which opens topic {topic} and topics of this cluster; replace \
                     it here with rules for those, or add it at the source"
                )));
            }
        }
        if copies_members(self.link.spec) {
            for RoleMember { role, principal } in self.members_only_here(&image) {
                let rules =
                    Vec::from_iter(image.access().rules().of(role.as_str()).filter(|rule| !rule.deny));
                let opens = |topic: &str| rules.iter().any(|rule| rule.selects(Resource::topic(topic)));
                if let Some(topic) = topics.iter().find(|topic| opens(topic)) {
                    problems.push(Problem::permanent(format!(
                        "at the source, {principal} is no member of {role}, which opens topic {topic}; revoke the role \
                         here, or grant it there"
                    )));
                }
            }
        }
        problems
    }

    /// Says how many rules and memberships stay, although the source lacks them.
    pub fn note_on_the_rest(&self) -> Option<String> {
        let image = self.link.image();
        let may_apply = |rule: &AccessRule| {
            (rule.deny || self.link.spec.copies_rules)
                && (rule.resource_type != ResourceType::Topic
                    || self.copied.iter().any(|topic| rule.selects(Resource::topic(topic))))
        };
        let kept = self.only_here(&image).filter(may_apply).count() + self.members_only_here(&image).len();
        (kept > 0).then(|| {
            format!(
                "this cluster keeps {kept} access rules and memberships that the source lacks, and that may apply to \
                 what is copied; compare `thalweg acl list` and `thalweg role list`"
            )
        })
    }

    /// The topics that the failback has taken over, and still copies.
    fn forks<'i>(&self, image: &'i MetadataImage) -> impl Iterator<Item = (&'i str, &'i Fork)> {
        image.topics().filter_map(move |topic| {
            let origin = topic.unpromoted_mirror().filter(|origin| origin.mirror == self.link.name)?;
            Some((topic.name.as_str(), origin.fork.as_ref()?))
        })
    }

    /// Whether this cluster is nothing but the standby of its successor.
    fn is_pure_standby(&self, image: &MetadataImage) -> bool {
        // The successor may have deleted a topic that it had taken over.
        let has_moved = |name: &str| {
            let successor = image.topic(name).and_then(|topic| topic.config.replaced_by.as_ref());
            successor.is_some_and(|one| one.cluster == self.link.spec.source_cluster)
                && wants_topic(self.link.spec, name)
        };
        matches_all(&self.link.spec.topics)
            && self.own.iter().all(|topic| is_reserved(topic) || has_moved(topic))
            && image.mirrors().get(self.link.name).is_some_and(|mirror| mirror.promoted.is_empty())
            && image.topics_of_mirror(self.link.name).next().is_some()
    }

    /// The rules that the source lacks, and that the mirror has not added.
    fn only_here<'i>(&'i self, image: &'i MetadataImage) -> impl Iterator<Item = AccessRule> + 'i {
        let of_source = BTreeSet::from_iter(self.of_source.iter().chain(self.copied_from_here));
        let added = image.mirrors().get(self.link.name).map(|mirror| &mirror.rules);
        let rules = image.access().rules().iter();
        rules
            .filter(move |rule| !of_source.contains(rule) && added.is_some_and(|added| !added.contains(rule)))
    }

    /// Those of them that allow, if the mirror knows the source's.
    fn permissions_only_here<'i>(
        &'i self,
        image: &'i MetadataImage,
    ) -> impl Iterator<Item = AccessRule> + 'i {
        self.only_here(image).filter(|rule| !rule.deny && self.link.spec.copies_rules)
    }

    fn members_only_here(&self, image: &MetadataImage) -> Vec<RoleMember> {
        let is_missing = |member: &RoleMember| self.members.is_some_and(|members| !members.contains(member));
        image.access().members().filter(is_missing).collect()
    }

    async fn change(&self, changes: Vec<AccessChange>) -> Result<(), Problem> {
        let Link { mirrors, name, .. } = self.link;
        for some in changes.chunks(MAX_ACCESS_CHANGES) {
            let version = mirrors.local.controller.change_access(some.to_vec(), CHANGE_TIME).await?;
            mirrors.local.wait_applied(version.get(), Instant::now() + CHANGE_TIME).await?;
            for change in some {
                tracing::info!(mirror = name, ?change, "a failback has removed what its source lacks");
            }
        }
        Ok(())
    }
}

type RulesByPrincipal<'a> = BTreeMap<&'a Principal, Vec<&'a AccessRule>>;

fn by_principal<'a>(rules: impl Iterator<Item = &'a AccessRule>) -> RulesByPrincipal<'a> {
    let mut grouped = RulesByPrincipal::new();
    for rule in rules {
        grouped.entry(&rule.principal).or_default().push(rule);
    }
    grouped
}

/// Whether one of the `others` has the principal and the operation of a rule, on a topic.
fn covers(others: &RulesByPrincipal<'_>, rule: &AccessRule, topic: &str) -> bool {
    others.get(&rule.principal).into_iter().flatten().any(|other| grants_as_much(other, rule, topic))
}
