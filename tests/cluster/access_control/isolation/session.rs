//! Sends the requests of one caller to one broker, and compares the answers with what is expected.

use super::answer::{Answer, Call, Outcome, TIMEOUT};
use super::grpc::Rpc;
use super::kafka::{KafkaFrame, Versions};
use super::script::{self, Expected, Variables};
use super::teams::{Broker, SUPER_USER, may_see};
use super::{kafka_requests, web};
use crate::access_control::ADMIN_TOKEN;
use futures_util::future::join_all;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tonic::transport::{Channel, Endpoint};

/// The pause before a request is sent again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A request that can be sent several times.
enum Request {
    OfScript(String),
    Kafka(KafkaFrame),
}

/// One caller at one broker.
pub struct Session {
    pub broker: Broker,
    pub variables: Variables,
    caller: &'static str,
    token: String,
    channel: Channel,
    uses_grpc_web: bool,
    /// The calls whose markers are checked later, each with its description. Their streams are still open.
    calls: Vec<(String, Call)>,
    violations: Vec<String>,
}

impl Session {
    /// A session that sends its RPCs with gRPC.
    pub fn new(caller: &'static str, token: &str, broker: Broker) -> Session {
        Session {
            channel: Endpoint::from_shared(format!("http://{}", broker.grpc)).unwrap().connect_lazy(),
            broker,
            variables: Variables::default(),
            caller,
            token: token.to_owned(),
            uses_grpc_web: false,
            calls: Vec::new(),
            violations: Vec::new(),
        }
    }

    /// Sends the RPCs with gRPC-Web instead.
    pub fn with_grpc_web(self) -> Session {
        Session { uses_grpc_web: true, ..self }
    }

    /// The caller and the broker.
    pub fn name(&self) -> String {
        format!("{}-at-{}", self.caller, self.broker.id)
    }

    /// Runs a script.
    pub async fn run(&mut self, script: &str) {
        for entry in script::read(script) {
            if let Some((name, values)) =
                entry.request.strip_prefix('$').and_then(|rest| rest.split_once(" = "))
            {
                let values = self.variables.expand(values).join(" ");
                self.variables.set(name, &values);
                continue;
            }
            let mut requests = self.variables.expand(&entry.request);
            if self.caller == SUPER_USER && entry.expected.finds.is_empty() && !entry.expected.finds_later {
                requests.truncate(1);
            }
            let requests = requests.into_iter().map(Request::OfScript).collect();
            self.check(&entry.place, requests, &entry.expected).await;
        }
    }

    /// Sends Kafka's requests. The super user sends only those with `finds` or `shows`.
    pub async fn run_kafka(&mut self, versions: &Versions) {
        for entry in kafka_requests::all(&self.variables) {
            if self.caller != SUPER_USER || entry.expected.names_content() {
                let requests = entry.frames(versions).into_iter().map(Request::Kafka).collect();
                self.check(&entry.place, requests, &entry.expected).await;
            }
        }
    }

    /// Sends one request as the super user.
    pub async fn ask(&self, request: &str) -> Answer {
        let expected = Expected { prepares: true, ..Expected::default() };
        let (attempts, is_answered) = self.send(&Request::OfScript(request.to_owned()), &expected).await;
        let answer = attempts.last().unwrap().answer().clone();
        assert!(is_answered, "{request}: {}", answer.summary());
        answer
    }

    /// Waits until the super user's streams with `finds-later` have a marker, and closes them.
    pub async fn await_late_markers(&mut self) {
        for (description, mut call) in self.calls.drain(..) {
            call.wait(|answer| !answer.markers.is_empty()).await;
            if call.answer().markers.is_empty() {
                self.violations.push(format!("NO MARKER {description}: {}", call.answer().summary()));
            }
        }
    }

    /// Closes the streams, and returns all violations.
    pub fn finish(mut self) -> Vec<String> {
        for (description, call) in &self.calls {
            let mut leaked = call.answer().markers.clone();
            leaked.retain(|kind| !may_see(self.caller, kind));
            if !leaked.is_empty() {
                self.violations.push(format!("LEAK {description}: {leaked:?}"));
            }
        }
        self.violations
    }

