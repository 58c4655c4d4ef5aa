//! Decides which stored topics a request means.

use super::lineage::{Origin, is_restored_from};
use super::{Request, Restore};
use crate::{api_error, list};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use thalweg_metadata::{MetadataImage, TopicImage};
use thalweg_object_store::{TierError, topics};
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{Operation, Resource};
use thalweg_types::{ErrorCode, Timestamp, TopicId};

/// The relation between a stored topic and this cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Relation {
    /// The metadata does not know the topic.
    Unknown,
    /// This cluster has restored the topic under the requested name.
    Restored,
    /// It is a topic of this cluster.
    Own,
    /// It is a topic of this cluster, and a partition has no leader because disks were lost.
    OwnWithoutDisks,
    /// This cluster has deleted the topic, and will delete its objects.
    OwnDeleted,
}

/// A topic in the object store.
#[derive(Debug, Clone)]
pub(super) struct Candidate {
    pub id: TopicId,
    pub stored: v1::StoredTopic,
    pub relation: Relation,
}

impl Candidate {
    fn is_own(&self) -> bool {
        !matches!(self.relation, Relation::Unknown | Relation::Restored)
    }

    fn is_called(&self, name_or_id: &str) -> bool {
        self.stored.name == name_or_id || self.stored.topic_id == name_or_id
    }

    fn origin(&self) -> Origin {
        Origin::new(self.id, Timestamp(self.stored.saved_at_ms))
    }
}

impl Restore<'_> {
    /// Finds the topics of the request. If it asks for all, adds those that are left out to `not_restored`.
    pub(super) async fn select(
        &self,
        image: &MetadataImage,
        not_restored: &mut Vec<String>,
    ) -> Result<Vec<Candidate>, ApiError> {
        self.progress.begin("listing topics", 0);
        let folders = self.folders().await.map_err(api_error)?;
        let describe = |(owner, id)| async move {
            list::describe(self.tier.objects(), owner, id).await.map_err(api_error)
        };
        let described = self.progress.each("listing topics", folders.clone(), describe).await?;
        let mut candidates = Vec::new();
        let mut undescribed = Vec::new();
        for ((owner, id), stored) in folders.into_iter().zip(described) {
            match stored {
                Some(stored) if self.is_visible(&stored) => {
                    candidates.push(Candidate { id, relation: self.relation(image, id, &stored), stored });
                }
                Some(_) => {}
                None => undescribed.push((owner, id)),
            }
        }
        let is_filtered = !self.caller.access.may(Operation::Describe, Resource::ALL_TOPICS);
        let selector = Selector { candidates: &candidates, request: &self.request, is_filtered };
        if !self.request.all {
            return selector.named();
        }
        let cluster = selector.cluster()?;
        for (_, id) in undescribed.iter().filter(|(owner, _)| owner == cluster) {
            not_restored.push(format!("the folder {cluster}/{id}, which has no description of a topic"));
        }
        selector.all_of(cluster, not_restored)
    }

    /// The folders that can hold the requested topics, each as the ids of a cluster and a topic.
    async fn folders(&self) -> Result<Vec<(String, TopicId)>, TierError> {
        let Request { cluster_id, topics: wanted, all, .. } = &self.request;
        let mut folders = Vec::new();
        for owner in topics::owners(self.tier.objects()).await? {
            if cluster_id.is_empty() || owner == *cluster_id {
                let ids = topics::topics_of(self.tier.objects(), &owner).await?;
                folders.extend(ids.into_iter().map(|id| (owner.clone(), id)));
            }
        }
        let ids = BTreeSet::from_iter(folders.iter().map(|(_, id)| id.to_string()));
        if !all && wanted.iter().all(|topic| ids.contains(topic)) {
            folders.retain(|(_, id)| wanted.contains(&id.to_string()));
        }
        Ok(folders)
    }

    /// A topic that is requested by its id stays a candidate, so that its refusal reaches the audit log.
    fn is_visible(&self, stored: &v1::StoredTopic) -> bool {
        stored.error.is_some()
            || self.caller.access.may(Operation::Describe, Resource::topic(&stored.name))
            || self.request.topics.contains(&stored.topic_id)
    }

    fn relation(&self, image: &MetadataImage, id: TopicId, stored: &v1::StoredTopic) -> Relation {
        if stored.cluster_id == self.tier.owner() {
            if let Some(topic) = image.topic_by_id(id) {
                return if has_lost_disks(topic) { Relation::OwnWithoutDisks } else { Relation::Own };
            }
            if image.deleted_topic(id).is_some() || image.topics_to_purge().contains(&id) {
                return Relation::OwnDeleted;
            }
        }
        let name = if self.request.name.is_empty() { &stored.name } else { &self.request.name };
        match image.topic(name) {
            Some(topic) if is_restored_from(topic.id, id) => Relation::Restored,
            _ => Relation::Unknown,
        }
    }
}

