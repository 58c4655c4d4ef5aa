//! The operator creates the mirror, lets the standby take over while the faults last, and reads both clusters at the
//! end. Each step is repeated until it succeeds.

use super::{GROUP, PAUSE, Site, Sites, write_one};
use crate::checker::Partition;
use crate::credentials::ADMIN_TOKEN;
use crate::dice::Dice;
use crate::plan::Takeover;
use crate::run_state::{Phase, TRANSACTION_TOPICS, all_partitions, number, partitions};
use crate::workload::admin::TIERED;
use crate::workload::api::{Api, call};
use crate::workload::transactions::drain::{drain_topic, high_watermark};
use crate::workload::{create_topics, drain};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use thalweg_proto::{ApiError, v1};
use tokio::time::sleep;

/// The name of the mirror in both directions.
pub(super) const MIRROR: &str = "link";
/// How long a broker may hold a call in which it talks to the other cluster.
pub(super) const HELD: Duration = Duration::from_secs(25);
/// The time between two steps of a failover.
const STEP_PAUSE: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(8));
/// How long the clients continue after the faults and the takeover have ended.
const HEALED_FOR: Duration = Duration::from_secs(10);

pub(super) struct Operator {
    pub sites: Rc<Sites>,
    pub source: Api,
    pub standby: Api,
}

/// Runs all steps. The standby enters [`Phase::Done`] after the last one.
pub async fn operate(sites: Rc<Sites>, takeover: Takeover, faults_for: Duration) {
    let (source, standby) = (Api::new(&sites.source.bootstrap, 0), Api::new(&sites.standby.bootstrap, 0));
    let operator = Operator { sites: Rc::clone(&sites), source, standby };
    let run_state = &sites.standby.run_state;
    let mut dice = run_state.dice();
    operator.set_up().await;
    if takeover != Takeover::AfterRepairs {
        operator.await_copied_queue().await;
    }
    run_state.enter(Phase::Faults);
    let delay = dice.time(faults_for / 4, faults_for * 2 / 3);
    match takeover {
        Takeover::Planned => {
            sleep(delay).await;
            operator.stop_worker().await;
            operator.promote(false).await;
            operator.wait_for_fence().await;
        }
        Takeover::Forced => {
            sleep(delay).await;
            operator.fail_over_and_back(&mut dice).await;
        }
        Takeover::AfterRepairs => operator.repair_until_healed(&mut dice).await,
    }
    run_state.reached(Phase::Healed).await;
    sleep(HEALED_FOR).await;
    match takeover {
        Takeover::Planned | Takeover::Forced => operator.finish(takeover).await,
        Takeover::AfterRepairs => operator.promote_and_compare().await,
    }
    run_state.enter(Phase::Done);
}

impl Operator {
    /// Creates the topics and the mirror. The source's clients begin first, so that the mirror must catch up.
    async fn set_up(&self) {
        let Site { run_state, bootstrap, .. } = &self.sites.source;
        self.sites.waits_for.replace("the topics".to_owned());
        create_topics(run_state, bootstrap, bootstrap.len(), true).await;
        run_state.enter(Phase::Faults);
        sleep(STEP_PAUSE.0).await;
        self.create(&self.standby, self.mirror_of_source()).await;
        self.until("the first copied offset", &self.standby, async |api| {
            let offsets = api.offsets(GROUP, None).await.map_err(text)?;
            require(!offsets.is_empty(), "the group has none")
        })
        .await;
    }

    /// The request for the standby's mirror.
    pub fn mirror_of_source(&self) -> v1::CreateMirrorRequest {
        let mut request = mirror_of(&self.sites.source);
        if self.sites.standby.run_state.uses_store.get() {
            let configs = TIERED.map(|(key, value)| (key.to_owned(), value.to_owned()));
            request.settings = Some(v1::MirrorSettings { configs: configs.into(), ..Default::default() });
        }
        request
    }

    async fn create(&self, at: &Api, request: v1::CreateMirrorRequest) {
        self.until("the creation of a mirror", at, async |api| {
            api.within(HELD, api.mirrors().create_mirror(request.clone())).await.map(drop).map_err(text)
        })
        .await;
    }

    /// Promotes all topics, and notes the transactions that this has aborted and the offsets of the group.
    async fn promote(&self, force: bool) {
        let events = &self.sites.events;
        events.borrow_mut().is_forced = force;
        events.borrow_mut().promotion_began = self.sites.standby.run_state.now();
        let request = v1::PromoteMirrorRequest { name: MIRROR.to_owned(), force, ..Default::default() };
        let promoting = self.until("the promotion", &self.standby, async |api| {
            let response =
                api.within(HELD, api.mirrors().promote_mirror(request.clone())).await.map_err(text)?;
            require(response.waiting_for.is_empty(), &response.waiting_for)?;
            Ok(response.topics)
        });
        for topic in promoting.await {
            let place = |one: &v1::AbortedMirrorTransaction| {
                Some((number(&topic.name, one.partition)?, one.first_offset))
            };
            events.borrow_mut().aborted.extend(topic.aborted.iter().filter_map(place));
        }
        let offsets = self.offsets(&self.standby).await;
        events.borrow_mut().final_offsets = Some(offsets);
    }

    pub async fn offsets(&self, at: &Api) -> BTreeMap<Partition, i64> {
        self.until("the group's offsets", at, async |api| api.offsets(GROUP, None).await.map_err(text)).await
    }

