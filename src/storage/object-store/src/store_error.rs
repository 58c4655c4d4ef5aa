//! Classifies and explains the errors of `object_store`. It exposes the status and the store's error code
//! only in their text.

use crate::TierError;
use object_store::Error;
use object_store::path::Path;

/// The most characters of the store's own text in an error.
const MAX_TEXT: usize = 1000;

/// A failure that lasts until somebody acts.
struct KnownRefusal {
    /// The text of the error contains one of these.
    signs: &'static [&'static str],
    remedy: &'static str,
}

const KNOWN_REFUSALS: [KnownRefusal; 7] = [
    KnownRefusal { signs: &["NoSuchBucket", "ContainerNotFound"], remedy: "the bucket does not exist" },
    KnownRefusal {
        signs: &["incorrectly configured region", "AuthorizationHeaderMalformed", "PermanentRedirect"],
        remedy: "the bucket is in another region",
    },
    KnownRefusal {
        signs: &["ExpiredToken", "TokenRefreshRequired"],
        remedy: "credentials in variables are not renewed: restart with new ones, or use a role",
    },
    KnownRefusal {
        signs: &["InvalidObjectState", "BlobArchived", "BlobBeingRehydrated"],
        remedy: "the object is archived: restore it, and remove the lifecycle rule that archives objects",
    },
    KnownRefusal {
        signs: &["with Object Lock parameters", "MissingContentMD5"],
        remedy: "set AWS_CHECKSUM_ALGORITHM=sha256",
    },
    KnownRefusal {
        signs: &["UnknownIssuer"],
        remedy: "put the store's CA into AWS_CA_BUNDLE or SSL_CERT_FILE, or install ca-certificates",
    },
    KnownRefusal {
        signs: &["413 Payload Too Large", "413 Content Too Large"],
        remedy: "the store and its proxies must accept requests of 8 MiB",
    },
];

/// Signs of refusals that need no remedy.
const REFUSED: [&str; 5] = [
    "401 Unauthorized",
    "403 Forbidden",
    "invalid peer certificate",
    "Permission denied",
    "Read-only file system",
];
/// The error codes of transient failures. Some come with a status that usually means a refusal.
const TRANSIENT: [&str; 10] = [
    "BadDigest",
    "IDPCommunicationError",
    "IncompleteBody",
    "InternalError",
    "InvalidRange",
    "OperationAborted",
    "RequestTimeout",
    "ServiceUnavailable",
    "SlowDown",
    "Throttling",
];
/// Signs of a 404 from a proxy that has lost its route to the store. It says nothing about the object.
const NOT_FROM_THE_STORE: [&str; 3] = ["<html", "404 page not found", "default backend"];

impl TierError {
    /// Converts the store's error about reading or deleting an object.
    pub(crate) fn of_store(key: &Path, error: Error) -> TierError {
        let text = describe(&error);
        let is_not_found = matches!(error, Error::NotFound { .. }) || text.ends_with("(code: NoSuchKey)");
        if is_not_found && remedy(&text).is_none() && !contains_any(&text, &NOT_FROM_THE_STORE) {
            return TierError::Missing(key.clone());
        }
        TierError::of_request(error)
    }

    /// Converts the store's error about a list.
    pub fn of_list(prefix: &Path, error: Error) -> TierError {
        TierError::of_request(error).in_context(&format!("cannot list {prefix}/"))
    }

    /// Converts the store's error about a request for which "not found" means no loss, such as a write.
    pub(crate) fn of_request(error: Error) -> TierError {
        let is_refusal = matches!(
            error,
            Error::PermissionDenied { .. } | Error::Unauthenticated { .. } | Error::NotSupported { .. }
        );
        if is_refusal || is_lasting(&describe(&error)) {
            TierError::Refused(explain(&error))
        } else {
            TierError::Unavailable(explain(&error))
        }
    }

    /// Puts `context` before the store's message.
    pub(crate) fn in_context(self, context: &str) -> TierError {
        match self {
            TierError::Refused(why) => TierError::Refused(format!("{context}: {why}")),
            TierError::Unavailable(why) => TierError::Unavailable(format!("{context}: {why}")),
            other => other,
        }
    }
}

/// Returns the store's message, all causes, and a remedy if one is known. The text has no credentials.
pub(crate) fn explain(error: &Error) -> String {
    let text = describe(error);
    match remedy(&text) {
        Some(remedy) => format!("{text} ({remedy})"),
        None => text,
    }
}

fn describe(error: &Error) -> String {
    let outermost: &dyn std::error::Error = match error {
        // The text of these variants adds nothing, or begins with all keys of a bulk delete.
        Error::Generic { source, .. }
        | Error::NotFound { source, .. }
        | Error::NotSupported { source }
        | Error::AlreadyExists { source, .. }
        | Error::PermissionDenied { source, .. }
        | Error::Unauthenticated { source, .. } => source.as_ref(),
        other => other,
    };
    let mut text = outermost.to_string();
    for cause in std::iter::successors(outermost.source(), |cause| cause.source()) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    without_secrets(&without_timing(&text).unwrap_or(text))
}

