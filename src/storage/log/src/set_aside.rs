//! The note in the folder of a partition that was set aside, because the cluster's metadata does not contain
//! the partition.
//!
//! The folder `orders-0` is renamed to `orders-0.<32 hex digits>-set-aside`. No version opens or deletes such
//! a folder by itself. The file [`SET_ASIDE_NOTE`] in the folder has the data that is needed to use the
//! folder again, and what was known about the topic.

use crate::log::Log;
use crate::meta_properties::{PropertiesError, escape, parse};
use data_encoding::HEXLOWER;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::PathBuf;
use thalweg_types::{BrokerId, MetadataVersion, Offset, PartitionId, TopicId, TopicName, TopicPartition};

/// The name of the note in a folder that was set aside.
pub const SET_ASIDE_NOTE: &str = "set-aside.properties";

/// The end of the name of a folder that was set aside.
pub(crate) const SUFFIX: &str = "-set-aside";
/// The longest file name in bytes.
pub(crate) const MAX_NAME: usize = 255;
const VERSION: u32 = 0;
/// The prefix of the keys with the topic's configuration.
const CONFIG: &str = "config.";

/// The folder of a partition that was set aside.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetAside {
    /// The partition.
    pub partition: TopicPartition,
    /// The topic id, if the folder has one.
    pub topic_id: Option<TopicId>,
    /// The folder.
    pub path: PathBuf,
    /// Bytes of its segments.
    pub log_bytes: u64,
    /// What was known about its topic.
    pub topic: Option<KnownTopic>,
    /// The offsets of its log. `None` if the folder does not have them. Then the whole log must be scanned.
    pub(crate) log: Option<LogOffsets>,
}

impl SetAside {
    /// Whether the folder has lost all its records.
    pub fn is_emptied(&self) -> bool {
        self.log_bytes == 0 && self.log.is_none_or(|log| log.end > log.start)
    }
}

/// A topic as it was last described by the metadata.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KnownTopic {
    /// The version of that metadata.
    pub known_at: MetadataVersion,
    /// Whether the topic is internal to the cluster.
    pub internal: bool,
    /// Whether its restore from a backup had not ended, so that records may be missing.
    pub is_restoring: bool,
    /// The number of its partitions.
    pub partitions: u32,
    /// The replicas of this partition.
    pub replicas: Vec<BrokerId>,
    /// The topic's configuration overrides.
    pub overrides: BTreeMap<String, String>,
}

/// The offsets of a log when it was closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogOffsets {
    pub start: Offset,
    pub end: Offset,
    pub high_watermark: Offset,
    /// See [`Log::is_incomplete`].
    pub is_incomplete: bool,
}

impl LogOffsets {
    /// The offsets of a closed log.
    pub fn of(log: &Log) -> LogOffsets {
        let at = log.position();
        let high_watermark = log.high_watermark();
        LogOffsets {
            start: at.log_start,
            end: at.log_end,
            high_watermark,
            is_incomplete: log.is_incomplete(),
        }
    }
}

/// The content of a note.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Note {
    pub partition: TopicPartition,
    pub log: Option<LogOffsets>,
    pub topic: Option<KnownTopic>,
}

/// `<topic>-<partition>.<32 hex digits><suffix>`. The topic's name is cut if the folder name would be too
/// long.
pub(crate) fn folder_name(partition: &TopicPartition, id: [u8; 16], suffix: &str) -> String {
    let tail = format!("-{}.{}{suffix}", partition.partition, HEXLOWER.encode(&id));
    let topic = partition.topic.as_str();
    format!("{}{tail}", &topic[..topic.len().min(MAX_NAME - tail.len())])
}

/// The partition in a [`folder_name`] with this suffix. `None` for other folders.
pub(crate) fn partition_of(folder: &str, suffix: &str) -> Option<TopicPartition> {
    let (partition, _) = folder.strip_suffix(suffix)?.rsplit_once('.')?;
    partition.parse().ok()
}

impl Note {
    /// Encodes the file.
    pub fn encode(&self) -> String {
        let TopicPartition { topic, partition } = &self.partition;
        let mut text = format!(
            "# This folder was set aside: see \"thalweg cluster set-aside\"\nversion={VERSION}\ntopic={topic}\npartition={partition}\n"
        );
        let mut add = |key: &str, value: &dyn std::fmt::Display| {
            let _ = writeln!(text, "{key}={}", escape(&value.to_string()));
        };
        if let Some(LogOffsets { start, end, high_watermark, is_incomplete }) = &self.log {
            add("log.start", start);
            add("log.end", end);
            add("high.watermark", high_watermark);
            add("incomplete", is_incomplete);
        }
        if let Some(topic) = &self.topic {
            let replicas: Vec<String> = topic.replicas.iter().map(BrokerId::to_string).collect();
            add("known.at", &topic.known_at);
            add("internal", &topic.internal);
            add("restoring", &topic.is_restoring);
            add("partitions", &topic.partitions);
            add("replicas", &replicas.join(","));
            for (key, value) in &topic.overrides {
                add(&format!("{CONFIG}{key}"), value);
            }
        }
        text
    }

