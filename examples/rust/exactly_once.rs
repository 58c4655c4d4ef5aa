//! Reads a topic, processes its records and writes the results to other topics, so that each result counts
//! exactly once, even if this program is killed and started again:
//!
//! ```sh
//! cargo run -p thalweg-client --example exactly_once 127.0.0.1:9292 billing orders invoices audit
//! ```
//!
//! The arguments are a broker, the name of this instance, the topic to read, and the topics to write. The
//! topics must exist and have the same number of partitions.
//!
//! Each instance has its own name, and keeps it after a restart. All instances share one group, so that only
//! one of them processes each record. It is `billing`, unless you add `--group GROUP`.

use std::time::Duration;
use thalweg_client::{
    Client, ClientConfig, Consumer, ConsumerConfig, ConsumerRecord, Record, Tls, Token, TransactionError,
    TransactionalProducer,
};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments: Vec<String> = std::env::args().skip(1).collect();
    let mut group = String::from("billing");
    if let Some(index) = arguments.iter().position(|argument| argument == "--group") {
        group = arguments.get(index + 1).ok_or("--group needs a value")?.clone();
        arguments.drain(index..=index + 1);
    }
    let [broker, name, from, to @ ..] = &arguments[..] else {
        return Err("usage: exactly_once HOST:PORT NAME FROM TO... [--group GROUP]".into());
    };
    let client = Client::connect(config(broker)?).await?;
    let config = ConsumerConfig::new(&group)
        // A restarted process with this instance id gets its partitions back at once.
        .instance_id(name)
        .enable_auto_commit(false);
    let mut consumer = client.consumer(config)?;
    consumer.subscribe([from])?;
    // After `subscribe`: if a running process has these ids, this call fails and does not fence that process.
    let mut producer = client.transactional_producer(name.as_str()).await?;
    println!("ready");
    loop {
        let records = tokio::select! {
            records = consumer.poll(Duration::from_secs(1)) => records?,
            _ = tokio::signal::ctrl_c() => break,
        };
        match process(&mut producer, &consumer, &records, to).await {
            // The transaction is aborted. Read its input again.
            Err(error) if error.retriable() => {
                eprintln!("{error}; trying again");
                consumer.seek_to_committed();
            }
            outcome => outcome?,
        }
    }
    producer.close().await?;
    consumer.close().await?;
    Ok(())
}

/// Uses TLS and a token if the environment variables are set that the command line uses too.
fn config(broker: &str) -> Result<ClientConfig, Box<dyn std::error::Error>> {
    let mut config = ClientConfig::from(broker);
    config.tls = std::env::var_os("THALWEG_TLS_CA_FILE").map(Tls::new).transpose()?;
    config.token = std::env::var_os("THALWEG_TOKEN_FILE").map(Token::from_file).transpose()?;
    config.allow_plaintext_credentials =
        std::env::var("THALWEG_ALLOW_PLAINTEXT_CREDENTIALS").is_ok_and(|value| value == "true");
    Ok(config)
}

/// Writes the results of some records, and commits them together with the offsets of these records.
async fn process(
    producer: &mut TransactionalProducer,
    consumer: &Consumer,
    records: &[ConsumerRecord],
    to: &[String],
) -> Result<(), TransactionError> {
    let mut transaction = producer.begin().await?;
    for record in records {
        let result = [b"processed ", record.value.as_deref().unwrap_or_default()].concat();
        for topic in to {
            transaction.send(Record::new(topic).partition(record.partition.get()).value(&result)).await?;
        }
    }
    transaction.send_offsets(consumer).await?;
    transaction.commit().await
}
