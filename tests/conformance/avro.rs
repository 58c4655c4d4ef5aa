//! The job `avro`, for lines with `from`. The SDK has no Avro package, so its values are the broker's JSON.

use super::{Driver, Failure, emit};
use serde_json::{Value, json};
use thalweg_client::{PartitionId, ProducerConfig, Record, Start, proto};

impl Driver {
    pub(super) async fn avro(&self) -> Result<(), Failure> {
        let topic = self.text("topic");
        let producer = self.client.producer(ProducerConfig::default()).await?;
        let next_line = || tokio::task::block_in_place(|| std::io::stdin().lines().next());
        let mut old = Vec::new();
        for (number, line) in std::iter::from_fn(next_line).enumerate() {
            let given: Value = serde_json::from_str(&line.expect("a line")).expect("a line in JSON");
            let [name, schema, from] =
                ["name", "schema", "from"].map(|field| given[field].as_str().expect(field));
            if old.is_empty() {
                old = self.first_records(from).await?;
            }
            let mut decoded = self.client.admin().decode_as(&old, None, Some(schema)).await?;
            let value = decoded.remove(0).value.expect("a value");
            if !value.problem.is_empty() {
                emit("failed", json!({"name": name, "code": "INVALID_RECORD", "message": value.problem}));
                continue;
            }
            let encoded = self.encode(format!("{topic}-{number}"), schema, value.json).await?;
            producer.send(Record::new(topic).key(name).value(&encoded)).await?.await?;
        }
        Ok(())
    }

    async fn first_records(&self, topic: &str) -> Result<Vec<proto::Record>, Failure> {
        let mut reader = self.client.filtered_reader(topic, PartitionId(0), Start::Earliest, "").await?;
        loop {
            let records = reader.poll().await?;
            if !records.is_empty() {
                return Ok(records);
            }
        }
    }

    /// Registers the schema, and encodes JSON with it.
    async fn encode(&self, subject: String, schema: &str, json: String) -> Result<Vec<u8>, Failure> {
        let admin = self.client.admin();
        let schema = Some(proto::Schema { text: schema.to_owned(), ..Default::default() });
        let request = proto::RegisterSchemaRequest { subject: subject.clone(), schema, ..Default::default() };
        admin.register_schema(&request).await?;
        let request = proto::EncodeValuesRequest {
            subject,
            json: vec![json.into()],
            avro_base64: true,
            ..Default::default()
        };
        Ok(admin.encode_values(&request).await?.values.remove(0).into())
    }
}
