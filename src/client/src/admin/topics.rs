//! Topics and their settings.

use super::{Admin, NewTopic, admin, only};
use crate::{ClientError, proto};
use std::collections::BTreeMap;
use thalweg_proto::ApiError;
use thalweg_types::ErrorCode;
use thalweg_types::partitioner::PARTITION_COUNT_LEASE;

impl Admin {
    /// Creates a topic and returns its description.
    pub async fn create_topic(&self, topic: NewTopic) -> Result<proto::Topic, ClientError> {
        let request = proto::CreateTopicsRequest { topics: vec![to_proto(topic)], validate_only: false };
        let create = |channel| {
            let request = request.clone();
            async move { admin(channel).create_topics(request).await }
        };
        let (answer, _) = self.client.change(self.client.config().request_timeout, create).await;
        let result = answer?.results.into_iter().next();
        created(result.ok_or(ClientError::Protocol("an answer has no result"))?)
    }

    /// Creates up to 1,000 topics with one call, which is much faster than one call for each. Each topic
    /// succeeds or fails on its own. The results are in the order of `topics`.
    pub async fn create_topics(
        &self,
        topics: Vec<NewTopic>,
    ) -> Result<Vec<Result<proto::Topic, ClientError>>, ClientError> {
        match <[NewTopic; 1]>::try_from(topics) {
            Ok([topic]) => Ok(vec![self.create_topic(topic).await]),
            Err(topics) => {
                let topics = topics.into_iter().map(to_proto).collect();
                let request = proto::CreateTopicsRequest { topics, validate_only: false };
                let create = |channel| {
                    let request = request.clone();
                    async move { admin(channel).create_topics(request).await }
                };
                let (answer, _) = self.client.change(self.client.config().request_timeout, create).await;
                Ok(answer?.results.into_iter().map(created).collect())
            }
        }
    }

    /// Deletes a topic. During a grace period, by default a day, [`Admin::undelete_topic`] brings it back.
    pub async fn delete_topic(&self, name: &str) -> Result<(), ClientError> {
        self.delete_one(name, false).await
    }

    /// Deletes a topic and all its records without a grace period. This cannot be undone.
    pub async fn delete_and_purge_topic(&self, name: &str) -> Result<(), ClientError> {
        self.delete_one(name, true).await
    }

    async fn delete_one(&self, name: &str, purge: bool) -> Result<(), ClientError> {
        let request =
            proto::DeleteTopicsRequest { names: vec![name.to_owned()], validate_only: false, purge };
        let was_there = self.client.refresh(name).await.is_ok();
        let delete = |channel| {
            let request = request.clone();
            async move { admin(channel).delete_topics(request).await }
        };
        match self.client.change(self.client.config().request_timeout, delete).await {
            (Ok(answer), _) => only(answer.results, |result| result.error)?,
            (Err(error), true) if was_there && error.code() == Some(ErrorCode::UnknownTopic) => {}
            (Err(error), _) => return Err(error),
        }
        self.client.cache().forget_topic(name);
        Ok(())
    }

