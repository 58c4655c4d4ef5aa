//! Commits that arrive late: after other members had the partition, or after the member has restarted.

use super::*;

/// A process of a member, for as long as it runs.
type ProcessNumber = u32;

/// A commit that a process has sent, and that may arrive at any time.
#[derive(Debug, Clone)]
struct SentCommit {
    by: Committer,
    partition: i32,
    /// How many processes had the partition before this one got it.
    turn: usize,
}

#[derive(Debug, Clone)]
enum Step {
    Start(u8, Option<u8>),
    Beat(u8),
    LostResponse(u8),
    Leave(u8),
    LeaveForNow(u8),
    /// The member's session expires.
    Expire(u8),
    /// The static member's process is known to be gone, so another one may replace it.
    Replace(u8, u8),
    Assign,
    Commit(u8),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let who = 0u8..3;
    let instance = prop::option::of(0u8..2);
    let step = prop_oneof![
        3 => (who.clone(), instance).prop_map(|(who, instance)| Step::Start(who, instance)),
        8 => who.clone().prop_map(Step::Beat),
        1 => who.clone().prop_map(Step::LostResponse),
        1 => who.clone().prop_map(Step::Leave),
        2 => who.clone().prop_map(Step::LeaveForNow),
        1 => who.clone().prop_map(Step::Expire),
        1 => (who.clone(), 0u8..2).prop_map(|(who, instance)| Step::Replace(who, instance)),
        5 => Just(Step::Assign),
        4 => who.prop_map(Step::Commit),
    ];
    prop::collection::vec(step, 0..60)
}

#[derive(Default)]
struct LateCommits {
    group: Driver,
    numbers: BTreeMap<MemberId, ProcessNumber>,
    last_number: ProcessNumber,
    /// The processes that had each partition, in order.
    owners: BTreeMap<i32, Vec<ProcessNumber>>,
    sent: Vec<SentCommit>,
}

impl LateCommits {
    fn run(&mut self, step: &Step) {
        let name = |who: &u8| format!("m{who}");
        match step {
            Step::Start(who, instance) => {
                let instance = instance.and_then(|n| InstanceId::new(&format!("i{n}")).ok());
                self.start(&name(who), instance, false);
            }
            Step::Replace(who, instance) => {
                self.start(&name(who), InstanceId::new(&format!("i{instance}")).ok(), true);
            }
            Step::Beat(who) | Step::LostResponse(who) => {
                let id = member(&name(who));
                let Some(before) = self.group.processes.get(&id).cloned() else { return };
                if self.group.beat(&name(who)).is_err() {
                    self.group.processes.remove(&id);
                } else if matches!(step, Step::LostResponse(_)) {
                    let now = self.group.processes[&id].has.clone();
                    let has = before.has.intersection(&now).copied().collect();
                    self.group.processes.insert(id, Process { has, ..before });
                }
            }
            Step::Leave(who) => self.leave(&name(who), MemberEpoch::LEAVE),
            Step::LeaveForNow(who) => self.leave(&name(who), MemberEpoch::LEAVE_FOR_NOW),
            Step::Expire(who) => {
                let out = self.group.group.removal_changes(&[member(&name(who))], Timestamp(2));
                self.group.processes.remove(&member(&name(who)));
                self.group.replay(out);
            }
            Step::Assign => self.group.assign(),
            Step::Commit(who) => self.commit(&name(who)),
        }
        for (id, process) in &self.group.processes {
            for at in &process.has {
                let owners = self.owners.entry(at.partition.get()).or_default();
                if owners.last() != Some(&self.numbers[id]) {
                    owners.push(self.numbers[id]);
                }
            }
        }
    }

