//! What the access control must know about a method before its request is read.

use super::quota::Use;

/// How the calls of a method are slowed down and ended. The bytes of every call count against the quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// A call without records or schemas. It never waits for a quota of bytes.
    Small,
    /// One request with records.
    Write,
    /// One answer with records.
    Read,
    /// One answer with schemas.
    Lookup,
    /// A call that can have records or schemas in both directions.
    Exchange,
    /// One answer with records, which also tells that a group member is alive.
    Poll,
    /// A small call that tells that a group member is alive.
    Heartbeat,
    /// A stream of records to the broker.
    Upload,
    /// A stream from the broker.
    Download,
    /// A stream that is never paused, because it has settlements or metadata. If it also has records, its
    /// operation must hold them back while the caller is over its quota.
    ControlStream,
}

impl Method {
    /// The quotas of bytes for which a call waits before it begins.
    pub fn byte_quotas(self) -> &'static [Use] {
        match self {
            Method::Write => &[Use::BytesIn],
            Method::Read | Method::Lookup | Method::Poll => &[Use::BytesOut],
            Method::Exchange => &[Use::BytesIn, Use::BytesOut],
            Method::Small | Method::Heartbeat => &[],
            Method::Upload | Method::Download | Method::ControlStream => &[],
        }
    }

    /// Whether a group member could lose its partitions if the call is refused.
    pub fn keeps_a_session(self) -> bool {
        matches!(self, Method::Poll | Method::Heartbeat)
    }

    /// Whether the broker can end the call when the caller loses its rights. The answer to a single request
    /// tells what the broker has done, so it is never replaced.
    pub fn is_stream(self) -> bool {
        matches!(self, Method::Upload | Method::Download | Method::ControlStream)
    }
}
