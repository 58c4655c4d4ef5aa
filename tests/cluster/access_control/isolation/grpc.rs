//! Calls any public RPC, with messages in Protobuf's text format.

use super::answer::{Answer, AnswerSender, Outcome};
use crate::access_control::with_token;
use bytes::{Buf, BufMut, Bytes};
use futures_util::{StreamExt, stream};
use prost_reflect::prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor};
use std::collections::BTreeMap;
use std::sync::LazyLock;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Code, Status};

/// All public RPCs by their names.
pub static METHODS: LazyLock<BTreeMap<String, MethodDescriptor>> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(thalweg_proto::FILE_DESCRIPTOR_SET).unwrap();
    let mut methods = BTreeMap::new();
    for service in pool.services().filter(|service| service.package_name() == "thalweg.v1") {
        for method in service.methods() {
            let other = methods.insert(method.name().to_owned(), method);
            assert!(other.is_none(), "two services have the method {other:?}");
        }
    }
    methods
});

/// An RPC with its encoded messages.
pub struct Rpc {
    pub method: MethodDescriptor,
    pub messages: Vec<Bytes>,
}

impl Rpc {
    /// Parses a request of a script. Returns `None` if it does not begin with the name of an RPC.
    pub fn parse(request: &str) -> Option<Rpc> {
        let (name, messages) = request.split_once(' ').unwrap_or((request, ""));
        let method = METHODS.get(name)?.clone();
        let encode = |text| match DynamicMessage::parse_text_format(method.input(), text) {
            Ok(message) => message.encode_to_vec().into(),
            Err(error) => panic!("{request}: {error}"),
        };
        Some(Rpc { messages: messages.split(" | ").map(encode).collect(), method })
    }

    /// The path of its HTTP request.
    pub fn path(&self) -> String {
        format!("/{}/{}", self.method.parent_service().full_name(), self.method.name())
    }

    /// Adds a message of the server to the answer. A message can have errors of single topics or partitions.
    pub fn add_message(&self, answer: &mut Answer, bytes: &[u8]) {
        let message = DynamicMessage::decode(self.method.output(), bytes).unwrap();
        let text = message.to_text_format();
        if text.contains("ERROR_CODE_PERMISSION_DENIED") {
            answer.outcome = Outcome::Denied;
        } else if text.contains("ERROR_CODE_") {
            let may_pass = text.contains("retriable:true") && !text.contains("UNKNOWN_TOPIC");
            answer.outcome = if may_pass { Outcome::Retry } else { Outcome::Failed };
        }
        answer.scan(bytes);
        answer.text += &text;
        answer.messages.push(message);
        answer.is_streaming = self.method.is_server_streaming();
    }

    /// Adds the status with which an RPC has ended to its answer.
    pub fn add_status(&self, answer: &mut Answer, status: &Status) {
        answer.outcome = match status.code() {
            Code::Ok => return,
            Code::PermissionDenied => Outcome::Denied,
            // A wrong password, or too many of them.
            Code::Unauthenticated | Code::ResourceExhausted if self.path().contains("LoginService") => {
                Outcome::Denied
            }
            Code::Unimplemented => Outcome::Unimplemented,
            Code::Unavailable | Code::ResourceExhausted | Code::DeadlineExceeded | Code::Unauthenticated => {
                Outcome::Retry
            }
            _ => Outcome::Failed,
        };
        let code = thalweg_proto::ApiError::from_status(status).map_or("", |error| error.code.as_str());
        answer.text += &format!("{code}: {}", status.message());
        answer.scan(status.message().as_bytes());
        answer.scan(status.details());
    }

    /// Sends the messages with gRPC. A stream of the client stays open after them.
    pub async fn send(self, channel: Channel, token: String, sender: AnswerSender) {
        let end = match self.method.is_client_streaming() {
            true => stream::pending().left_stream(),
            false => stream::empty().right_stream(),
        };
        let messages = stream::iter(self.messages.clone()).chain(end);
        let mut client = tonic::client::Grpc::new(channel);
        client.ready().await.unwrap();
        let (request, path) = (with_token(&token, messages), self.path().parse().unwrap());
        let read = async {
            let mut answers = client.streaming(request, path, Unchanged).await?.into_inner();
            while let Some(bytes) = answers.message().await? {
                sender.send_modify(|answer| self.add_message(answer, &bytes));
            }
            Ok(())
        };
        if let Err(status) = read.await {
            sender.send_modify(|answer| self.add_status(answer, &status));
        }
    }
}

/// A codec for messages that are already encoded.
struct Unchanged;

impl Codec for Unchanged {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Unchanged;
    type Decoder = Unchanged;

    fn encoder(&mut self) -> Unchanged {
        Unchanged
    }

    fn decoder(&mut self) -> Unchanged {
        Unchanged
    }
}

impl Encoder for Unchanged {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message);
        Ok(())
    }
}

impl Decoder for Unchanged {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
