//! Serves the `decoding` of reads. The broker that the client calls does it, and reads the stored form.

use super::{Answer, Operations};
use crate::access::Caller;
use futures_util::future::{Either, ready};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thalweg_cluster_logs::stream::MessageStream;
use thalweg_proto::v1::partition_data::Data;
use thalweg_proto::v1::subscribe_request::Command;
use thalweg_proto::{ApiError, v1};
use thalweg_queues::Queues;
use thalweg_schemas::Schemas;
use thalweg_types::Retriable;
use tonic::Status;
use tonic_prost::prost::Message;

/// The default size of the stored records in a response with JSON, which is several times as large.
const DEFAULT_BYTES_FOR_JSON: u32 = 256 << 10;
/// The most bytes of decoded records in a message of a stream whose reader cannot choose its size. Most clients of gRPC
/// refuse more than 4 MiB.
const MAX_MESSAGE_BYTES: usize = 2 << 20;
/// How long a failed read tries to give its jobs back.
const RETURN_TIMEOUT: Duration = Duration::from_secs(5);

/// What a read has asked for.
#[derive(Clone)]
pub(super) struct Decoding {
    forms: Arc<v1::Decoding>,
    /// The queue, if the read gets jobs.
    queue: Option<String>,
}

impl Decoding {
    /// The same decoding for the jobs of a queue.
    pub(super) fn of_queue(self, queue: &str) -> Decoding {
        Decoding { queue: Some(queue.to_owned()), ..self }
    }
}

/// The decoding of a stream, which its first request names.
pub(super) type StreamDecoding = Arc<OnceLock<Decoding>>;

/// Takes the decoding out of a request, so that no other broker applies it too. `max_bytes` is the request's limit for
/// the size of a response.
fn take_decoding(
    field: &mut Option<v1::Decoding>,
    max_bytes: &mut Option<u32>,
) -> Result<Option<Decoding>, ApiError> {
    let Some(decoding) = field.take().filter(|decoding| *decoding != v1::Decoding::default()) else {
        return Ok(None);
    };
    if [decoding.key, decoding.value].into_iter().any(|form| v1::DataForm::try_from(form).is_err()) {
        return Err(ApiError::invalid("decoding", "this broker does not know the form"));
    }
    let forms = [decoding.key(), decoding.value()];
    if forms.contains(&v1::DataForm::Json) {
        max_bytes.get_or_insert(DEFAULT_BYTES_FOR_JSON);
    } else if decoding.iso_times {
        return Err(ApiError::invalid("decoding.iso_times", "it has no effect without JSON"));
    }
    if decoding.avro_as_written && !forms.contains(&v1::DataForm::Payload) {
        return Err(ApiError::invalid("decoding.avro_as_written", "it has no effect without payloads"));
    }
    for (part, form, schema) in [
        ("key", decoding.key(), &decoding.key_reader_schema),
        ("value", decoding.value(), &decoding.value_reader_schema),
    ] {
        if form == v1::DataForm::Unspecified && !schema.is_empty() {
            let why = format!("it has no effect without a form; set decoding.{part}");
            return Err(ApiError::invalid(format!("decoding.{part}_reader_schema"), why));
        }
    }
    Ok(Some(Decoding { forms: Arc::new(decoding), queue: None }))
}

/// Takes the decoding out of a member's requests.
pub(super) fn take_from_member(
    requests: MessageStream<v1::SubscribeRequest>,
    taken: StreamDecoding,
) -> MessageStream<v1::SubscribeRequest> {
    let take = move |mut request: v1::SubscribeRequest| -> Result<_, ApiError> {
        match &mut request.command {
            Some(Command::Start(start)) => {
                if let Some(decoding) = take_decoding(&mut start.decoding, &mut start.max_chunk_bytes)? {
                    taken.get_or_init(|| decoding);
                }
            }
            // The member would give back fewer bytes than the stored records have used, and stall.
            Some(Command::Credit(credit)) if credit.bytes > 0 && taken.get().is_some() => {
                return Err(ApiError::invalid(
                    "credit.bytes",
                    "with a decoding, let the credit count records",
                ));
            }
            _ => {}
        }
        Ok(request)
    };
    requests.map(move |request| Ok(take(request?)?)).boxed()
}

/// Takes the decoding out of a worker's requests.
pub(super) fn take_from_worker(
    requests: MessageStream<v1::WorkRequest>,
    taken: StreamDecoding,
) -> MessageStream<v1::WorkRequest> {
    let take = move |mut request: v1::WorkRequest| -> Result<_, ApiError> {
        if let Some(start) = &mut request.start
            && let Some(decoding) = take_decoding(&mut start.decoding, &mut None)?
        {
            taken.get_or_init(|| decoding.of_queue(&start.group_id));
        }
        Ok(request)
    };
    requests.map(move |request| Ok(take(request?)?)).boxed()
}

