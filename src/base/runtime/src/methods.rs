//! [`MethodTable`]: the RPC methods of a server and their kinds, from the protobuf descriptors.

use std::collections::{HashMap, HashSet};

use prost::Message;
use prost_types::ServiceDescriptorProto;

/// A `FileDescriptorSet` with only the services. It is decoded much faster than one with all messages and comments.
#[derive(Message)]
struct Files {
    #[prost(message, repeated, tag = 1)]
    files: Vec<File>,
}

/// A `FileDescriptorProto` with only the services.
#[derive(Message)]
struct File {
    #[prost(string, tag = 2)]
    package: String,
    #[prost(message, repeated, tag = 6)]
    services: Vec<ServiceDescriptorProto>,
}

/// Whether a method uses streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MethodKind {
    /// One request message and one response message.
    Unary,
    /// Several messages in at least one direction, or unknown.
    Streaming,
}

/// The kinds of methods by path (`/package.Service/Method`). An unknown method counts as streaming, because
/// streaming methods have no default deadline.
#[derive(Clone, Debug, Default)]
pub struct MethodTable {
    kinds: HashMap<String, MethodKind>,
    client_streaming: HashSet<String>,
}

impl MethodTable {
    /// Adds all methods of an encoded `FileDescriptorSet`.
    pub fn add_descriptors(&mut self, encoded: &[u8]) -> Result<(), prost::DecodeError> {
        for File { package, services } in Files::decode(encoded)?.files {
            let dot = if package.is_empty() { "" } else { "." };
            for service in &services {
                for method in &service.method {
                    let kind = if method.client_streaming() || method.server_streaming() {
                        MethodKind::Streaming
                    } else {
                        MethodKind::Unary
                    };
                    let path = format!("/{package}{dot}{}/{}", service.name(), method.name());
                    if method.client_streaming() {
                        self.client_streaming.insert(path.clone());
                    }
                    self.kinds.insert(path, kind);
                }
            }
        }
        Ok(())
    }

    /// The kind of the method at `path`.
    pub fn kind(&self, path: &str) -> MethodKind {
        self.kinds.get(path).copied().unwrap_or(MethodKind::Streaming)
    }

    /// Whether a client may send several messages to `path`. True for unknown methods, so that no limit for
    /// unary requests applies to them.
    pub fn is_client_streaming(&self, path: &str) -> bool {
        self.client_streaming.contains(path) || !self.kinds.contains_key(path)
    }

    /// All known paths with their kinds, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, MethodKind)> {
        self.kinds.iter().map(|(path, kind)| (path.as_str(), *kind))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_come_from_the_descriptors() {
        let mut table = MethodTable::default();
        table.add_descriptors(tonic_health::pb::FILE_DESCRIPTOR_SET).unwrap();
        assert_eq!(table.kind("/grpc.health.v1.Health/Check"), MethodKind::Unary);
        assert_eq!(table.kind("/grpc.health.v1.Health/Watch"), MethodKind::Streaming);
        assert_eq!(table.kind("/unknown/Method"), MethodKind::Streaming);
        assert!(!table.is_client_streaming("/grpc.health.v1.Health/Watch"));
        assert!(table.is_client_streaming("/unknown/Method"));
        assert!(table.add_descriptors(&[0xff; 3]).is_err());
    }
}
