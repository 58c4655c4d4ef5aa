//! Fetch sessions (KIP-227).

use super::{Kafka, connect};
use crate::harness::{Api, Dev, batch};
use kafka_wire::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_wire::{FetchRequest, FetchResponse};
use thalweg_proto::v1;
use thalweg_tests::kafka::code;
use thalweg_tests::kafka_message as message;
use thalweg_types::batch::BatchIter;

/// A session for the topic `t`.
struct Session {
    kafka: Kafka,
    id: i32,
    epoch: i32,
    max_bytes: i32,
}

impl Session {
    async fn new(api: &Api) -> Session {
        Session { kafka: connect(api).await, id: 0, epoch: 0, max_bytes: i32::MAX }
    }

    fn request(&self, offsets: &[(i32, i64)], forgotten: &[i32]) -> FetchRequest {
        let wanted = |(partition, offset): &(i32, i64)| {
            message!(FetchPartition {
                partition: *partition,
                fetch_offset: *offset,
                partition_max_bytes: 1 << 20
            })
        };
        message!(FetchRequest {
            session_id: self.id,
            session_epoch: self.epoch,
            max_bytes: self.max_bytes,
            topics: vec![message!(FetchTopic {
                topic: "t".into(),
                partitions: offsets.iter().map(wanted).collect()
            })],
            forgotten_topics_data: vec![message!(ForgottenTopic {
                topic: "t".into(),
                partitions: forgotten.to_vec()
            })],
        })
    }

    async fn fetch(&mut self, offsets: &[(i32, i64)], forgotten: &[i32]) -> Vec<(i32, i16, usize)> {
        let answer = self.kafka.call(12, &self.request(offsets, forgotten)).await.unwrap();
        self.take(answer)
    }

    /// The number, the error code and the count of batches of each partition in an answer.
    fn take(&mut self, answer: FetchResponse) -> Vec<(i32, i16, usize)> {
        assert_eq!(answer.error_code, 0);
        (self.id, self.epoch) = (answer.session_id, self.epoch + 1);
        let all = answer.responses.into_iter().flat_map(|topic| topic.partitions);
        all.map(|one| (one.partition_index, one.error_code, BatchIter::new(&one.records.unwrap()).count()))
            .collect()
    }
}

async fn start(partitions: i32) -> (Dev, Api) {
    let dev = Dev::start();
    let api = Api::connect(&dev).await;
    api.create_topic("t", partitions, &[]).await;
    (dev, api)
}

#[tokio::test]
async fn a_session_answers_only_with_the_partitions_that_have_news() {
    let (_dev, api) = start(3).await;
    let mut session = Session::new(&api).await;
    assert_eq!(session.fetch(&[(2, 0), (0, 0), (1, 0)], &[]).await, [(2, 0, 0), (0, 0, 0), (1, 0, 0)]);
    assert!(session.id > 0 && session.fetch(&[], &[]).await.is_empty());

    let mut waiting = session.request(&[], &[]);
    (waiting.max_wait_ms, waiting.min_bytes) = (i32::MAX, 1);
    session.kafka.send(12, &waiting).await.unwrap();
    api.produce_batch("t", 1, batch(&[b"v"])).await.unwrap();
    let answer = session.kafka.receive::<FetchRequest>(12).await.unwrap();
    assert_eq!(session.take(answer), [(1, 0, 1)]);
    assert_eq!(session.fetch(&[], &[]).await, [(1, 0, 1)], "only the client moves an offset");
    assert_eq!(session.fetch(&[(1, 1)], &[0]).await, []);

    api.produce_batch("t", 0, batch(&[b"v"])).await.unwrap();
    assert_eq!(session.fetch(&[], &[]).await, [], "the partition is forgotten");
    assert_eq!(session.fetch(&[(7, 0), (2, 5)], &[]).await, [(7, 3, 0), (2, 1, 0)]);
    assert_eq!(session.fetch(&[(2, 0)], &[]).await, [(7, 3, 0), (2, 0, 0)], "an error is repeated");
    session.fetch(&[], &[1, 2, 7]).await;
    assert_eq!(session.id, 0, "a session ends with its last partition");
}

#[tokio::test]
async fn partitions_take_turns_if_an_answer_has_room_for_one() {
    let (_dev, api) = start(3).await;
    for partition in 0..3 {
        api.produce_batch("t", partition, batch(&[b"v"])).await.unwrap();
    }
    let mut session = Session { max_bytes: 1, ..Session::new(&api).await };
    assert_eq!(session.fetch(&[(0, 0), (1, 0), (2, 0)], &[]).await, [(0, 0, 1), (1, 0, 0), (2, 0, 0)]);
    for partition in [1, 2, 0, 1] {
        assert_eq!(session.fetch(&[], &[]).await, [(partition, 0, 1)]);
    }
}

#[tokio::test]
async fn a_session_refuses_wrong_epochs_and_follows_a_topic_that_is_created_again() {
    let (_dev, api) = start(1).await;
    let mut session = Session::new(&api).await;
    session.fetch(&[(0, 0)], &[]).await;
    let (id, epoch) = (session.id, session.epoch);
    for (version, session_id, session_epoch, code) in [
        (12, id, epoch + 1, code::INVALID_FETCH_SESSION_EPOCH),
        (12, id ^ 1, epoch, code::FETCH_SESSION_ID_NOT_FOUND),
        (13, id, epoch, code::FETCH_SESSION_TOPIC_ID_ERROR),
    ] {
        let wrong = message!(FetchRequest { session_id: session_id, session_epoch: session_epoch });
        assert_eq!(session.kafka.call(version, &wrong).await.unwrap().error_code, code);
    }

    let delete = v1::DeleteTopicsRequest { names: vec!["t".to_owned()], ..Default::default() };
    api.admin.clone().delete_topics(delete).await.unwrap();
    assert_eq!(session.fetch(&[], &[]).await, [(0, 3, 0)]);
    api.create_topic("t", 1, &[]).await;
    api.produce_batch("t", 0, batch(&[b"new"])).await.unwrap();
    assert_eq!(session.fetch(&[], &[]).await, [(0, 0, 1)]);

    let (close, stale) =
        (message!(FetchRequest { session_id: id, session_epoch: -1 }), session.request(&[], &[]));
    assert_eq!(session.kafka.call(12, &close).await.unwrap().session_id, 0);
    assert_eq!(session.kafka.call(12, &stale).await.unwrap().error_code, code::FETCH_SESSION_ID_NOT_FOUND);
}
