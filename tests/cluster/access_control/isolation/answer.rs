//! The answer to a request, in a form that is the same for all protocols.

use super::markers;
use prost_reflect::DynamicMessage;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The time limit for an answer, even on a slow machine.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// How a request has ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Outcome {
    /// There is no error so far.
    #[default]
    Ok,
    /// The caller lacks a right.
    Denied,
    /// The request must be sent again. This includes a token that the broker does not know yet.
    Retry,
    /// The server is of an earlier release, which lacks the operation.
    Unimplemented,
    /// Any other error.
    Failed,
}

/// What has arrived of an answer.
#[derive(Debug, Clone, Default)]
pub struct Answer {
    pub outcome: Outcome,
    /// The kinds of the markers in it.
    pub markers: BTreeSet<String>,
    /// The answer as text.
    pub text: String,
    /// The messages, if the request is an RPC.
    pub messages: Vec<DynamicMessage>,
    /// Whether the request is a stream, and its first message has arrived.
    pub is_streaming: bool,
}

impl Answer {
    /// Notes the markers in a part of the answer.
    pub fn scan(&mut self, bytes: &[u8]) {
        self.markers.extend(markers::find(bytes));
    }

    /// The beginning of the answer in one line.
    pub fn summary(&self) -> String {
        let text = String::from_iter(self.text.chars().filter(|letter| !letter.is_control()).take(300));
        format!("{:?} {text}", self.outcome)
    }
}

/// Takes the parts of an answer as they arrive.
pub type AnswerSender = watch::Sender<Answer>;

/// A request that was sent. A stream stays open until this is dropped.
pub struct Call {
    answer: watch::Receiver<Answer>,
    task: JoinHandle<()>,
}

impl Call {
    /// Runs `send` in the background. The answer is complete when it returns.
    pub fn start<F: Future<Output = ()> + Send + 'static>(send: impl FnOnce(AnswerSender) -> F) -> Call {
        let (sender, answer) = watch::channel(Answer::default());
        Call { answer, task: tokio::spawn(send(sender)) }
    }

    /// What has arrived so far.
    pub fn answer(&self) -> watch::Ref<'_, Answer> {
        self.answer.borrow()
    }

    /// Waits until the answer is complete, or until a stream has sent enough. Returns false after the time limit.
    pub async fn wait(&mut self, is_enough: impl Fn(&Answer) -> bool) -> bool {
        let enough = self.answer.wait_for(|answer| answer.is_streaming && is_enough(answer));
        let Ok(is_complete) = tokio::time::timeout(TIMEOUT, enough).await.map(|waited| waited.is_err())
        else {
            return false;
        };
        if is_complete {
            (&mut self.task).await.expect("the answer can be read");
        }
        true
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.task.abort();
    }
}