    /// Parses the file. Unknown keys are ignored.
    pub fn decode(bytes: &[u8]) -> Result<Note, PropertiesError> {
        let values = parse(bytes)?;
        let version = values.number::<u32>("version")?;
        if version != VERSION {
            return Err(PropertiesError::Version { found: version, known: VERSION });
        }
        let illegal = |key, value: &str| PropertiesError::Illegal { key, value: value.to_owned() };
        let topic = values.get("topic")?;
        let topic = TopicName::new(topic).map_err(|_| illegal("topic", topic))?;
        let partition = TopicPartition::new(topic, PartitionId(values.number("partition")?));
        let log = match values.get("log.end") {
            Err(_) => None,
            Ok(_) => {
                let log = LogOffsets {
                    start: Offset(values.number("log.start")?),
                    end: Offset(values.number("log.end")?),
                    high_watermark: Offset(values.number("high.watermark")?),
                    is_incomplete: values.number("incomplete").unwrap_or(false),
                };
                let in_order = Offset::ZERO <= log.start && log.start <= log.end;
                in_order.then_some(log)
            }
        };
        let topic = match values.get("known.at") {
            Err(_) => None,
            Ok(_) => {
                let replicas = values.get("replicas")?;
                let ids = replicas.split(',').filter(|id| !id.is_empty()).map(|id| id.parse().map(BrokerId));
                Some(KnownTopic {
                    known_at: MetadataVersion(values.number("known.at")?),
                    internal: values.number("internal")?,
                    is_restoring: values.number("restoring").unwrap_or(false),
                    partitions: values.number("partitions")?,
                    replicas: ids.collect::<Result<_, _>>().map_err(|_| illegal("replicas", replicas))?,
                    overrides: values.with_prefix(CONFIG),
                })
            }
        };
        Ok(Note { partition, log, topic })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note() -> Note {
        Note {
            partition: TopicPartition::new(TopicName::new("orders").unwrap(), PartitionId(3)),
            log: Some(LogOffsets {
                start: Offset(5),
                end: Offset(90),
                high_watermark: Offset(88),
                is_incomplete: true,
            }),
            topic: Some(KnownTopic {
                known_at: MetadataVersion(130),
                internal: false,
                is_restoring: true,
                partitions: 6,
                replicas: vec![BrokerId(2), BrokerId(1)],
                overrides: [
                    ("retention.ms".to_owned(), "-1".to_owned()),
                    ("x".to_owned(), "a=b:c".to_owned()),
                ]
                .into(),
            }),
        }
    }

    #[test]
    fn the_text_reads_back() {
        let whole = note();
        assert_eq!(Note::decode(whole.encode().as_bytes()), Ok(whole.clone()));
        let bare = Note { log: None, topic: None, ..whole };
        assert_eq!(Note::decode(bare.encode().as_bytes()), Ok(bare));
    }

    #[test]
    fn offsets_that_cannot_be_are_not_believed() {
        let text = note().encode().replace("log.start=5", "log.start=500");
        assert_eq!(Note::decode(text.as_bytes()).unwrap().log, None);
        for bad in ["", "version=9\n", "version=0\ntopic=../x\npartition=0\n"] {
            assert!(Note::decode(bad.as_bytes()).is_err(), "{bad}");
        }
    }

    #[test]
    fn no_version_opens_or_deletes_such_a_folder() {
        for len in [1, 200, 249] {
            let topic = TopicName::new(&"x".repeat(len)).unwrap();
            let name = folder_name(&TopicPartition::new(topic, PartitionId(12345)), [0xab; 16], SUFFIX);
            assert!(name.len() <= MAX_NAME && name.parse::<TopicPartition>().is_err(), "{name}");
            assert!(!name.ends_with("-delete"));
            assert_eq!(partition_of(&name, SUFFIX).unwrap().partition, PartitionId(12345));
        }
        for other in ["t-0", "t-0.ab-delete", "notes-set-aside", "a.b-set-aside"] {
            assert_eq!(partition_of(other, SUFFIX), None, "{other}");
        }
    }
}
