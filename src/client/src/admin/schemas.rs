//! The schema registry.

use super::Admin;
use crate::client::MAX_CONTROL_MESSAGE;
use crate::proto::schema_service_client::SchemaServiceClient;
use crate::{ClientError, ConsumerRecord, proto};
use thalweg_proto::schema_calls::decode_with;

/// Defines a method of [`Admin`] for each call of `SchemaService`.
macro_rules! calls {
    ($($(#[$doc:meta])* $name:ident($Request:ident) -> $Answer:ident;)+) => {
        impl Admin {
            $(
                $(#[$doc])*
                pub async fn $name(&self, request: &proto::$Request) -> Result<proto::$Answer, ClientError> {
                    let schemas = |channel| SchemaServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE);
                    self.client.call(|channel| async move { schemas(channel).$name(request.clone()).await }).await
                }
            )+
        }
    };
}

calls! {
    /// Adds a schema to a subject, unless the subject has it. Fails with `INCOMPATIBLE_SCHEMA` if its level forbids that.
    register_schema(RegisterSchemaRequest) -> RegisterSchemaResponse;
    /// Finds the version of a subject that has a schema.
    find_schema(FindSchemaRequest) -> FindSchemaResponse;
    /// Tells why a schema is not compatible with a subject.
    check_schema(CheckSchemaRequest) -> CheckSchemaResponse;
    /// Returns the schema with an id or a GUID.
    get_schema(GetSchemaRequest) -> GetSchemaResponse;
    /// Returns one version of a subject.
    get_schema_version(GetSchemaVersionRequest) -> GetSchemaVersionResponse;
    /// Lists one page of versions.
    list_schema_versions(ListSchemaVersionsRequest) -> ListSchemaVersionsResponse;
    /// Deletes one or all versions of a subject.
    delete_schema_versions(DeleteSchemaVersionsRequest) -> DeleteSchemaVersionsResponse;
    /// Returns the settings of a subject, or of the registry.
    describe_subject(DescribeSubjectRequest) -> DescribeSubjectResponse;
    /// Changes the settings of a subject, or of the registry.
    configure_subject(ConfigureSubjectRequest) -> ConfigureSubjectResponse;
    /// Tells how full the registry is, and which subjects take the most room.
    describe_registry(DescribeRegistryRequest) -> DescribeRegistryResponse;
    /// Copies versions and settings of another registry, with their ids. Check the response for problems.
    import_schemas(ImportSchemasRequest) -> ImportSchemasResponse;
    /// Turns the first records of a request into JSON. For any number, see [`thalweg_proto::schema_calls`].
    decode_records(DecodeRecordsRequest) -> DecodeRecordsResponse;
    /// Encodes the first texts of a request with a subject's schema.
    encode_values(EncodeValuesRequest) -> EncodeValuesResponse;
}

impl Admin {
    /// Turns keys and values into JSON. With the text of your own Avro schema, those of every version get its form, with
    /// its defaults and aliases. Data that the schema cannot read, or would change, has a `problem` instead of JSON.
    ///
    /// A job has such a record, and a [`ConsumerRecord`] converts into one.
    pub async fn decode_as(
        &self,
        records: &[proto::Record],
        key_schema: Option<&str>,
        value_schema: Option<&str>,
    ) -> Result<Vec<proto::DecodedRecord>, ClientError> {
        let options = proto::DecodeRecordsRequest {
            key_reader_schema: key_schema.unwrap_or_default().to_owned(),
            value_reader_schema: value_schema.unwrap_or_default().to_owned(),
            ..Default::default()
        };
        decode_with(records, options, |request| async move { self.decode_records(&request).await }).await
    }
}

impl From<&ConsumerRecord> for proto::Record {
    fn from(record: &ConsumerRecord) -> proto::Record {
        let headers =
            record.headers.iter().map(|header| proto::Header::new(&header.key, header.value.clone()));
        proto::Record {
            key: record.key.clone(),
            value: record.value.clone(),
            headers: headers.collect(),
            timestamp_ms: Some(record.timestamp.0),
            offset: record.offset.get(),
            ..Default::default()
        }
    }
}