fn has_lost_disks(topic: &TopicImage) -> bool {
    topic.partitions.iter().any(|partition| partition.lost && !partition.is_online())
}

/// Chooses among the topics that the caller sees. It refuses a request that can mean several things.
struct Selector<'a> {
    candidates: &'a [Candidate],
    request: &'a Request,
    /// Whether the store can have topics that the caller does not see.
    is_filtered: bool,
}

impl<'a> Selector<'a> {
    /// The topics that the request names, each once.
    fn named(&self) -> Result<Vec<Candidate>, ApiError> {
        let mut chosen: Vec<Candidate> = Vec::new();
        for name in &self.request.topics {
            let topic = self.called(name)?;
            if chosen.iter().all(|earlier| earlier.id != topic.id) {
                chosen.push(topic.clone());
            }
        }
        Ok(chosen)
    }

    fn called(&self, name: &str) -> Result<&'a Candidate, ApiError> {
        let mut found = Vec::from_iter(self.candidates.iter().filter(|topic| topic.is_called(name)));
        // A later generation counts even if its description, and so its name, cannot be read.
        for unnamed in self.candidates.iter().filter(|topic| topic.stored.error.is_some()) {
            if found.iter().any(|topic| topic.stored.name == name && is_restored_from(unnamed.id, topic.id)) {
                found.push(unnamed);
            }
        }
        prefer(&mut found, |topic| matches!(topic.relation, Relation::OwnWithoutDisks | Relation::Restored));
        match latest_generation(found)[..] {
            [] => Err(self.unknown_name(name)),
            [only] => Ok(only),
            ref several => Err(ambiguous_name(name, several.len())),
        }
    }

    /// The cluster that a request for all topics means.
    fn cluster(&self) -> Result<&'a str, ApiError> {
        let mut latest = latest_generation(Vec::from_iter(self.candidates));
        // Keep the topic that each cluster has saved last.
        latest.sort_by_key(|topic| Reverse(topic.stored.saved_at_ms));
        let mut clusters = BTreeSet::new();
        latest.retain(|topic| clusters.insert(topic.stored.cluster_id.clone()));
        match latest[..] {
            [] => Err(self.not_found("no topics")),
            [only] => Ok(only.stored.cluster_id.as_str()),
            ref several => Err(ambiguous_cluster(several)),
        }
    }

    /// The topics of a cluster by name, without the deleted ones and the exceptions.
    fn all_of(&self, cluster: &str, not_restored: &mut Vec<String>) -> Result<Vec<Candidate>, ApiError> {
        let mut topics =
            Vec::from_iter(self.candidates.iter().filter(|one| one.stored.cluster_id == cluster));
        let exceptions = &self.request.except_topics;
        if let Some(name) = exceptions.iter().find(|name| !topics.iter().any(|one| one.is_called(name))) {
            return Err(self.unknown_name(name));
        }
        topics.retain(|topic| !exceptions.iter().any(|name| topic.is_called(name)));
        prefer(&mut topics, |topic| topic.relation == Relation::OwnWithoutDisks);
        prefer(&mut topics, |topic| !topic.is_own());
        let mut chosen = BTreeMap::new();
        for topic in topics {
            let v1::StoredTopic { name, topic_id, is_deleted, error, .. } = &topic.stored;
            let key = if error.is_some() { topic_id } else { name };
            if *is_deleted {
                not_restored.push(format!("the deleted topic {name}, with the id {topic_id}"));
            } else if chosen.insert(key, topic.clone()).is_some() {
                return Err(ambiguous_name(name, 2).with_field("except_topics"));
            }
        }
        if self.is_filtered {
            not_restored.push("topics that you may not describe".to_owned());
        }
        if chosen.is_empty() {
            return Err(self.not_found("only deleted or excluded topics"));
        }
        Ok(chosen.into_values().collect())
    }

    fn unknown_name(&self, name: &str) -> ApiError {
        let mut error = self.not_found(&format!("no topic {name}"));
        if self.is_filtered {
            error.message += &format!("; a restore needs the right to read on topic {name:?}");
        }
        error
    }

    fn not_found(&self, what: &str) -> ApiError {
        let mut message = format!("the object store has {what}");
        if !self.request.cluster_id.is_empty() {
            message += &format!(" of a cluster with the id {}", self.request.cluster_id);
        }
        if self.is_filtered {
            message += " that you may describe";
        }
        if let Some(error) = self.candidates.iter().find_map(|topic| topic.stored.error.as_ref()) {
            message += &format!("; the name of a topic is unknown, because {}", error.message);
        }
        ApiError::new(ErrorCode::UnknownTopic, message).with_field("topics")
    }
}

