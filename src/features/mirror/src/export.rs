//! The source's side: what this cluster tells the mirror of another one.

use crate::follow::rules::is_of_promoted_topic;
use crate::{Mirrors, chain, spec};
use futures_util::StreamExt;
use futures_util::future::try_join;
use futures_util::stream::{self, BoxStream};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use thalweg_cluster_logs::caller::Access;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::mirror::Mirror;
use thalweg_proto::ApiError;
use thalweg_proto::internal::v1::{
    ExportRulesRequest, ExportRulesResponse, ExportStateRequest, ExportStateResponse,
};
use thalweg_state_transfer::{LiveCut, Parts, StateKind, TopicCopy, encode_part};
use thalweg_types::access::{AccessRule, Operation, Resource, ResourceType, RoleMember};
use thalweg_types::{ErrorCode, Offset, TopicId};
use tokio::sync::mpsc;

/// The most exports of a broker at a time. Each holds the state of one shard in memory.
pub const MAX_RUNNING: usize = 4;
/// An export ends if its mirror takes no part for this time.
const STALL_TIME: Duration = Duration::from_secs(60);
/// The kinds that a mirror gets for its topics. The others are not those of single topics, and need other permissions.
const KINDS: [StateKind; 3] = [StateKind::Groups, StateKind::Queues, StateKind::DelayedRecords];

type Sender = mpsc::Sender<Result<ExportStateResponse, ApiError>>;

/// The parts of an export. It stops when the stream is dropped.
pub fn state(
    mirrors: Arc<Mirrors>,
    access: Access,
    request: ExportStateRequest,
) -> BoxStream<'static, Result<ExportStateResponse, ApiError>> {
    let (sender, mut receiver) = mpsc::channel(1);
    // It has its own task, so that it also ends while a stalled mirror keeps the stream from being polled.
    let task = tokio::spawn(async move {
        tokio::select! {
            result = send_state(&mirrors, &access, &request, &sender) => result,
            () = sender.closed() => Ok(()),
        }
    });
    // An incomplete export must never look complete: the mirror would delete what is missing.
    let failure = stream::once(async {
        let stopped = || ApiError::new(ErrorCode::LeaderNotAvailable, "the export has stopped");
        task.await.unwrap_or_else(|_| Err(stopped())).err().map(Err)
    });
    stream::poll_fn(move |context| receiver.poll_recv(context))
        .chain(failure.filter_map(std::future::ready))
        .boxed()
}

async fn send_state(
    mirrors: &Mirrors,
    access: &Access,
    request: &ExportStateRequest,
    sender: &Sender,
) -> Result<(), ApiError> {
    if request.groups.len() > spec::MAX_PATTERNS {
        return Err(ApiError::invalid("groups", format!("at most {}", spec::MAX_PATTERNS)));
    }
    let _turn = mirrors.exports.acquire().await;
    let image = mirrors.current_image().await?;
    let topics =
        BTreeSet::from_iter(&request.topic_ids).into_iter().map(|id| exported_topic(&image, access, id));
    let topics = topics.collect::<Result<Vec<_>, _>>()?;
    let has_reader = |id: &str| {
        if !spec::matches_any(&request.groups, id) {
            return Ok(false);
        }
        if !access.may(Operation::Describe, Resource::group(id)) {
            let message = "the mirror's user may not describe a group or queue that reads its topics; allow that, or \
                           choose the groups with `thalweg mirror alter --group`";
            return Err(ApiError::new(ErrorCode::PermissionDenied, message));
        }
        Ok(true)
    };
    let cut = LiveCut::new(&*mirrors.logs, Arc::clone(&image)).with_readers(&has_reader);
    if request.kinds.iter().any(|name| KINDS.iter().all(|kind| kind.name() != name)) {
        return Err(ApiError::new(ErrorCode::Unsupported, "a kind of state is not known"));
    }
    let send_message = |message: ExportStateResponse| async move {
        let sent = sender.send_timeout(Ok(message), STALL_TIME).await;
        sent.map_err(|_| ApiError::new(ErrorCode::Throttled, "the mirror reads too slowly"))
    };
    let earlier_lags = chain::earlier_lags(mirrors, &image, &topics).await;
    if !earlier_lags.is_empty() {
        send_message(ExportStateResponse { earlier_lags, ..Default::default() }).await?;
    }
    for kind in KINDS.into_iter().filter(|kind| request.kinds.iter().any(|name| name == kind.name())) {
        let state = mirrors.states.of(kind);
        if request.is_final {
            state.await_earlier_changes(&topics).await?;
        }
        let (parts, mut receiver) = Parts::channel();
        let send = async {
            while let Some(part) = receiver.recv().await {
                access.charge_read_quota(part.len());
                send_message(ExportStateResponse {
                    kind: kind.name().to_owned(),
                    part,
                    ..Default::default()
                })
                .await?;
            }
            Ok(())
        };
        try_join(send, state.export(&cut, &topics, parts)).await?;
    }
    // The state of a shard that has lost records meanwhile looks like a deleted one.
    if mirrors.current_image().await?.last_loss_of_offsets() != image.last_loss_of_offsets() {
        return Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, "the groups are being recovered"));
    }
    Ok(())
}

