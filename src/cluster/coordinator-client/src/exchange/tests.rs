use super::*;
use thalweg_proto::v1;
use thalweg_runtime::byte_budget::ByteBudget;

struct Fixture {
    exchange: Exchange,
    budget: Arc<ByteBudget>,
    answers: Arc<ByteBudget>,
    // The other ends of the channels. If they were dropped, the channels would close.
    _queue: mpsc::Sender<QueuedCall>,
    _cancels: mpsc::UnboundedSender<u64>,
}

fn fixture() -> Fixture {
    let (queue, queued) = mpsc::channel(1);
    let (cancels, cancelled) = mpsc::unbounded_channel();
    let target =
        StreamPeer { id: CoordinatorId(1), epoch: CoordinatorEpoch(1), endpoint: "127.0.0.1:1".to_owned() };
    let metadata = Arc::new(MetadataStore::new());
    let ended = Arc::default();
    let budget = ByteBudget::new(1 << 20);
    let answers = ByteBudget::new(1 << 20);
    let answer_budget = Arc::clone(&answers);
    let exchange = Exchange::new(target, metadata, answer_budget, queued, cancelled, ended, Shutdown::new());
    Fixture { exchange, budget, answers, _queue: queue, _cancels: cancels }
}

impl Fixture {
    fn ask(&mut self, id: u64, call: Call, until: Instant) -> oneshot::Receiver<Outcome> {
        let (answer, answered) = oneshot::channel();
        let client_host = Arc::from("h");
        let charge = self.budget.charge(10_000);
        self.exchange.accept(QueuedCall {
            is_from_kafka: false,
            id,
            shard: None,
            client_host,
            reader: None,
            until,
            call,
            trace_context: None,
            answer,
            charge,
        });
        answered
    }
}

fn heartbeat(max_wait_ms: u32) -> Call {
    Call::Heartbeat(v1::HeartbeatRequest { max_wait_ms: Some(max_wait_ms), ..Default::default() })
}

#[tokio::test]
async fn a_call_is_not_sent_after_its_caller_gave_up() {
    let mut fixture = fixture();
    let began = Instant::now();
    let mut late = fixture.ask(1, heartbeat(0), began + Duration::from_secs(5));
    let mut in_time = fixture.ask(2, heartbeat(0), began + Duration::from_secs(60));
    // As if the process had been suspended.
    let now = began + Duration::from_secs(10);
    let message = fixture.exchange.next_message(now).unwrap();
    assert_eq!(message.calls.iter().map(|call| (call.id, call.within_ms)).collect::<Vec<_>>(), [(2, 50_000)]);
    assert!(matches!(late.try_recv(), Ok(Err(AttemptError::NotSent(_)))));
    assert!(in_time.try_recv().is_err(), "it is under way");
    let _late = fixture.ask(3, heartbeat(0), began);
    assert!(fixture.exchange.next_message(now).is_none(), "an empty message is not sent");
    // If the caller of a sent call is gone, the coordinator is told.
    fixture.exchange.cancel(2);
    let message = fixture.exchange.next_message(now).unwrap();
    assert!(matches!(message.calls[0].call, Some(Call::Cancel(_))));
}

#[tokio::test]
async fn a_held_heartbeat_is_charged_little_after_it_was_sent() {
    let mut fixture = fixture();
    let now = Instant::now();
    let until = now + Duration::from_secs(20);
    let _held = fixture.ask(1, heartbeat(10_000), until);
    let quick = fixture.ask(2, heartbeat(0), until);
    assert_eq!(fixture.budget.used(), 20_000);
    assert_eq!(fixture.exchange.next_message(now).unwrap().calls.len(), 2);
    assert_eq!(fixture.budget.used(), 10_000 + PENDING_BYTES);
    let reply =
        internal::GroupReply { id: 2, reply: Some(Reply::Heartbeat(Default::default())), error: None };
    fixture.exchange.deliver(internal::ExchangeResponse { replies: vec![reply] });
    assert!(quick.await.unwrap().is_ok());
    assert_eq!(fixture.budget.used(), PENDING_BYTES);
}

#[tokio::test]
async fn answers_are_charged_on_arrival_and_refused_beyond_the_budget() {
    let mut fixture = fixture();
    let until = Instant::now() + Duration::from_secs(20);
    let mut outcomes = Vec::new();
    for id in 0..4 {
        outcomes.push(fixture.ask(id, Call::FetchOffsets(Default::default()), until));
        let one = v1::CommittedOffset { metadata: "m".repeat(600_000), ..Default::default() };
        let reply = Some(Reply::FetchOffsets(v1::FetchOffsetsResponse { offsets: vec![one] }));
        let replies = vec![internal::GroupReply { id, reply, error: None }];
        fixture.exchange.deliver(internal::ExchangeResponse { replies });
    }
    assert!((1_200_000..1_800_000).contains(&fixture.answers.used()));
    let mut given = Vec::new();
    for outcome in outcomes {
        match outcome.await.unwrap() {
            Ok(answer) => given.push(answer),
            Err(failure) => assert_eq!(failure.into_error().code, ErrorCode::Throttled),
        }
    }
    assert_eq!(given.len(), 2);
    drop(given);
    assert_eq!(fixture.answers.used(), 0);
}
