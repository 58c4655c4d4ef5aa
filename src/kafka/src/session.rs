//! [`Session`]: the requests of one connection.

use crate::apis::{self, Answering, PRODUCE};
use crate::frame::{Header, ProtocolError};
use crate::groups::LastMember;
use crate::operations::Operations;
use crate::produce::{self, RefusedPartitions};
use bytes::Bytes;
use std::sync::Arc;
use thalweg_core::{BrokerId, ClusterId};

/// What is the same for all connections of a port.
#[derive(Debug)]
pub struct Settings {
    /// This broker.
    pub me: BrokerId,
    /// Its cluster.
    pub cluster_id: ClusterId,
    /// Whether a topic is created when a client asks for its metadata and allows that.
    pub auto_create_topics: bool,
}

/// What is remembered between the requests of one connection.
#[derive(Debug)]
pub struct Session {
    settings: Arc<Settings>,
    refused: RefusedPartitions,
    member: Arc<LastMember>,
}

/// One request, without its body.
pub(crate) struct Call {
    pub(crate) header: Header,
    pub(crate) operations: Arc<dyn Operations>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) member: Arc<LastMember>,
}

impl Session {
    /// The session of a new connection.
    pub fn new(settings: Arc<Settings>) -> Session {
        Session { settings, refused: RefusedPartitions::default(), member: Arc::default() }
    }

    /// Begins the request in a whole frame. The batches of a Produce are appended when this returns, so the next
    /// request can begin. Other requests do their work in the future. After an error the connection must be closed.
    pub fn begin(
        &mut self,
        frame: Bytes,
        operations: Arc<dyn Operations>,
    ) -> Result<Answering, ProtocolError> {
        let (header, body) = Header::decode(frame)?;
        if header.api.key == PRODUCE {
            return produce::produce(header, body, &*operations, &mut self.refused);
        }
        let (settings, member) = (Arc::clone(&self.settings), Arc::clone(&self.member));
        apis::serve(Call { header, operations, settings, member }, body)
    }
}
