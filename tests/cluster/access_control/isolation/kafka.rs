//! Sends any request of Kafka's protocol.

use super::answer::{AnswerSender, Outcome};
use super::script::Expected;
use super::teams::Broker;
use crate::kafka::Kafka;
use bytes::{Bytes, BytesMut};
use kafka_wire::{OutboundFrameLimits, RequestResponsePair, encode_request};
use kafka_wire_core::{ApiVersion, DecodeLimits, Decoder, KafkaDecode, KafkaEncode};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::RangeInclusive;
use thalweg_tests::kafka::{code, codes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const REFUSALS: [i16; 4] = [
    code::TOPIC_AUTHORIZATION_FAILED,
    code::GROUP_AUTHORIZATION_FAILED,
    code::CLUSTER_AUTHORIZATION_FAILED,
    code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
];

/// The versions of each API, by its key.
pub type Versions = BTreeMap<i16, RangeInclusive<i16>>;

/// Asks a broker which APIs it serves.
pub async fn served_versions(broker: &Broker) -> Versions {
    let mut kafka = Kafka::new(TcpStream::connect(&broker.kafka).await.unwrap());
    let apis = kafka.call(3, &crate::kafka::software()).await.unwrap().api_keys;
    apis.iter().map(|api| (api.api_key, api.min_version..=api.max_version)).collect()
}

/// A request, and what is expected of it.
pub struct KafkaEntry {
    pub key: i16,
    /// The line of the source, and the name of the request.
    pub place: String,
    pub expected: Expected,
    /// Encodes the request, if the version has its fields.
    encode: Box<dyn Fn(i16) -> Option<KafkaFrame>>,
}

/// An entry with clauses like those in a script.
#[track_caller]
pub fn entry<R>(clauses: &str, request: R) -> KafkaEntry
where
    R: RequestResponsePair<Response: KafkaDecode + Debug> + KafkaEncode + 'static,
{
    let encode = move |version| {
        let (mut bytes, limits) = (BytesMut::new(), OutboundFrameLimits::new(1 << 20));
        encode_request(&mut bytes, 0, Some("test".into()), &request, ApiVersion::new(version), limits)
            .ok()?;
        Some(KafkaFrame { version, bytes: bytes.freeze(), error_codes: error_codes::<R> })
    };
    KafkaEntry {
        key: R::API_KEY.value(),
        place: format!("kafka_requests.rs:{} {}", std::panic::Location::caller().line(), R::NAME),
        expected: Expected::parse(clauses),
        encode: Box::new(encode),
    }
}

impl KafkaEntry {
    /// Leaves out all other versions.
    pub fn in_versions(self, wanted: RangeInclusive<i16>) -> KafkaEntry {
        let encode = self.encode;
        KafkaEntry {
            encode: Box::new(move |version| encode(version).filter(|_| wanted.contains(&version))),
            ..self
        }
    }

    /// The request in the oldest and the newest version that have its fields. Many APIs have a topic's name in the
    /// former, and its id in the latter.
    pub fn frames(&self, versions: &Versions) -> Vec<KafkaFrame> {
        // An earlier release can lack the API.
        let Some(served) = versions.get(&self.key) else { return Vec::new() };
        let mut frames = served.clone().filter_map(&self.encode);
        let oldest = frames.next().unwrap_or_else(|| panic!("{}: no version has these fields", self.place));
        [oldest].into_iter().chain(frames.next_back()).collect()
    }
}

/// An encoded request.
#[derive(Clone)]
pub struct KafkaFrame {
    pub version: i16,
    bytes: Bytes,
    error_codes: fn(Bytes, ApiVersion) -> Vec<i16>,
}

impl KafkaFrame {
    /// Logs in on a new connection, and sends the request.
    pub async fn send(self, address: String, user: &'static str, token: String, sender: AnswerSender) {
        let mut kafka = Kafka::new(TcpStream::connect(address).await.unwrap());
        assert_eq!(kafka.log_in(user, &token).await.unwrap(), 0);
        kafka.stream.write_all(&self.bytes).await.unwrap();
        let Ok(size) = kafka.stream.read_u32().await else {
            return sender.send_modify(|answer| answer.outcome = Outcome::Retry);
        };
        let mut response = vec![0; size as usize];
        kafka.stream.read_exact(&mut response).await.unwrap();
        sender.send_modify(|answer| {
            answer.scan(&response);
            let codes = (self.error_codes)(response.into(), ApiVersion::new(self.version));
            answer.text = format!("error codes {codes:?}");
            if codes.iter().any(|code| REFUSALS.contains(code)) {
                answer.outcome = Outcome::Denied;
            } else if codes.contains(&code::COORDINATOR_NOT_AVAILABLE) {
                answer.outcome = Outcome::Retry;
            } else if !codes.is_empty() {
                answer.outcome = Outcome::Failed;
            }
        });
    }
}

fn error_codes<R: RequestResponsePair<Response: KafkaDecode + Debug>>(
    frame: Bytes,
    version: ApiVersion,
) -> Vec<i16> {
    let mut decoder = Decoder::new(frame, DecodeLimits::default()).unwrap();
    let _correlation_id = decoder.read_i32().unwrap();
    if R::is_flexible(version) && R::NAME != "ApiVersionsRequest" {
        decoder.read_tagged_fields().unwrap();
    }
    codes(&R::Response::decode(&mut decoder, version).unwrap())
}
