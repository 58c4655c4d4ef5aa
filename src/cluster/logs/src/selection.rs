//! [`Selector`]: applies filters to records, with the schemas that they name (design/filters.md).

pub use thalweg_filter::{Field, Filter, Verdict};

use crate::CallFuture;
use crate::caller::{Access, Caller};
use crate::read::decode::weight;
use std::sync::Arc;
use thalweg_controller_client::MetadataStore;
use thalweg_partition::errors;
use thalweg_proto::{ApiError, v1};
use thalweg_runtime::blocking;
use thalweg_runtime::server::LogLimit;
use thalweg_types::Offset;
use thalweg_types::access::Reader;

static UNDECIDED_WARNINGS: LogLimit = LogLimit::new();

/// What a filter sees of a key or a value that names a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decoding {
    /// Its bytes.
    Off,
    /// Its JSON.
    On {
        /// Whether dates, times and timestamps are ISO 8601 text.
        iso_times: bool,
    },
}

impl Decoding {
    /// What the filter of a group or a queue sees.
    pub const STORED: Decoding = Decoding::On { iso_times: false };
}

/// A filter for the records of one topic.
#[derive(Debug, Clone)]
pub struct TopicFilter {
    /// The topic's name.
    pub topic: String,
    /// The filter.
    pub filter: Arc<Filter>,
    /// What it sees of data with a schema.
    pub decoding: Decoding,
    /// The user whose permissions on schemas count instead of the caller's: the one who has set a queue's filter.
    pub owner: Option<Reader>,
}

/// The schema registry, as far as filters need it.
pub trait SchemaJudge: Send + Sync {
    /// Whether the cluster has a registry.
    fn has_registry(&self) -> bool;

    /// Decodes records with the schemas that the caller may read, and tests them. Returns the verdicts on the first
    /// ones: at least one, and as many as it reaches before other calls should get the thread.
    ///
    /// Errors: `COORDINATOR_NOT_AVAILABLE` if a schema may exist that this broker does not know yet.
    /// `PERMISSION_DENIED` if a verdict needs a schema that the caller may not read. `INVALID_REQUEST` if no record
    /// can match, because the topic's schemas lack a field.
    fn judge<'a>(
        &'a self,
        caller: &'a Caller,
        filter: TopicFilter,
        records: Vec<v1::Record>,
    ) -> CallFuture<'a, Vec<Verdict>>;
}

/// Tests records. The default knows no schemas.
#[derive(Clone, Default)]
pub struct Selector {
    schemas: Option<Arc<dyn SchemaJudge>>,
}

impl Selector {
    /// A selector with these schemas.
    pub fn new(schemas: Arc<dyn SchemaJudge>) -> Selector {
        Selector { schemas: Some(schemas) }
    }

    /// The verdict on each record. Only [`Verdict::Miss`] allows to skip one.
    ///
    /// Errors: those of [`SchemaJudge::judge`]. The reader must stay before the records, and can ask again later.
    pub async fn judge(
        &self,
        caller: &Caller,
        topic_filter: &TopicFilter,
        records: &[v1::Record],
    ) -> Result<Vec<Verdict>, ApiError> {
        let filter = &topic_filter.filter;
        let decoding = topic_filter.decoding;
        let mut verdicts = if filter.is_quick() {
            judge_without_schemas(filter, records, decoding)
        } else {
            let (filter, records) = (Arc::clone(filter), records.to_vec());
            let judging = blocking::run(move || judge_without_schemas(&filter, &records, decoding));
            judging.await.map_err(|error| errors::internal("a filter has failed", error))?
        };
        let schemas = self.schemas.as_ref().filter(|schemas| schemas.has_registry());
        if let Some(schemas) = schemas {
            let open = Vec::from_iter((0..records.len()).filter(|index| verdicts[*index].is_none()));
            let mut rest = open.as_slice();
            while !rest.is_empty() {
                let encoded = rest.iter().map(|index| records[*index].clone()).collect();
                let found = schemas.judge(caller, topic_filter.clone(), encoded).await?;
                let (done, later) = rest.split_at(found.len());
                for (index, verdict) in done.iter().zip(found) {
                    verdicts[*index] = Some(verdict);
                }
                rest = later;
            }
        }
        let without_registry =
            || Verdict::Undecoded("it names a schema, and the cluster has no registry".to_owned());
        let verdicts =
            Vec::from_iter(verdicts.into_iter().map(|verdict| verdict.unwrap_or_else(without_registry)));
        warn_of_undecided(&verdicts);
        Ok(verdicts)
    }

    /// The [strict](Filter::strict) filter of a reader. `None` if the text is empty. One that names a field always decodes.
    ///
    /// Errors: `INVALID_REQUEST`.
    pub fn for_reader(
        &self,
        metadata: &Arc<MetadataStore>,
        caller: &Caller,
        text: &str,
        decoding: Decoding,
    ) -> Result<Option<ReaderFilter>, ApiError> {
        if text.is_empty() {
            return Ok(None);
        }
        let filter = Filter::strict(text).map_err(|error| ApiError::invalid("filter", error.to_string()))?;
        let decoding =
            if decoding == Decoding::Off && filter.names_field() { Decoding::STORED } else { decoding };
        Ok(Some(ReaderFilter {
            selector: self.clone(),
            metadata: Arc::clone(metadata),
            caller: caller.clone(),
            for_compacted: Arc::new(filter.clone().keeping_tombstones()),
            filter: Arc::new(filter),
            decoding,
        }))
    }
}

