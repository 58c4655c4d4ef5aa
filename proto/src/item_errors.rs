//! The errors of single items, such as topics or partitions, in responses whose status is OK.

use crate::v1;
use std::any::Any;
use std::fmt;

/// A part of a request that can fail by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Item<'a> {
    /// The kind of the item, and its name.
    Named(&'static str, &'a str),
    /// The kind of the item, and its number.
    Numbered(&'static str, i64),
    /// A topic and a partition.
    Partition(&'a str, i32),
    /// The whole job of a restore.
    Restore,
}

impl fmt::Display for Item<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A name may have been refused for its length. Valid names are not cut.
        match self {
            Item::Named(kind, name) => write!(f, "{kind} {name:.255}"),
            Item::Numbered(kind, number) => write!(f, "{kind} {number}"),
            Item::Partition(topic, partition) => write!(f, "partition {partition} of {topic:.255}"),
            Item::Restore => f.write_str("the restore"),
        }
    }
}

/// An item that has failed.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ItemError<'a> {
    /// The item.
    pub item: Item<'a>,
    /// The reason.
    pub error: &'a v1::Error,
}

/// The errors in a list of results that have a field `error`. The expression names the item of a result.
macro_rules! failed {
    ($results:expr, |$result:ident| $item:expr) => {
        $results
            .iter()
            .filter_map(|$result| Some(ItemError { error: $result.error.as_ref()?, item: $item }))
            .collect::<Vec<_>>()
    };
}

/// Like `failed`, for results with the fields `topic` and `partition`.
macro_rules! failed_partitions {
    ($results:expr) => {
        failed!($results, |result| Item::Partition(&result.topic, result.partition))
    };
}

/// Defines [`of`] from a line for each type of response.
macro_rules! responses {
    ($response:ident; $($Type:ident => $errors:expr,)+) => {
        /// The failed items in the response of any unary call, in their order. Allocates only if there are some.
        pub fn of(response: &dyn Any) -> Vec<ItemError<'_>> {
            $(if let Some($response) = response.downcast_ref::<v1::$Type>() {
                return $errors;
            })+
            Vec::new()
        }

        #[cfg(test)]
        fn count_in(message: &str, encoded: &[u8]) -> Option<usize> {
            match message {
                $(stringify!($Type) => Some(of(&<v1::$Type as prost::Message>::decode(encoded).ok()?).len()),)+
                _ => None,
            }
        }
    };
}

responses! {
    response;
    ProduceResponse => failed!(response.results, |result| Item::Numbered("partition", result.partition.into())),

    FetchResponse => failed_partitions!(response.partitions),
    ListOffsetsResponse => failed_partitions!(response.results),
    SearchResponse => of_search(response),

    PollResponse => failed_partitions!(response.partitions),
    CommitOffsetsResponse => failed_partitions!(response.results),
    DeleteOffsetsResponse => failed_partitions!(response.results),
    ResetOffsetsResponse => failed_partitions!(response.results),
    DescribeGroupsResponse => failed!(response.groups, |result| Item::Named("group", &result.group_id)),
    DeleteGroupsResponse => failed!(response.results, |result| Item::Named("group", &result.group_id)),

    SettleResponse => failed!(response.failures, |failure| Item::Numbered("settlement", failure.index.into())),
    RedriveDeadLettersResponse => failed!(response.refused, |letter| Item::Numbered("letter", letter.offset)),

    AddOffsetsResponse => failed_partitions!(response.results),
    DescribeProducersResponse => failed_partitions!(response.partitions),
    DescribeTransactionsResponse =>
        failed!(response.transactions, |result| Item::Named("transactional id", &result.transactional_id)),

    MetadataResponse => failed!(response.topics, |result| Item::Named("topic", &result.name)),
    DescribeUsageResponse => failed!(response.brokers, |usage| Item::Numbered("broker", usage.broker_id.into())),

    CreateTopicsResponse => failed!(response.results, |result| Item::Named("topic", &result.name)),
    DeleteTopicsResponse => failed!(response.results, |result| Item::Named("topic", &result.name)),
    DescribeTopicsResponse => failed!(response.results, |result| Item::Named("topic", &result.name)),
    DeleteRecordsResponse => failed_partitions!(response.results),
    ReassignPartitionsResponse => failed_partitions!(response.results),
    RestoreSetAsideResponse => failed!(response.results, |result| Item::Named("topic", &result.topic)),
    ListStoredTopicsResponse => failed!(response.topics, |topic| Item::Named("topic", &topic.topic_id)),
    RestoreStoredTopicResponse => of_restored_topic(response),
    RestoreStoredTopicsResponse => of_restore(response),
}

/// Whether the response ends as an error status if its caller has asked for that.
///
/// A poll fails only if it has nothing else for the member, as in Kafka's consumer. Otherwise one partition without
/// a leader would stop all others, and the member would not learn of a new assignment.
pub fn fails_on_request(response: &dyn Any) -> bool {
    !of(response).is_empty() && !response.downcast_ref().is_some_and(has_progress)
}

fn has_progress(poll: &v1::PollResponse) -> bool {
    poll.partitions.iter().any(|partition| partition.error.is_none())
        || !poll.assigned.is_empty()
        || !poll.revoking.is_empty()
        || !poll.lost.is_empty()
        || !poll.skipped.is_empty()
}

fn of_search(response: &v1::SearchResponse) -> Vec<ItemError<'_>> {
    let numbered = response.results.iter().zip(0..);
    numbered
        .filter_map(|(result, index)| {
            Some(ItemError { item: Item::Numbered("range", index), error: result.error.as_ref()? })
        })
        .collect()
}

fn of_restored_topic(topic: &v1::RestoreStoredTopicResponse) -> Vec<ItemError<'_>> {
    let item = Item::Named("topic", &topic.name);
    let refusals = topic.refusals.iter().map(|error| ItemError { item, error });
    refusals.chain(failed!(topic.groups, |group| Item::Named("group", &group.group_id))).collect()
}

fn of_restore(response: &v1::RestoreStoredTopicsResponse) -> Vec<ItemError<'_>> {
    let of_job = response.error.iter().map(|error| ItemError { item: Item::Restore, error });
    of_job.chain(response.topics.iter().flat_map(of_restored_topic)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::descriptors::{PublicApi, short_name};
    use prost_types::FieldDescriptorProto;

    #[test]
    fn every_error_field_of_a_unary_response_is_found() {
        let api = PublicApi::load();
        let error = |field: &FieldDescriptorProto| (short_name(field.type_name()) == "Error").then(Vec::new);
        let mut fields = 0;
        for method in api.methods().filter(|method| !method.server_streaming()) {
            let response = short_name(method.output_type());
            for sample in api.samples(response, &error) {
                assert_eq!(count_in(response, &sample), Some(1), "{response}: {sample:?}");
                fields += 1;
            }
        }
        assert!(fields > 25, "{fields}");
    }
}
