//! Cluster operations: brokers, coordinators, controllers, feature level and set-aside data.

use super::{Admin, admin, cluster};
use crate::net::Purpose;
use crate::trace::Traced;
use crate::{ClientError, proto};
use futures_util::future::join_all;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use thalweg_proto::ApiError;
use tonic::{Response, Status};

/// Time limit for one broker in [`Admin::describe_brokers`].
const DESCRIBE_ONE: Duration = Duration::from_secs(5);
/// Time limit for a change of the voters. A new voter first receives the whole state.
const VOTER_CHANGE: Duration = Duration::from_secs(120);

/// One broker, with the description that the broker gives of itself.
#[derive(Debug)]
pub struct BrokerReport {
    /// The broker as the cluster's metadata describes it.
    pub broker: proto::Broker,
    /// The broker's own description, or the error of the call to that broker.
    pub described: Result<proto::DescribeBrokerResponse, ClientError>,
}

/// The outcome of removing a member from the cluster.
enum Removed<T> {
    /// The last request removed the member.
    Now(T),
    /// An earlier request, whose answer was lost, removed the member. Holds the cluster without the member.
    Before(Box<proto::DescribeClusterResponse>),
}

impl Admin {
    /// Describes the cluster: brokers, coordinators, controllers and counts.
    pub async fn describe_cluster(&self) -> Result<proto::DescribeClusterResponse, ClientError> {
        self.client
            .call(|channel| async move {
                cluster(channel).describe_cluster(proto::DescribeClusterRequest {}).await
            })
            .await
    }

    /// Describes the broker that answers this call.
    pub async fn describe_broker(&self) -> Result<proto::DescribeBrokerResponse, ClientError> {
        self.client
            .call(|channel| async move { cluster(channel).describe_broker(proto::DescribeBrokerRequest {}).await })
            .await
    }

    /// Returns the sizes and the traffic of at most 1,000 topics, on each broker that is not fenced.
    pub async fn describe_usage(&self, topics: &[String]) -> Result<Vec<proto::BrokerUsage>, ClientError> {
        let answer = self.client.call(|channel| {
            let request = proto::DescribeUsageRequest { topics: topics.to_vec(), include_brokers: false };
            async move { cluster(channel).describe_usage(request).await }
        });
        Ok(answer.await?.brokers)
    }

    /// Asks each broker for its own description, at that broker's endpoint. Fenced brokers are left out. Each
    /// broker has 5 s to answer; a broker that fails does not fail the call.
    pub async fn describe_brokers(&self) -> Result<Vec<BrokerReport>, ClientError> {
        let brokers = self.describe_cluster().await?.brokers;
        let asked = brokers.into_iter().filter(|broker| !broker.fenced).map(|broker| async {
            let described = self.describe_broker_at(&broker.endpoint).await;
            BrokerReport { broker, described }
        });
        Ok(join_all(asked).await)
    }