/// The reader gets such records like those that match, so only the log can tell why.
fn warn_of_undecided(verdicts: &[Verdict]) {
    let mut problems = verdicts.iter().filter_map(|verdict| match verdict {
        Verdict::Undecoded(problem) | Verdict::Open(problem) => Some(problem),
        Verdict::Match | Verdict::Miss => None,
    });
    if let Some(reason) = problems.next()
        && UNDECIDED_WARNINGS.is_due()
    {
        let records = 1 + problems.count();
        tracing::warn!(records, %reason, "a filter cannot decide on records, so they are delivered");
    }
}

/// `None` for the records that need their schemas.
fn judge_without_schemas(
    filter: &Filter,
    records: &[v1::Record],
    decoding: Decoding,
) -> Vec<Option<Verdict>> {
    let judge = |record: &v1::Record| {
        let data = (record.key.as_deref(), record.value.as_deref());
        match decoding {
            Decoding::Off => Some(filter.judge(data, None, || record.stored_headers())),
            Decoding::On { .. } => filter.judge_before_decoding(data, || record.stored_headers()),
        }
    };
    records.iter().map(judge).collect()
}

/// A filter, with the reader whose permissions and quota it uses.
#[derive(Clone)]
pub struct ReaderFilter {
    selector: Selector,
    metadata: Arc<MetadataStore>,
    caller: Caller,
    filter: Arc<Filter>,
    /// The filter for compacted topics.
    for_compacted: Arc<Filter>,
    decoding: Decoding,
}

impl ReaderFilter {
    /// Removes the records of a topic that certainly do not match, and counts them against the reader's quota.
    ///
    /// Errors: as [`Selector::judge`].
    pub async fn select(&self, topic: &str, records: &mut Vec<v1::Record>) -> Result<(), ApiError> {
        self.select_first(topic, records, u64::MAX, usize::MAX).await.map(drop)
    }

    /// Like [`select`](Self::select), but stops after `max_records`, or after the record that reaches `max_bytes`.
    /// Returns the offset of the first match that is left for later. The records from there on cost no quota.
    pub async fn select_first(
        &self,
        topic: &str,
        records: &mut Vec<v1::Record>,
        max_records: u64,
        max_bytes: usize,
    ) -> Result<Option<Offset>, ApiError> {
        let filter = if self.is_compacted(topic) { &self.for_compacted } else { &self.filter };
        let topic_filter = TopicFilter {
            topic: topic.to_owned(),
            filter: Arc::clone(filter),
            decoding: self.decoding,
            owner: None,
        };
        let verdicts = self.selector.judge(&self.caller, &topic_filter, records).await?;
        let selected = Selected::of(std::mem::take(records), verdicts, max_records, max_bytes);
        self.caller.access.charge_read_quota(selected.skipped_bytes);
        *records = selected.records;
        Ok(selected.left_at)
    }

    fn is_compacted(&self, topic: &str) -> bool {
        self.metadata.image().topic(topic).is_some_and(|topic| topic.config.cleanup_policy.compact)
    }

    pub(crate) fn access(&self) -> &Access {
        &self.caller.access
    }

    /// See [`Filter::only_key`].
    pub(crate) fn only_key(&self) -> Option<&[u8]> {
        self.filter.only_key()
    }
}

/// The first records that pass a filter.
#[derive(Default)]
struct Selected {
    records: Vec<v1::Record>,
    /// The size of the misses before `left_at`.
    skipped_bytes: usize,
    /// The first record that passes, but is beyond the limits.
    left_at: Option<Offset>,
}

impl Selected {
    fn of(records: Vec<v1::Record>, verdicts: Vec<Verdict>, max_records: u64, max_bytes: usize) -> Selected {
        let mut selected = Selected::default();
        let mut bytes = 0;
        for (record, verdict) in records.into_iter().zip(verdicts) {
            if verdict == Verdict::Miss {
                selected.skipped_bytes += weight(&record);
            } else if bytes >= max_bytes || selected.records.len() as u64 >= max_records {
                selected.left_at = Some(Offset(record.offset));
                break;
            } else {
                bytes += weight(&record);
                selected.records.push(record);
            }
        }
        selected
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misses_that_are_read_again_cost_no_quota_yet() {
        let verdicts = [Verdict::Miss, Verdict::Match, Verdict::Miss, Verdict::Match, Verdict::Miss];
        let records = Vec::from_iter((0..5).map(|offset| v1::Record { offset, ..Default::default() }));
        for (max_records, max_bytes) in [(1, usize::MAX), (u64::MAX, 1)] {
            let selected = Selected::of(records.clone(), verdicts.to_vec(), max_records, max_bytes);
            assert_eq!(selected.records, records[1..2]);
            assert_eq!(selected.left_at, Some(Offset(3)));
            assert_eq!(selected.skipped_bytes, 2 * weight(&records[0]));
        }
    }
}
