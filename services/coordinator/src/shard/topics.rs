//! The topics that groups can read, according to the metadata, and the patterns that match topic names.

use parking_lot::Mutex;
use regex::bytes::{Regex, RegexBuilder};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use thalweg_group_rules::heartbeat::MAX_PATTERN;
use thalweg_group_rules::{TopicLookup, TopicSpec};
use thalweg_metadata::{MetadataImage, TopicImage};
use thalweg_types::access::{Operation, Reader, Resource};
use thalweg_types::pattern::from_re2_for_ascii;
use thalweg_types::{PartitionId, TopicId, TopicName};

/// Maximum size in bytes of a compiled pattern and of its match cache.
const MAX_COMPILED_BYTES: usize = 64 * 1024;
/// Maximum nesting depth of a pattern.
const MAX_NESTING: u32 = 50;
/// Maximum number of compiled patterns in the cache. When it is full, it is cleared.
const MAX_PATTERNS: usize = 100;

/// A shard's view of the topics. All methods, including those of [`TopicLookup`], must describe the one
/// metadata image that [`image`](Self::image) returns, and must not do I/O.
pub trait ImageTopics: TopicLookup {
    /// Checks that a member may subscribe with this pattern.
    ///
    /// Errors: a sentence that explains the problem.
    fn check_pattern(&self, pattern: &str) -> Result<(), String>;
    /// The name and racks of a topic. `None` if the image has no such topic.
    fn spec(&self, id: TopicId) -> Option<TopicSpec>;
    /// The name of a topic. `None` if the image has no such topic.
    fn name(&self, id: TopicId) -> Option<TopicName>;
    /// The metadata image.
    fn image(&self) -> &Arc<MetadataImage>;
}

/// The topics as the readers of one shard see them.
pub(super) struct TopicsOfShard<'a> {
    pub topics: &'a dyn ImageTopics,
    pub shard: PartitionId,
}

impl TopicLookup for TopicsOfShard<'_> {
    fn topic(&self, name: &TopicName) -> Option<(TopicId, i32)> {
        self.topics.topic(name)
    }

    fn matching(&self, pattern: &str) -> Arc<BTreeSet<TopicName>> {
        self.topics.matching(pattern)
    }

    fn may_read(&self, reader: &Reader, topic: &TopicName) -> bool {
        self.topics.may_read(reader, topic)
    }

    fn is_mirror(&self, name: &TopicName) -> bool {
        self.topics.image().topic(name.as_str()).is_some_and(|topic| topic.unpromoted_mirror().is_some())
    }

    fn awaits_saved_state(&self, name: &TopicName) -> bool {
        let image = self.topics.image();
        image.topic(name.as_str()).is_some_and(|topic| image.offsets_wait(topic, self.shard).is_some())
    }
}

/// A cache of compiled patterns, shared by all shards. It stays when the metadata changes. A clone shares the
/// same cache.
#[derive(Debug, Clone, Default)]
pub struct Patterns(Arc<Mutex<BTreeMap<String, Result<Regex, String>>>>);

impl Patterns {
    /// Compiles the pattern, or returns it from the cache. It matches only whole names.
    ///
    /// Errors: a sentence that explains the problem.
    pub fn compiled(&self, pattern: &str) -> Result<Regex, String> {
        // Compile without the lock, so that other shards can use the cache.
        if let Some(compiled) = self.0.lock().get(pattern) {
            return compiled.clone();
        }
        let compiled = compile(pattern);
        let mut known = self.0.lock();
        if known.len() >= MAX_PATTERNS {
            known.clear();
        }
        known.insert(pattern.to_owned(), compiled.clone());
        compiled
    }
}

fn compile(pattern: &str) -> Result<Regex, String> {
    if pattern.len() > MAX_PATTERN {
        return Err(format!("a pattern has at most {MAX_PATTERN} bytes"));
    }
    let build = |text: &str| {
        let with = |unicode| {
            let mut builder = RegexBuilder::new(text);
            builder.size_limit(MAX_COMPILED_BYTES).dfa_size_limit(MAX_COMPILED_BYTES).nest_limit(MAX_NESTING);
            builder.unicode(unicode).build()
        };
        // Topic names are ASCII, and classes like `\w` are much smaller without Unicode. Some patterns only
        // compile with Unicode.
        with(false).or_else(|_| with(true)).map_err(|error| error.to_string())
    };
    let pattern = from_re2_for_ascii(pattern);
    // Compile the pattern alone first, so that a pattern like `a)(b` cannot close the group.
    build(&pattern)?;
    build(&format!("^(?:{pattern})$"))
}