    fn is_entitled(&self, expected: &Expected) -> bool {
        self.caller == SUPER_USER || expected.prepares
    }

    /// Sends the requests of one entry, and notes the violations.
    async fn check(&mut self, place: &str, requests: Vec<Request>, expected: &Expected) {
        let sent = join_all(requests.iter().map(|request| self.send(request, expected))).await;
        let mut missing = BTreeSet::from_iter(&expected.finds);
        for (request, (attempts, is_answered)) in requests.iter().zip(sent) {
            let description = match request {
                Request::OfScript(text) => format!("{place} {text:.110}"),
                Request::Kafka(frame) => format!("{place} version {}", frame.version),
            };
            let answer = attempts.last().unwrap().answer().clone();
            let problem = if is_answered { self.problem(&answer, expected) } else { Some("TIMED OUT") };
            if let Some(problem) = problem {
                self.violations.push(format!("{problem} {description}: {}", answer.summary()));
            }
            missing.retain(|kind| !answer.markers.contains(*kind));
            for message in &answer.messages {
                expected.keeps.iter().for_each(|name| self.variables.keep(name, message));
            }
            if !self.is_entitled(expected) {
                self.calls.extend(attempts.into_iter().map(|call| (description.clone(), call)));
            } else if expected.finds_later && answer.is_streaming {
                self.calls.extend(attempts.into_iter().next_back().map(|call| (description, call)));
            }
        }
        if self.is_entitled(expected) && !missing.is_empty() {
            self.violations.push(format!("NO MARKER {place}: {missing:?}"));
        }
    }

    /// What is wrong with an answer, apart from markers that the caller may not see.
    fn problem(&self, answer: &Answer, expected: &Expected) -> Option<&'static str> {
        let failure = (answer.outcome != Outcome::Ok).then_some("FAILED");
        if answer.outcome == Outcome::Unimplemented {
            Some("NOT IMPLEMENTED")
        } else if self.is_entitled(expected) {
            match &expected.shows {
                Some(text) => (!answer.text.contains(text)).then_some("OTHER ANSWER"),
                None if expected.finds.is_empty() => failure,
                None => answer.markers.is_empty().then_some("NO MARKER"),
            }
        } else if expected.allowed.iter().any(|caller| caller == self.caller) {
            failure
        } else {
            (expected.is_denied && answer.outcome != Outcome::Denied).then_some("NOT DENIED")
        }
    }

    /// Sends a request until its answer is final. Returns all attempts, and whether that was within the time limit.
    async fn send(&self, request: &Request, expected: &Expected) -> (Vec<Call>, bool) {
        let is_entitled = self.is_entitled(expected);
        let waits_for_data = is_entitled && expected.names_content();
        let is_enough = |answer: &Answer| {
            self.problem(answer, expected).is_none()
                || answer.outcome != Outcome::Ok
                || !answer.markers.is_empty()
        };
        let (deadline, mut attempts) = (Instant::now() + TIMEOUT, Vec::new());
        while Instant::now() < deadline {
            let mut call = self.start(request, if is_entitled { ADMIN_TOKEN } else { &self.token });
            let is_answered = call.wait(is_enough).await;
            let is_final = match waits_for_data {
                true => self.problem(&call.answer(), expected).is_none(),
                false => call.answer().outcome != Outcome::Retry,
            };
            attempts.push(call);
            if is_final {
                return (attempts, is_answered);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        (attempts, false)
    }

    fn start(&self, request: &Request, token: &str) -> Call {
        let (Broker { http, kafka, .. }, token) = (self.broker.clone(), token.to_owned());
        match request {
            Request::Kafka(frame) => {
                Call::start(|sender| frame.clone().send(kafka, self.caller, token, sender))
            }
            Request::OfScript(text) => match Rpc::parse(text) {
                Some(rpc) if self.uses_grpc_web => {
                    Call::start(|sender| web::send_rpc(rpc, http, token, sender))
                }
                Some(rpc) => Call::start(|sender| rpc.send(self.channel.clone(), token, sender)),
                None => Call::start(|sender| web::send(text.clone(), http, token, sender)),
            },
        }
    }
}
