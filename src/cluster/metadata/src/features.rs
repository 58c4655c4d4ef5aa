//! The [feature level](thalweg_types::feature_level) that each command needs, and the command that raises the level.

use super::command::{BrokerRef, Command, CoordinatorRef, FinalizeFeatureLevel, Response};
use super::image::MetadataImage;
use super::mirror::{MirrorChange, MirrorCommand, SOURCE_BROKERS_LEVEL};
use thalweg_types::feature_level::{
    BALANCER_LEVEL, FEATURE_LEVEL, HISTORY_LEVEL, MIN_SERVING_LEVEL, MIRRORED_STATE_LEVEL,
    OLDEST_FEATURE_LEVEL,
};
use thalweg_types::{ErrorCode, Refusal};

impl Command {
    /// The feature level from which the leading controller proposes this command. At a lower level, a process
    /// of another version might not read the command, or apply it differently.
    ///
    /// `apply` does not check this level, because Raft logs of earlier versions have commands below it.
    pub fn needs_level(&self) -> u16 {
        match self {
            Command::InitCluster(_)
            | Command::FinalizeFeatureLevel(_)
            | Command::RegisterBroker(_)
            | Command::FenceBroker(_)
            | Command::UnfenceBroker(_)
            | Command::BeginControlledShutdown(_)
            | Command::UnregisterBroker(_)
            | Command::CreateTopic(_)
            | Command::DeleteTopic(_)
            | Command::CreatePartitions(_)
            | Command::AlterTopicConfig(_)
            | Command::AllocateProducerIds(_)
            | Command::AlterPartition(_)
            | Command::AlterPartitions(_)
            | Command::ElectLeaders(_)
            | Command::ReassignPartitions(_)
            | Command::DrainBroker(_)
            | Command::PutController(_)
            | Command::RemoveController(_)
            | Command::RegisterCoordinator(_)
            | Command::FenceCoordinator(_)
            | Command::BeginCoordinatorShutdown(_) => OLDEST_FEATURE_LEVEL,
            // This command comes before the raise, so that brokers notice controllers that were restored.
            Command::BeginLeadership(_) => HISTORY_LEVEL,
            Command::Mirror(MirrorCommand { change: MirrorChange::Members { .. }, .. }) => {
                MIRRORED_STATE_LEVEL
            }
            Command::Mirror(MirrorCommand { change: MirrorChange::SetSourceBrokers(_), .. }) => {
                SOURCE_BROKERS_LEVEL
            }
            Command::UnregisterCoordinator(_)
            | Command::RenewShardLease(_)
            | Command::Recovery(_)
            | Command::HandOverPartitions(_)
            | Command::ChangeAccess(_)
            | Command::RestoreAccess(_)
            | Command::SkipProducerIds(_)
            | Command::Tier(_)
            | Command::Deletion(_)
            | Command::Backup(_)
            | Command::Mirror(_) => MIN_SERVING_LEVEL,
            Command::Balancer(_) | Command::SetSlowBrokers(_) => BALANCER_LEVEL,
        }
    }

    /// Refuses a command that needs a higher level than the one in force.
    ///
    /// Errors: `CONTROLLER_NOT_AVAILABLE`. A retry helps, because the controllers raise the level themselves.
    pub fn check_level(&self, level: u16) -> Result<(), Refusal> {
        let needed = self.needs_level();
        // A cluster that is not initialized has no level.
        if level == 0 || needed <= level {
            return Ok(());
        }
        let message = format!(
            "this needs feature level {needed}, and the cluster is at level {level}; the controllers raise it when \
             all running processes support it; try again"
        );
        Err(Refusal::new(ErrorCode::ControllerNotAvailable, message))
    }
}

/// The command that raises the level. It names all processes of `image`. If another process registers before
/// the command is applied, the command fails.
pub fn finalize(image: &MetadataImage, level: u16) -> Command {
    let brokers = image.brokers().map(|broker| BrokerRef { id: broker.id, epoch: broker.epoch });
    let coordinators = image.coordinators().filter(|one| !one.fenced);
    let coordinators = coordinators.map(|one| CoordinatorRef { id: one.id, epoch: one.epoch });
    Command::FinalizeFeatureLevel(FinalizeFeatureLevel {
        level,
        brokers: brokers.collect(),
        coordinators: coordinators.collect(),
    })
}

pub(super) fn apply_level(
    image: &mut MetadataImage,
    command: &FinalizeFeatureLevel,
) -> Result<Response, Refusal> {
    let FinalizeFeatureLevel { level, brokers, coordinators } = command;
    check_upgrade(image.feature_level, *level)?;
    if *level == image.feature_level {
        return Ok(Response::Done);
    }
    let Command::FinalizeFeatureLevel(now) = finalize(image, *level) else { return Ok(Response::Done) };
    let unseen =
        now.brokers.iter().find(|broker| !brokers.contains(broker)).map(|one| format!("broker {}", one.id));
    let unseen = unseen.or_else(|| {
        let one = now.coordinators.iter().find(|one| !coordinators.contains(one))?;
        Some(format!("coordinator {}", one.id))
    });
    if let Some(who) = unseen {
        let message = format!("{who} has registered since the supported levels were checked; try again");
        return Err(Refusal::new(ErrorCode::IncompatibleFeatureLevel, message));
    }
    image.feature_level = *level;
    Ok(Response::Done)
}

/// Checks whether this program can raise a cluster from level `from` to level `to`. Only compares the
/// numbers.
///
/// Errors: `INCOMPATIBLE_FEATURE_LEVEL`.
pub fn check_upgrade(from: u16, to: u16) -> Result<(), Refusal> {
    let refuse = |message: String| Err(Refusal::field(ErrorCode::IncompatibleFeatureLevel, "level", message));
    if to < from {
        return refuse(format!(
            "the cluster is at feature level {from}; a level is never lowered, because the metadata may already depend on it"
        ));
    }
    if to > FEATURE_LEVEL {
        return refuse(format!(
            "feature level {to} is not known here, only levels up to {FEATURE_LEVEL}; install a newer version first"
        ));
    }
    Ok(())
}
