//! A client for Kafka's protocol that sends single requests, for tests that choose each field and version.

pub mod code;

use bytes::{Bytes, BytesMut};
use kafka_wire::{
    KafkaMessage, OutboundFrameLimits, RequestResponsePair, SaslAuthenticateRequest,
    SaslAuthenticateResponse, SaslHandshakeRequest, encode_request,
};
use kafka_wire_core::{ApiVersion, DecodeLimits, Decoder, KafkaDecode, KafkaEncode};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Builds a message from some of its fields. The others keep Kafka's defaults.
#[macro_export]
macro_rules! kafka_message {
    ($Type:ty { $($field:ident: $value:expr),* $(,)? }) => {{
        let mut message = <$Type>::default();
        $(message.$field = $value;)*
        message
    }};
}

/// A connection to a broker.
#[derive(Debug)]
pub struct KafkaConnection<S> {
    /// The socket.
    pub stream: S,
    /// Runs before each [`call`](Self::call).
    pub before_call: fn(),
    sent: i32,
    received: i32,
}

impl<S: AsyncRead + AsyncWrite + Unpin> KafkaConnection<S> {
    /// Uses a socket that is connected.
    pub fn new(stream: S) -> KafkaConnection<S> {
        KafkaConnection { stream, before_call: || (), sent: 0, received: 0 }
    }

    /// Sends a request, and does not wait for its response.
    pub async fn send<R: RequestResponsePair + KafkaEncode>(
        &mut self,
        version: i16,
        request: &R,
    ) -> io::Result<()> {
        let mut frame = BytesMut::new();
        self.sent += 1;
        let limits = OutboundFrameLimits::new(1 << 30);
        encode_request(&mut frame, self.sent, Some("test".into()), request, ApiVersion::new(version), limits)
            .map_err(io::Error::other)?;
        self.stream.write_all(&frame).await
    }

    /// Reads the response to the oldest request that has none yet. It must have no further bytes.
    pub async fn receive<R: RequestResponsePair<Response: KafkaDecode>>(
        &mut self,
        version: i16,
    ) -> io::Result<R::Response> {
        let mut frame = vec![0; self.stream.read_u32().await? as usize];
        self.stream.read_exact(&mut frame).await?;
        self.received += 1;
        let version = ApiVersion::new(version);
        let mut decoder =
            Decoder::new(Bytes::from(frame), DecodeLimits::default()).expect("the response is not too large");
        assert_eq!(decoder.read_i32(), Ok(self.received), "the responses are in the order of the requests");
        if R::is_flexible(version) && R::NAME != kafka_wire::ApiVersionsRequest::NAME {
            decoder.read_tagged_fields().expect("the header is whole");
        }
        let response = R::Response::decode(&mut decoder, version).expect("the response can be decoded");
        assert_eq!(decoder.remaining(), 0);
        Ok(response)
    }

    /// Sends a request, and reads its response.
    pub async fn call<R>(&mut self, version: i16, request: &R) -> io::Result<R::Response>
    where
        R: RequestResponsePair<Response: KafkaDecode> + KafkaEncode,
    {
        (self.before_call)();
        self.send(version, request).await?;
        self.receive::<R>(version).await
    }

    /// Begins SASL with a mechanism, and sends its first message.
    pub async fn begin_sasl(
        &mut self,
        mechanism: &str,
        message: &str,
    ) -> io::Result<SaslAuthenticateResponse> {
        let answer =
            self.call(1, &kafka_message!(SaslHandshakeRequest { mechanism: mechanism.into() })).await?;
        if answer.error_code != 0 {
            return Ok(kafka_message!(SaslAuthenticateResponse { error_code: answer.error_code }));
        }
        self.continue_sasl(message).await
    }

    /// Sends a message of SASL.
    pub async fn continue_sasl(&mut self, message: &str) -> io::Result<SaslAuthenticateResponse> {
        self.call(2, &kafka_message!(SaslAuthenticateRequest { auth_bytes: message.to_owned().into() })).await
    }

    /// Logs in with PLAIN. Returns the error code.
    pub async fn log_in(&mut self, user: &str, password: &str) -> io::Result<i16> {
        Ok(self.begin_sasl("PLAIN", &format!("\0{user}\0{password}")).await?.error_code)
    }
}

/// A Produce with one batch.
pub fn produce_request(topic: &str, partition: i32, acks: i16, batch: Bytes) -> kafka_wire::ProduceRequest {
    use kafka_wire::produce_request::{PartitionProduceData, TopicProduceData};
    let data = kafka_message!(PartitionProduceData { index: partition, records: Some(batch) });
    let topic = kafka_message!(TopicProduceData { name: topic.into(), partition_data: vec![data] });
    kafka_message!(kafka_wire::ProduceRequest { acks: acks, timeout_ms: 5_000, topic_data: vec![topic] })
}

/// A Fetch for one partition that waits for up to half a second.
pub fn fetch_request(topic: &str, partition: i32, offset: i64) -> kafka_wire::FetchRequest {
    use kafka_wire::fetch_request::{FetchPartition, FetchTopic};
    let wanted = kafka_message!(FetchPartition {
        partition: partition,
        fetch_offset: offset,
        partition_max_bytes: 1 << 20
    });
    let topic = kafka_message!(FetchTopic { topic: topic.into(), partitions: vec![wanted] });
    kafka_message!(kafka_wire::FetchRequest { max_wait_ms: 500, min_bytes: 1, topics: vec![topic] })
}