    /// Waits until the standby says that the source is fenced, and notes the topics that it reports to lack records.
    async fn wait_for_fence(&self) {
        let topics = self.until_all_topics("the fence", &self.standby, |topic| topic.is_source_fenced).await;
        let names_loss = |warning: &String| warning.contains("were not copied before the promotion");
        let is_warned = |name: &str| {
            topics.iter().any(|topic| topic.name == name && topic.warnings.iter().any(names_loss))
        };
        let warned = all_partitions().filter(|(_, name, _)| is_warned(name));
        let mut events = self.sites.events.borrow_mut();
        events.fenced_at = Some(self.sites.standby.run_state.now());
        events.warned = warned.map(|(partition, ..)| partition).collect();
    }

    /// Both clusters take writes for some time. The source then becomes a mirror of the standby.
    async fn fail_over_and_back(&self, dice: &mut Dice) {
        let mut pause = || sleep(dice.time(STEP_PAUSE.0, STEP_PAUSE.1));
        self.sites.disconnect.set(Some(true));
        pause().await;
        self.promote(true).await;
        pause().await;
        self.sites.disconnect.set(Some(false));
        self.wait_for_fence().await;
        pause().await;
        // Consumers at the source must stop, because their records are about to be set aside.
        self.sites.source.run_state.enter(Phase::Finish);
        while self.sites.is_committing.get() {
            sleep(PAUSE).await;
        }
        self.stop_worker().await;
        self.sites.is_failing_back.set(true);
        let request = v1::CreateMirrorRequest { failback: true, ..mirror_of(&self.sites.standby) };
        self.create(&self.source, request).await;
    }

    /// Checks that the standby takes writes, stops all clients, and reads both clusters.
    async fn finish(&self, takeover: Takeover) {
        let Sites { source, standby, .. } = &*self.sites;
        for (partition, ..) in partitions() {
            self.until("a write to the standby", &self.standby, async |api| {
                write_one(&standby.run_state, api, partition).await.map_err(text)
            })
            .await;
        }
        self.stop_producers().await;
        self.finish_jobs(takeover == Takeover::Forced).await;
        self.read_all(standby, &self.standby).await;
        if takeover == Takeover::Forced {
            self.wait_for_failback().await;
            let offsets = self.offsets(&self.source).await;
            self.sites.events.borrow_mut().offsets_after_failback = offsets;
        }
        self.read_all(source, &self.source).await;
    }

    pub async fn stop_producers(&self) {
        let Sites { source, standby, .. } = &*self.sites;
        for site in [source, standby] {
            site.run_state.enter(Phase::Finish);
        }
        self.sites.waits_for.replace("the producers".to_owned());
        while source.run_state.working.get() + standby.run_state.working.get() > 0 {
            sleep(PAUSE).await;
        }
    }

    /// Waits until the source has copied all that the standby has now.
    async fn wait_for_failback(&self) {
        self.until_all_topics("the failback", &self.source, |topic| topic.lag == Some(0)).await;
        for (_, topic, index) in all_partitions() {
            let end_at = async |api: &Api| high_watermark(api, topic, index).await.map_err(text);
            let end = self.until("the standby's end", &self.standby, async |api| end_at(api).await).await;
            self.until("the last records of the failback", &self.source, async |api| {
                require(end_at(api).await? >= end, &format!("{topic}-{index} ends before {end}"))
            })
            .await;
        }
    }

    async fn read_all(&self, site: &Site, api: &Api) {
        self.sites.waits_for.replace("the drain".to_owned());
        site.run_state.enter(Phase::Drain);
        drain(Rc::clone(&site.run_state), site.bootstrap.clone()).await;
        for topic in TRANSACTION_TOPICS {
            drain_topic(&site.run_state, api, topic).await;
        }
    }

    /// Waits until a cluster's mirror has all topics, and each one meets a condition. Returns them.
    async fn until_all_topics(
        &self,
        step: &str,
        at: &Api,
        is_ready: fn(&v1::MirrorTopic) -> bool,
    ) -> Vec<v1::MirrorTopic> {
        self.until(step, at, async |api| {
            let request = v1::DescribeMirrorsRequest { name: MIRROR.to_owned() };
            let mirror = call!(api, mirrors.describe_mirrors(request)).map_err(text)?.mirrors.remove(0);
            let has = |name: &str| mirror.topics.iter().any(|topic| topic.name == name && is_ready(topic));
            require(all_partitions().all(|(_, name, _)| has(name)), &format!("{mirror:?}"))?;
            Ok(mirror.topics)
        })
        .await
    }

    /// Repeats a step at one broker after another until it succeeds.
    pub async fn until<T>(
        &self,
        step: &str,
        api: &Api,
        attempt: impl AsyncFn(&Api) -> Result<T, String>,
    ) -> T {
        self.sites.waits_for.replace(step.to_owned());
        loop {
            match attempt(api).await {
                Ok(value) => {
                    tracing::info!(target: "thalweg_simulation", step, "the operator's step is done");
                    return value;
                }
                Err(error) => {
                    tracing::info!(target: "thalweg_simulation", step, error, "the operator waits");
                    self.sites.waits_for.replace(format!("{step}: {error}"));
                }
            }
            api.turn();
            sleep(PAUSE).await;
        }
    }
}

/// The request for a mirror of all topics of a cluster.
fn mirror_of(site: &Site) -> v1::CreateMirrorRequest {
    let source = v1::MirrorSource {
        bootstrap: site.kafka.clone(),
        sasl_mechanism: "PLAIN".to_owned(),
        user: "admin".to_owned(),
        password: ADMIN_TOKEN.to_owned(),
        ..Default::default()
    };
    v1::CreateMirrorRequest { name: MIRROR.to_owned(), source: Some(source), ..Default::default() }
}

pub(super) fn require(condition: bool, otherwise: &str) -> Result<(), String> {
    if condition { Ok(()) } else { Err(otherwise.to_owned()) }
}

pub(super) fn text(error: ApiError) -> String {
    error.to_string()
}
