//! Sends the requests that are refused. Each function returns what the caller sees.

use super::{Front, Other, Refusal, Server};
use crate::access_control::with_token;
use crate::harness::{Api, batch, fetch_request};
use bytes::{Buf, Bytes};
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, Full};
use thalweg_proto::error::{ITEM_ERRORS_HEADER, ITEM_ERRORS_IN_RESPONSE};
use thalweg_proto::{ApiError, v1};
use thalweg_tests::kafka;
use tokio::io::AsyncWriteExt;
use tonic::codegen::Service;
use tonic_prost::prost::Message;

/// The value of the records. It must not be in the log.
pub const VALUE: &str = "marked-value";
/// The length that a request announces which is too large for every port.
const HUGE: u32 = 1 << 30;

impl Refusal {
    fn topic(self) -> &'static str {
        match self {
            Refusal::NoRight => "hidden",
            Refusal::UnknownTopic => "missing",
            Refusal::InvalidRecord => "strict",
            _ => "small",
        }
    }

    fn value(self) -> String {
        VALUE.repeat(if self == Refusal::LargeRecord { 200 } else { 1 })
    }

    fn batch(self) -> Bytes {
        batch(&[self.value().as_bytes()])
    }

    /// The method and the body of a write with gRPC.
    fn grpc_call(self, front: Front) -> (&'static str, Vec<u8>) {
        let without_acks = matches!(front, Front::GrpcWithoutAcks | Front::StreamWithoutAcks);
        let produce = v1::ProduceRequest {
            topic: self.topic().into(),
            partition: Some(0),
            payload: Some(v1::produce_request::Payload::RecordBatch(self.batch())),
            acks: if without_acks { v1::Acks::None } else { v1::Acks::All }.into(),
            ..Default::default()
        };
        let (method, message) = if matches!(front, Front::Stream | Front::StreamWithoutAcks) {
            let request = v1::ProduceStreamRequest { produce: Some(produce), ..Default::default() };
            ("ProduceStream", request.encode_to_vec())
        } else {
            ("Produce", produce.encode_to_vec())
        };
        let frame = |len: u32, message: &[u8]| [&[0][..], &len.to_be_bytes(), message].concat();
        match self {
            Refusal::UnknownMethod => ("Invented", frame(0, &[])),
            Refusal::LargeRequest => (method, frame(HUGE, &message)),
            Refusal::Undecodable => (method, frame(3, &[0xff; 3])),
            _ => (method, frame(message.len() as u32, &message)),
        }
    }
}

impl Server {
    pub(super) async fn write(&self, front: Front, refusal: Refusal) -> String {
        match front {
            Front::Kafka => self.write_kafka(refusal, -1).await,
            Front::KafkaWithoutAcks => self.write_kafka(refusal, 0).await,
            Front::Http => self.write_http(refusal).await,
            Front::GrpcWeb => self.write_grpc_web(refusal).await,
            _ => self.write_grpc(front, refusal).await,
        }
    }

    fn credential(&self, refusal: Refusal) -> String {
        format!("Bearer {}", if refusal == Refusal::NoCredential { "wrong" } else { &self.token })
    }

    async fn write_grpc(&self, front: Front, refusal: Refusal) -> String {
        let (method, body) = refusal.grpc_call(front);
        let request = http::Request::post(format!("/thalweg.v1.ProducerService/{method}"))
            .header("content-type", "application/grpc")
            .header("authorization", self.credential(refusal))
            .body(tonic::body::Body::new(Full::new(Bytes::from(body))));
        let mut channel = Api::connect(&self.secured.dev).await.channel;
        std::future::poll_fn(|context| channel.poll_ready(context)).await.unwrap();
        let (head, body) = channel.call(request.unwrap()).await.unwrap().into_parts();
        let body = BodyExt::collect(body).await.unwrap();
        let status = body.trailers().unwrap_or(&head.headers)["grpc-status"].to_str().unwrap().to_owned();
        if method == "ProduceStream" { code_of_ack(body.to_bytes()).unwrap_or(status) } else { status }
    }

    async fn write_grpc_web(&self, refusal: Refusal) -> String {
        let (method, body) = refusal.grpc_call(Front::GrpcWeb);
        let credential = format!("authorization: {}", self.credential(refusal));
        let headers = ["content-type: application/grpc-web+proto", &credential];
        let answer =
            self.web.call(&format!("POST /thalweg.v1.ProducerService/{method}"), &headers, body).await;
        answer.header("grpc-status").unwrap_or_default().to_owned()
    }

