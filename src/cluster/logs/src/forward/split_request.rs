//! Splits the plain records of one request by partition, and merges the answers.

use crate::ClusterLogs;
use crate::produce::records::partition_of;
use crate::produce::{partial, target};
use std::collections::HashMap;
use thalweg_proto::{ApiError, v1};
use thalweg_types::{Offset, PartitionId};

/// A request, split by partition.
#[derive(Debug)]
pub struct Parts {
    /// One request for each partition.
    pub requests: Vec<v1::ProduceRequest>,
    /// For each record: the index of its request, and its index within that request.
    pub places: Vec<(u32, u32)>,
}

/// Splits a request for plain records without a partition. All records without a key go to one partition,
/// which is chosen at random among those with a leader.
///
/// Errors: `UNKNOWN_TOPIC`.
pub fn split(logs: &ClusterLogs, request: v1::ProduceRequest) -> Result<Parts, ApiError> {
    let target = target(&logs.local.engine, &request.topic)?;
    Ok(split_by(request, |record| partition_of(record, target)))
}

fn split_by(mut request: v1::ProduceRequest, choose: impl Fn(&v1::Record) -> PartitionId) -> Parts {
    let records = match request.payload.take() {
        Some(v1::produce_request::Payload::Records(set)) => set.records,
        _ => Vec::new(),
    };
    let mut parts: Vec<(PartitionId, Vec<v1::Record>)> = Vec::new();
    let mut by_partition: HashMap<PartitionId, usize> = HashMap::new();
    let mut places = Vec::with_capacity(records.len());
    for record in records {
        let partition = choose(&record);
        let at = *by_partition.entry(partition).or_insert_with(|| {
            parts.push((partition, Vec::new()));
            parts.len() - 1
        });
        // A request has at most 100,000 records.
        places.push((at as u32, parts[at].1.len() as u32));
        parts[at].1.push(record);
    }
    let part = |(partition, records): (PartitionId, _)| v1::ProduceRequest {
        partition: Some(partition.get()),
        payload: Some(v1::produce_request::Payload::Records(v1::RecordSet { records })),
        ..request.clone()
    };
    Parts { requests: parts.into_iter().map(part).collect(), places }
}

/// Merges the answers to the parts. If there is only one part, its error is the error of the whole request. For
/// several, [`partial::conclude`] decides.
pub fn merge(
    mut answers: Vec<(i32, Result<v1::ProduceResponse, ApiError>)>,
    places: &[(u32, u32)],
) -> Result<v1::ProduceResponse, ApiError> {
    if answers.len() == 1
        && let Some((_, answer)) = answers.pop()
    {
        return answer;
    }
    // With acks=none the answers contain no positions.
    let has_positions =
        answers.iter().flat_map(|(_, answer)| answer).all(|answer| !answer.positions.is_empty());
    let mut results = Vec::with_capacity(answers.len());
    let mut positions = Vec::with_capacity(answers.len());
    let mut ids = Vec::with_capacity(answers.len());
    for (partition, mut answer) in answers {
        ids.push(answer.as_mut().map(|answer| std::mem::take(&mut answer.delay_ids)).unwrap_or_default());
        match answer {
            Ok(answer) => {
                results.extend(answer.results);
                positions.push((partition, answer.positions));
            }
            Err(error) => {
                results.push(partial::failed_result(partition, &error));
                positions.push((partition, Vec::new()));
            }
        }
    }
    let position = |(part, at): &(u32, u32)| {
        let (partition, positions) = &positions[*part as usize];
        let no_position =
            v1::RecordPosition { partition: *partition, offset: Offset::NONE.get(), repeat: false };
        positions.get(*at as usize).copied().unwrap_or(no_position)
    };
    let positions = if has_positions { places.iter().map(position).collect() } else { Vec::new() };
    let has_ids = ids.iter().any(|ids| !ids.is_empty());
    let id = |(part, at): &(u32, u32)| {
        ids[*part as usize].get_mut(*at as usize).map(std::mem::take).unwrap_or_default()
    };
    let delay_ids = if has_ids { places.iter().map(id).collect() } else { Vec::new() };
    partial::conclude(v1::ProduceResponse { results, positions, delay_ids })
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::ErrorCode;

    fn request(keys: &[u8]) -> v1::ProduceRequest {
        let record = |key: &u8| v1::Record { key: Some(vec![*key].into()), ..Default::default() };
        let records = v1::RecordSet { records: keys.iter().map(record).collect() };
        let payload = Some(v1::produce_request::Payload::Records(records));
        v1::ProduceRequest { topic: "t".into(), payload, timeout_ms: 7, ..Default::default() }
    }

    fn parts(keys: &[u8]) -> Parts {
        split_by(request(keys), |record| PartitionId(i32::from(record.key.as_ref().unwrap()[0])))
    }

    fn answer(partition: i32, base: i64, count: i64) -> Result<v1::ProduceResponse, ApiError> {
        let results = vec![v1::ProduceResult { partition, base_offset: base, ..Default::default() }];
        let positions = (base..base + count)
            .map(|offset| v1::RecordPosition { partition, offset, repeat: false })
            .collect();
        Ok(v1::ProduceResponse { results, positions, delay_ids: Vec::new() })
    }

    #[test]
    fn positions_come_in_the_order_of_the_request() {
        let parts = parts(&[5, 3, 5, 5, 3]);
        let sent: Vec<_> = parts.requests.iter().map(|part| (part.partition, part.timeout_ms)).collect();
        assert_eq!(sent, [(Some(5), 7), (Some(3), 7)]);
        let merged = merge(vec![(5, answer(5, 100, 3)), (3, answer(3, 0, 2))], &parts.places).unwrap();
        let positions: Vec<_> = merged.positions.iter().map(|p| (p.partition, p.offset)).collect();
        assert_eq!(positions, [(5, 100), (3, 0), (5, 101), (5, 102), (3, 1)]);
    }

    #[test]
    fn a_failed_part_does_not_fail_the_others() {
        let parts = parts(&[5, 3]);
        let refused = || Err(ApiError::new(ErrorCode::StorageError, "full"));
        let merged = merge(vec![(5, refused()), (3, answer(3, 8, 1))], &parts.places).unwrap();
        assert!(merged.results[0].error.is_some() && merged.results[1].error.is_none());
        assert_eq!((merged.positions[0].offset, merged.positions[1].offset), (-1, 8));
        assert!(merge(vec![(5, refused())], &[(0, 0)]).is_err(), "the error of the only part fails the call");
    }
}
