//! The errors of single items, such as topics or partitions, and the status that tells a caller of them.

use crate::{ApiError, v1};
use prost::Message;
use prost_types::Any as Detail;
use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use tonic::Status;

/// The most bytes of results in the details of a status. Many clients limit all trailers together to 8 KiB, and the
/// details are sent in base64.
const MAX_RESULT_BYTES: usize = 3_500;
/// The most bytes of an error's message in such a status, which repeats the message up to four times.
const MAX_MESSAGE_BYTES: usize = 400;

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
    /// The change of some of the delayed records that a request names.
    DelayedRecords,
}

impl fmt::Display for Item<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A name may have been refused for its length. Valid names are not cut.
        match self {
            Item::Named(kind, name) => write!(f, "{kind} {name:.255}"),
            Item::Numbered(kind, number) => write!(f, "{kind} {number}"),
            Item::Partition(topic, partition) => write!(f, "partition {partition} of {topic:.255}"),
            Item::Restore => f.write_str("the restore"),
            Item::DelayedRecords => f.write_str("the change of delayed records"),
        }
    }
}

/// An item that has failed.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ItemError<'a> {
    /// The item's index in its list of the response.
    pub index: usize,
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
            .enumerate()
            .filter_map(|(index, $result)| {
                Some(ItemError { index, error: $result.error.as_ref()?, item: $item })
            })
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

    CancelDelayedRecordsResponse => of_delayed_records(response.error.as_ref()),
    RescheduleDelayedRecordsResponse => of_delayed_records(response.error.as_ref()),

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

/// Whether the response ends as an error status, unless its caller reads the result of each item.
///
/// A poll fails only if it has nothing else for the member, as in Kafka's consumer. Otherwise one partition without
/// a leader would stop all others, and the member would not learn of a new assignment.
pub fn fails_call(response: &dyn Any) -> bool {
    !of(response).is_empty() && !response.downcast_ref().is_some_and(has_progress)
}

/// The status with this error for a response with failed items. `name` is the name of the response's message.
///
/// The details have [`v1::FailedItems`] and then the whole response, as far as they fit.
pub fn status<T: Message + Any>(error: &ApiError, name: &str, response: &T) -> Status {
    let failed = failed_items(response);
    let mut error = ApiError { message: shortened(&error.message), ..error.clone() };
    let mut details = Vec::new();
    if failed.encoded_len() <= MAX_RESULT_BYTES {
        details.push(detail("FailedItems", &failed));
    } else {
        error.message.insert_str(0, "(too many items to list their results) ");
    }
    if failed.encoded_len() + response.encoded_len() <= MAX_RESULT_BYTES {
        details.push(detail(name, response));
    }
    error.to_status_with(details)
}

fn detail(name: &str, message: &impl Message) -> Detail {
    Detail { type_url: format!("type.googleapis.com/thalweg.v1.{name}"), value: message.encode_to_vec() }
}

/// Cuts out the middle of a long message. Its end can say that records were written.
fn shortened(message: &str) -> String {
    if message.len() <= MAX_MESSAGE_BYTES {
        return message.to_owned();
    }
    let head = (0..=MAX_MESSAGE_BYTES / 2).rfind(|at| message.is_char_boundary(*at)).unwrap_or(0);
    let mut tail = message.len() - MAX_MESSAGE_BYTES / 2;
    while !message.is_char_boundary(tail) {
        tail += 1;
    }
    format!("{}...{}", &message[..head], &message[tail..])
}

/// The failed items of a response, grouped by their error codes.
fn failed_items(response: &dyn Any) -> v1::FailedItems {
    let mut by_code: BTreeMap<i32, (&v1::Error, Vec<u8>)> = BTreeMap::new();
    for (index, error) in indexes_in_request(response) {
        let (_, bitmap) = by_code.entry(error.code).or_insert((error, Vec::new()));
        bitmap.resize(bitmap.len().max(index / 8 + 1), 0);
        bitmap[index / 8] |= 1 << (index % 8);
    }
    let failures = by_code.into_values().map(|(error, bitmap)| v1::ItemFailure {
        error: Some(v1::Error { message: shortened(&error.message), ..error.clone() }),
        items: bitmap.into(),
    });
    v1::FailedItems { failures: failures.collect() }
}

