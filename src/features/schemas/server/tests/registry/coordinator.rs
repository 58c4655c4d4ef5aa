//! A coordinator that keeps the registry's log in memory.

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use thalweg_cluster_logs::caller::Caller;
use thalweg_cluster_logs::{BrokerContext, CallFuture};
use thalweg_coordinator_client::{CallOutcome, Coordinators, ListCall, Repeat, ShardReplies, Subject};
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::group_call::Call;
use thalweg_proto::internal::v1::group_reply::Reply;
use thalweg_proto::internal::v1::{SchemaLogCall, SchemaLogPosition, SchemaLogReply, SchemaRecord};
use thalweg_types::ErrorCode;

pub struct Coordinator {
    pub context: BrokerContext,
    pub log: Mutex<SchemaLog>,
}

#[derive(Default)]
pub struct SchemaLog {
    pub records: Vec<SchemaRecord>,
    /// Records of another broker, which arrive just before the next write.
    pub competing: Vec<SchemaRecord>,
    pub restarts: u64,
    pub lost_at: u64,
    pub is_down: bool,
    /// Whether calls never get an answer.
    pub hangs: bool,
    pub loses_write_replies: bool,
}

impl SchemaLog {
    fn position(&self, records: usize) -> Option<SchemaLogPosition> {
        Some(SchemaLogPosition { generation: self.restarts + 1, sequence: records as u64 })
    }

    /// A page has one record, so that most reads need several pages.
    fn serve(&mut self, call: SchemaLogCall) -> SchemaLogReply {
        if !call.records.is_empty() {
            self.records.append(&mut self.competing);
            if call.position == self.position(self.records.len()) {
                self.records.extend(call.records);
                let position = self.position(self.records.len());
                return SchemaLogReply { is_written: true, position, ..Default::default() };
            }
        }
        let start = match call.position {
            Some(known) if known.generation == self.restarts + 1 => known.sequence as usize,
            _ => 0,
        };
        let end = self.records.len().min(start + 1);
        SchemaLogReply {
            is_written: false,
            records: self.records[start..end].to_vec(),
            position: self.position(end),
            has_more: end < self.records.len(),
            lost_at: self.lost_at,
        }
    }
}

impl Coordinators for Coordinator {
    fn context(&self) -> &BrokerContext {
        &self.context
    }

    fn call<'a>(
        &'a self,
        _: &'a Caller,
        _: Subject<'a>,
        call: Call,
        _: Repeat,
    ) -> BoxFuture<'a, CallOutcome> {
        let Call::SchemaLog(call) = call else { panic!("the registry makes no other call") };
        Box::pin(async move {
            let unavailable = ApiError::new(ErrorCode::CoordinatorNotAvailable, "no response");
            if self.log.lock().hangs {
                std::future::pending::<()>().await;
            }
            let mut log = self.log.lock();
            if log.is_down {
                return CallOutcome { result: Err(unavailable), may_have_run: false };
            }
            let reply = log.serve(call);
            if reply.is_written && log.loses_write_replies {
                return CallOutcome { result: Err(unavailable), may_have_run: true };
            }
            let charge = self.context.answers.charge(0);
            CallOutcome { result: Ok((Reply::SchemaLog(reply), charge)), may_have_run: false }
        })
    }

    fn list<'a>(
        &'a self,
        _: &'a Caller,
        _: &'a str,
        _: bool,
        _: ListCall<'a>,
    ) -> CallFuture<'a, ShardReplies> {
        panic!("the registry lists no shards")
    }
}
