//! The jobs `consume` and `transform`.

use super::{Driver, Failure, describe, emit, terminated};
use serde_json::json;
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use thalweg_client::trace::opentelemetry::Context;
use thalweg_client::trace::opentelemetry::baggage::BaggageExt;
use thalweg_client::{
    Batching, ConsumerConfig, ConsumerRecord, HandlerError, Header, Offset, OffsetReset, PartitionChange,
    Processor, ProcessorConfig, ProcessorError, Record, Start, TransactionalProducerConfig, Work,
};

impl From<ProcessorError> for Failure {
    fn from(error: ProcessorError) -> Failure {
        let code = match &error {
            ProcessorError::HandlerFailed { .. } => Some("HANDLER_FAILED".to_owned()),
            ProcessorError::JobTimedOut { .. } => Some("JOB_TIMED_OUT".to_owned()),
            _ => error.code().map(|code| code.to_string()),
        };
        Failure(json!({"code": code, "retriable": error.retriable(), "message": error.to_string()}))
    }
}

/// The application around a processor.
struct Member {
    job: serde_json::Value,
    processor: Processor,
    /// The offsets of the records that have sought.
    sought: Mutex<BTreeSet<Offset>>,
}

fn words(record: &ConsumerRecord) -> Vec<&str> {
    str::from_utf8(record.value.as_deref().unwrap_or_default()).unwrap_or_default().splitn(3, ' ').collect()
}

/// Does what the record's value says, except for a seek.
pub async fn handle(record: &ConsumerRecord) -> Result<(), HandlerError> {
    let position = (record.partition, record.offset, record.timestamp);
    let headers =
        record.headers.iter().map(|header| Header { key: &header.key, value: header.value.as_deref() });
    let mut fields = describe(position, (record.key.as_deref(), record.value.as_deref()), headers);
    fields["tenant"] = Context::current().baggage().get("tenant").map(ToString::to_string).into();
    emit("began", fields.clone());
    match words(record)[..] {
        ["fail", ..] => return Err(HandlerError::failed("on purpose")),
        ["reject", ..] => return Err(HandlerError::permanent("on purpose")),
        ["sleep", ms, ..] => tokio::time::sleep(Duration::from_millis(ms.parse()?)).await,
        _ => {}
    }
    emit("finished", fields);
    Ok(())
}

async fn stop_signal(signal: impl Future<Output = Option<()>>) {
    signal.await;
}

