//! A group member on a Subscribe stream that commits offsets and reads no records.

use super::Stub;
use crate::unary::Call;
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use thalweg_client::proto;
use thalweg_client::proto::subscribe_request::Command;
use thalweg_client::proto::subscribe_response::Event;
use tokio::sync::{Mutex, mpsc, watch};
use tonic::{Status, Streaming};

/// Maximum number of unsent messages to the server.
const QUEUE: usize = 16;

/// The member.
pub struct Member {
    commands: mpsc::Sender<proto::SubscribeRequest>,
    events: Streaming<proto::SubscribeResponse>,
    topic: String,
    partitions: BTreeSet<i32>,
    commits: u64,
}

impl Member {
    /// Joins the group. Returns when this member and all others counted by `missing` have had a partition.
    /// Until then, the member gives back partitions that are revoked.
    pub async fn join(
        stub: Stub,
        group: &str,
        topic: &str,
        missing: &watch::Sender<usize>,
    ) -> Result<Member, Status> {
        let mut member = Member::start(stub, group, topic).await?;
        while member.partitions.is_empty() {
            member.next().await?;
        }
        missing.send_modify(|missing| *missing -= 1);
        let mut missing = missing.subscribe();
        let mut all_are_in = pin!(async { missing.wait_for(|missing| *missing == 0).await.is_ok() });
        loop {
            tokio::select! {
                _ = &mut all_are_in => return Ok(member),
                message = member.events.message() => member.take(message?).await?,
            };
        }
    }

    async fn start(mut stub: Stub, group: &str, topic: &str) -> Result<Member, Status> {
        let (commands, mut queue) = mpsc::channel(QUEUE);
        let options = proto::MemberOptions {
            group_id: group.to_owned(),
            subscription: Some(proto::GroupSubscription {
                topics: vec![topic.to_owned()],
                ..Default::default()
            }),
            client_id: "thalweg-bench".to_owned(),
            offset_reset: proto::OffsetReset::Earliest.into(),
            ..Default::default()
        };
        let start = proto::SubscribeStart { options: Some(options), ..Default::default() };
        send_command(&commands, Command::Start(start)).await?;
        let queue = futures_util::stream::poll_fn(move |cx| queue.poll_recv(cx));
        let events = stub.subscribe(queue).await?.into_inner();
        Ok(Member { commands, events, topic: topic.to_owned(), partitions: BTreeSet::new(), commits: 0 })
    }

    /// Handles the next event. Returns it if it is the result of a commit.
    async fn next(&mut self) -> Result<Option<proto::SubscribeCommitted>, Status> {
        let message = self.events.message().await?;
        self.take(message).await
    }

    async fn take(
        &mut self,
        message: Option<proto::SubscribeResponse>,
    ) -> Result<Option<proto::SubscribeCommitted>, Status> {
        let event = message.and_then(|message| message.event);
        match event.ok_or_else(|| Status::unavailable("the server ended the stream"))? {
            Event::Assigned(assigned) => {
                self.partitions.extend(assigned.partitions.iter().map(|at| at.partition))
            }
            Event::Revoke(revoke) => {
                self.give_back(&revoke.partitions);
                let revoked = proto::SubscribeRevoked { revocation_id: revoke.revocation_id };
                send_command(&self.commands, Command::Revoked(revoked)).await?;
            }
            Event::Lost(lost) => self.give_back(&lost.partitions),
            Event::Committed(committed) => return Ok(Some(committed)),
            _ => {}
        }
        Ok(None)
    }

    fn give_back(&mut self, topics: &[proto::TopicPartitions]) {
        for partition in topics.iter().flat_map(|topic| &topic.partitions) {
            self.partitions.remove(partition);
        }
    }

    /// Commits one partition, and waits for the result. Ignores an error if the partition was revoked
    /// meanwhile.
    async fn commit(&mut self) -> Result<(), Status> {
        while self.partitions.is_empty() {
            self.next().await?;
        }
        self.commits += 1;
        let partition = self.partitions.first().copied().unwrap_or_default();
        let offset = proto::OffsetToCommit { topic: self.topic.clone(), partition, ..Default::default() };
        let commit =
            proto::SubscribeCommit { commit_id: self.commits, offsets: vec![offset], ..Default::default() };
        send_command(&self.commands, Command::Commit(commit)).await?;
        loop {
            let Some(committed) = self.next().await? else { continue };
            if committed.commit_id != self.commits {
                continue;
            }
            let failures = committed.failures.into_iter().filter_map(|failure| failure.error);
            return match committed.error.into_iter().chain(failures).next() {
                Some(error) if self.partitions.contains(&partition) => {
                    Err(Status::failed_precondition(error.message))
                }
                _ => Ok(()),
            };
        }
    }

    /// Leaves the group, and waits for the end of the stream.
    pub async fn leave(self) {
        drop(self.commands);
        let mut events = self.events;
        while let Ok(Some(_)) = events.message().await {}
    }
}

async fn send_command(
    commands: &mpsc::Sender<proto::SubscribeRequest>,
    command: Command,
) -> Result<(), Status> {
    let request = proto::SubscribeRequest { command: Some(command), ..Default::default() };
    commands.send(request).await.map_err(|_| Status::unavailable("the stream has ended"))
}

/// All callers share the members.
impl Call for Arc<Mutex<Member>> {
    async fn call(&mut self) -> Result<(), Status> {
        self.lock().await.commit().await
    }
}
