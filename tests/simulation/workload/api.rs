//! Unary calls to one broker after another.

use crate::checker::Partition;
use crate::credentials::{ADMIN_TOKEN, KnownChannel, with_token};
use crate::net;
use crate::run_state::number;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;
use thalweg_client::proto;
use thalweg_proto::ApiError;
use thalweg_proto::v1::admin_service_client::AdminServiceClient;
use thalweg_proto::v1::consumer_service_client::ConsumerServiceClient;
use thalweg_proto::v1::delay_service_client::DelayServiceClient;
use thalweg_proto::v1::group_service_client::GroupServiceClient;
use thalweg_proto::v1::mirror_service_client::MirrorServiceClient;
use thalweg_proto::v1::producer_service_client::ProducerServiceClient;
use thalweg_proto::v1::queue_service_client::QueueServiceClient;
use thalweg_proto::v1::schema_service_client::SchemaServiceClient;
use thalweg_proto::v1::transaction_service_client::TransactionServiceClient;
use thalweg_types::ErrorCode;
use tokio::time::timeout;
use tonic::{Request, Response, Status};

/// Time limit for an answer, in addition to the time that the server may hold the call.
const TIMEOUT: Duration = Duration::from_secs(7);

/// Sends a request to a service of the current broker.
macro_rules! call {
    ($api:expr, $service:ident.$method:ident($request:expr)) => {
        $api.within(
            std::time::Duration::ZERO,
            $api.$service().$method($crate::workload::api::deadline($request)),
        )
        .await
    };
}
pub(super) use call;

/// A client's access to the brokers. After a failure, it uses the next broker.
pub struct Api {
    channels: Vec<KnownChannel>,
    at: Cell<usize>,
}

impl Api {
    /// Starts with the broker at this position.
    pub fn new(bootstrap: &[String], at: usize) -> Api {
        let dialer = net::dialer();
        let channel = |endpoint: &String| {
            with_token(dialer.channel(endpoint).expect("the host names are valid"), ADMIN_TOKEN)
        };
        Api { channels: bootstrap.iter().map(channel).collect(), at: Cell::new(at % bootstrap.len()) }
    }

    /// Switches to the next broker.
    pub fn turn(&self) {
        self.at.set((self.at.get() + 1) % self.channels.len());
    }

    fn channel(&self) -> KnownChannel {
        self.channels[self.at.get()].clone()
    }

    /// Returns the group service of the current broker.
    pub fn service(&self) -> GroupServiceClient<KnownChannel> {
        GroupServiceClient::new(self.channel())
    }

    /// Returns the producer service of the current broker.
    pub fn producer(&self) -> ProducerServiceClient<KnownChannel> {
        ProducerServiceClient::new(self.channel())
    }

    /// Returns the consumer service of the current broker.
    pub fn consumer(&self) -> ConsumerServiceClient<KnownChannel> {
        ConsumerServiceClient::new(self.channel())
    }

    /// Returns the queue service of the current broker.
    pub fn queues(&self) -> QueueServiceClient<KnownChannel> {
        QueueServiceClient::new(self.channel())
    }

    /// Returns the schema service of the current broker.
    pub fn schemas(&self) -> SchemaServiceClient<KnownChannel> {
        SchemaServiceClient::new(self.channel())
    }

    /// Returns the service for delayed records of the current broker.
    pub fn delays(&self) -> DelayServiceClient<KnownChannel> {
        DelayServiceClient::new(self.channel())
    }

    /// Returns the admin service of the current broker.
    pub fn admin(&self) -> AdminServiceClient<KnownChannel> {
        AdminServiceClient::new(self.channel())
    }

    /// Returns the mirror service of the current broker.
    pub fn mirrors(&self) -> MirrorServiceClient<KnownChannel> {
        MirrorServiceClient::new(self.channel())
    }

    /// Returns the transaction service of the current broker.
    pub fn transactions(&self) -> TransactionServiceClient<KnownChannel> {
        TransactionServiceClient::new(self.channel())
    }

    /// Reads the committed offsets of a group, as a member or from outside.
    pub async fn offsets(
        &self,
        group: &str,
        member: Option<(&str, i32)>,
    ) -> Result<BTreeMap<Partition, i64>, ApiError> {
        let request = proto::FetchOffsetsRequest {
            group_id: group.to_owned(),
            member_id: member.map(|(id, _)| id.to_owned()).unwrap_or_default(),
            member_epoch: member.map(|(_, epoch)| epoch).unwrap_or_default(),
            ..Default::default()
        };
        let mut service = self.service();
        let answer = self
            .within(Duration::ZERO, async move { service.fetch_offsets(deadline(request)).await })
            .await?;
        let known =
            |offset: &proto::CommittedOffset| Some((number(&offset.topic, offset.partition)?, offset.offset));
        Ok(answer.offsets.iter().filter_map(known).collect())
    }

    /// Waits for an answer. Switches to the next broker if there is none.
    pub async fn within<T>(
        &self,
        held: Duration,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, ApiError> {
        let outcome = match timeout(TIMEOUT + held, call).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(error_of(&status)),
            Err(_) => Err(ApiError::new(ErrorCode::RequestTimedOut, "no answer in time")),
        };
        if outcome.as_ref().is_err_and(|error| error.code.retriable() != thalweg_types::Retriable::No) {
            self.turn();
        }
        outcome
    }
}

/// Creates a request with a deadline.
pub fn deadline<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(TIMEOUT);
    request
}

/// Converts a status to an error. The error of a broken connection is retriable.
pub fn error_of(status: &Status) -> ApiError {
    ApiError::from_status(status)
        .unwrap_or_else(|| ApiError::new(ErrorCode::CoordinatorNotAvailable, status.to_string()))
}
