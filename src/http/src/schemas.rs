//! Decodes the records of a read, and encodes those of a write.

use crate::error::HttpError;
use crate::query::Query;
use crate::upstream::Upstream;
use bytes::Bytes;
use thalweg_proto::schema_calls::{decode_records, encode_values};
use thalweg_proto::v1;
use thalweg_proto::v1::schema_service_client::SchemaServiceClient;

fn schemas(upstream: &Upstream) -> SchemaServiceClient<Upstream> {
    SchemaServiceClient::new(upstream.clone()).max_decoding_message_size(usize::MAX)
}

/// The key and the value of each record as JSON.
pub(crate) async fn decode(
    upstream: Upstream,
    records: &[v1::Record],
) -> Result<Vec<v1::DecodedRecord>, HttpError> {
    let call = move |request| {
        let mut client = schemas(&upstream);
        async move { Ok(client.decode_records(request).await?.into_inner()) }
    };
    decode_records(records, call).await
}

/// The schemas with which a write encodes its keys and its values. `None`: they stay as they are.
#[derive(Debug, Clone)]
pub(crate) struct Encoding([Option<v1::EncodeValuesRequest>; 2]);

impl Encoding {
    /// An empty subject stands for that of the topic.
    pub(crate) fn parse(query: &mut Query) -> Result<Encoding, HttpError> {
        let key = v1::EncodeValuesRequest { subject: query.text("key_subject")?, ..Default::default() };
        let value = v1::EncodeValuesRequest {
            subject: query.text("subject")?,
            version: query.number("schema_version")?,
            message: query.text("message")?,
            json: Vec::new(),
        };
        let if_wanted = |is_wanted: Option<bool>, with: v1::EncodeValuesRequest| match (
            is_wanted,
            with == v1::EncodeValuesRequest::default(),
        ) {
            (Some(false), false) => {
                Err(HttpError::invalid("a schema is named, but encoding is off", "leave one of them out"))
            }
            (Some(true), _) | (None, false) => Ok(Some(with)),
            (_, true) => Ok(None),
        };
        Ok(Encoding([if_wanted(query.flag("encode_key")?, key)?, if_wanted(query.flag("encode")?, value)?]))
    }

    /// Whether the keys and the values are encoded.
    pub(crate) fn parts(&self) -> [bool; 2] {
        self.0.each_ref().map(Option::is_some)
    }

    /// Replaces the JSON in the records with its encoding.
    pub(crate) async fn apply(
        &self,
        upstream: Upstream,
        topic: &str,
        records: &mut [&mut v1::Record],
    ) -> Result<(), HttpError> {
        for (with, part) in self.0.iter().zip(["key", "value"]) {
            let Some(mut with) = with.clone() else { continue };
            if with.subject.is_empty() {
                with.subject = format!("{topic}-{part}");
            }
            let mut present: Vec<(usize, &mut Bytes)> = Vec::new();
            for (index, record) in records.iter_mut().enumerate() {
                present.extend(Some(index).zip(if part == "key" {
                    record.key.as_mut()
                } else {
                    record.value.as_mut()
                }));
            }
            let (texts, upstream) =
                (Vec::from_iter(present.iter().map(|(_, text)| Bytes::clone(text))), upstream.clone());
            let call = move |request| {
                let mut client = schemas(&upstream);
                async move { Ok::<_, HttpError>(client.encode_values(request).await?.into_inner()) }
            };
            let encoded = encode_values(&mut with, &texts, call).await;
            let encoded = encoded.map_err(|(first, error)| {
                error.renumbered(|index| present.get(first + index).map(|(at, _)| *at))
            })?;
            present.into_iter().zip(encoded).for_each(|((_, text), bytes)| *text = bytes);
        }
        Ok(())
    }
}
