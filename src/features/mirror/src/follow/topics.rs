//! Follows the source's topics: new ones, new partitions, and settings.

use super::failback::{self, Adoption};
use super::{Link, rules, state};
use crate::copy::epoch_above;
use crate::problem::{Findings, Problem};
use crate::source::View;
use crate::spec::wants_topic;
use futures_util::{StreamExt, stream};
use std::sync::Arc;
use thalweg_kafka::source::{self as wire, Bound, Code, SourceTopic};
use thalweg_metadata::TopicImage;
use thalweg_metadata::command::{CreateTopic, PlacementSpec};
use thalweg_metadata::mirror::{
    COPIED_SETTINGS, MirrorChange, Phase, TopicChange, TopicMirror, keep_former_counts,
};
use thalweg_types::config::{
    self, ConfigKey, OTHER_NAMES, Overrides, SchemaValidation, SubjectStrategy, TopicConfig,
};
use thalweg_types::successor::{REPLACED_BY, Successor};
use thalweg_types::{ErrorCode, Offset, TopicId, TopicName};

/// How many topics are created or changed at the same time.
const PARALLEL_CHANGES: usize = 16;
/// The most topics whose settings one request asks for.
const SETTINGS_PER_REQUEST: usize = 500;
/// A new topic has at least this many replicas, if the cluster has the brokers.
const MIN_REPLICAS: usize = 3;
/// The only limit for timestamps before Kafka 3.6. Later versions apply it while the newer settings have no limit.
const OLD_TIMESTAMP_LIMIT: &str = "message.timestamp.difference.max.ms";

/// The topic that a mirror topic copies.
pub fn source_of<'a>(topic: &TopicImage, view: &'a View) -> Result<&'a SourceTopic, Problem> {
    match view.metadata.topics.get(topic.name.as_str()) {
        Some(Ok(source)) if topic.mirror.as_ref().is_some_and(|origin| origin.source == source.id) => {
            Ok(source)
        }
        Some(Ok(source)) => Err(Problem::transient(format!(
            "the source has deleted the topic, and has created another one with the id {}",
            source.id
        ))),
        Some(Err(Code::UNKNOWN_TOPIC)) => Err(Problem::transient("the source has deleted the topic")),
        Some(Err(code)) => Err((*code).into()),
        None => Err(Problem::transient("the source does not list the topic")),
    }
}

/// Whether the source has deleted the topic that a mirror topic copies.
pub fn is_gone(topic: &TopicImage, view: &View) -> bool {
    matches!(view.metadata.topics.get(topic.name.as_str()), Some(Ok(_) | Err(Code::UNKNOWN_TOPIC)))
        && source_of(topic, view).is_err()
}

/// The metadata of all topics of the source. It also says why a mirrored topic is not listed: the list leaves out
/// both deleted topics and those that the user may no longer see.
pub async fn view_all(link: Link<'_>) -> Result<View, Problem> {
    let mut view = link.source.view(None).await?;
    let image = link.image();
    let names = image.topics_of_mirror(link.name).map(|(topic, _)| topic.name.as_str());
    let missing = Vec::from_iter(names.filter(|name| !view.metadata.topics.contains_key(*name)));
    if !missing.is_empty() {
        let more = link.source.view_at(&view.address, Some(&missing)).await?;
        view.metadata.topics.extend(more.metadata.topics);
    }
    Ok(view)
}

/// Who looks for new topics. A promotion does that at the same time as the mirror's task.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Finder {
    /// Only it adds topics to a failback, because that must happen once.
    Task,
    /// The promotion of a whole mirror waits for these topics.
    PromotionOfAll,
    /// Its topics belong to the mirror already.
    PromotionOfSome,
}

