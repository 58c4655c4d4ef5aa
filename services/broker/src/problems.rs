//! Converts this broker's problems to the API's messages.

use thalweg_core::BrokerId;
use thalweg_partition::problems::{Problem, ProblemKind, Problems};
use thalweg_proto::v1;

/// The most problems that one answer lists.
const MAX_LISTED: usize = 1_000;

/// The problems of the broker `me`.
pub fn to_proto(problems: &Problems, me: BrokerId) -> Vec<v1::Problem> {
    let convert = |problem: Problem| v1::Problem {
        kind: kind(problem.kind) as i32,
        broker_id: me.get(),
        subject: problem.subject,
        message: problem.message,
        remedy: problem.remedy,
    };
    problems.list(MAX_LISTED).into_iter().map(convert).collect()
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
            assert!(known.contains(&kind), "{kind:?}");
        }
    }
}
