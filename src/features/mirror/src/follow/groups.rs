//! Reads the offsets of the source's groups and queues, and imports them here.

use super::Link;
use super::promoted::can_fence;
use crate::problem::{Findings, Problem};
use crate::source::View;
use crate::spec;
use futures_util::{StreamExt, stream};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use thalweg_kafka::source::{self as wire, Code, GroupOffset, ListedGroup, shown};
use thalweg_offset_import::{GroupOffsets, LogEnds, OutputPresent};
use thalweg_proto::internal::v1::MirroredOffsets;
use thalweg_proto::v1;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset};
use tokio::time::Instant;

/// The most groups of one request to the source.
const GROUPS_PER_REQUEST: usize = 50;
/// How many brokers of the source are asked at the same time. Each response can be large.
const PARALLEL_READS: usize = 8;
/// The most memory for the offsets of all groups, in bytes.
const MAX_OFFSETS_BYTES: usize = 256 << 20;
/// The offsets of a group are sent again after this time, in case they have expired here or were lost.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// A group or a queue of the source.
#[derive(Debug, Clone)]
pub struct SourceGroup {
    pub listed: ListedGroup,
    pub offsets: Vec<GroupOffset>,
}

impl SourceGroup {
    /// How messages name it.
    pub fn subject(&self) -> String {
        subject(&self.listed)
    }
}

fn subject(listed: &ListedGroup) -> String {
    format!("{} {}", if listed.is_queue { "queue" } else { "group" }, shown(&listed.id))
}

/// The groups that the mirror copies, ordered by id, as far as they can be read.
pub async fn read(link: Link<'_>, view: &View, require_stable: bool) -> (Vec<SourceGroup>, Findings) {
    let bytes = AtomicUsize::new(0);
    let reads = view.metadata.brokers.values().map(|address| read_at(link, address, require_stable, &bytes));
    let reads = stream::iter(Vec::from_iter(reads)).buffered(PARALLEL_READS).collect::<Vec<_>>().await;
    let (mut groups, mut findings) = (Vec::new(), Findings::default());
    for read in reads {
        let results = findings.ok(read.map_err(|problem| problem.about("groups"))).unwrap_or_default();
        groups.extend(results.into_iter().filter_map(|result| findings.ok(result)));
    }
    groups.sort_by(|one, other| one.listed.id.cmp(&other.listed.id));
    (groups, findings)
}

/// The groups that one broker coordinates. `bytes` counts the memory that those of all brokers take.
async fn read_at(
    link: Link<'_>,
    address: &str,
    require_stable: bool,
    bytes: &AtomicUsize,
) -> Result<Vec<Result<SourceGroup, Problem>>, Problem> {
    let mut listed = link.source.call(address, &wire::list_groups()).await??;
    listed.retain(|group| spec::matches_any(&link.spec.groups, &group.id));
    listed.sort_by_key(|group| group.is_queue);
    // Thalweg stores where a queue begins. Kafka does so only at the first acknowledgement, so there a queue without
    // an offset may have jobs anywhere.
    let image = link.image();
    let has_begun = |one: &GroupOffset| {
        one.offset >= Offset::ZERO || image.topic(&one.topic).is_some_and(|topic| !can_fence(topic))
    };
    let mut results = Vec::new();
    let of_one_kind = listed.chunk_by(|one, next| one.is_queue == next.is_queue);
    for some in Vec::from_iter(of_one_kind.flat_map(|all| all.chunks(GROUPS_PER_REQUEST))) {
        let ids = Vec::from_iter(some.iter().map(|group| group.id.as_str()));
        let request = if some[0].is_queue {
            wire::queue_offsets(&ids)
        } else {
            wire::group_offsets(&ids, require_stable)
        };
        let mut response = link.source.call(address, &request).await?;
        for group in some {
            let offsets = match response.remove(&group.id) {
                Some(Err(Code::UNKNOWN_GROUP)) => continue,
                Some(offsets) => offsets.map_err(Problem::from),
                None => Err(Problem::transient("the source has not told its offsets")),
            };
            let mut offsets = offsets.map_err(|problem| problem.about(subject(group)));
            offsets.iter_mut().for_each(|offsets| offsets.retain(has_begun));
            let sizes = offsets
                .iter()
                .flatten()
                .map(|one| size_of::<GroupOffset>() + one.topic.len() + one.metadata.len());
            let size = size_of::<SourceGroup>() + group.id.len() + sizes.sum::<usize>();
            if bytes.fetch_add(size, Ordering::Relaxed) + size > MAX_OFFSETS_BYTES {
                let message = format!(
                    "their offsets take more than {} MiB; copy fewer groups",
                    MAX_OFFSETS_BYTES >> 20
                );
                return Err(Problem::permanent(message));
            }
            results.push(offsets.map(|offsets| SourceGroup { listed: group.clone(), offsets }));
        }
    }
    Ok(results)
}