    /// Starts a process. A process with the same member id or instance id has ended before.
    fn start(&mut self, name: &str, instance: Option<InstanceId>, replaces: bool) {
        let id = member(name);
        let rival = instance.as_ref().and_then(|instance| self.group.group.instances.get(instance)).cloned();
        let before = self.group.processes.remove(&id);
        let gone = rival.filter(|rival| replaces && *rival != id);
        let rival = gone.and_then(|rival| Some((rival.clone(), self.group.processes.remove(&rival)?)));
        self.group.processes.insert(id.clone(), Process { instance, ..Process::default() });
        self.group.replaces = replaces;
        if self.group.join(name).is_ok() {
            self.last_number += 1;
            self.numbers.insert(id, self.last_number);
        } else {
            self.group.processes.remove(&id);
            self.group.processes.extend(before.map(|before| (id, before)).into_iter().chain(rival));
        }
        self.group.replaces = false;
    }

    fn leave(&mut self, name: &str, epoch: MemberEpoch) {
        if self.group.processes.contains_key(&member(name)) && self.group.send(name, epoch, None).is_ok() {
            self.group.processes.remove(&member(name));
        }
    }

    fn commit(&mut self, name: &str) {
        let Some(process) = self.group.processes.get(&member(name)) else { return };
        let by = Committer::Member(member(name), process.epoch, process.instance.clone());
        for partition in self.group.has(name) {
            let turn = self.owners[&partition].len() - 1;
            self.sent.push(SentCommit { by: by.clone(), partition, turn });
        }
    }

    /// A late commit must not be accepted after another process had the partition.
    fn check(&self) {
        for commit in &self.sent {
            let owners = &self.owners[&commit.partition];
            let is_over = owners.len() - 1 > commit.turn;
            let accepted = self.group.commit(commit.by.clone(), commit.partition, 1).is_ok();
            assert!(!(is_over && accepted), "{commit:?} was accepted after {owners:?} had the partition");
        }
    }
}

fn static_process(group: &mut Driver, name: &str, instance: &str) {
    let instance = Some(InstanceId::new(instance).unwrap());
    group.processes.insert(member(name), Process { instance, ..Process::default() });
    group.join(name).unwrap();
}

fn commit_of(group: &Driver, name: &str) -> Committer {
    let process = &group.processes[&member(name)];
    Committer::Member(member(name), process.epoch, process.instance.clone())
}

#[test]
fn a_static_members_id_that_comes_back_does_not_revive_old_commits() {
    let mut group = Driver::new(1);
    static_process(&mut group, "a", "i");
    group.settle();
    let late = commit_of(&group, "a");
    // Another process takes over and commits. Then a process with the first id comes back.
    group.leave("a", MemberEpoch::LEAVE_FOR_NOW);
    static_process(&mut group, "b", "i");
    assert_eq!(group.has("b"), [0], "without a new assignment");
    assert!(group.commit(commit_of(&group, "b"), 0, 500).is_ok());
    group.leave("b", MemberEpoch::LEAVE_FOR_NOW);
    static_process(&mut group, "a", "i");
    assert_eq!(group.commit(late.clone(), 0, 100), Err(ErrorCode::FencedMemberEpoch));
    group.settle();
    assert_eq!(group.has("a"), [0]);
    assert_eq!(group.commit(late, 0, 100), Err(ErrorCode::StaleMemberEpoch));
    assert!(group.commit(commit_of(&group, "a"), 0, 600).is_ok());
}

#[test]
fn a_member_that_takes_another_instance_id_gives_up_its_partitions() {
    let mut group = Driver::new(1);
    static_process(&mut group, "a", "i1");
    group.settle();
    let late = commit_of(&group, "a");
    static_process(&mut group, "b", "i2");
    group.leave("b", MemberEpoch::LEAVE_FOR_NOW);
    static_process(&mut group, "a", "i2");
    assert_eq!(group.beat("a").unwrap().assignment.unwrap_or_default(), Partitions::new());
    assert!(group.commit(late.clone(), 0, 100).is_err());
    group.settle();
    assert_eq!(group.has("a"), [0]);
    assert_eq!(group.commit(late, 0, 100), Err(ErrorCode::StaleMemberEpoch));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, ..ProptestConfig::default() })]
    #[test]
    fn no_commit_counts_after_another_process_had_the_partition(steps in steps()) {
        let mut world = LateCommits { group: Driver::new(2), ..LateCommits::default() };
        for step in &steps {
            world.run(step);
            world.check();
        }
    }
}
