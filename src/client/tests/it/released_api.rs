//! Code as users of the first release wrote it. It must compile with every later version.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;
use thalweg_client::{
    Acks, Client, ClientConfig, ConsumerConfig, Delivery, Header, NewTopic, OffsetCommitter, OffsetReset,
    ProducerConfig, ProducerRecord, ReaderConfig, Start, Token,
};
use thalweg_types::{PartitionId, Timestamp};

const DELETION: ProducerRecord<'static> =
    ProducerRecord::new("accounts").key(b"customer-7").partition(PartitionId(0)).timestamp(Timestamp(1));

/// Only compiled.
async fn use_the_first_release(text: String, shared: Arc<Vec<u8>>) -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect(ClientConfig::new(["127.0.0.1:9292"])).await?;
    client.admin().create_topic(NewTopic::new("greetings")).await?;

    let config = ProducerConfig { acks: Acks::All, linger: Duration::ZERO, ..ProducerConfig::default() };
    let producer = client.producer(config).await?;
    let headers = [Header { key: b"source", value: None }];
    let records = [
        DELETION,
        ProducerRecord::new("greetings").key(b"en").value(b"hello").headers(&headers),
        ProducerRecord::new("greetings").value(text.as_ref()),
        ProducerRecord::new("greetings").value(&shared),
        ProducerRecord { value: Some(text.as_bytes()), ..ProducerRecord::new("greetings") },
    ];
    for record in records {
        println!("written at offset {}", producer.send(record).await?.await?.offset);
        producer.try_send(record)?.await?;
        producer.send_with(record, |outcome| println!("{outcome:?}")).await?;
    }
    producer.flush().await?;
    producer.close().await?;

    let mut reader = client.reader(ReaderConfig::default()).await?;
    reader.assign("greetings", PartitionId(0), Start::Earliest).await?;
    let chunk = reader.next().await?;
    let mut scratch = Vec::new();
    let mut records = chunk.records(&mut scratch);
    while let Some(record) = records.next_record() {
        println!("{:?}", record?.value);
    }

    let mut config = ConsumerConfig::new("greeters");
    config.offset_reset = OffsetReset::Earliest;
    config.enable_auto_commit = false;
    let mut consumer = client.consumer(config)?;
    consumer.subscribe(["greetings"])?;
    for record in consumer.poll(Duration::from_secs(1)).await? {
        println!("{}-{} at {}: {:?}", record.topic, record.partition, record.offset, record.value);
    }
    match consumer.commit().await {
        Err(error) if !error.retriable() => eprintln!("another member goes on from before: {error}"),
        other => other?,
    }
    consumer.close().await?;
    Ok(())
}

#[test]
fn code_written_against_the_first_release_compiles() {
    // Its future can also be moved between threads.
    fn assert_send(_: impl Send) {}
    assert_send(async { use_the_first_release(String::new(), Arc::default()).await.is_ok() });
}

#[test]
fn types_with_locks_stay_unwind_safe() {
    fn assert_unwind_safe<T: UnwindSafe + RefUnwindSafe>() {}
    assert_unwind_safe::<Delivery>();
    assert_unwind_safe::<OffsetCommitter>();
    assert_unwind_safe::<Token>();
}