/// Commits offsets, and remembers them, so that a group that has not moved costs nothing.
#[derive(Default)]
pub struct Committer {
    sent: BTreeMap<String, (Vec<v1::OffsetToCommit>, Instant)>,
}

impl Committer {
    /// Commits the offsets in the topics of `ends`.
    pub async fn commit(
        &mut self,
        link: Link<'_>,
        groups: &[SourceGroup],
        ends: &LogEnds,
        stage: MirroredOffsets,
        output: OutputPresent,
    ) -> Findings {
        let mut before = std::mem::take(&mut self.sent);
        let mut changed = Vec::new();
        let mut imports = Vec::new();
        for group in groups {
            let offsets =
                Vec::from_iter(group.offsets.iter().filter_map(|offset| within(offset, ends, stage)));
            // A queue's offsets do not expire, and a reset would undo the work of its workers here.
            let is_recent = |at: &Instant| group.listed.is_queue || at.elapsed() < REPEAT_INTERVAL;
            match before.remove(&group.listed.id).filter(|(sent, at)| *sent == offsets && is_recent(at)) {
                Some(known) => _ = self.sent.insert(group.listed.id.clone(), known),
                None if offsets.is_empty() => {}
                None => {
                    changed.push(group);
                    let is_queue = group.listed.is_queue;
                    imports.push(GroupOffsets { id: group.listed.id.clone(), is_queue, offsets });
                }
            }
        }
        let results = link.mirrors.offsets.import(&imports, stage, output).await;
        let mut findings = Findings::default();
        for ((group, import), result) in changed.into_iter().zip(imports).zip(results) {
            match result {
                Ok(()) => _ = self.sent.insert(import.id, (import.offsets, Instant::now())),
                Err(error) if matches!(error.code, ErrorCode::GroupNotEmpty | ErrorCode::OffsetConflict) => {
                    findings.notes.push(format!(
                        "{} keeps its own offsets, because it runs or has come further in this cluster",
                        group.subject()
                    ))
                }
                Err(error) => findings.problems.push(Problem::from(error).about(group.subject())),
            }
        }
        findings
    }
}

/// An offset as it is committed here. `None` if its partition is not copied.
fn within(offset: &GroupOffset, ends: &LogEnds, stage: MirroredOffsets) -> Option<v1::OffsetToCommit> {
    let topic = ends.0.get(&*offset.topic)?;
    let end = *topic.offsets.get(usize::try_from(offset.partition.get()).ok()?)?;
    // Kafka accepts any offset. One beyond the end would skip the records that are written after a promotion.
    let has_epoch = offset.offset <= end && offset.leader_epoch >= LeaderEpoch(0);
    // Only the final ends were read before the offsets. The others may include records that a queue has not seen.
    let is_at_end = offset.is_drained && stage == MirroredOffsets::Final;
    Some(v1::OffsetToCommit {
        topic: offset.topic.to_string(),
        topic_id: topic.id.0.to_vec().into(),
        partition: offset.partition.get(),
        offset: if is_at_end { end } else { offset.offset.clamp(Offset::ZERO, end) }.get(),
        metadata: offset.metadata.clone(),
        leader_epoch: has_epoch.then(|| offset.leader_epoch.get()),
    })
}
