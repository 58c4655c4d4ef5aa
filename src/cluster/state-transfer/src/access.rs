//! Keeps a restored topic as protected as its original.

use crate::{
    CALL_TIME, Cut, Import, Mirrored, Mode, Parts, Replacement, TopicCopy, TopicState, decode_part,
    encode_part,
};
use bytes::Bytes;
use std::sync::Arc;
use thalweg_cluster_logs::{CallFuture, LocalBroker};
use thalweg_proto::ApiError;
use thalweg_types::access::{AccessChange, AccessRule, MAX_ACCESS_CHANGES};
use tokio::time::Instant;

/// The deny rules of topics. The only part has the id of the cut's cluster, and its rules.
pub struct DenyRules(pub Arc<LocalBroker>);

impl TopicState for DenyRules {
    fn export<'a>(&'a self, cut: &'a dyn Cut, _: &'a [TopicCopy], parts: Parts) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let mut rules = cut.access_rules();
            rules.retain(|rule| rule.deny);
            parts.send(encode_part(&(cut.cluster_id(), rules))).await;
            Ok(())
        })
    }

    /// A topic can get its rules before it is created.
    fn import<'a>(&'a self, part: Bytes, import: Import<'a>) -> CallFuture<'a, ()> {
        Box::pin(async move {
            let (cluster_id, saved): (String, Vec<AccessRule>) = decode_part(&part)?;
            let is_own = self.0.context.metadata.image().cluster_id().is_some_and(|id| *id.0 == *cluster_id);
            if import.is_whole && !is_own && import.mode == Mode::Apply {
                let image = self.0.context.metadata.snapshot();
                let is_new = |rule: &&AccessRule| !image.access().rules().contains(rule);
                let new = saved.iter().filter(is_new).filter(|rule| rule.why_ineffective().is_none());
                add_rules(&self.0, &Vec::from_iter(new.cloned())).await?;
            }
            for topic in import.topics {
                let image = self.0.context.metadata.snapshot();
                if image.topic_by_id(topic.id).is_none_or(|own| own.awaits_restored_offsets()) {
                    // The rules of a topic that exists are newer. Those of a deleted one may have been cleaned up.
                    let has_original =
                        is_own && topic.id != topic.source_id && image.topic_by_id(topic.source_id).is_some();
                    let saved: &[AccessRule] = if has_original { &[] } else { &saved };
                    protect_copy(
                        &self.0,
                        topic.source_name.as_str(),
                        topic.name.as_str(),
                        saved,
                        import.mode,
                    )
                    .await?;
                }
            }
            Ok(())
        })
    }

    fn replacement<'a>(
        &'a self,
        _: &'a dyn Cut,
        _: Mirrored<'a>,
    ) -> CallFuture<'a, Option<Box<dyn Replacement + 'a>>> {
        Box::pin(async { Ok(None) })
    }
}

/// Gives the name `copy` the deny rules that this cluster, or `saved`, has for the name `original`. Call it before
/// clients can read the copy.
///
/// Errors: `POLICY_VIOLATION` if a rule would let somebody read the copy, but not the original.
pub async fn protect_copy(
    local: &LocalBroker,
    original: &str,
    copy: &str,
    saved: &[AccessRule],
    mode: Mode,
) -> Result<(), ApiError> {
    let rules = local.context.metadata.snapshot().authorizer().denials_for_copy(original, copy, saved)?;
    if mode == Mode::Check {
        return Ok(());
    }
    add_rules(local, &rules).await
}

async fn add_rules(local: &LocalBroker, rules: &[AccessRule]) -> Result<(), ApiError> {
    for some in rules.chunks(MAX_ACCESS_CHANGES) {
        let changes = some.iter().cloned().map(AccessChange::AddRule).collect();
        let version = local.controller.change_access(changes, CALL_TIME).await?;
        local.wait_applied(version.get(), Instant::now() + CALL_TIME).await?;
        for rule in some {
            tracing::info!(%rule, "a restore has added a deny rule");
        }
    }
    Ok(())
}