/// `examples` has one topic of each cluster.
fn ambiguous_cluster(examples: &[&Candidate]) -> ApiError {
    let clusters =
        examples.iter().map(|topic| format!("{} (topic {:?})", topic.stored.cluster_id, topic.stored.name));
    let message = format!(
        "several clusters have topics that no other one continues, the latest first: {}",
        Vec::from_iter(clusters).join(", ")
    );
    ApiError::new(ErrorCode::InvalidRequest, message).with_field("cluster_id")
}

fn ambiguous_name(name: &str, count: usize) -> ApiError {
    let message = format!("the object store has {count} topics called {name}");
    ApiError::new(ErrorCode::InvalidRequest, message).with_field("cluster_id")
}

/// Keeps only the preferred topics, if there are any.
fn prefer(topics: &mut Vec<&Candidate>, is_preferred: impl Fn(&Candidate) -> bool) {
    if topics.iter().copied().any(&is_preferred) {
        topics.retain(|topic| is_preferred(topic));
    }
}

/// Leaves out each topic that another one continues: it was restored under its name, and has not changed
/// since. So a trial restore beside a running cluster does not replace that cluster's topics.
fn latest_generation(mut topics: Vec<&Candidate>) -> Vec<&Candidate> {
    // The caller most likely means these, and must learn that they need an election instead.
    prefer(&mut topics, |topic| topic.relation == Relation::OwnWithoutDisks);
    prefer(&mut topics, |topic| !topic.is_own());
    let deleted = Vec::from_iter(topics.iter().copied().filter(|topic| topic.stored.is_deleted));
    prefer(&mut topics, |topic| !topic.stored.is_deleted);
    let continued =
        BTreeSet::from_iter(topics.iter().copied().map(|topic| (Origin::of(topic.id), &topic.stored.name)));
    topics.retain(|topic| !continued.contains(&(topic.origin(), &topic.stored.name)));
    // A later generation with other records was deleted, so the caller must choose.
    let live = topics.iter().copied().filter(|topic| !topic.stored.is_deleted);
    let sizes =
        BTreeMap::from_iter(live.map(|topic| ((topic.origin(), &topic.stored.name), topic.stored.bytes)));
    for later in deleted {
        let source_size = sizes.get(&(Origin::of(later.id), &later.stored.name));
        if source_size.is_some_and(|bytes| *bytes != later.stored.bytes) {
            topics.push(later);
        }
    }
    topics
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(cluster: &str, name: &str, source: Option<&Candidate>) -> Candidate {
        let id = source.map_or(TopicId(rand::random()), |source| source.origin().new_id());
        let stored = v1::StoredTopic {
            cluster_id: cluster.to_owned(),
            topic_id: id.to_string(),
            name: name.to_owned(),
            ..Default::default()
        };
        Candidate { id, stored, relation: Relation::Unknown }
    }

    /// Checks which cluster is chosen for the name `t`, and for all topics. `None` is a refusal.
    #[track_caller]
    fn check(candidates: &[&Candidate], by_name: Option<&str>, for_all: Option<&str>) {
        let candidates = Vec::from_iter(candidates.iter().copied().cloned());
        let selector = Selector { candidates: &candidates, request: &Request::default(), is_filtered: false };
        assert_eq!(selector.called("t").ok().map(|topic| topic.stored.cluster_id.as_str()), by_name);
        assert_eq!(selector.cluster().ok(), for_all);
    }

    #[test]
    fn a_later_generation_is_chosen_only_if_it_has_all_of_the_earlier_one() {
        let mut first = topic("a", "t", None);
        let second = topic("b", "t", Some(&first));
        check(&[&first, &second, &topic("c", "t", Some(&second))], Some("c"), Some("c"));
        check(&[&first, &second, &topic("c", "t", Some(&first))], None, None);
        check(&[&first, &second, &topic("a", "other", None)], Some("b"), None);
        check(&[&first, &topic("b", "renamed", Some(&first))], Some("a"), None);
        first.stored.saved_at_ms += 1;
        check(&[&first, &second], None, None);
    }

    #[test]
    fn an_unreadable_generation_is_not_passed_over_but_an_unchanged_deleted_one_is() {
        let first = topic("a", "t", None);
        let mut unreadable = topic("b", "", Some(&first));
        unreadable.stored.error = Some(v1::Error::default());
        check(&[&first, &unreadable], None, None);
        let mut deleted = topic("b", "t", Some(&first));
        deleted.stored.is_deleted = true;
        check(&[&first, &deleted], Some("a"), Some("a"));
        deleted.stored.bytes += 1;
        check(&[&first, &deleted], None, None);
    }

    #[test]
    fn a_topic_of_this_cluster_is_chosen_only_after_a_loss_of_its_disks() {
        let first = Candidate { relation: Relation::Restored, ..topic("a", "t", None) };
        let mut own = Candidate { relation: Relation::Own, ..topic("b", "t", Some(&first)) };
        check(&[&first, &own], Some("a"), Some("a"));
        own.relation = Relation::OwnWithoutDisks;
        check(&[&first, &own], Some("b"), Some("b"));
    }
}
