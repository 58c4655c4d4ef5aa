//! Takes the offsets that a mirror has copied from another cluster (design/mirror.md).

use super::call::{CallId, Now, Output, Rules};
use super::topics::ImageTopics;
use super::{Shard, wire};
use std::collections::BTreeSet;
use thalweg_group_rules::{Change, Committer, Group};
use thalweg_metadata::TopicImage;
use thalweg_metadata::mirror::Phase;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::{MirroredOffsets, RestoreOffsets};
use thalweg_proto::v1;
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
    // A late call from before the promotion must not replace the final offsets.
    let is_due = match origin.phase {
        Phase::Copying => stage == MirroredOffsets::Running,
        Phase::Promoting { .. } => stage == MirroredOffsets::Final,
        Phase::Failed(_) | Phase::Promoted(_) | Phase::Released => false,
    };
    let own = group.offsets.get(&(topic.name.clone(), PartitionId(copied.partition)));
    let Some(own) = own.filter(|own| is_due && own.topic == Some(topic.id)) else { return Ok(is_due) };
    if own.is_mirrored {
        let must_renew = stage == MirroredOffsets::Final || now.millis_since(own.at) > RENEWAL_MS;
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
