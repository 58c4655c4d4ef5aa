//! [`Session`]: the requests of one connection.

use crate::apis::{self, API_VERSIONS, Answering, BEGIN_GRPC, Kind, MAX_GREETING_BYTES, SASL_HANDSHAKE};
use crate::fetch_session::FetchSession;
use crate::frame::{Header, LEN_BYTES, ProtocolError, Response, frame_head};
use crate::groups::LastMember;
use crate::operations::Operations;
use crate::produce::{self, RefusedPartitions};
use crate::sasl::{Authenticator, Sasl};
use crate::share::{OfConnection, ShareSessions};
use bytes::Bytes;
use std::sync::Arc;
use thalweg_proto::ApiError;
use thalweg_types::access::{Operation, Resource};
use thalweg_types::{BrokerId, ClusterId};

/// What is the same for all connections of a port.
#[derive(Debug)]
pub struct Settings {
    /// This broker.
    pub me: BrokerId,
    /// Its cluster.
    pub cluster_id: ClusterId,
    /// Which of a broker's ports for Kafka's protocol this is, from 0. Clients learn the addresses of only these.
    pub port: usize,
    /// Whether a topic is created when a client asks for its metadata and allows that.
    pub auto_create_topics: bool,
    /// The sessions of share consumers.
    pub share_sessions: ShareSessions,
}

/// What is remembered between the requests of one connection.
#[derive(Debug)]
pub struct Session {
    settings: Arc<Settings>,
    sasl: Sasl,
    refused: RefusedPartitions,
    member: Arc<LastMember>,
    fetches: Arc<FetchSession>,
    share: Arc<OfConnection>,
}

/// What the first bytes of a request tell.
#[derive(Debug, Clone, Copy)]
pub struct Head {
    /// The bytes of the whole frame.
    pub len: usize,
    /// How the request is admitted.
    pub kind: Kind,
    /// The name of its API.
    pub name: &'static str,
    /// Whether it must stop at once when its client closes the connection, because it could act on the client's next
    /// transaction.
    pub ends_with_connection: bool,
    /// Whether the connection speaks gRPC after the response.
    pub begins_grpc: bool,
    is_harmful_if_late: bool,
}

impl Head {
    /// Whether the request in this whole frame could undo what its client has done on another connection after it has
    /// closed this one.
    pub fn is_harmful_if_late(&self, frame: &Bytes) -> bool {
        self.is_harmful_if_late || (self.kind == Kind::Produce && produce::is_transactional(frame.clone()))
    }
}

/// The answer to a greeting.
#[derive(Debug)]
pub struct Greeted {
    /// The response.
    pub response: Response,
    /// Why the connection must be closed after the response, if so.
    pub refusal: Option<ProtocolError>,
}

/// One request, without its body.
pub(crate) struct Call {
    pub(crate) header: Header,
    pub(crate) operations: Arc<dyn Operations>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) member: Arc<LastMember>,
    pub(crate) fetches: Arc<FetchSession>,
    pub(crate) share: Arc<OfConnection>,
}

impl Call {
    /// Checks a right on a topic. An operation refuses a whole request, and Kafka's protocol refuses each item.
    pub(crate) fn check_topic(&self, operation: Operation, topic: &str) -> Result<(), ApiError> {
        self.operations.check(operation, Resource::topic(topic))
    }
}

impl Session {
    /// The session of a new connection.
    pub fn new(settings: Arc<Settings>) -> Session {
        Session {
            share: Arc::new(OfConnection::new(Arc::clone(&settings))),
            settings,
            sasl: Sasl::default(),
            refused: RefusedPartitions::default(),
            member: Arc::default(),
            fetches: Arc::default(),
        }
    }

    /// Looks at the request that begins with `received`. `None` if more bytes are needed. After an error the
    /// connection must be closed.
    pub fn head(&self, received: &[u8]) -> Result<Option<Head>, ProtocolError> {
        if self.sasl.has_bare_tokens() {
            let Some(len) = received.first_chunk().map(|len| i32::from_be_bytes(*len)) else {
                return Ok(None);
            };
            let size = usize::try_from(len).ok().filter(|size| *size <= MAX_GREETING_BYTES);
            let len = LEN_BYTES + size.ok_or(ProtocolError::Length { len, max: MAX_GREETING_BYTES })?;
            return Ok(Some(Head {
                len,
                kind: Kind::Greeting,
                name: "",
                ends_with_connection: false,
                begins_grpc: false,
                is_harmful_if_late: false,
            }));
        }
        let Some((len, api)) = frame_head(received)? else { return Ok(None) };
        if self.sasl.is_running() && api.kind != Kind::Greeting {
            return Err(ProtocolError::Login(format!(
                "the peer has sent {} in the middle of SASL",
                api.name()
            )));
        }
        Ok(Some(Head {
            len,
            kind: api.kind,
            name: api.name(),
            ends_with_connection: api.changes_transaction(),
            begins_grpc: api.key == BEGIN_GRPC.key,
            is_harmful_if_late: api.is_harmful_if_late(),
        }))
    }

    /// Answers the request of the kind [`Kind::Greeting`] in a whole frame. After an error the connection must be closed.
    pub async fn greet(
        &mut self,
        frame: Bytes,
        authenticator: &mut impl Authenticator,
    ) -> Result<Greeted, ProtocolError> {
        if self.sasl.has_bare_tokens() {
            return self.sasl.bare_token(&frame[LEN_BYTES..], authenticator).await;
        }
        let (header, body) = Header::decode(frame)?;
        match header.api.key {
            API_VERSIONS => {
                let response =
                    apis::api_versions(&self.settings, &header, body, authenticator.serves_grpc())?;
                Ok(Greeted { response, refusal: None })
            }
            SASL_HANDSHAKE => self.sasl.handshake(&header, &apis::decode(&header, body)?, authenticator),
            _ => self.sasl.authenticate(&header, &apis::decode(&header, body)?, authenticator).await,
        }
    }

    /// Begins any other request in a whole frame. The batches of a Produce are appended when this returns, so the
    /// next request can begin. Other requests do their work in the returned future. After an error the connection
    /// must be closed.
    pub async fn begin(
        &mut self,
        frame: Bytes,
        operations: Arc<dyn Operations>,
    ) -> Result<Answering, ProtocolError> {
        let (header, body) = Header::decode(frame)?;
        if header.api.kind == Kind::Produce {
            return produce::produce(header, body, operations, &mut self.refused).await;
        }
        if header.api.key == BEGIN_GRPC.key {
            return Ok(Box::pin(std::future::ready(header.begin_response().finish())));
        }
        let (settings, member) = (Arc::clone(&self.settings), Arc::clone(&self.member));
        let (fetches, share) = (Arc::clone(&self.fetches), Arc::clone(&self.share));
        apis::serve(Call { header, operations, settings, member, fetches, share }, body)
    }
}
