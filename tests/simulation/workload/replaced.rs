//! Producers that outlive their cluster, beside producers of the new one. They write plain records, as the
//! libraries do. The history has only the records that are sent to the new cluster.

use super::api::{Api, deadline};
use super::{create_topics, drain, encode};
use crate::checker::{Process, Promise, Value};
use crate::run_state::{Phase, RunState, partitions};
use std::rc::Rc;
use std::time::Duration;
use thalweg_client::proto;
use thalweg_types::ErrorCode;
use tokio::time::sleep;

const PAUSE: Duration = Duration::from_millis(200);

/// The work of one client machine. The first one, with the index 0, also leads through the phases.
pub async fn write(run_state: Rc<RunState>, bootstrap: Vec<String>, index: usize) -> turmoil::Result {
    run_state.working.set(run_state.working.get() + 1);
    let api = Api::new(&bootstrap, index);
    create_topics(&run_state, &bootstrap, bootstrap.len(), false).await;
    let mut old = Producer::new(&run_state, &api).await;
    for _ in 0..2 {
        old.write(run_state.value()).await;
    }
    run_state.working.set(run_state.working.get() - 1);
    if run_state.working.get() == 0 {
        run_state.enter(Phase::Faults);
    }
    run_state.reached(Phase::Healed).await;
    run_state.working.set(run_state.working.get() + 1);
    create_topics(&run_state, &bootstrap, bootstrap.len(), false).await;
    let mut new = Producer::new(&run_state, &api).await;
    for _ in 0..2 {
        for producer in [&mut new, &mut old] {
            for _ in 0..4 {
                producer.write_with_history(&run_state).await;
            }
        }
    }
    run_state.working.set(run_state.working.get() - 1);
    run_state.reached(Phase::Drain).await;
    if index == 0 {
        drain(Rc::clone(&run_state), bootstrap).await;
        run_state.enter(Phase::Done);
    }
    Ok(())
}

/// An idempotent producer of the first partition.
struct Producer<'a> {
    api: &'a Api,
    process: Process,
    next: proto::ProducerSequence,
}

impl Producer<'_> {
    async fn new<'a>(run_state: &RunState, api: &'a Api) -> Producer<'a> {
        Producer { api, process: run_state.process(), next: init(api, Default::default()).await }
    }

    async fn write_with_history(&mut self, run_state: &RunState) {
        let (value, (partition, ..)) =
            (run_state.value(), partitions().next().expect("there are partitions"));
        let id = run_state.history.borrow_mut().invoke(
            run_state.now(),
            self.process,
            partition,
            value,
            Promise::FULL,
        );
        let offset = self.write(value).await;
        run_state.history.borrow_mut().ok(id, run_state.now(), offset);
    }

    /// Retries until the record is acknowledged. Returns its offset, if the answer has it.
    async fn write(&mut self, value: Value) -> Option<i64> {
        use ErrorCode::{InvalidProducerEpoch, OutOfOrderSequence, UnknownProducerId};
        let (_, topic, partition) = partitions().next().expect("there are partitions");
        let records = vec![proto::Record { value: Some(encode(value, 0).into()), ..Default::default() }];
        let mut request = proto::ProduceRequest {
            topic: topic.to_owned(),
            partition: Some(partition),
            payload: Some(proto::produce_request::Payload::Records(proto::RecordSet { records })),
            ..Default::default()
        };
        let offset = loop {
            request.producer = Some(self.next);
            match self
                .api
                .within(Duration::ZERO, self.api.producer().produce(deadline(request.clone())))
                .await
            {
                Ok(answer) => break answer.positions.first().map(|position| position.offset),
                Err(error) if error.code == ErrorCode::DuplicateSequence => break None,
                Err(error)
                    if [UnknownProducerId, OutOfOrderSequence, InvalidProducerEpoch]
                        .contains(&error.code) =>
                {
                    let current = proto::InitProducerRequest {
                        producer_id: Some(self.next.producer_id),
                        producer_epoch: Some(self.next.producer_epoch),
                        ..Default::default()
                    };
                    self.next = init(self.api, current).await;
                }
                Err(_) => sleep(PAUSE).await,
            }
        };
        self.next.sequence += 1;
        offset
    }
}

/// Gets a producer id, or the next epoch of one.
async fn init(api: &Api, request: proto::InitProducerRequest) -> proto::ProducerSequence {
    loop {
        match api.within(Duration::ZERO, api.producer().init_producer(deadline(request.clone()))).await {
            Ok(proto::InitProducerResponse { producer_id, producer_epoch, .. }) => {
                return proto::ProducerSequence { producer_id, producer_epoch, sequence: 0 };
            }
            Err(_) => sleep(PAUSE).await,
        }
    }
}