/// Creates the topics and partitions that this cluster lacks. After any problem, some may still be missing.
pub async fn discover(link: Link<'_>, view: &View, finder: Finder) -> Findings {
    let image = link.image();
    let mut findings = Findings::default();
    let (mut new, mut grown, mut replaced) = (Vec::new(), Vec::new(), Vec::new());
    let mut awaited = Vec::new();
    let promoted =
        image.mirrors().get(link.name).map(|mirror| Arc::clone(&mirror.promoted)).unwrap_or_default();
    for (name, source) in &view.metadata.topics {
        let own = image.topic(name);
        let origin = own.and_then(|own| own.unpromoted_mirror()).filter(|origin| origin.mirror == link.name);
        if origin.is_none() && (!wants_topic(link.spec, name) || promoted.contains(name.as_str())) {
            continue;
        }
        match (source, own, origin) {
            (Ok(source), ..) if source.is_internal => {}
            // The task may have set it aside a moment ago, and then adds a warning.
            (Ok(_), None, _) if link.spec.is_failback && finder != Finder::Task => awaited.push(name),
            (Ok(source), None, _) => new.push((name.as_str(), source)),
            (Ok(source), Some(own), Some(origin)) => {
                let has_more = source.partitions.len() > own.partitions.len();
                if has_more && origin.source == source.id && origin.phase == Phase::Copying {
                    grown.push((own.id, (name.as_str(), source)));
                }
            }
            (Ok(source), Some(own), None) => match failback::check(link, own, source) {
                Ok(()) if finder == Finder::Task => replaced.push((own, source)),
                Ok(()) => awaited.push(name),
                Err(problem) => findings.problems.push(problem.about(format_args!("topic {name}"))),
            },
            // The leaders of a mirror topic report this.
            (Err(_), _, Some(_)) | (Err(Code::UNKNOWN_TOPIC), ..) => {}
            (Err(code), ..) => {
                findings.problems.push(Problem::from(*code).about(format_args!("topic {name}")))
            }
        }
    }
    if finder == Finder::PromotionOfAll
        && let Some(name) = awaited.first()
    {
        let message = format!("the failback does not copy topic {name} yet; see `thalweg mirror describe`");
        findings.problems.push(Problem::transient(message));
    }
    if !(new.is_empty() && replaced.is_empty()) && findings.ok(protect(link, view).await).is_some() {
        findings.extend(create(link, view, &new, &[]).await);
        let groups = failback::SourceGroups::new();
        for (own, source) in replaced {
            let name = own.name.as_str();
            match failback::adopt(link, view, own, source, &groups).await {
                Ok(Adoption::Continued) => {}
                Ok(Adoption::SetAside) => {
                    let warnings = Vec::from_iter(failback::warning_of_new_copy(own));
                    findings.extend(create(link, view, &[(name, source)], &warnings).await);
                }
                Err(problem) => findings.problems.push(problem.about(name)),
            }
        }
    }
    findings.ok(extend(link, view, &grown).await);
    findings
}

/// Copies the rules of a Thalweg source before its records, so that nobody reads these before the denials arrive.
async fn protect(link: Link<'_>, view: &View) -> Result<(), Problem> {
    if state::is_carried(link, &view.address).await? {
        rules::copy(link, view).await?;
    }
    Ok(())
}

async fn extend(
    link: Link<'_>,
    view: &View,
    grown: &[(TopicId, (&str, &SourceTopic))],
) -> Result<(), Problem> {
    let starts =
        link.source.bounds(view, &Vec::from_iter(grown.iter().map(|(_, topic)| *topic)), Bound::Start).await;
    for ((id, (name, _)), first_offsets) in grown.iter().zip(starts) {
        let change = TopicChange::Extend { first_offsets: first_offsets?, seed: rand::random() };
        let changed = link.mirrors.change_topics(link.name, vec![(*id, change)]).await;
        changed.map_err(|error| {
            Problem::from(error).about(format_args!("the new partitions of topic {name}"))
        })?;
    }
    Ok(())
}

/// Creates topics, each with these warnings.
async fn create(link: Link<'_>, view: &View, new: &[(&str, &SourceTopic)], warnings: &[String]) -> Findings {
    let settings = read_settings(link, view, &Vec::from_iter(new.iter().map(|(name, _)| *name))).await;
    let starts = link.source.bounds(view, new, Bound::Start).await;
    let mut additions = Vec::new();
    for (((name, source), settings), starts) in new.iter().zip(settings).zip(starts) {
        additions.push(async move {
            let added = async { add(link, name, source, &settings?, starts?, warnings.to_vec()).await };
            added.await.map_err(|problem| problem.about(format_args!("topic {name} cannot be created")))
        });
    }
    let results = stream::iter(additions).buffered(PARALLEL_CHANGES).collect::<Vec<_>>().await;
    Findings { problems: results.into_iter().filter_map(Result::err).collect(), notes: Vec::new() }
}

