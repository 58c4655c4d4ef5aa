//! Hints for the errors of queues and schemas.

use crate::connect::refused;
use crate::error::CliError;
use thalweg_client::ClientError;
use thalweg_types::ErrorCode;

/// Converts the error of a request for a queue, and adds a hint.
pub fn queue_error(error: ClientError, queue: &str) -> CliError {
    let hint = match error.code() {
        Some(ErrorCode::UnknownGroup) => "list the queues: thalweg queue list".to_owned(),
        Some(ErrorCode::GroupNotEmpty) => {
            format!("see its workers and records: thalweg queue describe {queue}")
        }
        Some(ErrorCode::WrongGroupKind) => format!("describe it: thalweg group describe {queue}"),
        Some(ErrorCode::InvalidConfig) => {
            "the settings are explained by: thalweg queue configure --help".to_owned()
        }
        _ => return refused(error, None),
    };
    CliError::failed(error).with_hint(hint)
}

/// The hint for an unknown subject or schema.
pub const LIST_SUBJECTS: &str = "list the subjects: thalweg schema list --deleted";

/// Converts the error of a request to the schema registry, and adds a hint.
pub fn schema_error(error: ClientError) -> CliError {
    let hint = match error.code() {
        Some(ErrorCode::UnknownSubject | ErrorCode::UnknownSchema) => LIST_SUBJECTS,
        Some(ErrorCode::IncompatibleSchema) => {
            "change the schema, or the level: thalweg schema configure SUBJECT --compatibility LEVEL"
        }
        Some(ErrorCode::InvalidSchema) => {
            "check the file and its --format. Each schema that it uses must be in a folder of --include, or have a --reference"
        }
        Some(ErrorCode::MessageTooLarge) => "split the schema, and use references",
        Some(ErrorCode::PolicyViolation | ErrorCode::SchemaInUse) => return CliError::failed(error),
        _ => return refused(error, None),
    };
    CliError::failed(error).with_hint(hint)
}
