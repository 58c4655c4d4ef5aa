//! Lets requests name a topic's id in the form of any response.
//!
//! Some fields hold an id as 16 bytes, and others as 32 hexadecimal digits. Released fields cannot change their
//! type, so a broker converts the other form when a request arrives. A value that is no id stays as it is, and the
//! operation refuses it.

use crate::v1;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use std::any::Any;
use thalweg_types::TopicId;

/// The number of hexadecimal digits of an id.
const DIGITS: usize = 32;
/// The number of bytes that a JSON client sends for the digits in a bytes field, which it decodes as base64.
const DIGITS_FROM_JSON: usize = DIGITS / 4 * 3;
/// The length of an id in base64, as JSON shows a bytes field. Its padding tells it from a topic's name.
const BASE64_LEN: usize = 24;

/// A field with an id, or a message that has such fields.
trait HasIds {
    fn normalize(&mut self);
}

impl HasIds for Bytes {
    fn normalize(&mut self) {
        let id = match self.len() {
            DIGITS => String::from_utf8_lossy(self).parse(),
            DIGITS_FROM_JSON => STANDARD.encode(&self[..]).parse(),
            _ => return,
        };
        if let Ok(TopicId(id)) = id {
            *self = Bytes::copy_from_slice(&id);
        }
    }
}

impl HasIds for String {
    fn normalize(&mut self) {
        if self.len() == BASE64_LEN
            && let Ok(bytes) = STANDARD.decode(self.as_str())
            && let Ok(id) = bytes.try_into()
        {
            *self = TopicId(id).to_string();
        }
    }
}

impl<T: HasIds> HasIds for Vec<T> {
    fn normalize(&mut self) {
        self.iter_mut().for_each(T::normalize);
    }
}

impl<T: HasIds> HasIds for Option<T> {
    fn normalize(&mut self) {
        if let Some(inner) = self {
            inner.normalize();
        }
    }
}

impl HasIds for v1::fetch_stream_request::Command {
    fn normalize(&mut self) {
        if let Self::Assign(assign) = self {
            assign.partitions.normalize();
        }
    }
}

impl HasIds for v1::subscribe_request::Command {
    fn normalize(&mut self) {
        match self {
            Self::Commit(commit) => commit.offsets.normalize(),
            Self::Pause(pause) => pause.partitions.normalize(),
            Self::Resume(resume) => resume.partitions.normalize(),
            _ => {}
        }
    }
}

impl HasIds for v1::reset_offsets_request::To {
    fn normalize(&mut self) {
        if let Self::Position(position) = self {
            position.normalize();
        }
    }
}

/// Implements [`HasIds`] for messages, each with the fields that contain ids.
macro_rules! messages {
    ($($Type:ident: $($field:ident),+;)+) => {
        $(impl HasIds for v1::$Type {
            fn normalize(&mut self) {
                $(self.$field.normalize();)+
            }
        })+
    };
}

/// Like `messages`, and defines [`normalize`] for them.
macro_rules! requests {
    ($($Type:ident: $($field:ident),+;)+) => {
        messages! { $($Type: $($field),+;)+ }

        /// Converts each topic id in any request to the form of its field.
        pub fn normalize(request: &mut dyn Any) {
            $(if let Some(request) = request.downcast_mut::<v1::$Type>() {
                request.normalize();
                return;
            })+
        }

        #[cfg(test)]
        fn normalized(message: &str, encoded: &[u8]) -> Option<Vec<u8>> {
            use prost::Message;
            match message {
                $(stringify!($Type) => {
                    let mut request = v1::$Type::decode(encoded).ok()?;
                    normalize(&mut request);
                    Some(request.encode_to_vec())
                })+
                _ => None,
            }
        }
    };
}

messages! {
    AssignedPartitions: topics;
    FetchPartition: topic_id;
    FetchStreamPartition: topic_id;
    ListOffsetsPartition: topic_id;
    OffsetToCommit: topic_id;
    RedrivePosition: topic_id;
    TailPosition: topic_id;
    TopicPartitions: topic_id;
}

requests! {
    ProduceStreamRequest: produce;
    ProduceRequest: topic_id;
    FetchStreamRequest: command;
    FetchRequest: partitions;
    SubscribeRequest: command;
    TailRequest: position;
    ListOffsetsRequest: partitions;
    SearchRequest: topic_id;
    PollRequest: paused;
    HeartbeatRequest: has;
    CommitOffsetsRequest: offsets;
    AddOffsetsRequest: commit;
    FetchOffsetsRequest: topics;
    DeleteOffsetsRequest: topics;
    ResetOffsetsRequest: topics, to;
    RedriveDeadLettersRequest: resume;
    UndeleteTopicRequest: topic_id;
    PurgeDeletedTopicRequest: topic_id;
    RestoreSetAsideRequest: topics;
    DeleteSetAsideRequest: topics;
    RestoreStoredTopicRequest: topic_id;
    RestoreStoredTopicsRequest: topics, except_topics;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::descriptors::{PublicApi, short_name};
    use prost_types::FieldDescriptorProto;
    use prost_types::field_descriptor_proto::Type;

    const ID: TopicId = TopicId([0xfb; 16]);

    /// A request for each of its fields `topic_id`, with the value for the field's type.
    fn samples(api: &PublicApi, request: &str, bytes: &[u8], text: &str) -> Vec<Vec<u8>> {
        api.samples(request, &|field: &FieldDescriptorProto| {
            let value = if field.r#type() == Type::Bytes { bytes } else { text.as_bytes() };
            (field.name() == "topic_id").then(|| value.to_vec())
        })
    }

    #[test]
    fn every_request_accepts_every_form() {
        let api = PublicApi::load();
        let digits = ID.to_string();
        let forms = [
            (ID.0.to_vec(), digits.clone()),
            (digits.clone().into_bytes(), STANDARD.encode(ID.0)),
            (STANDARD.decode(&digits).unwrap(), digits.clone()),
        ];
        assert_eq!(samples(&api, "SubscribeRequest", &ID.0, &digits).len(), 3);
        for request in api.methods().map(|method| short_name(method.input_type())) {
            for (bytes, text) in &forms {
                let sent = samples(&api, request, bytes, text);
                let found = Vec::from_iter(sent.iter().filter_map(|sample| normalized(request, sample)));
                assert_eq!(found, samples(&api, request, &ID.0, &digits), "{request}");
            }
        }
    }

    #[test]
    fn other_values_stay_as_they_are() {
        for value in ["", "orders", "aTopicNameWith24Letters0", "thirty-two-bytes-without-a-digit"] {
            let mut text = value.to_owned();
            let mut bytes = Bytes::from(value);
            text.normalize();
            bytes.normalize();
            assert_eq!(text, value);
            assert_eq!(bytes, value);
        }
    }
}
