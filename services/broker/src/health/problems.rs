//! Converts this broker's problems to the API's messages.

use thalweg_partition::problems::{Problem, ProblemKind, Problems};
use thalweg_proto::v1;
use thalweg_types::BrokerId;

/// The most problems that one answer lists.
const MAX_LISTED: usize = 1_000;

/// The problems of the broker `me`. If there are too many, the last entry says how many are left out.
pub fn to_proto(problems: &Problems, me: BrokerId) -> Vec<v1::Problem> {
    let convert = |problem: Problem| v1::Problem {
        kind: kind(problem.kind) as i32,
        broker_id: me.get(),
        subject: problem.subject,
        message: problem.message,
        remedy: problem.remedy,
    };
    let mut listed = problems.list(MAX_LISTED);
    let all: u64 = ProblemKind::ALL.into_iter().map(|kind| problems.count(kind)).sum();
    if let Some(last) = listed.get_mut(MAX_LISTED - 1).filter(|_| all > MAX_LISTED as u64) {
        last.subject = "further problems".to_owned();
        last.message = format!("{} further problems are not listed", all + 1 - MAX_LISTED as u64);
        last.remedy = "solve the listed problems first, or read the broker's log, which names all".to_owned();
    }
    listed.into_iter().map(convert).collect()
}

fn kind(kind: ProblemKind) -> v1::ProblemKind {
    match kind {
        ProblemKind::DamagedData => v1::ProblemKind::DamagedData,
        ProblemKind::DataSetAside => v1::ProblemKind::DataSetAside,
        ProblemKind::FullDisk => v1::ProblemKind::FullDisk,
        ProblemKind::WrongClock => v1::ProblemKind::WrongClock,
        ProblemKind::Unreachable => v1::ProblemKind::Unreachable,
        ProblemKind::WaitingPartition => v1::ProblemKind::WaitingPartition,
        ProblemKind::UnknownOutcome => v1::ProblemKind::UnknownOutcome,
        ProblemKind::ObjectStore => v1::ProblemKind::ObjectStore,
        ProblemKind::HeldRetention => v1::ProblemKind::HeldRetention,
        ProblemKind::Backup => v1::ProblemKind::Backup,
        ProblemKind::Mirror => v1::ProblemKind::Mirror,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_the_api_is_reported() {
        let known: Vec<_> = ProblemKind::ALL.into_iter().map(kind).collect();
        for number in 1..100 {
            let Ok(kind) = v1::ProblemKind::try_from(number) else { continue };
            // The leading controller decides which brokers are slow.
            assert!(known.contains(&kind) || kind == v1::ProblemKind::SlowBroker, "{kind:?}");
        }
    }

    #[test]
    fn a_cut_list_says_how_many_problems_it_lacks() {
        let problems = Problems::default();
        let add = |number: usize| problems.set(ProblemKind::DamagedData, &number.to_string(), "damaged", "");
        let last = || to_proto(&problems, BrokerId(1)).remove(MAX_LISTED - 1).message;
        (0..MAX_LISTED).for_each(add);
        assert_eq!(last(), "damaged");
        add(MAX_LISTED);
        assert_eq!(last(), "2 further problems are not listed");
    }
}
