//! The steps of [`Takeover::AfterRepairs`](crate::plan::Takeover::AfterRepairs). The source has a topic with unclean
//! elections, one that is deleted and created again, and a compacted one. The operator does only what the runbook says
//! for the state that the mirror reports.

use super::operator::{HELD, MIRROR, Operator, require, text};
use super::{PAUSE, Site, Sites};
use crate::checker::{CopyReading, Value};
use crate::dice::Dice;
use crate::run_state::{Phase, TOPICS, TRANSACTION_TOPICS, Topic};
use crate::workload::api::{Api, call};
use crate::workload::queue::COMPACTED;
use crate::workload::read::View;
use crate::workload::transactions::drain::{high_watermark, read_all};
use crate::workload::transactions::{producer::write_to, side::replace_topic};
use crate::workload::{admin, connect, restore_topics};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use thalweg_proto::v1::MirrorState;
use thalweg_proto::v1::produce_request::Payload;
use thalweg_proto::{ApiError, v1};
use tokio::task::spawn_local;
use tokio::time::sleep;

/// The number of keys in the compacted topic.
const KEYS: u64 = 12;
/// The time between two looks at the mirror while the faults last.
const LOOK_PAUSE: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(20));

/// Replaces a topic of the source, and writes to its compacted one. With `restores`, it also restores the topics that
/// the metadata has lost. Does not end.
pub async fn change_source(sites: Rc<Sites>, restores: bool) {
    let Site { run_state, bootstrap, .. } = &sites.source;
    run_state.reached(Phase::Faults).await;
    let client = connect(bootstrap).await;
    while !admin::create(run_state, &client, COMPACTED, bootstrap.len().min(3) as i32).await {
        sleep(PAUSE).await;
    }
    if restores {
        spawn_local(restore_topics(Rc::clone(run_state), bootstrap.clone()));
    }
    spawn_local(Rc::clone(run_state).producing(replace_topic(Rc::clone(run_state), bootstrap.clone())));
    Rc::clone(run_state).producing(write_keys(&sites.source)).await;
    std::future::pending::<()>().await;
}

async fn write_keys(Site { run_state, bootstrap, .. }: &Site) {
    let api = Api::new(bootstrap, 0);
    while run_state.phase() < Phase::Finish {
        let value = run_state.value();
        let mut request = write_to(COMPACTED.name, 0, &[value]);
        if let Some(Payload::Records(set)) = &mut request.payload {
            set.records[0].key = Some(key_of(value).to_string().into());
        }
        // Only the final contents of both clusters are compared, so the outcome does not matter.
        let _ = call!(api, producer.produce(request));
        sleep(PAUSE).await;
    }
}

fn key_of(value: Value) -> u64 {
    value.0 % KEYS
}

impl Operator {
    /// Repairs the mirror from time to time while the faults last.
    pub async fn repair_until_healed(&self, dice: &mut Dice) {
        while self.sites.standby.run_state.phase() < Phase::Healed {
            sleep(dice.time(LOOK_PAUSE.0, LOOK_PAUSE.1)).await;
            if let Err(error) = self.repair(&self.standby).await {
                tracing::info!(target: "thalweg_simulation", %error, "the repair has failed");
            }
        }
    }

    async fn repair(&self, api: &Api) -> Result<(), ApiError> {
        let mut described = call!(api, mirrors.describe_mirrors(v1::DescribeMirrorsRequest::default()))?;
        let Some(mirror) = described.mirrors.pop() else {
            tracing::info!(target: "thalweg_simulation", "the operator creates the lost mirror again");
            return api.within(HELD, api.mirrors().create_mirror(self.mirror_of_source())).await.map(drop);
        };
        if mirror.state() == MirrorState::Paused {
            tracing::info!(target: "thalweg_simulation", "the operator resumes the mirror");
            let request =
                v1::AlterMirrorRequest { name: MIRROR.to_owned(), paused: Some(false), ..Default::default() };
            call!(api, mirrors.alter_mirror(request))?;
        }
        for topic in mirror.topics {
            if topic.state() == MirrorState::Failed || topic.problem.contains("has created another one") {
                tracing::info!(target: "thalweg_simulation", ?topic, "the operator copies a topic again");
                let request = v1::RecopyMirrorTopicRequest { name: MIRROR.to_owned(), topic: topic.name };
                call!(api, mirrors.recopy_mirror_topic(request))?;
            }
        }
        Ok(())
    }

    /// Stops the producers, repairs the mirror until its planned promotion succeeds, and reads both clusters.
    pub async fn promote_and_compare(&self) {
        self.stop_producers().await;
        let side_topics = self.sites.source.run_state.side_topics.iter().copied();
        let topics = Vec::from_iter(
            TOPICS.into_iter().chain(TRANSACTION_TOPICS).chain(side_topics).chain([COMPACTED]),
        );
        for topic in &topics {
            let find = async |api: &Api| high_watermark(api, topic.name, 0).await.map_err(text);
            self.until("a topic of the source", &self.source, find).await;
        }
        let request = v1::PromoteMirrorRequest { name: MIRROR.to_owned(), ..Default::default() };
        self.until("the promotion", &self.standby, async |api| {
            self.repair(api).await.map_err(text)?;
            let response =
                api.within(HELD, api.mirrors().promote_mirror(request.clone())).await.map_err(text)?;
            require(response.waiting_for.is_empty(), &response.waiting_for)
        })
        .await;
        for topic in topics {
            self.read_both(topic).await;
        }
        let (source, standby) = (self.offsets(&self.source).await, self.offsets(&self.standby).await);
        let repaired = &mut self.sites.events.borrow_mut().repaired;
        repaired.source_offsets = source;
        repaired.standby_offsets = standby;
    }

    async fn read_both(&self, topic: Topic) {
        for index in 0..topic.partitions as i32 {
            for view in [View::Uncommitted, View::Committed] {
                let place = format!("{}-{index} ({view:?})", topic.name);
                self.sites.waits_for.replace(format!("the records of {place}"));
                let source = read(&self.source, topic, index, view).await;
                let standby = read(&self.standby, topic, index, view).await;
                self.sites.events.borrow_mut().repaired.readings.push(CopyReading { place, source, standby });
            }
        }
    }
}

/// Reads a whole partition. Each cluster compacts by itself, so only the last record of each key counts there.
async fn read(api: &Api, topic: Topic, index: i32, view: View) -> BTreeSet<(i64, Value)> {
    let mut records = Vec::new();
    read_all(api, (topic.name, &[]), index, view, &mut records).await;
    if topic.name != COMPACTED.name {
        return records.into_iter().collect();
    }
    let by_key = records.into_iter().map(|(offset, value)| (key_of(value), (offset, value)));
    BTreeMap::from_iter(by_key).into_values().collect()
}
