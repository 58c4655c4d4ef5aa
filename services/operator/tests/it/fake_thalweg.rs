//! A Thalweg cluster in memory, for the operator's tests.

use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use thalweg_client::NewTopic;
use thalweg_operator::thalweg::{
    BrokerView, CallError, ClusterApi, ClusterView, Connect, SetAside, TokenView, TopicView, UserView,
};
use thalweg_types::ErrorCode;
use thalweg_types::access::{AccessRule, Principal, Quota, TokenId, token_id, token_text};

#[derive(Default)]
pub struct State {
    pub view: ClusterView,
    pub topics: BTreeMap<String, TopicView>,
    pub users: BTreeMap<Principal, UserView>,
    /// Whether every topic has records that depend on the partition of their key.
    pub has_keys: bool,
    pub moving: usize,
    pub largest_factor: i32,
    /// Why the replicas of these brokers would not fit on the others.
    pub drain_obstacles: BTreeMap<i32, String>,
    /// What each running broker has set aside.
    pub set_aside: SetAside,
    /// What `drain` returns instead of the broker's number of replicas.
    pub left_after_drain: Option<u32>,
    /// A broker that the controllers know but the cluster's description lacks.
    pub unheard: Option<BrokerView>,
    /// The cluster does not answer.
    pub down: bool,
    /// The error for the next change.
    pub refuse: Option<ErrorCode>,
    calls: Vec<String>,
    created: u32,
    /// The number of calls without an answer. It makes each error message different, as in real errors.
    failures: u32,
}

/// A cluster with this id, whose brokers are empty.
pub fn fake_thalweg_state(id: &str, brokers: i32) -> State {
    let brokers = (1..=brokers).map(|id| BrokerView { id, ..BrokerView::default() }).collect();
    let view = ClusterView { id: id.to_owned(), controller_leader: 1, brokers, ..ClusterView::default() };
    State { view, largest_factor: 3, ..State::default() }
}

#[derive(Clone, Default)]
pub struct FakeThalweg(Arc<Mutex<State>>);

impl FakeThalweg {
    /// A cluster whose brokers hold this number of replicas each.
    pub fn with_brokers(brokers: i32, replicas: u32) -> FakeThalweg {
        let fake = FakeThalweg::default();
        {
            let mut state = fake.lock();
            state.view.id = "cluster-1".to_owned();
            state.view.controller_leader = 2;
            state.largest_factor = 3;
        }
        (1..=brokers).for_each(|id| fake.join(id, replicas));
        fake
    }

    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    pub fn join(&self, id: i32, replicas: u32) {
        self.lock().view.brokers.push(BrokerView { id, replicas, ..BrokerView::default() });
    }

    pub fn broker(&self, id: i32, change: impl FnOnce(&mut BrokerView)) {
        let mut state = self.lock();
        change(state.view.brokers.iter_mut().find(|broker| broker.id == id).expect("a broker"));
    }

    /// Like `broker`, but does nothing if the broker does not exist.
    pub fn broker_if(&self, id: i32, change: impl FnOnce(&mut BrokerView)) {
        if let Some(found) = self.lock().view.brokers.iter_mut().find(|broker| broker.id == id) {
            change(found);
        }
    }

    /// The changes since the last call.
    pub fn take_calls(&self) -> Vec<String> {
        std::mem::take(&mut self.lock().calls)
    }

    pub fn topic_now(&self, name: &str) -> Option<TopicView> {
        self.lock().topics.get(name).cloned()
    }

    pub fn user_now(&self, name: &str) -> UserView {
        self.lock().users.get(name).cloned().unwrap_or_default()
    }

    fn change_user(
        &self,
        user: &Principal,
        call: String,
        change: impl FnOnce(&mut UserView),
    ) -> Result<(), CallError> {
        let mut state = self.change(call)?;
        change(state.users.entry(user.clone()).or_default());
        Ok(())
    }

    fn up(&self) -> Result<MutexGuard<'_, State>, CallError> {
        let mut state = self.lock();
        if state.down {
            state.failures += 1;
            let message = format!("nobody answered within 10.{:03}s", state.failures);
            return Err(CallError { code: None, retriable: true, message });
        }
        Ok(state)
    }

    fn change(&self, call: String) -> Result<MutexGuard<'_, State>, CallError> {
        let mut state = self.up()?;
        state.calls.push(call);
        match state.refuse.take() {
            Some(code) => Err(refused(code)),
            None => Ok(state),
        }
    }
}

fn refused(code: ErrorCode) -> CallError {
    let retriable = code.retriable() != thalweg_types::Retriable::No;
    CallError { code: Some(code), retriable, message: format!("the cluster says {}", code.as_str()) }
}

impl Connect for FakeThalweg {
    type Link = FakeThalweg;

    async fn connect(&self, _: &[String]) -> Result<FakeThalweg, CallError> {
        self.up().map(drop)?;
        Ok(self.clone())
    }

    fn forget(&self, _: &[String]) {}
}

impl ClusterApi for FakeThalweg {
    async fn cluster(&self) -> Result<ClusterView, CallError> {
        Ok(self.up()?.view.clone())
    }

    async fn moving(&self) -> Result<usize, CallError> {
        Ok(self.up()?.moving)
    }

    async fn drain_obstacle(&self, broker: i32) -> Result<Option<String>, CallError> {
        Ok(self.up()?.drain_obstacles.get(&broker).cloned())
    }

    async fn set_aside(&self, broker: i32) -> Result<SetAside, CallError> {
        let state = self.up()?;
        let is_running = state.view.broker(broker).is_some_and(|one| !one.fenced);
        Ok(if is_running { state.set_aside.clone() } else { SetAside::Unknown })
    }

