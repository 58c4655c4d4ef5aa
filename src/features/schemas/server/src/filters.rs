//! Tests records with a filter that looks at their JSON.

use crate::Schemas;
use crate::rights::{OwnerRights, SubjectRights};
use std::collections::HashSet;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::selection::{Decoding, Field, SchemaJudge, TopicFilter, Verdict};
use thalweg_proto::{ApiError, v1};
use thalweg_schema_rules::{Part, RecordReader, Rights, Times};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Operation, SUBJECT_SUFFIXES};

impl SchemaJudge for Schemas {
    fn has_registry(&self) -> bool {
        self.exists()
    }

    fn judge<'a>(
        &'a self,
        caller: &'a Caller,
        topic_filter: TopicFilter,
        records: Vec<v1::Record>,
    ) -> CallFuture<'a, Vec<Verdict>> {
        let access = caller.access.clone();
        let image = self.context.metadata.snapshot();
        let work = move |reader: &mut RecordReader<'_>| {
            let rights: &dyn Rights = match &topic_filter.owner {
                Some(owner) => &OwnerRights { owner, image: &image },
                None => &SubjectRights(&access),
            };
            Judge { reader, rights, topic_filter: &topic_filter, checked_schemas: HashSet::new() }
                .verdicts(&records)
        };
        Box::pin(async move { self.with_reader(caller, &self.decoders, work).await? })
    }
}

/// Applies a filter with one state of the registry.
struct Judge<'a, 'r> {
    reader: &'a mut RecordReader<'r>,
    rights: &'a dyn Rights,
    topic_filter: &'a TopicFilter,
    /// The schemas of keys and values with which a record can match.
    checked_schemas: HashSet<[Option<i32>; 2]>,
}

impl Judge<'_, '_> {
    /// The verdicts on the records, until other calls should get the thread.
    fn verdicts(mut self, records: &[v1::Record]) -> Result<Vec<Verdict>, ApiError> {
        let mut verdicts = Vec::new();
        for record in records {
            verdicts.push(self.verdict(record)?);
            if self.reader.should_pause() {
                break;
            }
        }
        let [reads_key, _] = self.topic_filter.filter.parts();
        if reads_key {
            self.reader.require_key_schemas();
        }
        Ok(verdicts)
    }

    fn verdict(&mut self, record: &v1::Record) -> Result<Verdict, ApiError> {
        let filter = &self.topic_filter.filter;
        let iso_times = self.topic_filter.decoding == Decoding::On { iso_times: true };
        let data = (record.key.as_deref(), record.value.as_deref());
        let headers = || record.stored_headers();
        let decoded = self.reader.decode(self.rights, Times::of_request(iso_times), data, headers);
        let mut verdict = filter.judge(data, Some(&decoded), headers);
        // The filter may compare a time with one that was decoded as a number.
        if !iso_times && matches!(verdict, Verdict::Open(_)) {
            let iso = self.reader.decode(self.rights, Times::Iso, data, headers);
            verdict = filter.judge_with_times(data, Some(&decoded), Some(&iso), headers);
        }
        match verdict {
            Verdict::Miss => self.check_fields(&decoded)?,
            Verdict::Undecoded(_) => self.check_rights(record)?,
            Verdict::Match | Verdict::Open(_) => {}
        }
        Ok(verdict)
    }

    /// Refuses a filter that would skip every record, because it needs a field that the topic's schemas never had.
    fn check_fields(&mut self, decoded: &v1::DecodedRecord) -> Result<(), ApiError> {
        let ids = [&decoded.key, &decoded.value].map(|data| data.as_ref()?.schema_id);
        if !self.checked_schemas.insert(ids) {
            return Ok(());
        }
        let topic = &self.topic_filter.topic;
        let [key_id, value_id] = ids;
        let [of_keys, of_values] = SUBJECT_SUFFIXES.map(|suffix| format!("{topic}{suffix}"));
        let impossible = self.topic_filter.filter.impossible_condition(|field| {
            let (subject, id, path) = match field {
                Field::OfKey(path) => (&of_keys, key_id, path),
                Field::OfValue(path) => (&of_values, value_id, path),
            };
            self.rights.may(Operation::Read, subject)
                && id.is_some_and(|id| self.reader.subject_lacks_field(subject, id, path))
        });
        let Some(condition) = impossible else { return Ok(()) };
        self.reader.require_current_state();
        let message = format!(
            "the filter would skip every record with the schema of {topic}, because no version of that schema has the \
             field in {condition}; use the names that `thalweg consume {topic} --decode` prints. If only other \
             records have the field, also ask for its presence, as in `value.kind: AND value.kind=a`"
        );
        Err(ApiError::invalid("filter", message))
    }

    /// Refuses to deliver a record on which the filter could decide with more permissions.
    fn check_rights(&mut self, record: &v1::Record) -> Result<(), ApiError> {
        let filter = &self.topic_filter.filter;
        let parts = [(Part::Key, &record.key), (Part::Value, &record.value)];
        for ((part, data), is_read) in parts.into_iter().zip(filter.parts()) {
            let Some(data) = data else { continue };
            // A binary number can begin like the id of another team's schema.
            let may_be_number = data.len() == size_of::<i64>() && !filter.names_field();
            if is_read
                && !may_be_number
                && self.reader.is_denied(self.rights, part, data, record.stored_headers())
            {
                self.reader.require_current_state();
                return Err(self.denied(record));
            }
        }
        Ok(())
    }

    fn denied(&self, record: &v1::Record) -> ApiError {
        let user = match &self.topic_filter.owner {
            Some(owner) => format!("{}, who has set the filter,", owner.principal),
            None => "the caller".to_owned(),
        };
        let message = format!(
            "the filter needs the schema of the record at offset {} of {}, and {user} has no right to read it; \
             grant read on the schema's subject",
            record.offset, self.topic_filter.topic
        );
        ApiError::new(ErrorCode::PermissionDenied, message)
    }
}
