//! Searches the protos, for tests that check that a table of messages is complete.

use prost::Message;
use prost_types::{FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet, MethodDescriptorProto};

/// The files of the package `thalweg.v1`.
pub struct PublicApi(Vec<FileDescriptorProto>);

impl PublicApi {
    pub fn load() -> PublicApi {
        let set = FileDescriptorSet::decode(crate::FILE_DESCRIPTOR_SET).expect("generated descriptors");
        PublicApi(set.file.into_iter().filter(|file| file.package() == "thalweg.v1").collect())
    }

    pub fn methods(&self) -> impl Iterator<Item = &MethodDescriptorProto> {
        self.0.iter().flat_map(|file| &file.service).flat_map(|service| &service.method)
    }

    /// An encoded `message` for each wanted field in it, at any depth. That field has `value`, and no other is set.
    pub fn samples(
        &self,
        message: &str,
        value: &impl Fn(&FieldDescriptorProto) -> Option<Vec<u8>>,
    ) -> Vec<Vec<u8>> {
        let mut messages = self.0.iter().flat_map(|file| &file.message_type);
        let Some(found) = messages.find(|known| known.name() == short_name(message)) else {
            return Vec::new();
        };
        let mut samples = Vec::new();
        for field in &found.field {
            let values = value(field).map_or_else(|| self.samples(field.type_name(), value), |own| vec![own]);
            for inner in values {
                let mut encoded = Vec::new();
                prost::encoding::bytes::encode(field.number().unsigned_abs(), &inner, &mut encoded);
                samples.push(encoded);
            }
        }
        samples
    }
}

/// The name of a message without its package.
pub fn short_name(message: &str) -> &str {
    message.trim_start_matches(".thalweg.v1.")
}
