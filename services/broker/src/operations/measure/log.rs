//! The log line of a failed request.

use super::Meter;
use super::outcome::{Kind, Outcome};
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use thalweg_types::access::Principal;
use tracing::Level;

/// The most characters of an error's message in the log.
const MAX_MESSAGE_CHARS: usize = 400;

/// Logs a failure. `count` is the number of failures that the line stands for. Without it, no line is due, and
/// only the level debug shows the failure.
pub(super) fn failure(meter: &Meter, error: &ApiError, outcome: Outcome, count: Option<u64>) {
    let series = &meter.series;
    // The level of an event must be a constant.
    macro_rules! log {
        ($level:expr) => {
            tracing::event!(
                target: "thalweg_broker::requests",
                $level,
                protocol = series.protocol,
                operation = series.operation,
                code = error.code.as_str(),
                remote = meter.remote.map(tracing::field::display),
                principal = meter.principal.get().map(Principal::as_str),
                count,
                error = message(series.kind, error).as_str(),
                "a request has failed"
            )
        };
    }
    match (count, outcome, series.kind) {
        (None, ..) | (_, Outcome::Retry, _) => log!(Level::DEBUG),
        // Many clients create a topic that exists, or ask whether a schema does.
        (_, Outcome::Refused, Kind::Other) => log!(Level::INFO),
        _ => log!(Level::WARN),
    }
}

/// The message of an error, up to where it may quote a record.
fn message(kind: Kind, error: &ApiError) -> String {
    let text = &error.message;
    let quotation = match error.code {
        ErrorCode::InvalidRecord => end_of_summary(text),
        ErrorCode::InvalidRequest if kind == Kind::Write => text.find(['"', '`']),
        _ => None,
    };
    match quotation {
        Some(start) => {
            format!("{:.MAX_MESSAGE_CHARS$} (the rest may quote a record)", text[..start].trim_end())
        }
        None => format!("{text:.MAX_MESSAGE_CHARS$}"),
    }
}

/// The position at which the message of an invalid record may begin to quote it. Validation first says which part
/// of the record breaks which rule.
fn end_of_summary(text: &str) -> Option<usize> {
    const MARKS: [char; 3] = [':', '"', '`'];
    let first = text.find(MARKS)?;
    let rest = &text[first + 1..];
    if rest.starts_with(" the key ") || rest.starts_with(" the value ") {
        return rest.find(MARKS).map(|second| first + 1 + second);
    }
    Some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_short_and_quotes_no_record() {
        let invalid = ApiError::of_record(3, "4111 is not a string");
        assert_eq!(message(Kind::Other, &invalid), "record at index 3 (the rest may quote a record)");
        let unfit =
            ApiError::of_record(0, "the value does not fit the schema with id 7: 4111 is not a string");
        assert_eq!(
            message(Kind::Write, &unfit),
            "record at index 0: the value does not fit the schema with id 7 (the rest may quote a record)"
        );
        let unparsed = ApiError::invalid("body", "line 2: invalid type: string \"secret\"");
        assert!(!message(Kind::Write, &unparsed).contains("secret"));
        let long = ApiError::new(ErrorCode::UnknownTopic, "é".repeat(1_000));
        assert_eq!(message(Kind::Read, &long).chars().count(), MAX_MESSAGE_CHARS);
    }
}
