//! Writes that expect an offset.

use super::Producer;
use super::delivery::{BatchState, Delivery};
use super::error::SendError;
use super::partitioner::Partitioner;
use super::queue::PartitionQueue;
use super::record::ProducerRecord;
use super::send::{closed, now, with_span};
use super::shared::Shared;
use super::topics::TopicQueues;
use crate::trace::ContextHeaders;
use std::sync::Arc;
use thalweg_types::Offset;
use thalweg_types::batch::BatchBuilder;
use tokio::time::Instant;

impl Producer {
    /// Writes records only if their partition has no record at the offset `expected` or after it, and does not end before
    /// it. Markers and aborted transactions do not count. All records are written, or none. The returned [`Delivery`] is
    /// that of the first one. If another write came first, it fails with `OFFSET_CONFLICT`, and
    /// [`DeliveryError::end_offset`](crate::DeliveryError::end_offset) tells where the partition ends.
    ///
    /// The records must go to one partition: one that they name, that of their keys, or the topic's only one. The
    /// producer must be idempotent, as it is by default.
    ///
    /// ```no_run
    /// # async fn example(producer: thalweg_client::Producer) -> Result<(), Box<dyn std::error::Error>> {
    /// use thalweg_client::{Offset, Record};
    ///
    /// let event = Record::new("account-7").value("withdrew 30");
    /// match producer.send_conditional([event], Offset(42)).await?.await {
    ///     Err(error) if error.end_offset().is_some() => println!("read the new events, and decide again"),
    ///     other => println!("written at {}", other?.offset),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn send_conditional<'a>(
        &self,
        records: impl IntoIterator<Item = impl Into<ProducerRecord<'a>>>,
        expected: Offset,
    ) -> Result<Delivery, SendError> {
        let shared = self.shared();
        let records = Vec::from_iter(records.into_iter().map(|record| shared.intercept(&record.into())));
        let headers = Vec::from_iter(records.iter().map(|record| record.borrowed_headers()));
        let records =
            Vec::from_iter(records.iter().zip(&headers).map(|(record, headers)| record.as_record(headers)));
        let first = match records.first() {
            None => Err("a conditional write needs at least one record"),
            Some(_) if expected < Offset::ZERO => Err("offsets count from 0"),
            Some(_) if !shared.config.idempotent() => {
                Err("a conditional write needs acks=all and idempotence")
            }
            Some(first) => Ok(first),
        };
        let topic = first.map_err(|why| SendError::Invalid(why.to_owned()))?.topic;
        records.iter().try_for_each(|record| shared.check_timestamp(record))?;
        let needs_lease = records.iter().any(|record| record.partition.is_none());
        if needs_lease || shared.topics.with(topic, |queues| queues.is_none()) {
            self.prepare(topic).await?;
        }
        let not_ready = || SendError::MetadataNotReady { topic: topic.to_owned() };
        let queue =
            shared.topics.with(topic, |queues| shared.only_queue(queues.ok_or_else(not_ready)?, &records))?;

        let spans = Vec::from_iter(records.iter().map(|record| shared.begin_span(record)));
        let (mut builder, now) = (BatchBuilder::new(shared.config.compression, 0), now());
        for (record, span) in records.iter().zip(&spans) {
            let context = ContextHeaders::of(shared.client.tracing(), span.as_ref());
            let headers = context.added_to(record, shared.config.max_request_size);
            builder.append(record.timestamp.unwrap_or(now), record.key, record.value, &headers);
        }
        let (size, limit) = (builder.len(), shared.config.max_request_size.min(shared.memory.total()));
        if size > limit {
            return Err(SendError::RecordTooLarge { size, limit });
        }
        let begun = Instant::now();
        let reserved = match shared.memory.try_reserve(size) {
            Some(reserved) => Some(reserved),
            None => shared.wait_for_memory(size, begun).await?,
        };
        let reserved = reserved.filter(|_| !shared.closing.is_cancelled()).ok_or(SendError::Closed)?;

        let batch = BatchState::conditional(queue.topic.clone(), queue.partition, expected);
        for ((index, record), span) in (0..).zip(&records).zip(&spans) {
            let callback = (!shared.config.interceptors.is_empty()).then(|| shared.with_interceptors(None));
            let callback =
                if let Some(span) = span { Some(with_span(span.clone(), callback)) } else { callback };
            callback
                .into_iter()
                .for_each(|callback| batch.add_callback(index, record.timestamp.unwrap_or(now), callback));
        }
        let delivery = Delivery::new(Arc::clone(&batch), 0, records[0].timestamp.unwrap_or(now));
        let mut state = queue.lock();
        if let Some(why) = state.closed() {
            return Err(closed(topic, queue.partition, why));
        }
        if let Err(why) = shared.add_batch(&queue, &mut state, (builder, batch, reserved)) {
            drop(state);
            return Err(shared.to_send_error(why, topic));
        }
        spans.iter().flatten().for_each(|span| state.trace(span));
        state.close_open();
        state.signal_new_batch();
        Ok(delivery)
    }
}

impl Shared {
    /// The queue of the one partition that all records go to.
    fn only_queue(
        &self,
        topic: &TopicQueues,
        records: &[ProducerRecord<'_>],
    ) -> Result<Arc<PartitionQueue>, SendError> {
        let partition_of = |record: &ProducerRecord<'_>| {
            let has_key = record.key.is_some() && !matches!(self.config.partitioner, Partitioner::RoundRobin);
            let is_certain = record.partition.is_some() || has_key || topic.count() == 1;
            (is_certain && record.topic == topic.name.as_str()).then(|| self.choose(topic, record).0)
        };
        let partition = records
            .iter()
            .map(partition_of)
            .reduce(|first, other| first.filter(|_| first == other))
            .flatten();
        let message =
            "the records of a conditional write must go to one partition: name it, or give them the same key";
        let partition = partition.ok_or_else(|| SendError::Invalid(message.to_owned()))?.get();
        let queue = usize::try_from(partition).ok().and_then(|index| topic.queues.get(index));
        queue.cloned().ok_or_else(|| SendError::UnknownPartition {
            topic: topic.name.to_string(),
            partition,
            partitions: topic.queues.len(),
        })
    }
}