    async fn write_http(&self, refusal: Refusal) -> String {
        let path = format!("/topics/{}/records", refusal.topic());
        let line = match refusal {
            Refusal::UnknownMethod => format!("PUT {path}"),
            Refusal::Undecodable => format!("POST {path}?input=array"),
            _ => format!("POST {path}"),
        };
        let value = refusal.value();
        let length = if refusal == Refusal::LargeRequest { HUGE as usize } else { value.len() };
        let length = format!("content-length: {length}");
        let credential = format!("authorization: {}", self.credential(refusal));
        self.web.call(&line, &[&credential, &length], value).await.status.to_string()
    }

    async fn write_kafka(&self, refusal: Refusal, acks: i16) -> String {
        let mut connection = match refusal {
            Refusal::NoCredential => self.secured.kafka().await,
            _ => self.secured.kafka_as("ann", &self.token).await,
        };
        // A Produce with only a header.
        let frame = |len: u32, version: u8| [&len.to_be_bytes()[..], &[0, 0, 0, version], &[0; 6]].concat();
        let sent = match refusal {
            Refusal::LargeRequest => connection.stream.write_all(&frame(HUGE, 8)).await,
            Refusal::Undecodable => connection.stream.write_all(&frame(10, 8)).await,
            Refusal::UnknownMethod => connection.stream.write_all(&frame(10, 99)).await,
            _ => connection.send(8, &kafka::produce_request(refusal.topic(), 0, acks, refusal.batch())).await,
        };
        sent.unwrap();
        match connection.receive::<kafka_wire::ProduceRequest>(8).await {
            Ok(answer) => answer.responses[0].partition_responses[0].error_code.to_string(),
            Err(_) => "closed".to_owned(),
        }
    }

    pub(super) async fn send(&self, request: Other) -> String {
        let logged_in = || self.secured.kafka_as("ann", &self.token);
        match request {
            Other::GrpcItem => {
                let mut fetch = fetch_request("small", 0, 0);
                fetch.partitions.extend(fetch_request("missing", 0, 0).partitions);
                let mut api = Api::connect(&self.secured.dev).await;
                let mut request = with_token(&self.token, fetch);
                request.metadata_mut().insert(ITEM_ERRORS_HEADER, ITEM_ERRORS_IN_RESPONSE.parse().unwrap());
                let answer = api.consumer.fetch(request).await;
                answer.map_or_else(|status| status.code() as i32, |_| 0).to_string()
            }
            Other::FetchStream => self.assign_hidden_topic().await,
            Other::KafkaFetch => {
                let answer = logged_in().await.call(12, &kafka::fetch_request("small", 0, 99)).await.unwrap();
                answer.responses[0].partitions[0].error_code.to_string()
            }
            Other::KafkaCommit => {
                let commit = kafka::commit_request(("hidden", "", -1), "small", 0, 0);
                logged_in().await.call(8, &commit).await.unwrap().topics[0].partitions[0]
                    .error_code
                    .to_string()
            }
            Other::KafkaLogin => self.secured.kafka().await.log_in("ann", VALUE).await.unwrap().to_string(),
            Other::Http(line, header) => {
                let credential = format!("authorization: Bearer {}", self.token);
                let body = if line.starts_with("POST") { "{" } else { "" };
                self.web.call(line, &[&credential, header], body).await.status.to_string()
            }
        }
    }

    async fn assign_hidden_topic(&self) -> String {
        use v1::fetch_stream_request::Command;
        let hidden = v1::FetchStreamPartition { topic: "hidden".into(), ..Default::default() };
        let commands = [
            Command::Start(Default::default()),
            Command::Assign(v1::FetchStreamAssign { partitions: vec![hidden], rack: String::new() }),
        ];
        let requests =
            stream::iter(commands.map(|command| v1::FetchStreamRequest { command: Some(command) }));
        let mut api = Api::connect(&self.secured.dev).await;
        let opened =
            api.consumer.fetch_stream(with_token(&self.token, requests.chain(stream::pending()))).await;
        let first = opened.unwrap().into_inner().message().await.unwrap().unwrap();
        ApiError::from_proto(&first.data.unwrap().error.unwrap()).code.to_string()
    }
}

/// The code of the first ack with an error in the body of a ProduceStream.
fn code_of_ack(mut body: Bytes) -> Option<String> {
    while body.try_get_u8().is_ok() {
        let len = body.get_u32() as usize;
        let message = v1::ProduceStreamResponse::decode(body.split_to(len)).unwrap();
        if let Some(v1::produce_stream_response::Event::Ack(ack)) = message.event
            && let Some(v1::produce_stream_ack::Outcome::Error(error)) = ack.outcome
        {
            return Some(ApiError::from_proto(&error).code.to_string());
        }
    }
    None
}
