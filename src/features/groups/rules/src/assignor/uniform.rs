//! The `uniform` assignor, also known as `sticky`: as even as possible with as few moves as possible.
//!
//! ```text
//!   1. each member keeps the partitions that it has and still subscribes to
//!      (if two members have the same partition, the first one keeps it)
//!   2. each remaining partition goes to the subscriber with the fewest partitions,
//!      preferably in a rack with a replica
//!   3. while a member has at least two more partitions than another one that could take one, one moves
//! ```
//! Step 3 also follows chains: a member may take a partition from a second member with a common topic, which
//! takes one from a third member. After step 3, no single move makes the distribution more even. The numbers
//! of partitions of members with the same subscription differ by at most one.

use super::{Assignment, Subscribers, TopicSpec, Topics, empty_assignment, partitions, subscribed_topics};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use thalweg_types::{TopicId, TopicIdPartition};

pub(super) fn assign(members: &Subscribers, topics: &Topics) -> Assignment {
    let subscribed = subscribed_topics(members, topics);
    let mut state = AssignorState::new(members, topics);
    state.keep_current();
    for (topic, spec, _) in &subscribed {
        for partition in partitions(*topic, spec) {
            if !state.owner.contains_key(&partition) {
                state.assign_to_least_loaded(partition, spec);
            }
        }
    }
    state.balance();
    state.into_assignment()
}

/// Members are represented by their index in the order of the ids.
struct AssignorState<'a> {
    members: &'a Subscribers,
    topics: &'a Topics,
    ids: Vec<&'a Arc<str>>,
    racks: Vec<Option<&'a Arc<str>>>,
    subscribers: BTreeMap<TopicId, Vec<usize>>,
    has: Vec<BTreeSet<TopicIdPartition>>,
    owner: BTreeMap<TopicIdPartition, usize>,
    // The subscribers of each topic ordered by their number of partitions. This finds the least loaded
    // subscriber without a search.
    by_load: BTreeMap<TopicId, BTreeSet<(usize, usize)>>,
}

