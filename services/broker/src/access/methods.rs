//! What the access control must know about a method before its request is read.

/// How the calls of a method are slowed down and ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// One request and one answer with few bytes. It never waits for the bytes of others.
    Small,
    /// One request with records.
    Write,
    /// One answer with records.
    Read,
    /// One answer with records, which also tells that a group member is alive.
    Poll,
    /// A small call that tells that a group member is alive.
    Heartbeat,
    /// A stream of records to the broker.
    Upload,
    /// A stream from the broker.
    Download,
}

impl Method {
    /// Whether a group member could lose its partitions if the call is refused.
    pub fn keeps_a_session(self) -> bool {
        matches!(self, Method::Poll | Method::Heartbeat)
    }

    /// Whether the broker can end the call when the caller loses its rights. The answer to a single request
    /// tells what the broker has done, so it is never replaced.
    pub fn is_stream(self) -> bool {
        matches!(self, Method::Upload | Method::Download)
    }
}
