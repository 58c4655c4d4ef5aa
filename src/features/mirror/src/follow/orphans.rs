//! Keeps the source's access rules from opening topics that only have the name of one of its topics.

use super::topics::{is_gone, view_all};
use super::{Link, rules};
use crate::problem::{Findings, Problem};
use crate::spec::wants_topic;
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_metadata::TopicImage;
use thalweg_types::TopicName;
use thalweg_types::access::{AccessRule, PatternType, Resource, RoleMember};

/// The topics of this cluster whose records the source's rules no longer protect, or never did. The source has deleted
/// them, or has another topic with their name.
pub struct Orphans<'a> {
    link: Link<'a>,
    names: Vec<TopicName>,
    /// The topics that block a change, and whether that change is also about something else.
    blocking: BTreeMap<TopicName, bool>,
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
        Ok(Orphans { link, names, blocking: BTreeMap::new() })
    }

    fn selected_by(&self, rule: &AccessRule) -> impl Iterator<Item = &TopicName> {
        self.names.iter().filter(|name| rule.selects(Resource::topic(name.as_str())))
    }

    /// Whether the addition of this permission, or the removal of this denial, must wait. Remembers that for
    /// [`Self::into_findings`].
    pub fn hold_back(&mut self, rule: &AccessRule) -> bool {
        self.block(rule, !rules::is_for_one_topic(rule))
    }

    /// Like [`Self::hold_back`], for a new member of a role.
    pub fn hold_back_member(&mut self, member: &RoleMember) -> bool {
        let image = self.link.image();
        !self.names.is_empty()
            && image
                .access()
                .rules()
                .of(member.role.as_str())
                .any(|rule| !rule.deny && self.block(&rule, true))
    }

    fn block(&mut self, rule: &AccessRule, affects_others: bool) -> bool {
        let Some(name) = self.selected_by(rule).next().cloned() else { return false };
        *self.blocking.entry(name).or_default() |= affects_others;
        true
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

    /// One line for each topic that blocks a change. It is a problem if other topics lack that change too.
    pub fn into_findings(self) -> Findings {
        let mut findings = Findings::default();
        for (name, affects_others) in self.blocking {
            let message = format!(
                "a change of rules or roles is not copied, because it would open topic {name}, which is no copy of a \
                 topic that the source has now; delete it here"
            );
            if affects_others {
                findings.problems.push(Problem::permanent(message));
            } else {
                findings.notes.push(message);
            }
        }
        findings
    }
}
