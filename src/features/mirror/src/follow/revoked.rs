//! Removes the access rules of a former primary that its successor lacks. The mirror has not added these rules, because
//! they are from before the switch.

use super::Link;
use super::orphans::Orphans;
use super::rules::grants_as_much;
use crate::CHANGE_TIME;
use crate::problem::Problem;
use crate::spec::{matches_all, wants_topic};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_metadata::MetadataImage;
use thalweg_metadata::mirror::Fork;
use thalweg_types::access::{
    AccessChange, AccessRule, MAX_ACCESS_CHANGES, PatternType, Resource, ResourceType, RoleMember,
};
use thalweg_types::internal_topics::is_reserved;
use tokio::time::Instant;

/// One round of a failback's rules.
pub struct Failback<'a> {
    pub link: Link<'a>,
    /// The rules of the source.
    pub of_source: &'a [AccessRule],
    /// The topics that the mirror copies.
    pub copied: &'a BTreeSet<&'a str>,
    /// The other topics of this cluster.
    pub own: &'a [&'a str],
}

impl Failback<'_> {
    /// Takes the permissions away that users lack at the source. Returns notes about those that it must leave,
    /// also for the memberships that are not among the source's `members`.
    pub async fn revoke_permissions(
        &self,
        members: Option<&BTreeSet<RoleMember>>,
    ) -> Result<Vec<String>, Problem> {
        let image = self.link.image();
        let Some(mirror) = image.mirrors().get(self.link.name).filter(|_| self.link.spec.copies_rules) else {
            return Ok(Vec::new());
        };
        let mut allowed = BTreeMap::<_, Vec<&AccessRule>>::new();
        for rule in self.of_source.iter().filter(|rule| !rule.deny) {
            allowed.entry(&rule.principal).or_default().push(rule);
        }
        let is_whole = self.is_whole(&image);
        let is_revoked = |rule: &AccessRule| {
            let selects = |topic: &str| rule.selects(Resource::topic(topic)) && !is_reserved(topic);
            let is_allowed_at_source = |topic: &str| {
                allowed
                    .get(&rule.principal)
                    .into_iter()
                    .flatten()
                    .any(|other| grants_as_much(other, rule, topic))
            };
            self.copied.iter().any(|topic| selects(topic) && !is_allowed_at_source(topic))
                && !self.own.iter().any(|topic| selects(topic))
                && !mirror.promoted.iter().any(|topic| selects(topic.as_str()))
        };
        let mut changes = Vec::new();
        let mut kept = 0;
        for rule in self.only_here(&image).filter(|rule| !rule.deny) {
            if is_whole || is_revoked(&rule) {
                changes.push(AccessChange::RemoveRule(rule));
            } else if rule.resource_type != ResourceType::Topic
                || self.copied.iter().any(|topic| rule.selects(Resource::topic(topic)))
            {
                kept += 1;
            }
        }
        self.change(changes).await?;
        if let Some(members) = members.filter(|_| !is_whole) {
            kept += image.access().members().filter(|member| !members.contains(member)).count();
        }
        let note = format!(
            "this cluster has {kept} permissions and memberships that the source lacks, and that may apply to what is \
             copied; they stay, because it has topics of its own. Compare `thalweg acl list` and `thalweg role list`"
        );
        Ok(Vec::from_iter((kept > 0).then_some(note)))
    }

    /// Removes the denials that the source has got and removed, and the memberships that are not among its `members`.
    pub async fn remove_denials_and_members(
        &self,
        members: Option<&BTreeSet<RoleMember>>,
        orphans: &mut Orphans<'_>,
    ) -> Result<(), Problem> {
        let image = self.link.image();
        let is_whole = self.is_whole(&image);
        // After a forced failover, the source may never have had a denial.
        let was_planned = |fork: &Fork| !fork.moved_state.is_unknown();
        let has_got_all = is_whole && self.forks(&image).all(|(_, fork)| was_planned(fork));
        let moved = BTreeSet::from_iter(
            self.forks(&image).filter(|(_, fork)| was_planned(fork)).map(|(name, _)| name),
        );
        let is_lifted = |rule: &AccessRule| {
            let is_for_topic =
                (rule.resource_type, rule.pattern_type) == (ResourceType::Topic, PatternType::Literal);
            rule.deny && (has_got_all || (is_for_topic && moved.contains(rule.name.as_str())))
        };
        let lifted = self.only_here(&image).filter(|rule| is_lifted(rule) && !orphans.hold_back(rule));
        let mut changes = Vec::from_iter(lifted.map(AccessChange::RemoveRule));
        if let Some(members) = members.filter(|_| is_whole) {
            let ended = image.access().members().filter(|member| !members.contains(member));
            changes.extend(ended.map(AccessChange::RemoveMember));
        }
        self.change(changes).await
    }

    /// The topics that the failback has taken over, and still copies.
    fn forks<'i>(&self, image: &'i MetadataImage) -> impl Iterator<Item = (&'i str, &'i Fork)> {
        image.topics().filter_map(move |topic| {
            let origin = topic.unpromoted_mirror().filter(|origin| origin.mirror == self.link.name)?;
            Some((topic.name.as_str(), origin.fork.as_ref()?))
        })
    }

    /// Whether this cluster is nothing but the standby of its successor.
    fn is_whole(&self, image: &MetadataImage) -> bool {
        // The successor may have deleted a topic that it had taken over.
        let has_moved = |name: &str| {
            let successor = image.topic(name).and_then(|topic| topic.config.replaced_by.as_ref());
            successor.is_some_and(|one| one.cluster == self.link.spec.source_cluster)
                && wants_topic(self.link.spec, name)
        };
        matches_all(&self.link.spec.topics)
            && self.own.iter().all(|topic| is_reserved(topic) || has_moved(topic))
            && image.mirrors().get(self.link.name).is_some_and(|mirror| mirror.promoted.is_empty())
            && self.forks(image).next().is_some()
    }

    /// The rules that the source lacks, and that the mirror has not added.
    fn only_here<'i>(&'i self, image: &'i MetadataImage) -> impl Iterator<Item = AccessRule> + 'i {
        let of_source = BTreeSet::from_iter(self.of_source);
        let added = image.mirrors().get(self.link.name).map(|mirror| &mirror.rules);
        let rules = image.access().rules().iter();
        rules
            .filter(move |rule| !of_source.contains(rule) && added.is_some_and(|added| !added.contains(rule)))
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
