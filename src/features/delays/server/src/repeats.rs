//! Checks the message ids of delayed records when they are written. Their delivery is not checked
//! again: records that were written days apart can be due together.
//!
//! A cancellation frees a record's message id, and a replacing record can take an id over. The shard then
//! remembers the [ended write](ended_write), and refuses it if it comes again. It may be a late retry, which must
//! not be stored, or a new write, which must not be dropped.

use std::collections::{BTreeMap, BTreeSet};
use thalweg_cluster_logs::api::stable_hash;
use thalweg_delay_rules::stored::{Change, Changes};
use thalweg_delay_rules::{ContentChecksum, IdDigest, IdStatus, RecentIds, Target};
use thalweg_proto::ApiError;
use thalweg_types::batch::{Header, HeadersView, RecordView, Records};
use thalweg_types::delay::{Delay, DelayError, TimeRange};
use thalweg_types::message_id::{self, ID_HEADER, ID_REUSED, IdFingerprint, STORED_ID_HEADER};
use thalweg_types::{ErrorCode, ProducerId, Timestamp};

/// The number of later lines among which [`IncomingId::may_have_moved`] searches.
const MOVED_LINES: usize = 16;

/// The message ids of a batch's delayed records, by the records' indexes.
#[derive(Debug, Default)]
pub struct IncomingIds(BTreeMap<i32, IncomingId>);

/// What the message ids of a batch mean for its records, by their indexes.
#[derive(Debug, Default)]
pub struct CheckedIds {
    /// The records that repeat a recent id, or that of an earlier record in the batch.
    pub repeats: BTreeSet<i32>,
    /// The repeats of an [`ended_write`]. They are refused, unless their sequences prove that they are retries.
    pub repeats_of_ended: BTreeSet<i32>,
    /// The [`ended_write`] whose id a replacing record takes over.
    pub ended: BTreeMap<i32, IdDigest>,
}

#[derive(Debug)]
struct IncomingId {
    text: String,
    id: IdDigest,
    /// The digest of its [position](IdFingerprint::position_name).
    position: Option<IdDigest>,
    fingerprint: Option<IdFingerprint>,
    content: ContentChecksum,
    replaces: bool,
}

impl IncomingId {
    /// `None` if the record has no message id.
    fn of(record: &RecordView<'_>, default: Delay<'_>) -> Option<IncomingId> {
        let text = message_id::requested(record.headers.iter()).ok()??;
        let fingerprint = IdFingerprint::requested(record.headers.iter());
        // A record with a wrong delay is refused later.
        let delay = default.of(record.headers.iter()).unwrap_or_default();
        Some(IncomingId {
            text: text.to_owned(),
            id: digest_of(text.as_bytes()),
            position: position_of(text, fingerprint),
            fingerprint,
            content: ContentChecksum::of(record.key, record.value, delay.due),
            replaces: delay.replaces,
        })
    }

    /// The digests under which the record is remembered.
    fn digests(&self) -> impl Iterator<Item = IdDigest> {
        self.position.into_iter().chain([self.id])
    }

    /// Whether the record takes the id over from an earlier write with this content.
    fn takes_over(&self, earlier: ContentChecksum) -> bool {
        self.replaces && earlier != self.content
    }

    /// Whether an unknown record may have been stored without a position, before earlier lines were deleted.
    /// A shard has only digests, so it cannot look for all ids of a request.
    fn may_have_moved(&self, is_unplaced: impl Fn(IdDigest) -> bool) -> bool {
        let request = message_id::unnumbered(&self.text);
        let number = self.text[request.len()..].trim_matches(|letter: char| !letter.is_ascii_digit());
        // The numbers count from 1, so a line's number is the index of the next line.
        let next: usize = number.parse().unwrap_or(1);
        self.position.is_some()
            && (next..next.saturating_add(MOVED_LINES))
                .any(|index| is_unplaced(digest_of(message_id::numbered(request, index).as_bytes())))
    }

    /// The digest of the earlier record that this one repeats or contradicts, if there is one.
    fn find(
        &self,
        recent: &RecentIds,
        target: Target,
        is_known: impl Fn(&IdDigest) -> bool,
    ) -> Option<IdDigest> {
        let is_comparable = |id: &IdDigest| {
            !IdFingerprint::both_have_positions(recent.fingerprint(target, *id), self.fingerprint)
        };
        self.position.filter(&is_known).or(Some(self.id).filter(&is_known).filter(is_comparable))
    }
}

fn digest_of(name: &[u8]) -> IdDigest {
    IdDigest([0_u8, 1].map(|half| stable_hash(&[&[half], name])))
}

fn position_of(id: &str, fingerprint: Option<IdFingerprint>) -> Option<IdDigest> {
    fingerprint?.position_name(id.as_bytes()).as_deref().map(digest_of)
}

/// The digest under which a write is remembered after its id has become free. Its name equals no id, because it is
/// not UTF-8.
fn ended_write(id: IdDigest, content: ContentChecksum) -> IdDigest {
    let id = id.0.map(u64::to_be_bytes);
    digest_of(&[b"\xfe".as_slice(), id.as_flattened(), content.0.to_be_bytes().as_slice()].concat())
}