async fn add(
    link: Link<'_>,
    name: &str,
    source: &SourceTopic,
    settings: &SourceSettings,
    first_offsets: Vec<Offset>,
    warnings: Vec<String>,
) -> Result<(), Problem> {
    let name = TopicName::new(name).map_err(|error| Problem::permanent(error.to_string()))?;
    if source.id == TopicId::default() {
        return Err(Problem::permanent(
            "it has no id at the source; Kafka needs inter.broker.protocol.version 2.8 or later for that",
        ));
    }
    let mut overrides = link.spec.configs.clone();
    overrides.extend(settings.copied(link).0);
    if overrides.get("cleanup.policy").is_some_and(|policy| policy.contains("compact")) {
        // A compacted topic cannot be tiered, and one mirror copies topics of both kinds.
        overrides.remove("remote.storage.enable");
    }
    link.mirrors.destination.complete_settings(&mut overrides)?;
    let replicas = source.partitions[0].replicas.max(MIN_REPLICAS).min(link.image().brokers().len());
    let placement = PlacementSpec::Counts {
        partitions: i32::try_from(source.partitions.len()).unwrap_or(i32::MAX),
        replication_factor: link
            .spec
            .replication_factor
            .unwrap_or(i32::try_from(replicas).unwrap_or(i32::MAX)),
    };
    let topic = CreateTopic {
        name,
        id: TopicId(rand::random()),
        placement,
        overrides,
        seed: rand::random(),
        internal: false,
    };
    let origin =
        TopicMirror { first_offsets, warnings, can_fence: settings.can_fence(), ..origin(link, source) };
    let epochs = source.partitions.iter().map(|partition| epoch_above(partition.epoch)).collect();
    let change = MirrorChange::AddTopic { topic, origin: Box::new(origin), epochs };
    link.mirrors.change(link.name, change).await.map_err(|error| match error.code {
        // A promotion adds topics too. The next attempt tells whether this one belongs to the mirror.
        ErrorCode::TopicAlreadyExists => Problem::transient("it was created a moment ago"),
        _ => error.into(),
    })
}

/// The origin of a topic whose copy begins now.
pub(super) fn origin(link: Link<'_>, source: &SourceTopic) -> TopicMirror {
    let now = link.mirrors.context.clock.now();
    TopicMirror {
        mirror: link.name.to_owned(),
        source: source.id,
        can_fence: false,
        since: now,
        caught_up_at: now,
        first_offsets: Vec::new(),
        fork: None,
        phase: Phase::Copying,
        warnings: Vec::new(),
    }
}

/// Gives the topics that are copied the settings of their sources.
pub async fn copy_settings(link: Link<'_>, view: &View) -> Findings {
    let image = link.image();
    let topics = image.topics_of_mirror(link.name).filter(|(_, origin)| origin.phase == Phase::Copying);
    let topics =
        Vec::from_iter(topics.map(|(topic, _)| topic).filter(|topic| source_of(topic, view).is_ok()));
    let all =
        read_settings(link, view, &Vec::from_iter(topics.iter().map(|topic| topic.name.as_str()))).await;
    let cluster = image.cluster_id().map(|id| id.0.to_string()).unwrap_or_default();
    let mut findings = Findings::default();
    for (topic, settings) in topics.into_iter().zip(all) {
        let about = |problem: Problem| problem.about(format_args!("the settings of topic {}", topic.name));
        let Some(settings) = findings.ok(settings.map_err(about)) else { continue };
        if let Some(other) = Successor::parse(settings.replaced_by()).filter(|one| one.cluster != cluster) {
            findings.problems.push(Problem::permanent(format!(
                "topic {} gets no new records, because cluster {} has replaced its source",
                topic.name, other.cluster
            )));
        }
        let (mut wanted, refused) = settings.copied(link);
        keep_former_counts(topic, &mut wanted);
        findings
            .notes
            .extend(refused.into_iter().map(|why| format!("topic {} keeps a default: {why}", topic.name)));
        let mut changes = Vec::new();
        if COPIED_SETTINGS.into_iter().any(|key| wanted.get(key) != topic.overrides.get(key)) {
            changes.push((topic.id, TopicChange::Configure(wanted)));
        }
        if settings.can_fence() && !super::promoted::can_fence(topic) {
            changes.push((topic.id, TopicChange::SetCanFence));
        }
        findings.ok(link
            .mirrors
            .change_topics(link.name, changes)
            .await
            .map_err(|error| about(error.into())));
    }
    findings
}

/// The effective settings of a topic at the source.
#[derive(Clone)]
pub struct SourceSettings(Overrides);