fn exported_topic(image: &MetadataImage, access: &Access, id: &[u8]) -> Result<TopicCopy, ApiError> {
    let topic =
        id.try_into().ok().and_then(|id| image.topic_by_id(TopicId(id))).filter(|topic| !topic.internal);
    let topic = topic.ok_or_else(|| ApiError::new(ErrorCode::LeaderNotAvailable, "a topic was deleted"))?;
    access.check_unnamed(Operation::Read, Resource::topic(topic.name.as_str()), "a mirrored topic")?;
    if topic.awaits_restored_offsets() || topic.lacks_offsets_lost_at(image.last_loss_of_offsets()) {
        let message = format!("the groups and queues of topic {} are being restored", topic.name);
        return Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, message));
    }
    Ok(TopicCopy {
        source_name: topic.name.clone(),
        source_id: topic.id,
        name: topic.name.clone(),
        id: topic.id,
        ends: vec![Offset(i64::MAX); topic.partitions.len()],
    })
}

/// The content of an [`ExportRulesResponse`].
#[derive(Serialize, Deserialize)]
pub struct ExportedRules {
    pub rules: Vec<AccessRule>,
    /// The further rules, which this cluster has copied from the caller's.
    pub copied_from_caller: Vec<AccessRule>,
    pub members: Vec<RoleMember>,
}

/// The access rules, and the members of roles. Nobody needs a permission to learn that
/// no rule denies anything.
pub async fn rules(
    mirrors: &Mirrors,
    access: &Access,
    request: &ExportRulesRequest,
) -> Result<ExportRulesResponse, ApiError> {
    let image = mirrors.current_image().await?;
    // Two mirrors in opposite directions would keep a removed rule for each other. A failback needs those that allow
    // something on topics, because it takes away what its source lacks.
    let of_caller =
        |mirror: &&Arc<Mirror>| mirror.spec.source_cluster == request.cluster_id && !mirror.is_promoted;
    let opposite = Vec::from_iter(image.mirrors().values().filter(of_caller));
    let is_echo = |rule: &AccessRule| {
        (rule.deny || rule.resource_type != ResourceType::Topic)
            && opposite
                .iter()
                .any(|mirror| mirror.rules.contains(rule) && !is_of_promoted_topic(rule, mirror))
    };
    let wanted = image.access().rules().iter().filter(|rule| rule.deny || !request.only_denials);
    let (copied_from_caller, rules): (Vec<_>, Vec<_>) = wanted.partition(is_echo);
    if !(request.only_denials && rules.is_empty() && copied_from_caller.is_empty()) {
        access.check(Operation::Describe, Resource::CLUSTER)?;
    }
    let named = BTreeSet::from_iter(rules.iter().map(|rule| &rule.principal));
    let is_wanted = |member: &RoleMember| !request.only_denials || named.contains(&member.role);
    let members = Vec::from_iter(image.access().members().filter(is_wanted));
    Ok(ExportRulesResponse {
        rules_and_members: encode_part(&ExportedRules { rules, copied_from_caller, members }),
    })
}