/// The digests under which a waiting record with these headers is remembered.
pub fn digests_of_waiting(headers: &HeadersView<'_>) -> Vec<IdDigest> {
    let Ok(Some(id)) = message_id::requested(headers.iter()) else { return Vec::new() };
    let position = position_of(id, IdFingerprint::requested(headers.iter()));
    position.into_iter().chain([digest_of(id.as_bytes())]).collect()
}

/// The changes that free the id of a cancelled record. `None` if a retry could not be told from a new write.
pub fn free_id(recent: &RecentIds, target: Target, id: IdDigest) -> Option<[Change<'static>; 2]> {
    let (content, window_end) = recent.committed_write(target, id)?;
    Some([Change::MessageId(ended_write(id, content), Some(window_end)), Change::MessageId(id, None)])
}

impl IncomingIds {
    /// Collects the ids. Without the request's `default`, only records with a delay header count.
    pub fn of(records: Records<'_>, default: Option<Delay<'_>>) -> IncomingIds {
        let mut ids = IncomingIds::default();
        for (index, record) in (0..).zip(records.map_while(Result::ok)) {
            if (default.is_some() || Delay::is_named(record.headers.iter()))
                && let Some(incoming) = IncomingId::of(&record, default.unwrap_or_default())
            {
                ids.0.insert(index, incoming);
            }
        }
        ids
    }

    /// Adds the changes that remember the id of the record with this index, if it has one.
    pub fn remember(&self, index: i32, target: Target, window_end: Timestamp, changes: &mut Changes) {
        let Some(incoming) = self.0.get(&index) else { return };
        for digest in incoming.digests() {
            changes.add_message_id(target, digest, window_end, incoming.fingerprint, incoming.content);
        }
    }

    /// Compares the ids with the recent ones, and with each other.
    ///
    /// Errors: an id was used for another record. Transient errors: a clock is wrong, or an id belongs to another
    /// open transaction.
    pub fn check(
        &self,
        recent: &RecentIds,
        target: Target,
        writer: ProducerId,
        now: TimeRange,
    ) -> Result<CheckedIds, ApiError> {
        if !self.0.is_empty() && now.has_wrong_clock() {
            // The window could end at once, or in a year.
            return Err(ApiError::new(ErrorCode::LeaderNotAvailable, DelayError::WrongClock.to_string()));
        }
        let mut in_batch = BTreeMap::new();
        let mut checked = CheckedIds::default();
        let status = |digest: &IdDigest| recent.status(target, *digest, writer, now.earliest);
        let is_unplaced = |digest: IdDigest| {
            status(&digest) != IdStatus::New && recent.fingerprint(target, digest).is_none()
        };
        let is_known = |digest: &IdDigest| status(digest) != IdStatus::New;
        for (&index, incoming) in &self.0 {
            let name = incoming.position.unwrap_or(incoming.id);
            let has_ended = |digest: IdDigest| {
                // Within one batch, a write can lose its id and take it back.
                let holder = recent.committed_write(target, digest);
                let holds_id = holder.is_some_and(|(content, _)| content == incoming.content);
                !holds_id && is_known(&ended_write(digest, incoming.content))
            };
            if incoming.digests().any(has_ended) {
                checked.repeats.insert(index);
                checked.repeats_of_ended.insert(index);
                continue;
            }
            if let Some(&content) = in_batch.get(&name) {
                if !incoming.takes_over(content) {
                    checked.repeats.insert(index);
                    continue;
                }
                checked.ended.insert(index, ended_write(name, content));
            } else if let Some(earlier) = incoming.find(recent, target, is_known) {
                if status(&earlier) == IdStatus::Undecided {
                    let message = "a record with this message id belongs to an open transaction; retry";
                    return Err(ApiError::new(ErrorCode::Throttled, message));
                }
                let content = recent.committed_write(target, earlier).map(|(content, _)| content);
                let Some(content) = content.filter(|content| incoming.takes_over(*content)) else {
                    if IdFingerprint::differ(recent.fingerprint(target, earlier), incoming.fingerprint) {
                        return Err(ApiError::new(ErrorCode::InvalidRequest, ID_REUSED));
                    }
                    checked.repeats.insert(index);
                    continue;
                };
                checked.ended.insert(index, ended_write(earlier, content));
            } else if incoming.may_have_moved(is_unplaced) {
                return Err(ApiError::new(ErrorCode::InvalidRequest, ID_REUSED));
            }
            in_batch.insert(name, incoming.content);
        }
        Ok(checked)
    }
}

/// Renames the header with a record's message id, as a partition does when it has checked the id.
pub fn mark_id_as_stored(headers: &mut Vec<Header<'_>>) {
    let Some(&id) = headers.iter().rfind(|header| header.key == ID_HEADER.as_bytes()) else { return };
    headers.retain(|header| !message_id::is_own(header));
    headers.push(Header { key: STORED_ID_HEADER.as_bytes(), ..id });
}
