//! [`DeadLetters`]: writes the records that have failed for good.

use super::ProcessorError;
use super::error::is_transient;
use super::jobs::Letter;
use super::shared::Shared;
use crate::{Client, ClientError, HandlerError, Header, Producer, ProducerConfig, ProducerRecord};
use std::time::Duration;
use thalweg_types::ErrorCode;

/// The largest letter. The limit of the dead-letter topic should decide, and not that of the producer.
const MAX_LETTER_BYTES: usize = 64 << 20;
/// The longest error text in a letter, in bytes.
const MAX_ERROR_BYTES: usize = 1_000;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The producer for the dead-letter topic.
pub(super) struct DeadLetters {
    topic: String,
    producer: Producer,
}

impl DeadLetters {
    /// Checks that the topic exists, as soon as the cluster answers. `None` if the processor has no such topic.
    pub(super) async fn open(shared: &Shared) -> Result<Option<DeadLetters>, ProcessorError> {
        let Some(topic) = shared.config.dead_letter.clone() else { return Ok(None) };
        loop {
            match start_producer(&shared.client, &topic).await {
                Ok(producer) => return Ok(Some(DeadLetters { topic, producer })),
                Err(error) if is_transient(error.retriable(), error.code()) => {
                    tracing::warn!(topic, %error, "cannot look up the dead-letter topic; retrying");
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Err(error) => {
                    return Err(ProcessorError::DeadLetter {
                        topic,
                        code: error.code(),
                        reason: error.to_string(),
                    });
                }
            }
        }
    }

    /// Writes a letter, and ends its job. The record counts as finished only if the topic has the letter.
    pub(super) async fn write(&self, shared: &Shared, letter: Letter) {
        let outcome = shared.until_overdue(self.send_until_written(&letter)).await;
        shared.with(|ledger, _| match outcome {
            Some(Ok(())) => ledger.complete(letter.job),
            Some(Err(error)) => {
                ledger.fail(error);
                ledger.abandon(letter.job);
            }
            None => ledger.abandon(letter.job),
        });
    }

    async fn send_until_written(&self, letter: &Letter) -> Result<(), ProcessorError> {
        let topic = &self.topic;
        loop {
            let Err(error) = self.send(letter).await else { return Ok(()) };
            if !error.is_transient {
                let mut reason =
                    format!("{} at offset {}: {error}", letter.record.at(), letter.record.offset);
                if error.code == Some(ErrorCode::MessageTooLarge) {
                    reason += &format!("; raise max.message.bytes of {topic}");
                }
                return Err(ProcessorError::DeadLetter { topic: topic.clone(), code: error.code, reason });
            }
            tracing::warn!(topic, %error, "cannot write a dead letter; retrying");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Sends a copy of the record that names its origin and its failure.
    async fn send(&self, Letter { record, error, .. }: &Letter) -> Result<(), HandlerError> {
        let mut error = error.to_string();
        error.truncate(error.floor_char_boundary(MAX_ERROR_BYTES));
        let origin = [
            ("thalweg-dead-letter-topic", record.topic.to_string()),
            ("thalweg-dead-letter-partition", record.partition.to_string()),
            ("thalweg-dead-letter-offset", record.offset.to_string()),
            ("thalweg-dead-letter-error", error),
        ];
        let mut headers = Vec::new();
        for header in &record.headers {
            headers.push(Header { key: &header.key, value: header.value.as_deref() });
        }
        for (key, value) in &origin {
            headers.push(Header { key: key.as_bytes(), value: Some(value.as_bytes()) });
        }
        let copy = ProducerRecord {
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
            ..ProducerRecord::new(&self.topic)
        };
        self.producer.send(copy).await?.await?;
        Ok(())
    }
}

async fn start_producer(client: &Client, topic: &str) -> Result<Producer, ClientError> {
    client.refresh(topic).await?;
    let config = ProducerConfig::default().buffer_memory(MAX_LETTER_BYTES).max_request_size(MAX_LETTER_BYTES);
    client.producer(config).await
}