/// An OffsetCommit for one partition.
pub fn commit_request(
    (group, member, generation): (&str, &str, i32),
    topic: &str,
    partition: i32,
    offset: i64,
) -> kafka_wire::OffsetCommitRequest {
    use kafka_wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
    let offset =
        kafka_message!(OffsetCommitRequestPartition { partition_index: partition, committed_offset: offset });
    kafka_message!(kafka_wire::OffsetCommitRequest {
        group_id: group.into(),
        member_id: member.into(),
        generation_id_or_member_epoch: generation,
        topics: vec![kafka_message!(OffsetCommitRequestTopic {
            name: topic.into(),
            partitions: vec![offset]
        })],
    })
}

/// A JoinGroup of a consumer, with a session of 6 s and a rebalance timeout of 10 s.
pub fn join_request(group: &str, member: &str) -> kafka_wire::JoinGroupRequest {
    kafka_message!(kafka_wire::JoinGroupRequest {
        group_id: group.into(),
        member_id: member.into(),
        session_timeout_ms: 6_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "consumer".into(),
        protocols: vec![kafka_message!(kafka_wire::join_group_request::JoinGroupRequestProtocol {
            name: "range".into()
        })],
    })
}

/// A SyncGroup with the assignments of these members.
pub fn sync_request(
    (group, member, generation): (&str, &str, i32),
    assignments: Vec<(&str, Bytes)>,
) -> kafka_wire::SyncGroupRequest {
    use kafka_wire::sync_group_request::SyncGroupRequestAssignment;
    let one = |(member, bytes): (&str, Bytes)| {
        kafka_message!(SyncGroupRequestAssignment { member_id: member.into(), assignment: bytes })
    };
    kafka_message!(kafka_wire::SyncGroupRequest {
        group_id: group.into(),
        member_id: member.into(),
        generation_id: generation,
        protocol_type: Some("consumer".into()),
        protocol_name: Some("range".into()),
        assignments: assignments.into_iter().map(one).collect(),
    })
}

/// A Heartbeat of a member of a classic group.
pub fn heartbeat_request((group, member, generation): (&str, &str, i32)) -> kafka_wire::HeartbeatRequest {
    kafka_message!(kafka_wire::HeartbeatRequest {
        group_id: group.into(),
        member_id: member.into(),
        generation_id: generation
    })
}

/// A transactional id with its producer id and epoch.
pub type Transactional<'a> = (&'a str, i64, i16);

/// An InitProducerId with a transactional id.
pub fn init_request(transactional_id: &str, timeout_ms: i32) -> kafka_wire::InitProducerIdRequest {
    kafka_message!(kafka_wire::InitProducerIdRequest {
        transactional_id: Some(transactional_id.into()),
        transaction_timeout_ms: timeout_ms
    })
}

/// An AddPartitionsToTxn for one partition.
pub fn add_partition_request(
    (id, producer, epoch): Transactional<'_>,
    topic: &str,
    partition: i32,
) -> kafka_wire::AddPartitionsToTxnRequest {
    use kafka_wire::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
    kafka_message!(kafka_wire::AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: id.into(),
        v3_and_below_producer_id: producer,
        v3_and_below_producer_epoch: epoch,
        v3_and_below_topics: vec![kafka_message!(AddPartitionsToTxnTopic {
            name: topic.into(),
            partitions: vec![partition]
        })],
    })
}

/// An AddOffsetsToTxn.
pub fn add_group_request(
    (id, producer, epoch): Transactional<'_>,
    group: &str,
) -> kafka_wire::AddOffsetsToTxnRequest {
    kafka_message!(kafka_wire::AddOffsetsToTxnRequest {
        transactional_id: id.into(),
        producer_id: producer,
        producer_epoch: epoch,
        group_id: group.into(),
    })
}

/// A TxnOffsetCommit for one partition, of a client that is not a member of the group.
pub fn commit_in_transaction_request(
    (id, producer, epoch): Transactional<'_>,
    group: &str,
    (topic, partition): (&str, i32),
    offset: i64,
) -> kafka_wire::TxnOffsetCommitRequest {
    use kafka_wire::txn_offset_commit_request::{
        TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
    };
    let offset = kafka_message!(TxnOffsetCommitRequestPartition {
        partition_index: partition,
        committed_offset: offset
    });
    kafka_message!(kafka_wire::TxnOffsetCommitRequest {
        transactional_id: id.into(),
        producer_id: producer,
        producer_epoch: epoch,
        group_id: group.into(),
        topics: vec![kafka_message!(TxnOffsetCommitRequestTopic {
            name: topic.into(),
            partitions: vec![offset]
        })],
    })
}

/// An EndTxn.
pub fn end_request((id, producer, epoch): Transactional<'_>, commits: bool) -> kafka_wire::EndTxnRequest {
    kafka_message!(kafka_wire::EndTxnRequest {
        transactional_id: id.into(),
        producer_id: producer,
        producer_epoch: epoch,
        committed: commits,
    })
}

/// The error codes other than 0 anywhere in a response, in their order.
pub fn codes(response: &impl std::fmt::Debug) -> Vec<i16> {
    let text = format!("{response:?}");
    let code = |after: &str| {
        after.split([',', ' ']).next().and_then(|code| code.parse().ok()).expect("a code is a number")
    };
    text.split("error_code: ").skip(1).map(code).filter(|code| *code != 0).collect()
}