impl<'a> AssignorState<'a> {
    fn new(members: &'a Subscribers, topics: &'a Topics) -> AssignorState<'a> {
        let mut subscribers: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
        for (at, member) in members.values().enumerate() {
            for topic in member.topics.iter().filter(|topic| topics.contains_key(topic)) {
                subscribers.entry(*topic).or_default().push(at);
            }
        }
        let by_load = subscribers
            .iter()
            .map(|(topic, members)| (*topic, members.iter().map(|at| (0, *at)).collect()))
            .collect();
        AssignorState {
            ids: members.keys().collect(),
            racks: members.values().map(|member| member.rack.as_ref()).collect(),
            has: vec![BTreeSet::new(); members.len()],
            owner: BTreeMap::new(),
            members,
            topics,
            subscribers,
            by_load,
        }
    }

    fn keep_current(&mut self) {
        for (at, member) in self.members.values().enumerate() {
            for held in &member.held {
                let exists = self.topics.get(&held.topic).is_some_and(|spec| {
                    usize::try_from(held.partition.get()).is_ok_and(|p| p < spec.racks.len())
                });
                if exists && member.topics.contains(&held.topic) && !self.owner.contains_key(held) {
                    self.put(*held, at);
                }
            }
        }
    }

    fn assign_to_least_loaded(&mut self, partition: TopicIdPartition, spec: &TopicSpec) {
        let Some(candidates) = self.by_load.get(&partition.topic) else { return };
        let Some(&(least, first)) = candidates.first() else { return };
        let near = usize::try_from(partition.partition.get()).ok().and_then(|index| spec.racks.get(index));
        let equals = candidates.range((least, 0)..(least + 1, 0));
        let beside = near.filter(|racks| !racks.is_empty()).and_then(|racks| {
            let mut equals = equals.map(|(_, at)| *at);
            equals.find(|at| self.racks[*at].is_some_and(|rack| racks.contains(rack)))
        });
        self.put(partition, beside.unwrap_or(first));
    }

    /// Moves partitions along the shortest chain from a member with many partitions to one with at least two
    /// less, until there is no such chain.
    fn balance(&mut self) {
        // Each move reduces the difference between two members, so the loop ends. The limit only makes this
        // obvious.
        for _ in 0..=self.owner.len() * self.ids.len().max(1) {
            let mut order: Vec<usize> = (0..self.ids.len()).collect();
            order.sort_by_key(|at| (self.has[*at].len(), *at));
            let most = order.last().map_or(0, |richest| self.has[*richest].len());
            let receivers = order.iter().take_while(|at| self.has[**at].len() + 2 <= most);
            let Some(chain) = self.first_chain(receivers.copied()) else { return };
            for (partition, to) in chain {
                self.put(partition, to);
            }
        }
    }

    /// The first chain to one of the `receivers`, which are ordered by their number of partitions. If there
    /// is no chain to one member, there is none to other members with the same subscription and at least as
    /// many partitions.
    fn first_chain(&self, receivers: impl Iterator<Item = usize>) -> Option<Vec<(TopicIdPartition, usize)>> {
        let mut without_chain: BTreeSet<&BTreeSet<TopicId>> = BTreeSet::new();
        for member in receivers {
            let wants = &*self.members[self.ids[member]].topics;
            if without_chain.contains(wants) {
                continue;
            }
            if let Some(chain) = self.chain_to(member) {
                return Some(chain);
            }
            without_chain.insert(wants);
        }
        None
    }

    /// The moves that give `receiver` one more partition, taken from the nearest member with at least two
    /// more.
    fn chain_to(&self, receiver: usize) -> Option<Vec<(TopicIdPartition, usize)>> {
        let enough = self.has[receiver].len() + 2;
        let mut reached: BTreeMap<usize, Option<(TopicIdPartition, usize)>> =
            BTreeMap::from([(receiver, None)]);
        let mut queue = VecDeque::from([receiver]);
        // All members that can give a partition of a topic are found with the first subscriber of the topic.
        let mut visited_topics: BTreeSet<TopicId> = BTreeSet::new();
        while let Some(taker) = queue.pop_front() {
            let mut givers: Vec<(usize, TopicIdPartition)> = Vec::new();
            for topic in self.members[self.ids[taker]].topics.iter() {
                if !visited_topics.insert(*topic) {
                    continue;
                }
                for giver in self.subscribers.get(topic).into_iter().flatten() {
                    if !reached.contains_key(giver)
                        && let Some(partition) = self.partition_to_give(*giver, *topic)
                    {
                        givers.push((*giver, partition));
                    }
                }
            }
            // Members with the most partitions first, to need as few moves as possible.
            givers.sort_by_key(|(giver, partition)| {
                (std::cmp::Reverse(self.has[*giver].len()), *giver, *partition)
            });
            for (giver, partition) in givers {
                if reached.contains_key(&giver) {
                    continue;
                }
                reached.insert(giver, Some((partition, taker)));
                if self.has[giver].len() >= enough {
                    return Some(moves_of_chain(&reached, giver));
                }
                queue.push_back(giver);
            }
        }
        None
    }

    /// The partition of the topic that `giver` gives away first: preferably one that it did not have before.
    fn partition_to_give(&self, giver: usize, topic: TopicId) -> Option<TopicIdPartition> {
        let low = TopicIdPartition { topic, partition: thalweg_types::PartitionId(i32::MIN) };
        let high = TopicIdPartition { topic, partition: thalweg_types::PartitionId(i32::MAX) };
        let held = &self.members[self.ids[giver]].held;
        let mut mine = self.has[giver].range(low..=high).rev();
        mine.clone().find(|partition| !held.contains(partition)).or_else(|| mine.next()).copied()
    }

    fn put(&mut self, partition: TopicIdPartition, to: usize) {
        if let Some(from) = self.owner.insert(partition, to) {
            let before = self.has[from].len();
            self.has[from].remove(&partition);
            self.update_load(from, before);
        }
        let before = self.has[to].len();
        self.has[to].insert(partition);
        self.update_load(to, before);
    }

    fn update_load(&mut self, member: usize, before: usize) {
        let now = self.has[member].len();
        for topic in self.members[self.ids[member]].topics.iter() {
            if let Some(loads) = self.by_load.get_mut(topic) {
                loads.remove(&(before, member));
                loads.insert((now, member));
            }
        }
    }

    fn into_assignment(self) -> Assignment {
        let mut assignment = empty_assignment(self.members);
        for (id, has) in self.ids.into_iter().zip(self.has) {
            if let Some(got) = assignment.get_mut(id) {
                *got = has;
            }
        }
        assignment
    }
}

fn moves_of_chain(
    reached: &BTreeMap<usize, Option<(TopicIdPartition, usize)>>,
    giver: usize,
) -> Vec<(TopicIdPartition, usize)> {
    let mut moves = Vec::new();
    let mut at = giver;
    while let Some(Some((partition, taker))) = reached.get(&at) {
        moves.push((*partition, *taker));
        at = *taker;
    }
    moves
}
