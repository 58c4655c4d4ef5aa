//! Runs each check of the contract against both implementations of `Logs`.

use std::sync::Arc;
use thalweg_cluster_logs::local::acks::wait_for_acks;
use thalweg_cluster_logs::{ClusterLogs, Logs};
use thalweg_memory_logs::contract::{self, Fixture};
use thalweg_memory_logs::{MemoryBroker, MemoryLogs, client, no_hooks, transactional_batch};
use thalweg_partition::append::{Acks, BatchToAppend, SequenceRules, append_batch};
use thalweg_partition::transaction::append_marker;
use thalweg_proto::v1;
use thalweg_types::transaction::{EndMarker, Outcome};
use thalweg_types::{Offset, ProducerEpoch, ProducerId, TopicId};

macro_rules! check_both {
    ($($check:ident,)*) => {$(
        mod $check {
            use super::{InMemory, MemoryLogs, OnBroker, contract};

            #[tokio::test(start_paused = true)]
            async fn memory_logs() {
                contract::$check(&InMemory(MemoryLogs::new())).await;
            }

            #[tokio::test(start_paused = true)]
            async fn cluster_logs() {
                contract::$check(&OnBroker::start().await).await;
            }
        }
    )*};
}

check_both! {
    appends_are_ordered,
    invalid_appends_write_nothing,
    only_plain_records_are_split,
    reads_return_whole_batches,
    earlier_partitions_are_read_first,
    reads_wait_for_min_bytes,
    waits_are_limited,
    a_dropped_read_has_no_effect,
    reads_are_charged_and_throttled,
    offsets_outside_the_log_are_refused,
    a_topic_id_names_one_topic,
    a_partition_fails_alone,
    the_partition_count_is_limited,
    an_open_transaction_ends_the_committed_log,
    an_aborted_transaction_is_a_gap,
    a_read_of_no_bytes_only_checks_the_position,
    lookups_by_time_find_the_first_record,
}

struct InMemory(Arc<MemoryLogs>);

impl Fixture for InMemory {
    fn logs(&self) -> &dyn Logs {
        &*self.0
    }

    fn create_topic(&self, name: &str, partitions: i32, settings: &[(&str, &str)]) -> TopicId {
        self.0.create_topic(name, partitions, settings)
    }

    fn delete_topic(&self, name: &str) {
        self.0.delete_topic(name);
    }

    async fn delete_records(&self, topic: &str, before: Offset) {
        self.0.delete_records(topic, 0, before);
    }

    async fn begin_transaction(&self, topic: &str, producer: ProducerId, values: &[&str]) {
        self.0.append_in_transaction(topic, 0, producer, values);
    }

    async fn end_transaction(&self, topic: &str, producer: ProducerId, outcome: Outcome) {
        self.0.end_transaction(topic, 0, producer, outcome);
    }
}

struct OnBroker {
    broker: MemoryBroker,
    logs: Arc<ClusterLogs>,
}

impl OnBroker {
    async fn start() -> OnBroker {
        let broker = MemoryBroker::start().await;
        OnBroker { logs: broker.logs(no_hooks()), broker }
    }
}

impl Fixture for OnBroker {
    fn logs(&self) -> &dyn Logs {
        &*self.logs
    }

    fn create_topic(&self, name: &str, partitions: i32, settings: &[(&str, &str)]) -> TopicId {
        self.broker.create_topic(name, partitions, settings)
    }

    fn delete_topic(&self, name: &str) {
        self.broker.delete_topic(name);
    }

    async fn delete_records(&self, topic: &str, before: Offset) {
        let partition = v1::DeleteRecordsPartition {
            topic: topic.to_owned(),
            before_offset: before.get(),
            ..Default::default()
        };
        let request = v1::DeleteRecordsRequest { partitions: vec![partition], ..Default::default() };
        self.logs.delete_records(&client(), request).await.unwrap();
    }

    async fn begin_transaction(&self, topic: &str, producer: ProducerId, values: &[&str]) {
        let local = self.broker.local();
        let partition = local.engine.led_here(topic, 0).unwrap();
        let batch = BatchToAppend {
            bytes: transactional_batch(producer, values),
            field: "records",
            acks: Acks::All,
            max_inflated_bytes: 1 << 20,
            joined: true,
            rules: SequenceRules::FromZero,
            expected: None,
            span: None,
            dedup: None,
        };
        let write = append_batch(&partition, &partition.role(), batch, local.engine.clock.moment()).unwrap();
        wait_for_acks(&write, Acks::All).await;
    }

    async fn end_transaction(&self, topic: &str, producer: ProducerId, outcome: Outcome) {
        let local = self.broker.local();
        let partition = local.engine.led_here(topic, 0).unwrap();
        let marker = EndMarker {
            producer_id: producer,
            producer_epoch: ProducerEpoch(1),
            outcome,
            coordinator_epoch: 1,
            keeps_epoch: false,
            began_after: None,
        };
        let write =
            append_marker(&partition, &partition.role(), &marker, local.engine.clock.moment()).unwrap();
        wait_for_acks(&write, Acks::All).await;
    }
}
