//! Records that are appended to their partition later.

use super::Producer;
use super::delivery::{Callback, Delivery};
use super::error::{DeliveryError, SendError};
use super::record::{ProducerRecord, RecordMetadata};
use crate::Acks;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use thalweg_types::batch::Header;
use thalweg_types::delay;
use thalweg_types::delay::{AFTER_HEADER, AT_HEADER, DelayError, Due, ID_HEADER, REPLACE_SUFFIX, TimeRange};
use thalweg_types::message_id::unnumbered;
use thalweg_types::{PartitionId, Timestamp, TopicName};

/// When a record is due, at most 366 days from now, and the id by which it can be cancelled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delay<'a> {
    pub(crate) due: Due,
    pub(crate) id: Option<&'a str>,
    replaces: bool,
}

impl<'a> Delay<'a> {
    /// The record is due so long after it is stored, by the cluster's clock.
    pub fn after(delay: Duration) -> Delay<'a> {
        Delay {
            due: Due::After(delay.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX)),
            id: None,
            replaces: false,
        }
    }

    /// The record is due at this time, or at once if that has passed.
    pub fn at(time: Timestamp) -> Delay<'a> {
        Delay { due: Due::At(time), id: None, replaces: false }
    }

    /// Chooses the id, of at most 249 bytes. Several records may have the same. Without this, the broker makes one.
    #[must_use]
    pub fn id(self, id: &'a str) -> Delay<'a> {
        Delay { id: Some(id), ..self }
    }

    /// Lets the record replace the waiting records that have its key and its id, in one atomic step. It needs both,
    /// and cannot be part of a transaction.
    #[must_use]
    pub fn replace(self) -> Delay<'a> {
        Delay { replaces: true, ..self }
    }

    /// The id that the record gets, unless the broker makes one: the chosen id, or else its message id.
    fn id_for(self, record: &ProducerRecord<'_>) -> Option<String> {
        self.id.or(record.message_id().ok().flatten().map(unnumbered)).map(str::to_owned)
    }

    /// Checks the delay, so that one record does not make the broker refuse a batch.
    fn check(self, record: &ProducerRecord<'_>) -> Result<(), DelayError> {
        let id = self.id.or(record.message_id().ok().flatten());
        let delay = delay::Delay { due: Some(self.due), id, replaces: self.replaces }.checked()?;
        delay.check_key(record.key)?;
        match self.due {
            Due::After(_) => Ok(()),
            Due::At(_) => delay.time(TimeRange::from(super::send::now())).map(drop),
        }
    }
}

/// A delayed record that is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DelayedRecord {
    /// The topic.
    pub topic: TopicName,
    /// The partition that will get it.
    pub partition: PartitionId,
    /// The id for [`Admin::cancel_delayed`](crate::Admin::cancel_delayed).
    pub id: String,
}

impl DelayedRecord {
    fn new(RecordMetadata { topic, partition, .. }: RecordMetadata, id: Option<String>) -> DelayedRecord {
        DelayedRecord { topic, partition, id: id.unwrap_or_default() }
    }
}

/// The outcome of a delayed record. Await it to learn that the record is stored, and its id. In all other respects like
/// a [`Delivery`].
#[derive(Debug)]
pub struct DelayedDelivery {
    delivery: Delivery,
    chosen: Option<String>,
}

impl Future for DelayedDelivery {
    type Output = Result<DelayedRecord, DeliveryError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let stored = ready!(Pin::new(&mut self.delivery).poll(cx))?;
        Poll::Ready(Ok(DelayedRecord::new(
            stored,
            self.chosen.take().or_else(|| self.delivery.generated_id()),
        )))
    }
}

impl Producer {
    /// Sends a record like [`send`](Self::send). The cluster stores it at once, and appends it to its partition when it
    /// is due. Needs acks.
    ///
    /// ```no_run
    /// # async fn example(client: thalweg_client::Client, producer: thalweg_client::Producer) -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use thalweg_client::{Delay, Record};
    ///
    /// let delay = Delay::after(Duration::from_secs(600)).id("order-7");
    /// producer.send_delayed(Record::new("reminders").value("please pay"), delay).await?.await?;
    /// client.admin().cancel_delayed("reminders", ["order-7"]).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn send_delayed<'a>(
        &self,
        record: impl Into<ProducerRecord<'a>>,
        delay: Delay<'_>,
    ) -> Result<DelayedDelivery, SendError> {
        let record = record.into();
        let delivery = self.send_with_delay(record, delay, None).await?;
        Ok(DelayedDelivery { delivery, chosen: delay.id_for(&record) })
    }

    /// Sends a record like [`send_delayed`](Self::send_delayed), and calls `callback` with its outcome: see
    /// [`send_with`](Self::send_with).
    pub async fn send_delayed_with<'a>(
        &self,
        record: impl Into<ProducerRecord<'a>>,
        delay: Delay<'_>,
        callback: impl FnOnce(Result<DelayedRecord, DeliveryError>) + Send + 'static,
    ) -> Result<(), SendError> {
        let record = record.into();
        let chosen = delay.id_for(&record);
        let callback: Callback = Box::new(move |outcome, id| {
            callback(outcome.map(|stored| DelayedRecord::new(stored, chosen.or(id))))
        });
        self.send_with_delay(record, delay, Some(callback)).await.map(Delivery::leave_to_callback)
    }

    async fn send_with_delay(
        &self,
        record: ProducerRecord<'_>,
        delay: Delay<'_>,
        callback: Option<Callback>,
    ) -> Result<Delivery, SendError> {
        delay.check(&record).map_err(|error| SendError::Invalid(error.to_string()))?;
        if self.shared().config.acks == Acks::None {
            return Err(SendError::Invalid("a delayed record needs acks".to_owned()));
        }
        let suffix = if delay.replaces { REPLACE_SUFFIX } else { "" };
        let (name, time) = match delay.due {
            Due::After(millis) => (AFTER_HEADER, format!("{millis}{suffix}")),
            Due::At(time) => (AT_HEADER, format!("{time}{suffix}")),
        };
        let own = [(name, Some(time.as_str())), (ID_HEADER, delay.id)];
        let own = own
            .into_iter()
            .filter_map(|(key, value)| Some(Header { key: key.as_bytes(), value: Some(value?.as_bytes()) }));
        // A record that is delayed again has the headers of its last delivery.
        let headers = Vec::from_iter(
            record.headers.iter().copied().filter(|header| !delay::Delay::is_own(header)).chain(own),
        );
        self.send_any(ProducerRecord { headers: &headers, ..record }, callback, true).await
    }
}
