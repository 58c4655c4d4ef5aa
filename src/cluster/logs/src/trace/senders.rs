//! [`Senders`]: the trace contexts in the headers of records.

use super::Tracing;
use opentelemetry::trace::{Link, SpanContext};
use thalweg_proto::v1;
use thalweg_trace::context_of;
use thalweg_types::batch::{BatchIter, Header, RecordView};

/// The most links of one span. OpenTelemetry's SDKs have the same limit.
const MAX_LINKS: usize = 128;

/// The first sampled spans that have sent some records, each once. If the broker does not trace, this is empty,
/// and no record is read.
#[derive(Debug, Default)]
pub struct Senders(Vec<SpanContext>);

impl Senders {
    /// The senders of decoded records.
    pub fn of_records<'a>(tracing: &Tracing, records: impl IntoIterator<Item = &'a v1::Record>) -> Senders {
        let mut senders = Senders::default();
        if tracing.propagates() {
            senders.add(records.into_iter().filter_map(|record| sender_of(record.stored_headers())));
        }
        senders
    }

    /// The senders of the chosen records in encoded batches, which may be malformed.
    pub fn of_batches(
        tracing: &Tracing,
        batches: &[u8],
        max_inflated_bytes: usize,
        is_chosen: impl Fn(&RecordView<'_>) -> bool,
    ) -> Senders {
        let mut senders = Senders::default();
        if !tracing.propagates() {
            return senders;
        }
        let mut scratch = Vec::new();
        for batch in BatchIter::new(batches).map_while(Result::ok) {
            let walked = batch.walk_with_permit(&mut scratch, max_inflated_bytes, |records| {
                let chosen = records.map_while(Result::ok).filter(&is_chosen);
                senders.add(chosen.filter_map(|record| sender_of(record.headers.iter())));
                Ok(())
            });
            if walked.is_err() || senders.is_full() {
                break;
            }
        }
        senders
    }

    /// The sender of the first sampled record.
    pub(super) fn first(&self) -> Option<&SpanContext> {
        self.0.first()
    }

    /// The links for a span with this parent, which needs no link.
    pub(super) fn into_links(self, parent: Option<&SpanContext>) -> Vec<Link> {
        let others = self.0.into_iter().filter(|sender| Some(sender) != parent);
        others.map(Link::with_context).collect()
    }

    fn is_full(&self) -> bool {
        self.0.len() >= MAX_LINKS
    }

    fn add(&mut self, mut senders: impl Iterator<Item = SpanContext>) {
        while !self.is_full()
            && let Some(sender) = senders.next()
        {
            if !self.0.contains(&sender) {
                self.0.push(sender);
            }
        }
    }
}

/// The span that has sent a record with these headers, if it is sampled.
pub(super) fn sender_of<'a>(headers: impl Iterator<Item = Header<'a>>) -> Option<SpanContext> {
    context_of(headers.map(|header| (header.key, header.value)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::tests::{OTHER, PARENT, on};
    use bytes::Bytes;
    use thalweg_trace::{TRACEPARENT, parse};
    use thalweg_types::Timestamp;
    use thalweg_types::batch::{BatchBuilder, ProducerStamp};
    use thalweg_types::compression::Compression;

    fn batch(parents: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Bytes {
        let mut builder = BatchBuilder::new(Compression::Lz4, 1 << 10);
        for parent in parents {
            let header = Header { key: TRACEPARENT.as_bytes(), value: Some(parent.as_ref()) };
            builder.append(Timestamp(1), None, None, &[header]);
        }
        builder.finish(ProducerStamp::NONE)
    }

    fn senders(tracing: &Tracing, batch: &[u8]) -> Vec<SpanContext> {
        Senders::of_batches(tracing, batch, 1 << 20, |_| true).0
    }

    #[test]
    fn a_batch_has_the_contexts_of_its_sampled_records() {
        let not_sampled = PARENT.replace("-01", "-00");
        let batch = batch([not_sampled.as_str(), OTHER, OTHER, "nonsense", PARENT, OTHER]);
        assert_eq!(senders(&on(), &batch), [OTHER, PARENT].map(|parent| parse(parent, "").unwrap()));
        assert!(senders(&on(), &batch[..batch.len() - 1]).is_empty());
        assert!(senders(&Tracing::off(), &batch).is_empty());
    }

    #[test]
    fn the_number_of_senders_is_limited() {
        let batch = batch((1..200).map(|id| format!("00-{id:032x}-{id:016x}-01")));
        assert_eq!(senders(&on(), &batch).len(), MAX_LINKS);
    }
}
