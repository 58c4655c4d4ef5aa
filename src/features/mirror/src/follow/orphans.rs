//! Keeps the source's access rules from opening topics that only have the name of one of its topics.

use super::topics::{is_gone, view_all};
use super::{Link, rules};
use crate::problem::Problem;
use crate::spec::wants_topic;
use std::collections::BTreeSet;
use std::sync::Arc;
use thalweg_metadata::TopicImage;
use thalweg_types::TopicName;
use thalweg_types::access::{AccessRule, PatternType, Resource, RoleMember};

/// The topics of this cluster whose records the source's rules no longer protect, or never did. The source has deleted
/// them, or has another topic with their name.
pub struct Orphans<'a> {
    link: Link<'a>,
    names: Vec<TopicName>,
    /// Those for which a change waits.
    with_waiting_changes: BTreeSet<TopicName>,
}

impl<'a> Orphans<'a> {
    /// Call it after reading the rules, so that it knows each deletion that came before them.
    pub async fn find(link: Link<'a>) -> Result<Orphans<'a>, Problem> {
        let view = view_all(link).await?;
        let copied = rules::copied_topics(link, &view);
        let is_orphan = |topic: &&Arc<TopicImage>| {
            if topic.unpromoted_mirror().is_some_and(|origin| origin.mirror == link.name) {
                return is_gone(topic, &view);
            }
            let name = topic.name.as_str();
            let has_moved_to_source =
                topic.config.replaced_by.as_ref().is_some_and(|one| one.cluster == link.spec.source_cluster);
            wants_topic(link.spec, name)
                && !copied.contains(name)
                && (has_moved_to_source || view.topic(name).is_some())
        };
        let names = link.image().topics().filter(is_orphan).map(|topic| topic.name.clone()).collect();
        Ok(Orphans { link, names, with_waiting_changes: BTreeSet::new() })
    }

    fn selected_by(&self, rule: &AccessRule) -> impl Iterator<Item = &TopicName> {
        self.names.iter().filter(|name| rule.selects(Resource::topic(name.as_str())))
    }

    /// Whether the addition of this permission, or the removal of this denial, must wait. Remembers that for
    /// [`Self::into_problems`].
    pub fn hold_back(&mut self, rule: &AccessRule) -> bool {
        let first = self.selected_by(rule).next().cloned();
        self.with_waiting_changes.extend(first.clone());
        first.is_some()
    }

    /// Like [`Self::hold_back`], for a new member of a role.
    pub fn hold_back_member(&mut self, member: &RoleMember) -> bool {
        let image = self.link.image();
        !self.names.is_empty()
            && image.access().rules().of(member.role.as_str()).any(|rule| !rule.deny && self.hold_back(&rule))
    }

    /// The rules that go on denying a member what its role denies on these topics.
    pub fn denials_for_leaving(&self, member: &RoleMember) -> Vec<AccessRule> {
        let image = self.link.image();
        let mut denials = Vec::new();
        for rule in image.access().rules().of(member.role.as_str()).filter(|rule| rule.deny) {
            denials.extend(self.selected_by(&rule).map(|name| AccessRule {
                principal: member.principal.clone(),
                pattern_type: PatternType::Literal,
                name: name.to_string(),
                ..rule.clone()
            }));
        }
        denials
    }

    /// One problem for each topic that has held back a change.
    pub fn into_problems(self) -> impl Iterator<Item = Problem> {
        self.with_waiting_changes.into_iter().map(|name| {
            Problem::permanent(format!(
                "a change of rules or roles is not copied, because it would open topic {name}, which is no copy of a \
                 topic that the source has now; delete it here"
            ))
        })
    }
}