    async fn describe_broker_at(&self, endpoint: &str) -> Result<proto::DescribeBrokerResponse, ClientError> {
        let channel = self.client.channels().get(Purpose::Control, &Arc::from(endpoint))?;
        let mut service = cluster(Traced::new(channel));
        let asked = service.describe_broker(proto::DescribeBrokerRequest {});
        match tokio::time::timeout(DESCRIBE_ONE, asked).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(ClientError::from_status(status)),
            Err(_) => Err(ClientError::from_status(Status::deadline_exceeded(format!(
                "{endpoint} did not answer in {DESCRIBE_ONE:?}"
            )))),
        }
    }

    /// Asks a broker for the data that it has set aside. A drain does not move that data, so it is lost with the
    /// broker. Returns `None` if the broker is fenced or unknown. Unlike the problems in
    /// [`describe_cluster`](Self::describe_cluster), this fails if a running broker does not answer.
    pub async fn set_aside_on_broker(&self, broker: i32) -> Result<Option<Vec<proto::Problem>>, ClientError> {
        let answer = self.client.call(|channel| async move {
            let request = proto::DescribeUsageRequest { topics: Vec::new(), include_brokers: true };
            let brokers = cluster(channel).describe_usage(request).await?.into_inner().brokers;
            let usage = brokers.into_iter().find(|usage| usage.broker_id == broker).unwrap_or_default();
            match usage.error {
                Some(error) => Err(ApiError::from_proto(&error).to_status()),
                None => Ok(Response::new(usage.broker)),
            }
        });
        let Some(described) = answer.await? else { return Ok(None) };
        let problems = described.problems.into_iter();
        Ok(Some(problems.filter(|problem| problem.kind() == proto::ProblemKind::DataSetAside).collect()))
    }

    /// Starts to move all replicas off a broker. With `cancel`, the broker may get replicas again. Returns
    /// how many replicas the broker still holds: at 0, check [`set_aside_on_broker`](Self::set_aside_on_broker),
    /// stop the broker, and call [`unregister_broker`](Self::unregister_broker).
    pub async fn drain_broker(&self, broker: i32, cancel: bool) -> Result<u32, ClientError> {
        let request = proto::DrainBrokerRequest { broker_id: broker, cancel };
        let answer = self.client.call(|channel| async move { admin(channel).drain_broker(request).await });
        Ok(answer.await?.replicas_left)
    }

    /// Removes a broker from the cluster's metadata. The broker must be stopped and hold no replica.
    pub async fn unregister_broker(&self, broker: i32) -> Result<(), ClientError> {
        let request = proto::UnregisterBrokerRequest { broker_id: broker };
        let is_there =
            |cluster: &proto::DescribeClusterResponse| cluster.brokers.iter().any(|one| one.id == broker);
        let forget = |channel| async move { admin(channel).unregister_broker(request).await };
        self.remove(self.client.config().request_timeout, is_there, forget).await.map(drop)
    }

    /// Removes a stopped coordinator from the cluster's metadata.
    pub async fn unregister_coordinator(&self, coordinator: i32) -> Result<(), ClientError> {
        let request = proto::UnregisterCoordinatorRequest { coordinator_id: coordinator };
        let is_there = |cluster: &proto::DescribeClusterResponse| {
            cluster.coordinators.iter().any(|one| one.id == coordinator)
        };
        let forget = |channel| async move { admin(channel).unregister_coordinator(request).await };
        self.remove(self.client.config().request_timeout, is_there, forget).await.map(drop)
    }

    /// Makes a controller a voter of the Raft group. The controller must be running and started to join.
    /// Returns the ids of all voters after the change.
    pub async fn add_voter(&self, node: u64, endpoint: &str) -> Result<Vec<u64>, ClientError> {
        let request = proto::AddVoterRequest { node_id: node, endpoint: endpoint.to_owned() };
        let call = |channel| {
            let request = request.clone();
            async move { admin(channel).add_voter(request).await }
        };
        Ok(self.client.call_within(VOTER_CHANGE, call).await?.voters)
    }

    /// Returns the feature level in force, and the levels that each process supports. The leading controller
    /// knows them from the processes' reports.
    pub async fn describe_features(&self) -> Result<proto::DescribeFeaturesResponse, ClientError> {
        self.client
            .call(|channel| async move {
                admin(channel).describe_features(proto::DescribeFeaturesRequest {}).await
            })
            .await
    }

    /// Raises the feature level. The level can never be lowered. `None` selects the newest level that the
    /// leading controller supports. With `check_only` nothing changes. Fails with
    /// `INCOMPATIBLE_FEATURE_LEVEL` while a process does not support the level.
    pub async fn upgrade_features(
        &self,
        level: Option<u16>,
        check_only: bool,
    ) -> Result<proto::UpgradeFeaturesResponse, ClientError> {
        let request =
            proto::UpgradeFeaturesRequest { level: level.map_or(0, u32::from), validate_only: check_only };
        self.client.call(|channel| async move { admin(channel).upgrade_features(request).await }).await
    }

    /// Lists the data that brokers have set aside because the cluster's metadata does not know the topic.
    pub async fn list_set_aside(&self) -> Result<Vec<proto::SetAsideData>, ClientError> {
        let call =
            |channel| async move { admin(channel).list_set_aside(proto::ListSetAsideRequest {}).await };
        Ok(self.client.call(call).await?.data)
    }

    /// Restores topics from set-aside data. Without names, all topics are restored. Returns one result for
    /// each topic.
    pub async fn restore_set_aside(
        &self,
        request: proto::RestoreSetAsideRequest,
    ) -> Result<Vec<proto::RestoreSetAsideResult>, ClientError> {
        let call = |channel| {
            let request = request.clone();
            async move { admin(channel).restore_set_aside(request).await }
        };
        Ok(self.client.call(call).await?.results)
    }

    /// Deletes the set-aside data of these topics, given by name or id. Returns the number of deleted
    /// folders.
    pub async fn delete_set_aside(&self, topics: &[String]) -> Result<u32, ClientError> {
        let request = proto::DeleteSetAsideRequest { topics: topics.to_vec() };
        let call = |channel| {
            let request = request.clone();
            async move { admin(channel).delete_set_aside(request).await }
        };
        Ok(self.client.call(call).await?.deleted)
    }

    /// Lists the topics in the brokers' object store: those of the cluster with this id, or of all clusters if it is empty.
    pub async fn list_stored_topics(&self, cluster_id: &str) -> Result<Vec<proto::StoredTopic>, ClientError> {
        let (mut topics, mut page_token) = (Vec::new(), String::new());
        loop {
            let request = proto::ListStoredTopicsRequest { cluster_id: cluster_id.to_owned(), page_token };
            let call = |channel| {
                let request = request.clone();
                async move { admin(channel).list_stored_topics(request).await }
            };
            let page = self.client.call(call).await?;
            topics.extend(page.topics);
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(topics);
            }
        }
    }

    /// Creates a topic from the object store, with the offsets of its groups.
    pub async fn restore_stored_topic(
        &self,
        request: proto::RestoreStoredTopicRequest,
    ) -> Result<proto::RestoreStoredTopicResponse, ClientError> {
        let call = |channel| {
            let request = request.clone();
            async move { admin(channel).restore_stored_topic(request).await }
        };
        self.client.call(call).await
    }

    /// Restores topics from the object store, and waits for the result without a time limit. Calls
    /// `on_progress` every few seconds until then. If the broker fails, another one does the rest. Dropping the
    /// future does not stop the restore.
    ///
    /// Check the response's `error`: a restore that was refused or has stopped also returns `Ok`, with the state
    /// of each topic.
    pub async fn restore_stored_topics(
        &self,
        mut request: proto::RestoreStoredTopicsRequest,
        mut on_progress: impl FnMut(&proto::RestoreProgress),
    ) -> Result<proto::RestoreStoredTopicsResponse, ClientError> {
        loop {
            let call = |channel| {
                let request = request.clone();
                async move { admin(channel).restore_stored_topics(request).await }
            };
            let response = self.client.call(call).await?;
            let Some(progress) = &response.progress else { return Ok(response) };
            on_progress(progress);
            request.job_id = response.job_id;
        }
    }

    /// Says that no other cluster uses this one's folder in the object store. Returns how many had used it.
    pub async fn claim_store(&self) -> Result<u32, ClientError> {
        let call = |channel| async move { admin(channel).claim_store(proto::ClaimStoreRequest {}).await };
        Ok(self.client.call(call).await?.other_users)
    }

    /// Removes a controller from the voters. Its id can never be used again. Returns the ids of all voters
    /// after the change.
    pub async fn remove_voter(&self, node: u64) -> Result<Vec<u64>, ClientError> {
        let request = proto::RemoveVoterRequest { node_id: node };
        let is_there =
            |cluster: &proto::DescribeClusterResponse| cluster.controllers.iter().any(|one| one.id == node);
        let call = |channel| async move { admin(channel).remove_voter(request).await };
        Ok(match self.remove(VOTER_CHANGE, is_there, call).await? {
            Removed::Now(answer) => answer.voters,
            Removed::Before(cluster) => {
                cluster.controllers.into_iter().filter(|one| one.voter).map(|one| one.id).collect()
            }
        })
    }

    /// Removes a member from the cluster. Also succeeds when the call is refused, an earlier attempt got no
    /// answer, and the member is gone.
    async fn remove<T, F, Fut>(
        &self,
        limit: Duration,
        is_there: impl Fn(&proto::DescribeClusterResponse) -> bool,
        call: F,
    ) -> Result<Removed<T>, ClientError>
    where
        T: Send + 'static,
        F: Fn(Traced) -> Fut + Send + Sync,
        Fut: Future<Output = Result<Response<T>, Status>> + Send,
    {
        let was_there = self.describe_cluster().await.is_ok_and(|cluster| is_there(&cluster));
        match self.client.change(limit, call).await {
            (Ok(answer), _) => Ok(Removed::Now(answer)),
            (Err(error), true) if was_there && error.code().is_some() => {
                let cluster = self.describe_cluster().await.ok().filter(|cluster| !is_there(cluster));
                cluster.map(|cluster| Removed::Before(Box::new(cluster))).ok_or(error)
            }
            (Err(error), _) => Err(error),
        }
    }
}
