//! The keys of objects.
//!
//! ```text
//!   OWNER/checkpoints/NUMBER-OFFSETS_TOPIC_ID-RECOVERY-ATTEMPT-whole or -partial
//!   OWNER/state/NUMBER-OFFSETS_TOPIC_ID-RECOVERY-ATTEMPT-whole, also with .PLACE
//!   OWNER/histories/LEADERSHIP-RECOVERY
//!   OWNER/schemas/TIME-TOPIC_ID-CHECKSUM
//!   OWNER/TOPIC_ID/topic and initial-offsets
//!   OWNER/TOPIC_ID/PARTITION/BASE_OFFSET-LEADER_EPOCH-ATTEMPT.log and .bundle
//!   OWNER/TOPIC_ID/PARTITION/NUMBER-LEADER_EPOCH-ATTEMPT.manifest and .PLACE.page
//! ```

use object_store::path::Path;
use std::sync::Arc;
use thalweg_types::tier::ManifestId;
use thalweg_types::{LeaderEpoch, Offset, PartitionId, TopicId};

/// The longest name of a folder, in bytes.
const MAX_FOLDER_LEN: usize = 1024;

/// The prefix of one partition's objects. A topic that is created again has another id, and so other folders.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Folder(Arc<Path>);

impl Folder {
    /// The folder of a partition. `owner` names the only cluster that writes and deletes there. `None` if it is empty
    /// or too long.
    pub fn new(owner: &str, topic: TopicId, partition: PartitionId) -> Option<Folder> {
        Folder::parse(Path::from_iter([owner, &topic.to_string(), &partition.to_string()]).as_ref())
    }

    /// Reads the result of [`as_str`](Folder::as_str).
    pub(crate) fn parse(text: &str) -> Option<Folder> {
        let path = Path::parse(text)
            .ok()
            .filter(|path| text.len() <= MAX_FOLDER_LEN && path.parts().count() == 3)?;
        Some(Folder(Arc::new(path)))
    }

    /// The prefix, without a slash at its end.
    pub fn as_str(&self) -> &str {
        (*self.0).as_ref()
    }

    /// The key of a manifest.
    pub fn manifest_key(&self, id: ManifestId) -> Path {
        self.key(id.number, id.leader_epoch, id.attempt, "manifest")
    }

    /// The key of a page that was written with a manifest, at this place among its pages.
    pub(crate) fn page_key(&self, id: ManifestId, place: u32) -> Path {
        self.key(id.number, id.leader_epoch, id.attempt, &format!("{place}.page"))
    }

    pub(crate) fn prefix(&self) -> &Path {
        &self.0
    }

    /// What a key names. `None` if no broker has written it in this folder.
    pub(crate) fn object(&self, key: &Path) -> Option<Object> {
        let (name, extension) = key.filename()?.split_once('.')?;
        let [number, epoch, attempt] = name.split('-').collect::<Vec<_>>()[..] else { return None };
        let (number, leader_epoch) = (number.parse::<u64>().ok()?, LeaderEpoch(epoch.parse().ok()?));
        let attempt = u64::from_str_radix(attempt, 16).ok()?;
        let manifest = ManifestId { number, leader_epoch, attempt };
        let segment = || {
            Some(SegmentId {
                folder: self.clone(),
                base: Offset(number.try_into().ok()?),
                leader_epoch,
                attempt,
            })
        };
        let object = match extension {
            "log" => Object::Log(segment()?),
            "bundle" => Object::Bundle(segment()?),
            "manifest" => Object::Manifest(manifest),
            page => page.strip_suffix(".page")?.parse::<u32>().ok().map(|_| Object::Page(manifest))?,
        };
        (*key == self.key(number, leader_epoch, attempt, extension)).then_some(object)
    }

    fn key(&self, number: u64, leader_epoch: LeaderEpoch, attempt: u64, extension: &str) -> Path {
        Path::clone(&self.0).join(format!("{number:020}-{leader_epoch}-{attempt:016x}.{extension}"))
    }
}

/// Names one upload of a segment.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SegmentId {
    /// The folder. In a restored topic, it can be that of another cluster.
    pub folder: Folder,
    /// The first offset.
    pub base: Offset,
    /// The epoch of the leader that uploads.
    pub leader_epoch: LeaderEpoch,
    /// A random number. Take a new one for each attempt.
    pub attempt: u64,
}

impl SegmentId {
    /// The key of the batches.
    pub fn log_key(&self) -> Path {
        self.key("log")
    }

    /// The key of the bundle.
    pub fn bundle_key(&self) -> Path {
        self.key("bundle")
    }

    fn key(&self, extension: &str) -> Path {
        self.folder.key(self.base.get().unsigned_abs(), self.leader_epoch, self.attempt, extension)
    }
}

/// What an object in a partition's folder is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Object {
    Log(SegmentId),
    Bundle(SegmentId),
    Manifest(ManifestId),
    /// A page, with the manifest that has written it.
    Page(ManifestId),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_an_owner_stays_one_part_of_the_key() {
        let folder = |owner: &str| Folder::new(owner, TopicId([1; 16]), PartitionId(7));
        let id = SegmentId {
            folder: folder("a/../b").unwrap(),
            base: Offset(42),
            leader_epoch: LeaderEpoch(3),
            attempt: 255,
        };
        let key = "a%2F..%2Fb/01010101010101010101010101010101/7/00000000000000000042-3-00000000000000ff.log";
        assert_eq!(id.log_key().as_ref(), key);
        assert_eq!(id.folder.object(&id.log_key()), Some(Object::Log(id.clone())));
        assert_eq!(folder("b").unwrap().object(&id.log_key()), None);
        assert_eq!(Folder::parse(id.folder.as_str()), Some(id.folder));
        assert!(folder("..").unwrap().as_str().starts_with("%2E%2E/"));
        assert_eq!((folder(""), folder(&"x".repeat(MAX_FOLDER_LEN))), (None, None));
    }
}