impl Operations {
    /// Like [`take_decoding`], and checks that this cluster can serve it.
    pub(super) async fn checked_decoding(
        &self,
        field: &mut Option<v1::Decoding>,
        max_bytes: &mut Option<u32>,
    ) -> Result<Option<Decoding>, ApiError> {
        let decoding = take_decoding(field, max_bytes)?;
        if let Some(decoding) = &decoding {
            Box::pin(self.schemas.check_decoding(&decoding.forms)).await?;
        }
        Ok(decoding)
    }

    /// Decodes the records of an answer, if its request has asked for that.
    pub(super) async fn decoded<T: WithRecords>(
        &self,
        caller: &Caller,
        decoding: Option<Decoding>,
        mut answer: Answer<T>,
    ) -> Result<Answer<T>, ApiError> {
        if let Some(decoding) = decoding {
            Box::pin(decode(&self.schemas, &self.queues, caller, &decoding, &mut answer.message)).await?;
            answer.charge = Some(self.charge_answer(answer.message.encoded_len()));
        }
        Ok(answer)
    }

    /// The same for each message of a stream.
    pub(super) fn decoded_stream<T: WithRecords>(
        &self,
        caller: &Caller,
        decoding: StreamDecoding,
        messages: MessageStream<T>,
    ) -> MessageStream<T> {
        let caller = Caller { deadline: None, ..caller.clone() };
        let shared = Arc::new((Arc::clone(&self.schemas), Arc::clone(&self.queues), caller));
        let mut is_checked = false;
        let decode_next = move |mut message: T| {
            let Some(decoding) = decoding.get().cloned() else {
                return Either::Left(ready(Ok(Either::Left(stream::iter([Ok(message)])))));
            };
            let shared = Arc::clone(&shared);
            let is_first = !std::mem::replace(&mut is_checked, true);
            Either::Right(Box::pin(async move {
                let (schemas, queues, caller) = &*shared;
                // A worker has no jobs before its first message.
                if is_first {
                    schemas.check_decoding(&decoding.forms).await?;
                }
                decode(schemas, queues, caller, &decoding, &mut message).await?;
                Ok::<_, Status>(Either::Right(stream::iter(message.split().into_iter().map(Ok))))
            }))
        };
        messages.and_then(decode_next).try_flatten().boxed()
    }
}

/// Decodes the records of a response. If that fails for a passing reason, its jobs do not lose an attempt.
async fn decode<T: WithRecords>(
    schemas: &Schemas,
    queues: &Queues,
    caller: &Caller,
    decoding: &Decoding,
    response: &mut T,
) -> Result<(), ApiError> {
    let decoded = schemas.decode_read(caller, &decoding.forms, response.records()?).await;
    if let Err(error) = &decoded
        && let Some(queue) = &decoding.queue
        && let Some(request) = returning(queue, response.jobs(), error)
    {
        let caller = Caller { deadline: None, ..caller.clone() }.with_timeout(RETURN_TIMEOUT);
        if let Err(error) = queues.settle(&caller, request).await {
            tracing::debug!(queue, %error, "jobs that were not decoded stay locked");
        }
    }
    decoded
}

/// The request that gives jobs back without counting their delivery. `None` if their decoding would fail again.
fn returning(queue: &str, jobs: &[v1::Delivery], error: &ApiError) -> Option<v1::SettleRequest> {
    if error.retriable() == Retriable::No {
        return None;
    }
    let mut settlements = Vec::new();
    for delivery in jobs {
        settlements.extend(delivery.records.iter().map(|record| v1::Settlement {
            topic: delivery.topic.clone(),
            partition: delivery.partition,
            offset: record.offset,
            lock_id: delivery.lock_id,
            outcome: v1::Outcome::Return.into(),
            ..Default::default()
        }));
    }
    Some(v1::SettleRequest { group_id: queue.to_owned(), settlements })
}

/// A response that can have records.
pub(super) trait WithRecords: Message + Sized + 'static {
    /// Fails if it has encoded batches.
    fn records(&mut self) -> Result<Vec<&mut v1::Record>, ApiError>;

    /// The jobs that it delivers.
    fn jobs(&self) -> &[v1::Delivery] {
        &[]
    }

    /// The same content in messages of up to [`MAX_MESSAGE_BYTES`], unless the reader can limit their size itself.
    fn split(self) -> Vec<Self> {
        vec![self]
    }
}

/// The records in runs of up to [`MAX_MESSAGE_BYTES`], or of one larger record. There is at least one run.
fn runs_of(records: Vec<v1::Record>) -> Vec<Vec<v1::Record>> {
    let mut runs = Vec::new();
    let mut run = Vec::new();
    let mut bytes = 0;
    for record in records {
        let size = record.encoded_len();
        if bytes + size > MAX_MESSAGE_BYTES && !run.is_empty() {
            runs.push(std::mem::take(&mut run));
            bytes = 0;
        }
        bytes += size;
        run.push(record);
    }
    runs.push(run);
    runs
}