async fn watch_health(processor: Processor) {
    let mut last = None;
    loop {
        let health = processor.health();
        if last.as_ref() != Some(&health) {
            emit("health", json!({"problem": health.problem, "partitions": health.partitions.len()}));
        }
        last = Some(health);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

impl Member {
    async fn handle(&self, record: &ConsumerRecord) -> Result<(), HandlerError> {
        if let ["seek", offset, ..] = words(record)[..]
            && self.sought.lock().expect("nothing has panicked").insert(record.offset)
        {
            self.processor.seek(&record.at(), Offset(offset.parse()?)).await?;
        }
        handle(record).await
    }

    async fn handle_batch(&self, records: &[ConsumerRecord]) -> Result<(), HandlerError> {
        for record in records {
            self.handle(record).await?;
        }
        self.insert(records).await;
        self.commit_if_manual().await
    }

    async fn insert(&self, records: &[ConsumerRecord]) {
        emit("inserted", json!({"size": records.len()}));
        if records.last().is_some_and(|last| self.job["hangs_after"] == words(last)[0]) {
            std::future::pending().await
        }
    }

    async fn commit_if_manual(&self) -> Result<(), HandlerError> {
        if self.job["commit_every"].is_u64() {
            self.processor.commit().await?;
        }
        Ok(())
    }

    async fn follow(&self, change: PartitionChange) -> Result<(), HandlerError> {
        if self.job["notices"] != true {
            return Ok(());
        }
        let fields =
            json!({"partitions": Vec::from_iter(change.partitions().iter().map(|at| at.partition.get()))});
        let PartitionChange::Assigned(partitions) = change else {
            emit("revoked", fields);
            return self.commit_if_manual().await;
        };
        emit("assigned", fields);
        if let Some(offset) = self.job["seek_to"].as_i64() {
            for at in &partitions {
                self.processor.seek(at, Offset(offset)).await?;
            }
        }
        Ok(())
    }

    /// The processor, with a listener if the job has one.
    fn listening(self: Arc<Self>) -> Processor {
        if self.job["notices"] != true {
            return self.processor.clone();
        }
        self.processor.clone().on_change(move |change| {
            let member = Arc::clone(&self);
            async move { member.follow(change).await }
        })
    }

    /// Takes the records from a session.
    async fn pull(&self) -> Result<(), ProcessorError> {
        let session = self.processor.start(Batching::SINGLE)?;
        let mut collected = Vec::new();
        while let Some((work, ticket)) = session.next().await? {
            ticket.finish(match work {
                Work::Change(change) => self.follow(change).await,
                Work::Records(records) => self.collect(records, &mut collected).await,
            });
        }
        Ok(())
    }

    async fn collect(
        &self,
        records: Vec<ConsumerRecord>,
        collected: &mut Vec<ConsumerRecord>,
    ) -> Result<(), HandlerError> {
        self.handle(&records[0]).await?;
        collected.extend(records);
        if self.job["commit_every"] == collected.len() {
            self.insert(collected).await;
            self.processor.commit_records(&std::mem::take(collected)).await?;
        }
        Ok(())
    }
}

impl Driver {
    fn member(&self) -> Result<Arc<Member>, Failure> {
        let mut config = ProcessorConfig::new(self.text("group"), [self.text("topic")]);
        if self.job["latest"] == true {
            config.offset_reset = OffsetReset::Latest;
        }
        config.concurrency =
            self.job["concurrency"].as_u64().map_or(config.concurrency, |count| count as usize);
        config.dead_letter = self.job["dead_letter"].as_str().map(str::to_owned);
        config.instance_id = self.job["instance_id"].as_str().map(str::to_owned);
        config.auto_commit = self.job["commit_every"].is_null();
        config.commit_interval = self.time("commit_interval_ms").unwrap_or(config.commit_interval);
        config.job_timeout = self.time("job_timeout_ms").unwrap_or(config.job_timeout);
        config.retry_pause = self.time("retry_pause_ms").unwrap_or(config.retry_pause);
        config.session_timeout = self.time("session_timeout_ms");
        let processor = self.client.processor(config)?;
        if self.job["health"] == true {
            tokio::spawn(watch_health(processor.clone()));
        }
        Ok(Arc::new(Member { job: self.job.clone(), processor, sought: Mutex::default() }))
    }

    pub async fn consume(&self) -> Result<(), Failure> {
        let stop = stop_signal(terminated());
        let is_loop = self.job["loop"] == true;
        if is_loop && self.job["commit_every"].is_null() && self.job["notices"].is_null() {
            return self.poll(stop).await;
        }
        let member = self.member()?;
        let processor = Arc::clone(&member).listening();
        if is_loop {
            tokio::spawn(async move {
                stop.await;
                processor.stop();
            });
            return Ok(member.pull().await?);
        }
        let Some(records) = self.job["batch_records"].as_u64() else {
            let handler = move |record| {
                let member = Arc::clone(&member);
                async move { member.handle(&record).await }
            };
            return Ok(processor.run_until(stop, handler).await?);
        };
        let mut batching = Batching::default().max_records(records as usize);
        batching.max_wait = self.time("batch_wait_ms").unwrap_or(batching.max_wait);
        let handler = move |records: Vec<_>| {
            let member = Arc::clone(&member);
            async move { member.handle_batch(&records).await }
        };
        Ok(processor.run_batches_until(stop, batching, handler).await?)
    }

    /// A plain loop uses the SDK's `Consumer`.
    async fn poll(&self, stop: impl Future<Output = ()>) -> Result<(), Failure> {
        let mut config = ConsumerConfig::new(self.text("group"));
        config.auto_commit_interval = self.time("commit_interval_ms").unwrap_or(config.auto_commit_interval);
        let mut consumer = self.client.consumer(config)?;
        consumer.subscribe([self.text("topic")])?;
        let mut stop = pin!(stop);
        loop {
            let record = tokio::select! {
                biased;
                () = &mut stop => return Ok(consumer.close().await?),
                record = consumer.next() => record?,
            };
            if let Err(error) = handle(&record).await {
                // Otherwise `close` commits the record.
                consumer.seek(&record.at(), Start::Offset(record.offset)).await?;
                consumer.commit().await?;
                consumer.close().await?;
                return Err(Failure(json!({"message": error.to_string()})));
            }
        }
    }

    pub async fn transform(&self) -> Result<(), Failure> {
        let stop = stop_signal(terminated());
        let mut producer = TransactionalProducerConfig::new(self.text("transactional_id"));
        if let Some(timeout) = self.time("delivery_timeout_ms") {
            producer.producer.delivery_timeout = timeout;
            producer.producer.request_timeout = producer.producer.request_timeout.min(timeout / 2);
        }
        let to = self.text("to").to_owned();
        let ignores_send_errors = self.job["ignores_send_errors"] == true;
        let processor = self.member()?.listening();
        // The task shows that the future can move between threads.
        let task = tokio::spawn(async move {
            let transformed = processor.transform_until(stop, producer, async move |record, transaction| {
                let copy = Record::new(&to).partition(record.partition.get());
                let sent = transaction.send(copy.value(record.value.as_deref().unwrap_or_default())).await;
                if !ignores_send_errors {
                    sent?;
                }
                handle(record).await
            });
            transformed.await
        });
        Ok(task.await.expect("the task does not panic")?)
    }
}