    async fn largest_factor(&self) -> Result<i32, CallError> {
        Ok(self.up()?.largest_factor)
    }

    async fn drain(&self, broker: i32, cancel: bool) -> Result<u32, CallError> {
        let mut state = self.change(format!("{} {broker}", if cancel { "undrain" } else { "drain" }))?;
        let left = state.left_after_drain;
        let State { view, unheard, .. } = &mut *state;
        let found = view.brokers.iter_mut().chain(unheard.iter_mut()).find(|one| one.id == broker);
        let found = found.ok_or_else(|| refused(ErrorCode::UnknownBroker))?;
        found.draining = !cancel;
        Ok(left.unwrap_or(found.replicas))
    }

    async fn unregister(&self, broker: i32) -> Result<(), CallError> {
        let mut state = self.change(format!("unregister {broker}"))?;
        let alive = |one: &BrokerView| one.id == broker && (!one.fenced || one.replicas > 0);
        if state.view.brokers.iter().any(alive) {
            return Err(refused(ErrorCode::InvalidRequest));
        }
        state.view.brokers.retain(|one| one.id != broker);
        Ok(())
    }

    async fn topic(&self, name: &str) -> Result<Option<TopicView>, CallError> {
        Ok(self.up()?.topics.get(name).cloned())
    }

    async fn create_topic(&self, topic: NewTopic) -> Result<(), CallError> {
        let mut state = self.change(format!("create {}", topic.name))?;
        state.created += 1;
        let view = TopicView {
            id: format!("topic-{}", state.created),
            partitions: topic.partitions.unwrap_or(1),
            replication_factor: topic.replication_factor.unwrap_or(1),
            configs: topic.configs,
            warnings: Vec::new(),
        };
        state.topics.insert(topic.name, view);
        Ok(())
    }

    async fn check_growth(&self, _: &str, _: i32) -> Result<(), CallError> {
        if self.up()?.has_keys { Err(refused(ErrorCode::ForceRequired)) } else { Ok(()) }
    }

    async fn grow_topic(&self, name: &str, total: i32, force: bool) -> Result<(), CallError> {
        if !force {
            self.check_growth(name, total).await?;
        }
        let mut state = self.change(format!("grow {name} to {total}"))?;
        state.topics.get_mut(name).ok_or_else(|| refused(ErrorCode::UnknownTopic))?.partitions = total;
        Ok(())
    }

    async fn configure_topic(
        &self,
        name: &str,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
    ) -> Result<(), CallError> {
        let mut state = self.change(format!("configure {name}: set {set:?}, unset {unset:?}"))?;
        let topic = state.topics.get_mut(name).ok_or_else(|| refused(ErrorCode::UnknownTopic))?;
        topic.configs.extend(set);
        unset.iter().for_each(|key| drop(topic.configs.remove(key)));
        Ok(())
    }

    async fn delete_topic(&self, name: &str) -> Result<(), CallError> {
        self.change(format!("delete {name}"))?.topics.remove(name);
        Ok(())
    }

    async fn user(&self, user: &Principal) -> Result<UserView, CallError> {
        Ok(self.up()?.users.get(user).cloned().unwrap_or_default())
    }

    async fn change_rules(&self, add: &[AccessRule], remove: &[AccessRule]) -> Result<(), CallError> {
        let user = &add.iter().chain(remove).next().expect("a rule").principal;
        self.change_user(user, format!("rules +{} -{}", add.len(), remove.len()), |found| {
            found.rules.extend(add.iter().cloned());
            found.rules.retain(|rule| !remove.contains(rule));
        })
    }

    async fn change_roles(
        &self,
        user: &Principal,
        add: &[Principal],
        remove: &[Principal],
    ) -> Result<(), CallError> {
        self.change_user(user, format!("roles +{} -{}", add.len(), remove.len()), |found| {
            found.roles.extend(add.iter().cloned());
            found.roles.retain(|role| !remove.contains(role));
        })
    }

    async fn set_quota(&self, quota: &Quota) -> Result<(), CallError> {
        let call =
            format!("quota {} {} {} {}", quota.bytes_in, quota.bytes_out, quota.calls, quota.connections);
        self.change_user(&quota.principal, call, |found| {
            found.quota = (!quota.is_unlimited()).then(|| quota.clone());
        })
    }

    async fn set_password(&self, user: &Principal, password: &str, replaces: bool) -> Result<(), CallError> {
        assert_eq!(self.user_now(user.as_str()).has_password, replaces);
        let call = format!("password of token {}", token_id(password).unwrap());
        self.change_user(user, call, |found| (found.has_password, found.has_scram) = (true, true))
    }

    async fn remove_password(&self, user: &Principal) -> Result<(), CallError> {
        self.change_user(user, "remove password".to_owned(), |found| {
            (found.has_password, found.has_scram) = (false, false)
        })
    }

    async fn create_token(&self, user: &Principal, label: &str) -> Result<String, CallError> {
        let id = {
            let mut state = self.lock();
            state.created += 1;
            TokenId::new(state.created.into())
        };
        let token = TokenView { id: id.to_string(), label: label.to_owned() };
        self.change_user(user, format!("create token {id}"), |found| found.tokens.push(token))?;
        Ok(token_text(&id, [7; 32]))
    }

    async fn delete_token(&self, id: &str) -> Result<(), CallError> {
        let mut state = self.change(format!("delete token {id}"))?;
        state.users.values_mut().for_each(|user| user.tokens.retain(|token| token.id != id));
        Ok(())
    }
}