fn of_partitions(partitions: &mut [v1::PartitionData]) -> Result<Vec<&mut v1::Record>, ApiError> {
    let mut records = Vec::new();
    for data in partitions.iter_mut().filter_map(|partition| partition.data.as_mut()) {
        match data {
            Data::Records(set) => records.extend(&mut set.records),
            Data::RecordBatches(_) => return Err(ApiError::invalid("decoding", "it needs plain records")),
        }
    }
    Ok(records)
}

fn of_jobs(deliveries: &mut [v1::Delivery]) -> Vec<&mut v1::Record> {
    deliveries.iter_mut().flat_map(|delivery| &mut delivery.records).collect()
}

impl WithRecords for v1::FetchResponse {
    fn records(&mut self) -> Result<Vec<&mut v1::Record>, ApiError> {
        of_partitions(&mut self.partitions)
    }
}

impl WithRecords for v1::PollResponse {
    fn records(&mut self) -> Result<Vec<&mut v1::Record>, ApiError> {
        of_partitions(&mut self.partitions)
    }
}

impl WithRecords for v1::ReceiveResponse {
    fn records(&mut self) -> Result<Vec<&mut v1::Record>, ApiError> {
        Ok(of_jobs(&mut self.deliveries))
    }

    fn jobs(&self) -> &[v1::Delivery] {
        &self.deliveries
    }
}

impl WithRecords for v1::TailResponse {
    fn records(&mut self) -> Result<Vec<&mut v1::Record>, ApiError> {
        Ok(self.records.iter_mut().collect())
    }

    fn split(mut self) -> Vec<Self> {
        let runs = runs_of(std::mem::take(&mut self.records));
        let next_offset = self.next_offset.take();
        let mut messages = Vec::new();
        for records in runs {
            // Only the first message gets these two fields.
            let skipped = self.skipped.take();
            let position = self.position.take();
            messages.push(v1::TailResponse { records, skipped, position, ..self });
        }
        if let Some(last) = messages.last_mut() {
            last.next_offset = next_offset;
        }
        messages
    }
}

impl WithRecords for v1::SubscribeResponse {
    fn records(&mut self) -> Result<Vec<&mut v1::Record>, ApiError> {
        match &mut self.event {
            Some(v1::subscribe_response::Event::Records(data)) => of_partitions(std::slice::from_mut(data)),
            _ => Ok(Vec::new()),
        }
    }
}

impl WithRecords for v1::WorkResponse {
    fn records(&mut self) -> Result<Vec<&mut v1::Record>, ApiError> {
        match &mut self.event {
            Some(v1::work_response::Event::Delivered(delivered)) => Ok(of_jobs(&mut delivered.deliveries)),
            _ => Ok(Vec::new()),
        }
    }

    fn jobs(&self) -> &[v1::Delivery] {
        match &self.event {
            Some(v1::work_response::Event::Delivered(delivered)) => &delivered.deliveries,
            _ => &[],
        }
    }

    fn split(self) -> Vec<Self> {
        let is_large = self.encoded_len() > MAX_MESSAGE_BYTES;
        let deliveries = match self.event {
            Some(v1::work_response::Event::Delivered(delivered)) if is_large => delivered.deliveries,
            _ => return vec![self],
        };
        let mut messages = Vec::new();
        for mut delivery in deliveries {
            for records in runs_of(std::mem::take(&mut delivery.records)) {
                let deliveries = vec![v1::Delivery { records, ..delivery.clone() }];
                let event = v1::work_response::Event::Delivered(v1::Deliveries { deliveries });
                messages.push(v1::WorkResponse { event: Some(event) });
            }
        }
        messages
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_types::ErrorCode;

    fn delivery(partition: i32, lock_id: u64, offsets: &[i64]) -> v1::Delivery {
        let records = offsets.iter().map(|&offset| v1::Record { offset, ..Default::default() }).collect();
        v1::Delivery { topic: "t".into(), partition, lock_id, records, ..Default::default() }
    }

    #[test]
    fn jobs_are_given_back_only_if_their_decoding_can_succeed_later() {
        let deliveries = vec![delivery(0, 7, &[3, 5]), delivery(1, 8, &[4])];
        let received = v1::ReceiveResponse { deliveries: deliveries.clone() };
        let event = v1::work_response::Event::Delivered(v1::Deliveries { deliveries });
        let streamed = v1::WorkResponse { event: Some(event) };
        let temporary = ApiError::new(ErrorCode::CoordinatorNotAvailable, "no");
        let permanent = ApiError::new(ErrorCode::MessageTooLarge, "no");
        for jobs in [received.jobs(), streamed.jobs()] {
            let v1::SettleRequest { group_id, settlements } = returning("q", jobs, &temporary).unwrap();
            assert_eq!(group_id, "q");
            assert!(settlements.iter().all(|one| one.topic == "t" && one.outcome() == v1::Outcome::Return));
            let returned =
                Vec::from_iter(settlements.iter().map(|one| (one.partition, one.lock_id, one.offset)));
            assert_eq!(returned, [(0, 7, 3), (0, 7, 5), (1, 8, 4)]);
            assert_eq!(returning("q", jobs, &permanent), None);
        }
    }
}
