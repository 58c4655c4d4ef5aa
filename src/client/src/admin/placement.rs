//! Leader elections, replica reassignments and the balancer.

use super::{Admin, admin};
use crate::{ClientError, proto};
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;

impl Admin {
    /// Elects the preferred replica of each partition as its leader, if that replica is in sync. An empty
    /// list selects all partitions. Returns the partitions whose leader changed.
    ///
    /// With `unclean`, a partition without a leader gets any live replica as its leader. **Records that this
    /// replica lacks are lost.**
    pub async fn elect_leaders(
        &self,
        partitions: Vec<proto::TopicPartition>,
        unclean: bool,
    ) -> Result<Vec<proto::TopicPartition>, ClientError> {
        let request = proto::ElectLeadersRequest { partitions, unclean };
        let answer = self
            .client
            .call(|channel| {
                let request = request.clone();
                async move { admin(channel).elect_leaders(request).await }
            })
            .await?;
        for elected in &answer.elected {
            self.client.cache().forget_topic(&elected.topic);
        }
        Ok(answer.elected)
    }

    /// Assigns other replicas to partitions. An empty list of replicas cancels the partition's running
    /// reassignment.
    ///
    /// Returns when the controllers have recorded the changes, before any data has moved. The result lists
    /// the refused partitions and the reasons. [`list_reassignments`](Self::list_reassignments) shows the
    /// progress of the others.
    pub async fn reassign(
        &self,
        reassignments: Vec<proto::PartitionReassignment>,
    ) -> Result<Vec<(proto::TopicPartition, ApiError)>, ClientError> {
        let request = proto::ReassignPartitionsRequest { reassignments, ..Default::default() };
        let reassign = |channel| {
            let request = request.clone();
            async move { admin(channel).reassign_partitions(request).await }
        };
        let (answer, maybe_applied) =
            self.client.change(self.client.config().request_timeout, reassign).await;
        // An earlier attempt, whose answer was lost, has cancelled the reassignment.
        let is_done = |code| maybe_applied && code == ErrorCode::NoReassignmentInProgress;
        let answer = match answer {
            Err(error) if error.code().is_some_and(is_done) => return Ok(Vec::new()),
            answer => answer?,
        };
        let refused = answer.results.into_iter().filter_map(|result| {
            let partition = proto::TopicPartition { topic: result.topic, partition: result.partition };
            Some((partition, ApiError::from_proto(&result.error?)))
        });
        Ok(refused.filter(|(_, error)| !is_done(error.code)).collect())
    }

    /// Lists the running reassignments of these topics. An empty slice selects all topics.
    pub async fn list_reassignments(
        &self,
        topics: &[String],
    ) -> Result<Vec<proto::Reassignment>, ClientError> {
        let mut request = proto::ListReassignmentsRequest { topics: topics.to_vec(), ..Default::default() };
        let mut all: Vec<proto::Reassignment> = Vec::new();
        loop {
            let page = self
                .client
                .call(|channel| {
                    let request = request.clone();
                    async move { admin(channel).list_reassignments(request).await }
                })
                .await?;
            let after = (&request.after_topic, request.after_partition);
            if page
                .reassignments
                .first()
                .map_or(page.truncated, |first| (&first.topic, first.partition) <= after)
            {
                return Err(super::REPEATED_PAGE);
            }
            all.extend(page.reassignments);
            let Some(last) = all.last().filter(|_| page.truncated) else { return Ok(all) };
            (request.after_topic, request.after_partition) = (last.topic.clone(), last.partition);
        }
    }

    /// Describes the balancer: its state, its moves with their reasons, and each broker's disk use and traffic.
    /// With `dry_run`, the response also has the moves that the balancer would make.
    pub async fn describe_balancer(
        &self,
        request: proto::DescribeBalancerRequest,
    ) -> Result<proto::DescribeBalancerResponse, ClientError> {
        self.client.call(|channel| async move { admin(channel).describe_balancer(request).await }).await
    }

    /// Pauses or resumes the balancer, or changes the rate at which replicas copy their backlog. Returns the
    /// settings after the change.
    ///
    /// ```no_run
    /// # async fn example(admin: thalweg_client::Admin) -> Result<(), thalweg_client::ClientError> {
    /// use thalweg_client::proto::AlterBalancerRequest;
    ///
    /// admin.alter_balancer(AlterBalancerRequest { paused: Some(true), ..Default::default() }).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn alter_balancer(
        &self,
        request: proto::AlterBalancerRequest,
    ) -> Result<proto::AlterBalancerResponse, ClientError> {
        self.client.call(|channel| async move { admin(channel).alter_balancer(request).await }).await
    }
}
