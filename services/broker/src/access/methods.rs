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
    /// The method of a request to this path, such as `/thalweg.v1.GroupService/Poll`.
    pub fn of(path: &str) -> Method {
        match path.rsplit('/').next() {
            Some("Produce") => Method::Write,
            Some("Fetch") => Method::Read,
            Some("Poll") => Method::Poll,
            Some("Heartbeat") => Method::Heartbeat,
            Some("ProduceStream") => Method::Upload,
            Some("FetchStream" | "Tail" | "Subscribe" | "WatchMetadata") => Method::Download,
            _ => Method::Small,
        }
    }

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

#[cfg(test)]
mod tests {
    use super::*;
    use tonic_prost::prost::Message;

    #[test]
    fn every_stream_of_the_public_api_ends_when_its_rights_end() {
        let all = prost_types::FileDescriptorSet::decode(thalweg_proto::FILE_DESCRIPTOR_SET).unwrap();
        let public = all.file.iter().filter(|file| file.package() == "thalweg.v1");
        let methods = public.flat_map(|file| &file.service).flat_map(|service| &service.method);
        let mut streams = 0;
        for method in methods {
            let found = Method::of(&format!("/service/{}", method.name()));
            assert_eq!(found.is_stream(), method.server_streaming(), "{}", method.name());
            streams += usize::from(found.is_stream());
        }
        assert_eq!(streams, 5);
    }
}