/// Shortens "Error performing GET URL in 2s, after 3 retries - CAUSE" to "GET URL: CAUSE". Returns `None` for
/// other texts.
fn without_timing(text: &str) -> Option<String> {
    let (head, cause) = text.split_once(" - ")?;
    let (_, request) = head.rsplit_once("Error performing ")?;
    let (request, _) = request.split_once(" in ")?;
    let request = request.split('?').next()?;
    Some(format!("{request}: {}", cause.replace("Server returned non-2xx status code:", "status")))
}

/// Removes everything that may be a credential: the queries of URLs, and all of a response in XML but its
/// code and its message.
fn without_secrets(text: &str) -> String {
    let (before, xml) = text.split_at(text.find("<?xml").or(text.find("<Error")).unwrap_or(text.len()));
    let element = |name: &str| Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    // Google gives the reason in `Details`.
    let parts = [Some(before), element("Code"), element("Message"), element("Details")];
    let words = parts.into_iter().flatten().flat_map(str::split_whitespace);
    let words = words.map(|word| match word.split_once('?') {
        Some((url, _)) if word.contains("://") => url,
        _ => word,
    });
    Vec::from_iter(words).join(" ").chars().take(MAX_TEXT).collect()
}

fn remedy(text: &str) -> Option<&'static str> {
    KNOWN_REFUSALS.iter().find(|known| contains_any(text, known.signs)).map(|known| known.remedy)
}

/// Whether a retry would fail in the same way.
fn is_lasting(text: &str) -> bool {
    if remedy(text).is_some() || contains_any(text, &REFUSED) {
        return true;
    }
    if contains_any(text, &TRANSIENT) {
        return false;
    }
    // A bulk delete has a code for each key: a status on Azure, and a name on S3.
    let Some((_, code)) = text.split_once(": status ").or(text.rsplit_once("(code: ")) else { return false };
    match code.get(..3).and_then(|status| status.parse::<u16>().ok()) {
        Some(404 | 408 | 416 | 429 | 499) => false,
        Some(status) => status < 500 || status == 501,
        None => true,
    }
}

fn contains_any(text: &str, signs: &[&str]) -> bool {
    signs.iter().any(|sign| text.contains(sign))
}

/// Converts an error that has only a text, for the fuzzer and for tests.
pub(crate) fn of_text(text: &str) -> TierError {
    TierError::of_store(&Path::ROOT, Error::Generic { store: "any", source: text.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(status: &str, code: &str) -> String {
        format!(
            "Error performing PUT http://a/b?c in 1s - Server returned non-2xx status code: {status}: \
            <Error><Code>{code}</Code><Message>Why.</Message></Error>"
        )
    }

    /// KAFKA-18371
    #[test]
    fn an_error_has_no_credentials() {
        let text = "Error performing PUT https://a.example/b?sig=SECRET in 1s - 403 Forbidden: \
            <?xml version=\"1.0\"?>\n\
            <Error><Code>SignatureDoesNotMatch</Code><Message>Check your key.</Message>\
            <CanonicalRequest>x-amz-security-token:SECRET</CanonicalRequest></Error>";
        let expected = "PUT https://a.example/b: 403 Forbidden: SignatureDoesNotMatch Check your key.";
        assert_eq!(of_text(text), TierError::Refused(expected.to_owned()));
        assert!(!without_secrets(text).contains("SECRET"));
    }

    #[test]
    fn a_refusal_is_told_from_an_outage() {
        let of_key = |code: &str| format!("DeleteObjects request failed for key a: Why. (code: {code})");
        for text in [
            response("400 Bad Request", "InvalidToken"),
            response("409 Conflict", "BlobArchived"),
            response("501 Not Implemented", "NotImplemented"),
            of_key("AccessDenied"),
            of_key("409"),
        ] {
            assert!(matches!(of_text(&text), TierError::Refused(why) if why.contains("Why.")), "{text}");
        }
        for text in [
            response("400 Bad Request", "RequestTimeout"),
            response("429 Too Many Requests", "TooManyRequests"),
            response("503 Service Unavailable", "ServerBusy"),
            of_key("InternalError"),
            of_key("500"),
        ] {
            assert!(matches!(of_text(&text), TierError::Unavailable(why) if why.contains("Why.")), "{text}");
        }
    }

    #[test]
    fn only_the_store_can_say_that_an_object_is_missing() {
        let is_loss = |text: String| {
            let error = Error::NotFound { path: "key,".repeat(1000), source: text.into() };
            TierError::of_store(&Path::ROOT, error).is_loss()
        };
        assert!(is_loss(response("404 Not Found", "NoSuchKey")));
        assert!(!is_loss(response("404 Not Found", "NoSuchBucket")));
        assert!(!is_loss("404 Not Found: <html>nginx</html>".to_owned()));
    }
}