/// The index and the error of each failed item, as [`v1::ItemFailure`] counts them.
fn indexes_in_request(response: &dyn Any) -> Vec<(usize, &v1::Error)> {
    if let Some(write) = response.downcast_ref::<v1::ProduceResponse>() {
        let failed =
            write.results.iter().filter_map(|result| Some((result.partition, result.error.as_ref()?)));
        let errors = BTreeMap::from_iter(failed);
        let records = write.positions.iter().enumerate();
        return records
            .filter_map(|(index, record)| Some((index, *errors.get(&record.partition)?)))
            .collect();
    }
    let is_settlement = response.is::<v1::SettleResponse>();
    let indexes = of(response).into_iter().map(|failed| match failed.item {
        // This response lists only the failures.
        Item::Numbered(_, index) if is_settlement => (usize::try_from(index).unwrap_or(0), failed.error),
        _ => (failed.index, failed.error),
    });
    indexes.collect()
}

fn has_progress(poll: &v1::PollResponse) -> bool {
    poll.partitions.iter().any(|partition| partition.error.is_none())
        || !poll.assigned.is_empty()
        || !poll.revoking.is_empty()
        || !poll.lost.is_empty()
        || !poll.skipped.is_empty()
}

fn of_search(response: &v1::SearchResponse) -> Vec<ItemError<'_>> {
    let numbered = response.results.iter().enumerate();
    numbered
        .filter_map(|(index, result)| {
            Some(ItemError {
                index,
                item: Item::Numbered("range", index as i64),
                error: result.error.as_ref()?,
            })
        })
        .collect()
}

fn of_delayed_records(error: Option<&v1::Error>) -> Vec<ItemError<'_>> {
    Vec::from_iter(error.map(|error| ItemError { index: 0, item: Item::DelayedRecords, error }))
}

fn of_restored_topic(topic: &v1::RestoreStoredTopicResponse) -> Vec<ItemError<'_>> {
    let item = Item::Named("topic", &topic.name);
    let refusals = topic.refusals.iter().map(|error| ItemError { index: 0, item, error });
    refusals.chain(failed!(topic.groups, |group| Item::Named("group", &group.group_id))).collect()
}

fn of_restore(response: &v1::RestoreStoredTopicsResponse) -> Vec<ItemError<'_>> {
    let of_job = response.error.iter().map(|error| ItemError { index: 0, item: Item::Restore, error });
    let of_topics = response.topics.iter().enumerate().flat_map(|(index, topic)| {
        of_restored_topic(topic).into_iter().map(move |failed| ItemError { index, ..failed })
    });
    of_job.chain(of_topics).collect()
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

    /// The status of a write whose records alternate between a partition that succeeds and one that fails.
    fn status_of_write(records: i32) -> (Status, Vec<Detail>) {
        let error = ApiError::new(thalweg_types::ErrorCode::MessageTooLarge, "\u{e4}".repeat(5_000));
        let failed = v1::ProduceResult { partition: 1, error: Some(error.to_proto()), ..Default::default() };
        let positions =
            (0..records).map(|index| v1::RecordPosition { partition: index % 2, ..Default::default() });
        let response = v1::ProduceResponse {
            results: vec![v1::ProduceResult::default(), failed],
            positions: positions.collect(),
            ..Default::default()
        };
        let status = status(&error.with_others_written(), "ProduceResponse", &response);
        let details = tonic_types::pb::Status::decode(status.details()).unwrap().details;
        (status, details)
    }

    #[test]
    fn the_status_of_a_large_write_names_each_failed_record_and_fits_the_trailers() {
        let (status, details) = status_of_write(20_000);
        let failed = v1::FailedItems::decode(&details.last().unwrap().value[..]).unwrap();
        assert_eq!(failed.failures[0].items, vec![0b1010_1010; 2_500]);
        assert!(ApiError::from_status(&status).unwrap().is_after_written());
        let headers = status.into_http::<()>().into_parts().0.headers;
        let bytes: usize = headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 32).sum();
        assert!(bytes < 8 << 10, "{bytes}");

        let (status, details) = status_of_write(100_000);
        assert!(status.message().contains("too many items"));
        assert!(!details.iter().any(|detail| detail.type_url.ends_with("FailedItems")));
    }
}