    /// Deletes up to 1,000 topics with one call. Each topic succeeds or fails on its own. The results are in
    /// the order of `names`.
    pub async fn delete_topics(&self, names: &[String]) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        self.delete_many(names, false).await
    }

    /// Like [`Admin::delete_topics`], without a grace period. This cannot be undone.
    pub async fn delete_and_purge_topics(
        &self,
        names: &[String],
    ) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        self.delete_many(names, true).await
    }

    async fn delete_many(
        &self,
        names: &[String],
        purge: bool,
    ) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        if let [name] = names {
            return Ok(vec![self.delete_one(name, purge).await]);
        }
        let request = proto::DeleteTopicsRequest { names: names.to_vec(), validate_only: false, purge };
        let delete = |channel| {
            let request = request.clone();
            async move { admin(channel).delete_topics(request).await }
        };
        let (answer, is_repeated) = self.client.change(self.client.config().request_timeout, delete).await;
        let one =
            |result: proto::DeleteTopicResult| match result.error.map(|error| ApiError::from_proto(&error)) {
                // The first attempt deleted the topic, and its answer was lost.
                Some(error) if is_repeated && error.code == ErrorCode::UnknownTopic => Ok(()),
                Some(error) => Err(error.into()),
                None => Ok(()),
            };
        let results = answer?.results.into_iter().map(one).collect();
        names.iter().for_each(|name| self.client.cache().forget_topic(name));
        Ok(results)
    }

    /// Lists all topics except internal ones, sorted by name.
    pub async fn list_topics(&self) -> Result<Vec<proto::TopicListing>, ClientError> {
        self.list_matching_topics(proto::ListTopicsRequest::default()).await
    }

    /// Lists all topics, sorted by name. Internal topics are included.
    pub async fn list_all_topics(&self) -> Result<Vec<proto::TopicListing>, ClientError> {
        self.list_matching_topics(proto::ListTopicsRequest { include_internal: true, ..Default::default() })
            .await
    }

    /// Lists all topics that the request selects, from its page on.
    pub async fn list_matching_topics(
        &self,
        mut request: proto::ListTopicsRequest,
    ) -> Result<Vec<proto::TopicListing>, ClientError> {
        let mut topics = Vec::new();
        loop {
            let page = self
                .client
                .call(|channel| {
                    let request = request.clone();
                    async move { admin(channel).list_topics(request).await }
                })
                .await?;
            topics.extend(page.topics);
            if page.next_page_token.is_empty() {
                return Ok(topics);
            }
            if page.next_page_token == request.page_token {
                return Err(ClientError::Protocol("a page of topics names itself as the next one"));
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Describes topics, in the order of `names`. An empty slice selects all topics that are not internal.
    /// Fails if one of the topics cannot be described.
    pub async fn describe_topics(&self, names: &[String]) -> Result<Vec<proto::Topic>, ClientError> {
        let request = proto::DescribeTopicsRequest { names: names.to_vec() };
        let answer = self
            .client
            .call(|channel| {
                let request = request.clone();
                async move { admin(channel).describe_topics(request).await }
            })
            .await?;
        answer
            .results
            .into_iter()
            .map(|result| match (result.topic, result.error) {
                (_, Some(error)) => Err(ApiError::from_proto(&error).into()),
                (Some(topic), None) => Ok(topic),
                (None, None) => Err(ClientError::Protocol("a described topic is missing")),
            })
            .collect()
    }

    /// Raises the topic's number of partitions to `total`. Fails with `FORCE_REQUIRED` if the topic holds
    /// records that depend on their key's partition, which is `murmur2(key) % total`.
    /// [`create_partitions_with`](Self::create_partitions_with) can force the change.
    pub async fn create_partitions(&self, topic: &str, total: i32) -> Result<proto::Topic, ClientError> {
        let request = proto::CreatePartitionsRequest {
            topic: topic.to_owned(),
            total_partitions: total,
            ..Default::default()
        };
        let response = self.create_partitions_with(request).await?;
        response.topic.ok_or(ClientError::Protocol("a grown topic is missing"))
    }

    /// Like [`create_partitions`](Self::create_partitions), with all fields of the request, such as `force`
    /// and `validate_only`. The response's `warnings` name the guarantees that a forced change breaks.
    pub async fn create_partitions_with(
        &self,
        request: proto::CreatePartitionsRequest,
    ) -> Result<proto::CreatePartitionsResponse, ClientError> {
        let grow = |channel| {
            let request = request.clone();
            async move { admin(channel).create_partitions(request).await }
        };
        let response = match self.client.change(self.client.config().request_timeout, grow).await {
            (Err(error), true)
                if error.code() == Some(ErrorCode::InvalidPartitions) && !request.validate_only =>
            {
                let found = self.describe_topics(std::slice::from_ref(&request.topic)).await;
                let found = found.ok().and_then(|found| found.into_iter().next());
                let is_grown = |found: &proto::Topic| {
                    i32::try_from(found.partitions.len()) == Ok(request.total_partitions)
                };
                let topic = found.filter(is_grown).ok_or(error)?;
                // The lost response would have come only after the leases of all producers had ended.
                tokio::time::sleep(PARTITION_COUNT_LEASE).await;
                proto::CreatePartitionsResponse { topic: Some(topic), ..Default::default() }
            }
            (response, _) => response?,
        };
        self.client.cache().forget_topic(&request.topic);
        Ok(response)
    }

    /// Returns all settings of a topic. An empty name returns the defaults.
    pub async fn describe_configs(&self, topic: &str) -> Result<Vec<proto::ConfigEntry>, ClientError> {
        let request = proto::DescribeConfigsRequest { topic: topic.to_owned() };
        let answer = self
            .client
            .call(|channel| {
                let request = request.clone();
                async move { admin(channel).describe_configs(request).await }
            })
            .await?;
        Ok(answer.configs)
    }

    /// Changes settings of a topic: sets the keys in `set`, and returns the keys in `unset` to their
    /// defaults. Either all changes apply or none. Returns all settings of the topic that differ from the
    /// defaults.
    pub async fn alter_configs(
        &self,
        topic: &str,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
    ) -> Result<BTreeMap<String, String>, ClientError> {
        let request =
            proto::AlterConfigsRequest { topic: topic.to_owned(), set, unset, validate_only: false };
        let answer = self
            .client
            .call(|channel| {
                let request = request.clone();
                async move { admin(channel).alter_configs(request).await }
            })
            .await?;
        Ok(answer.configs)
    }
}

fn to_proto(topic: NewTopic) -> proto::NewTopic {
    proto::NewTopic {
        name: topic.name,
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        configs: topic.configs,
        assignments: Vec::new(),
        // With this id, a retry returns the topic that the first attempt created.
        request_id: crate::ids::random_id(),
    }
}

fn created(result: proto::CreateTopicResult) -> Result<proto::Topic, ClientError> {
    match (result.topic, result.error) {
        (_, Some(error)) => Err(ApiError::from_proto(&error).into()),
        (Some(topic), None) => Ok(topic),
        (None, None) => Err(ClientError::Protocol("a created topic is missing")),
    }
}
