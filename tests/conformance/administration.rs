//! The commands that manage delayed records, queues and filters.

use super::{Driver, Failure, delay_of};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use thalweg_client::proto;

impl Driver {
    /// Runs a command other than `write`, and returns its answer.
    pub(super) async fn administer(&self, name: &str, command: &Value) -> Result<Value, Failure> {
        let admin = self.client.admin();
        let topic = self.text("topic");
        let group = self.text("group");
        Ok(match name {
            "cancel" => {
                let ids = command["ids"].as_array().expect("ids").iter().filter_map(Value::as_str);
                let counts = admin.cancel_delayed(topic, ids).await?;
                json!({"cancelled": counts.cancelled, "too_late": counts.too_late})
            }
            "reschedule" => {
                let to = delay_of(&command["to"]).expect("a delay or a time");
                let counts = admin.reschedule_delayed(topic, command["id"].as_str(), to).await?;
                json!({"rescheduled": counts.rescheduled, "too_late": counts.too_late})
            }
            "count" => {
                let topics = admin.describe_delays(Some(topic)).await?;
                json!({"records": topics.first().map_or(0, |counts| counts.records)})
            }
            "list" => self.list_delayed().await?,
            "configure" => {
                admin.configure_queue(group, settings_of(command), &[]).await.map(|_| json!({}))?
            }
            "pause" => admin.pause_queue(group).await.map(|()| json!({}))?,
            "resume" => admin.resume_queue(group).await.map(|()| json!({}))?,
            "describe" => describe_queue(&admin.describe_queue_with_tenants(group).await?),
            "filter_queue" => {
                let starts = admin.set_queue_filter(group, filter_of(command)).await?;
                json!({"offsets": Vec::from_iter(starts.iter().map(|one| one.offset))})
            }
            "filter_group" => {
                let starts = admin.set_group_filter(group, filter_of(command)).await?;
                json!({"offsets": Vec::from_iter(starts.iter().map(|one| one.offset))})
            }
            "group_filter" => {
                let filter = admin.describe_group(group).await?.filter;
                json!({"filter": filter})
            }
            _ => self.manage_dead_jobs(name, command["offset"].as_i64()).await?,
        })
    }

    async fn list_delayed(&self) -> Result<Value, Failure> {
        let topic = self.text("topic").to_owned();
        let mut request = proto::ListDelayedRecordsRequest { topic, ..Default::default() };
        let mut all = Vec::new();
        loop {
            let page = self.client.admin().list_delayed_records(&request).await?;
            all.extend(page.records.into_iter().map(|one| {
                let value =
                    one.record.and_then(|record| record.value).map(|value| BASE64_STANDARD.encode(value));
                json!({"id": one.id, "partition": one.partition, "due_ms": one.due_ms, "value": value})
            }));
            request.page_token = page.next_page_token;
            if request.page_token.is_empty() {
                return Ok(json!({"records": all}));
            }
        }
    }

    async fn manage_dead_jobs(&self, name: &str, offset: Option<i64>) -> Result<Value, Failure> {
        let admin = self.client.admin();
        let group_id = self.text("group").to_owned();
        let topic = self.text("topic").to_owned();
        let partition = Some(0);
        Ok(match name {
            "dead" => {
                let request = proto::ListDeadRecordsRequest { group_id, ..Default::default() };
                let ranges = admin.list_dead_records(&request).await?.ranges;
                let offsets = Vec::from_iter(ranges.iter().flat_map(|dead| dead.offset..=dead.last_offset));
                json!({"offsets": offsets})
            }
            "inspect" => {
                let offset = offset.expect("an offset");
                let request = proto::GetDeadRecordRequest { group_id, topic, partition: 0, offset };
                let found = admin.dead_record(&request).await?;
                let value = found.record.and_then(|record| record.value).unwrap_or_default();
                json!({"reason": found.dead.map(|dead| dead.reason), "text": String::from_utf8_lossy(&value)})
            }
            "retry" => {
                let request = proto::RetryDeadRecordsRequest { group_id, topic, partition, offset };
                json!({"records": admin.retry_dead_records(&request).await?})
            }
            "discard" => {
                let request =
                    proto::DiscardDeadRecordsRequest { group_id, topic, partition, offset, all: false };
                json!({"records": admin.discard_dead_records(&request).await?})
            }
            "redrive" => {
                let request = proto::RedriveDeadLettersRequest { group_id, ..Default::default() };
                let result = admin.redrive_dead_letters(&request).await?;
                json!({"records": result.records, "refused": result.refused.len()})
            }
            other => panic!("there is no command {other}"),
        })
    }
}

fn filter_of(command: &Value) -> &str {
    command["filter"].as_str().unwrap_or_default()
}

fn settings_of(command: &Value) -> Vec<(String, String)> {
    let mut settings = Vec::new();
    for (name, text) in command["settings"].as_object().expect("settings") {
        settings.push((name.clone(), text.as_str().expect("text").to_owned()));
    }
    for (name, millis) in command["durations_ms"].as_object().expect("durations") {
        settings.push((name.clone(), format!("{millis}ms")));
    }
    settings
}

fn describe_queue(queue: &proto::DescribeQueueResponse) -> Value {
    let settings = Value::from_iter(queue.settings.iter().map(|one| (one.name.as_str(), one.value.as_str())));
    let only = &queue.partitions[0];
    let tenant = |one: &proto::QueueTenant| json!([String::from_utf8_lossy(one.name()), one.waiting]);
    json!({
        "settings": settings, "is_paused": queue.is_paused, "backlog": queue.backlog,
        "accepted_total": only.accepted_total, "retried_total": only.retried_total,
        "dead_total": only.dead_total, "expired_total": only.expired_total,
        "skipped_total": only.skipped_total, "priority": only.priority,
        "is_lookahead_full": only.is_lookahead_full, "tenants": Vec::from_iter(queue.tenants.iter().map(tenant)),
    })
}
