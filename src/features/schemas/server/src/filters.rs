//! Tests records with a filter that looks at their JSON.

use crate::Schemas;
use std::sync::Arc;
use thalweg_cluster_logs::CallFuture;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::selection::{Filter, SchemaJudge, Verdict};
use thalweg_proto::v1;
use thalweg_schema_rules::Times;

impl SchemaJudge for Schemas {
    fn has_registry(&self) -> bool {
        self.exists()
    }

    fn judge<'a>(
        &'a self,
        caller: &'a Caller,
        filter: Arc<Filter>,
        records: Vec<v1::Record>,
        iso_times: bool,
    ) -> CallFuture<'a, Vec<Verdict>> {
        let times = Times::of_request(iso_times);
        self.with_decoder(caller, move |reader, rights| {
            let mut verdicts = Vec::new();
            for record in &records {
                let data = (record.key.as_deref(), record.value.as_deref());
                let decoded = reader.decode(rights, times, data, || record.stored_headers());
                let mut verdict = filter.judge(data, Some(&decoded), || record.stored_headers());
                // The filter may compare a time with one that was decoded as a number.
                if !iso_times && matches!(verdict, Verdict::Open(_)) {
                    let iso = reader.decode(rights, Times::Iso, data, || record.stored_headers());
                    verdict =
                        filter.judge_with_times(data, Some(&decoded), Some(&iso), || record.stored_headers());
                }
                verdicts.push(verdict);
                if reader.should_pause() {
                    break;
                }
            }
            if filter.reads_key() {
                reader.require_key_schemas();
            }
            verdicts
        })
    }
}
