//! The jobs `table` and `resume`.

use super::{Driver, Failure, describe, emit};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use std::sync::Arc;
use thalweg_client::{
    Bookmark, ConsumerRecord, LeaderEpoch, Offset, PartitionId, ReaderConfig, RecordMetadata, Table,
    TableChange, TableConfig, TableError, Timestamp, TopicName,
};

impl From<TableError> for Failure {
    fn from(error: TableError) -> Failure {
        let code = match &error {
            TableError::Full { .. } => Some("TABLE_FULL".to_owned()),
            TableError::CallbackPanicked { .. } => Some("HANDLER_FAILED".to_owned()),
            TableError::TimedOut { .. } => Some("WAIT_TIMED_OUT".to_owned()),
            other => other.code().map(|code| code.to_string()),
        };
        Failure(json!({"code": code, "retriable": error.retriable(), "message": error.to_string()}))
    }
}

fn encode(data: Option<&[u8]>) -> Option<String> {
    data.map(|data| BASE64_STANDARD.encode(data))
}

fn value_of(record: &Option<Arc<ConsumerRecord>>) -> Option<&[u8]> {
    record.as_ref()?.value.as_deref()
}

fn on_change(change: TableChange) {
    let (value, previous) = (value_of(&change.record), value_of(&change.previous));
    assert!(value != Some(b"fail"), "on purpose");
    emit(
        "change",
        json!({"key": encode(Some(&change.key)), "value": encode(value), "previous": encode(previous)}),
    );
}

impl Driver {
    pub(super) async fn resume(&self) -> Result<(), Failure> {
        let topic = self.text("topic");
        let mut reader = self.client.reader(ReaderConfig::default()).await?;
        let offsets = self.job["offsets"].as_object().expect("offsets").iter().map(|(partition, offset)| {
            (
                PartitionId(partition.parse().expect("a partition")),
                (Offset(offset.as_i64().expect("an offset")), LeaderEpoch::NONE),
            )
        });
        let topic_id = self.text("topic_id").parse().expect("a topic's id");
        reader.assign_bookmark(topic, &Bookmark { topic_id, positions: offsets.collect() }).await?;
        loop {
            let chunk = reader.next().await?;
            let read = chunk.for_each_record(&mut Vec::new(), |record| {
                let position = (chunk.partition, record.offset, record.timestamp);
                emit("record", describe(position, (record.key, record.value), record.headers.iter()));
            });
            read.expect("the records are intact");
        }
    }

    pub(super) async fn table(&self) -> Result<(), Failure> {
        let mut config = TableConfig::default().on_change(on_change);
        config.max_bytes = self.job["max_bytes"].as_u64().map_or(config.max_bytes, |bytes| bytes as usize);
        let table = self.client.table(self.text("topic"), config).await?;
        while let Some(line) = tokio::task::block_in_place(|| std::io::stdin().lines().next()) {
            let command = serde_json::from_str(&line.expect("a line")).expect("a command in JSON");
            let answer = self.run_on_table(&table, &command).await;
            emit("answer", answer.unwrap_or_else(|error| Failure::from(error).0));
        }
        Ok(())
    }

    async fn run_on_table(&self, table: &Table, command: &Value) -> Result<Value, TableError> {
        let number = |name: &str| command[name].as_i64().expect("a number");
        match command["command"].as_str().expect("a command") {
            "get" => {
                let key = BASE64_STANDARD.decode(command["key"].as_str().expect("a key")).expect("base64");
                return Ok(json!({"value": encode(value_of(&table.get(key)?))}));
            }
            "catch_up" => table.catch_up().await?,
            "wait_for" => {
                let written = RecordMetadata {
                    topic: TopicName::new(self.text("topic")).expect("a topic"),
                    partition: PartitionId(number("partition") as i32),
                    offset: Offset(number("offset")),
                    timestamp: Timestamp(0),
                };
                table.wait_for(&written).await?;
            }
            _ => {}
        }
        let is_caught_up = table.is_caught_up();
        let pair = |one: &Arc<ConsumerRecord>| [encode(one.key.as_deref()), encode(one.value.as_deref())];
        Ok(
            json!({"entries": Vec::from_iter(table.records()?.iter().map(pair)), "is_caught_up": is_caught_up}),
        )
    }
}
