//! Takes the offsets, filters and deletions that a mirror has copied from another cluster (design/mirror.md).

use super::call::{CallId, Now, Output, Rules};
use super::topics::ImageTopics;
use super::{Shard, wire};
use std::collections::{BTreeMap, BTreeSet};
use thalweg_group_rules::{Change, Committer, Group};
use thalweg_metadata::TopicImage;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::{MirroredOffsets, RestoreOffsets};
use thalweg_proto::v1;
use thalweg_types::group::GroupId;
use thalweg_types::{ErrorCode, PartitionId, Refusal, Timestamp};

/// An unchanged offset is committed again after this many milliseconds, so that it does not expire here.
const RENEWAL_MS: i64 = 600_000;

impl Shard {
    /// Commits the offsets, unless the group has moved to this cluster.
    pub(super) fn mirror_offsets(
        &mut self,
        call: CallId,
        request: RestoreOffsets,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) {
        let checked = self.check_restore(&request, topics).and_then(|id| {
            self.check_not_classic(&id)?;
            self.group(&id).check_committer(&Committer::Outside)?;
            Ok(id)
        });
        let id = match checked {
            Ok(id) => id,
            Err(refusal) => return out.replies.push((call, Err(refusal))),
        };
        if let Err(refusal) = self.mirror_filter_and_deletions(&id, &request, topics, now, out) {
            return self.respond(&id, call, Err(refusal), out);
        }
        let stage = request.mirrored();
        let mut changes = Vec::new();
        let mut results = Vec::new();
        let mut new = BTreeSet::new();
        for offset in request.offsets {
            let mut result =
                v1::CommitResult { topic: offset.topic.clone(), partition: offset.partition, error: None };
            let topic = topics.image().topic(&offset.topic);
            let is_new =
                topic.map_or(Ok(false), |topic| is_new(self.group(&id), topic, &offset, stage, now.wall));
            let committed = is_new.and_then(|is_new| {
                let by = Committer::Outside;
                let commit = || self.commit_one(&id, &by, offset, (Rules::Own, None), &mut new, topics, now);
                is_new.then(commit).transpose()
            });
            match committed {
                Ok(change) => changes.extend(change.map(|(_, change)| as_mirrored(change))),
                Err(refusal) => result.error = Some(wire::error(refusal)),
            }
            results.push(result);
        }
        self.apply(&id, changes, topics, now, out);
        self.respond(&id, call, Ok(Reply::CommitOffsets(v1::CommitOffsetsResponse { results })), out);
    }

    /// Errors: `OFFSET_CONFLICT` if the group keeps its filter, because that also applies to topics of this cluster.
    fn mirror_filter_and_deletions(
        &mut self,
        id: &GroupId,
        request: &RestoreOffsets,
        topics: &dyn ImageTopics,
        now: Now,
        out: &mut Output,
    ) -> Result<(), Refusal> {
        if request.removed.is_empty() && request.filter.is_none() {
            return Ok(());
        }
        let is_final = request.mirrored() == MirroredOffsets::Final;
        let image = topics.image();
        let mut removed = BTreeMap::new();
        for named in &request.removed {
            let Some(topic) = image.topic(&named.topic) else { continue };
            let Some(origin) = topic.takes_mirrored(is_final) else { continue };
            let places = named.partitions.iter().map(|index| (topic.name.clone(), PartitionId(*index)));
            let era = origin.era(id.as_str());
            removed.extend(places.map(|at| (at, era)));
        }
        let forgotten = self.group(id).forget_offsets(|at, offset| {
            removed.get(at).is_some_and(|era| era.shares_offset(offset.at, offset.is_mirrored))
        });
        let has_forgotten = !forgotten.is_empty();
        self.apply(id, forgotten, topics, now, out);

        let group = self.group(id);
        let changes = match &request.filter {
            None if request.is_deleted && has_forgotten && group.offsets.is_empty() => group.delete()?,
            None => return Ok(()),
            Some(filter) => {
                let mut read = group.offsets.keys().filter_map(|(name, _)| image.topic(name.as_str()));
                if !read.all(|topic| topic.leaves_settings_to_mirror(&request.mirror, is_final)) {
                    return Err(Refusal::new(
                        ErrorCode::OffsetConflict,
                        "the group reads topics of this cluster",
                    ));
                }
                group.set_filter(filter.clone())?
            }
        };
        self.apply(id, changes, topics, now, out);
        Ok(())
    }
}

/// Whether an offset must be committed. Fails if the group has read further in this cluster.
fn is_new(
    group: &Group,
    topic: &TopicImage,
    copied: &v1::OffsetToCommit,
    stage: MirroredOffsets,
    now: Timestamp,
) -> Result<bool, Refusal> {
    let Some(origin) = &topic.mirror else { return Ok(false) };
    let is_due = topic.takes_mirrored(stage == MirroredOffsets::Final).is_some();
    let own = group.offsets.get(&(topic.name.clone(), PartitionId(copied.partition)));
    let Some(own) = own.filter(|own| is_due && own.topic == Some(topic.id)) else { return Ok(is_due) };
    if own.is_mirrored {
        let is_of_earlier_mirror = own.at < origin.since;
        let must_renew =
            stage == MirroredOffsets::Final || is_of_earlier_mirror || now.millis_since(own.at) > RENEWAL_MS;
        return Ok(must_renew || own.offset.get() != copied.offset || *own.metadata != *copied.metadata);
    }
    // An offset from before a failback may be within the records that were set aside.
    if own.at >= origin.since && own.offset.get() > copied.offset {
        let message = "the group has read further in this cluster";
        return Err(Refusal::new(ErrorCode::OffsetConflict, message));
    }
    Ok(true)
}

fn as_mirrored(mut change: Change) -> Change {
    if let Change::Offset(_, _, Some(offset)) = &mut change {
        offset.is_mirrored = true;
    }
    change
}