/// The topics of one metadata image, as groups see them.
#[derive(Debug)]
pub struct ClusterTopics {
    image: Arc<MetadataImage>,
    patterns: Patterns,
    matches: Mutex<BTreeMap<String, Arc<BTreeSet<TopicName>>>>,
}

impl ClusterTopics {
    /// Create only one for each image, because it caches which topics match a pattern.
    pub fn new(image: Arc<MetadataImage>, patterns: Patterns) -> ClusterTopics {
        ClusterTopics { image, patterns, matches: Mutex::default() }
    }

    /// The topics of a later image. The known patterns are compared only with the topics that have changed.
    pub fn with_image(&self, image: Arc<MetadataImage>) -> ClusterTopics {
        let mut matches = self.matches.lock().clone();
        if !matches.is_empty() {
            let changes = image.changes_since(&self.image);
            for (pattern, names) in &mut matches {
                let Ok(regex) = self.patterns.compiled(pattern) else { continue };
                for topic in changes.removed.iter().chain(&changes.changed) {
                    let now = image.topic(topic.name.as_str());
                    match (names.contains(&topic.name), now.is_some_and(|now| is_match(&regex, now))) {
                        (false, true) => drop(Arc::make_mut(names).insert(topic.name.clone())),
                        (true, false) => drop(Arc::make_mut(names).remove(&topic.name)),
                        _ => {}
                    }
                }
            }
        }
        ClusterTopics { image, patterns: self.patterns.clone(), matches: Mutex::new(matches) }
    }
}

/// Whether a group with this pattern reads the topic.
fn is_match(pattern: &Regex, topic: &TopicImage) -> bool {
    !topic.internal && pattern.is_match(topic.name.as_str().as_bytes())
}

impl TopicLookup for ClusterTopics {
    fn topic(&self, name: &TopicName) -> Option<(TopicId, i32)> {
        let topic = self.image.topic(name.as_str())?;
        Some((topic.id, i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)))
    }

    fn matching(&self, pattern: &str) -> Arc<BTreeSet<TopicName>> {
        let mut matches = self.matches.lock();
        if let Some(found) = matches.get(pattern) {
            return Arc::clone(found);
        }
        let found = match self.patterns.compiled(pattern) {
            Ok(regex) => {
                let names = self.image.topics().filter(|topic| is_match(&regex, topic));
                Arc::new(names.map(|topic| topic.name.clone()).collect())
            }
            // Patterns are checked when a member joins. An older version may have accepted this one.
            Err(_) => Arc::default(),
        };
        if matches.len() >= MAX_PATTERNS {
            matches.clear();
        }
        matches.insert(pattern.to_owned(), Arc::clone(&found));
        found
    }

    fn may_read(&self, reader: &Reader, topic: &TopicName) -> bool {
        let topic = Resource::topic(topic.as_str());
        self.image.authorizer().decide(reader, Operation::Read, topic).is_allowed()
    }
}

impl ImageTopics for ClusterTopics {
    fn check_pattern(&self, pattern: &str) -> Result<(), String> {
        self.patterns.compiled(pattern).map(|_| ())
    }

    fn spec(&self, id: TopicId) -> Option<TopicSpec> {
        let topic = self.image.topic_by_id(id)?;
        let rack = |broker| self.image.broker(broker).and_then(|broker| broker.rack.as_deref());
        // Consumers read from leaders, so only the leader's rack counts. Use the preferred leader, so that a
        // temporary leader does not move partitions.
        let racks = topic.partitions.iter().map(|partition| {
            partition.replicas.first().and_then(|broker| rack(*broker)).map(Arc::from).into_iter().collect()
        });
        Some(TopicSpec { name: topic.name.as_str().into(), racks: racks.collect() })
    }

    fn name(&self, id: TopicId) -> Option<TopicName> {
        self.image.topic_by_id(id).map(|topic| topic.name.clone())
    }

    fn image(&self) -> &Arc<MetadataImage> {
        &self.image
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_re2() {
        for (pattern, name, other) in [
            (r"orders[\w-.]+", "orders.eu-1", "orders"),
            (r"[\w-.]{1,249}", "a-b", ""),
            (r"\pL+\.\p{Latin}{1,100}", "a.b", "a.1"),
            (r"[--9]\101", ".A", "aA"),
            (r"(?P<1>a)(?ii)b\b", "aB", "AB"),
        ] {
            let regex = compile(pattern).unwrap();
            assert!(regex.is_match(name.as_bytes()) && !regex.is_match(other.as_bytes()), "{pattern}");
        }
    }
}