impl SourceSettings {
    /// Gives the settings that have other names at the source the names that are copied.
    fn new(values: Overrides) -> SourceSettings {
        let config = TopicConfig::resolve_lossy(&values);
        let mut settings = SourceSettings(values);
        for (part, validation, strategy) in [
            ("key", config.key_schema_validation, config.key_subject_strategy),
            ("value", config.value_schema_validation, config.value_subject_strategy),
        ] {
            if validation == SchemaValidation::Id {
                settings.0.insert(format!("{part}.schema.validation"), "id".to_owned());
            }
            let strategy = match strategy {
                SubjectStrategy::Topic => continue,
                SubjectStrategy::Record => "record",
                SubjectStrategy::TopicRecord => "topic-record",
            };
            settings.0.insert(format!("{part}.subject.name.strategy"), strategy.to_owned());
        }
        // The old limit has no effect in Thalweg.
        if let Some(limit) = settings.0.remove(OLD_TIMESTAMP_LIMIT)
            && !settings.can_fence()
        {
            for key in ["message.timestamp.before.max.ms", "message.timestamp.after.max.ms"] {
                if settings.0.get(key).is_none_or(|own| own.parse() == Ok(i64::MAX)) {
                    settings.0.insert(key.to_owned(), limit.clone());
                }
            }
        }
        settings
    }

    fn can_fence(&self) -> bool {
        self.0.contains_key(REPLACED_BY)
    }

    /// Whether retention keeps records at the source that it deletes in a topic with these settings.
    pub(super) fn keeps_more_than(&self, own: &TopicConfig) -> bool {
        let limits = |config: &TopicConfig| {
            let deletes = config.cleanup_policy.delete;
            (
                config.retention_ms.filter(|_| deletes).unwrap_or(i64::MAX),
                config.retention_bytes.filter(|_| deletes).unwrap_or(u64::MAX),
            )
        };
        let ((time, bytes), (own_time, own_bytes)) =
            (limits(&TopicConfig::resolve_lossy(&self.0)), limits(own));
        time > own_time || bytes > own_bytes
    }

    /// The value of [`REPLACED_BY`].
    pub fn replaced_by(&self) -> &str {
        self.0.get(REPLACED_BY).map_or("", String::as_str)
    }

    /// The settings that differ from this cluster's defaults, and why others cannot be used. The defaults of the
    /// source's brokers are included: without them, a topic could lose records that its source keeps.
    fn copied(&self, link: Link<'_>) -> (Overrides, Vec<String>) {
        let (mut copied, mut refused) = (Overrides::new(), Vec::new());
        let level = link.image().feature_level();
        for key in COPIED_SETTINGS {
            let Some(value) = link.spec.configs.get(key).or(self.0.get(key)) else { continue };
            match config::normalize(key, value) {
                Ok(value) if is_default(key, &value) && !link.spec.configs.contains_key(key) => {}
                Ok(value) if level < config::level_of_key(key) => {
                    refused.push(format!("{key}={value} needs `thalweg cluster features upgrade` here"));
                }
                Ok(value) => _ = copied.insert(key.to_owned(), value),
                Err(error) => refused.push(error.to_string()),
            }
        }
        (copied, refused)
    }
}

/// Whether a setting of the source asks for no more than this cluster's default. `min.insync.replicas=1` is Kafka's
/// default, and must not weaken a copy with three replicas.
fn is_default(key: &str, value: &str) -> bool {
    ConfigKey::find(key).is_some_and(|known| known.default_for(1) == value)
}

/// The settings of these topics, in their order, from the broker that has told the metadata.
pub async fn read_settings(
    link: Link<'_>,
    view: &View,
    topics: &[&str],
) -> Vec<Result<SourceSettings, Problem>> {
    let mut keys = [&COPIED_SETTINGS[..], &[REPLACED_BY, OLD_TIMESTAMP_LIMIT]].concat();
    keys.extend(OTHER_NAMES.iter().map(|key| key.name));
    let mut results = Vec::new();
    for some in topics.chunks(SETTINGS_PER_REQUEST) {
        let mut response = link.source.call(&view.address, &wire::describe_configs(some, &keys)).await;
        results.extend(some.iter().map(
            |name| match response.as_mut().map(|response| response.remove(*name)) {
                Ok(Some(Ok(values))) => Ok(SourceSettings::new(values)),
                Ok(Some(Err(code))) if code.is_denial() => Err(Problem::permanent(
                    "at the source, the mirror's user lacks the right to describe its settings",
                )),
                Ok(Some(Err(code))) => Err(code.into()),
                Ok(None) => Err(Problem::transient("the source has not told its settings")),
                Err(problem) => Err(problem.clone()),
            },
        ));
    }
    results
}
