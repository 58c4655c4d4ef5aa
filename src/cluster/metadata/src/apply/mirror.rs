//! Commands that create, change and delete mirrors.

mod topics;

pub(super) use topics::{check_not_copied, check_not_read_only, release_if_orphaned, with_epochs};

use crate::command::Response;
use crate::image::{MetadataImage, TopicImage};
use crate::mirror::{
    MAX_MIRRORS, Mirror, MirrorChange, MirrorCommand, MirrorSpec, Pause, Phase, TopicMirror,
};
use std::sync::Arc;
use thalweg_types::access::{AccessChange, AccessRule, RoleMember};
use thalweg_types::{ErrorCode, Refusal, TopicName};

/// The longest name of a mirror, in bytes.
const MAX_NAME_LEN: usize = 64;

pub(super) fn change(image: &mut MetadataImage, command: &MirrorCommand) -> Result<Response, Refusal> {
    // A change can fail after its first step.
    let mut next = image.clone();
    apply(&mut next, &command.mirror, &command.change)?;
    *image = next;
    Ok(Response::Done)
}

fn apply(image: &mut MetadataImage, name: &str, change: &MirrorChange) -> Result<(), Refusal> {
    match change {
        MirrorChange::Create(spec) => create(image, name, spec)?,
        MirrorChange::Delete => delete(image, name)?,
        MirrorChange::Alter(spec) => {
            let mirror = existing(image, name)?;
            if mirror.spec.source_cluster != spec.source_cluster {
                return Err(refusal(format!("mirror {name} copies cluster {}", mirror.spec.source_cluster)));
            }
            if mirror.spec.access != spec.access {
                // The addresses belong to the listener that the old credentials were for.
                mirror.source_brokers.clear();
            }
            mirror.spec = Arc::clone(spec);
        }
        MirrorChange::SetPaused(is_paused) => {
            existing(image, name)?.pause = is_paused.then_some(Pause::Requested);
        }
        MirrorChange::SetPromoted => {
            check_all_promoted(image, name)?;
            existing(image, name)?.is_promoted = true;
        }
        MirrorChange::ClearWarnings => {
            existing(image, name)?;
            update_topics(image, name, |origin| origin.warnings.clear());
        }
        MirrorChange::AddTopic { topic, origin, epochs } => topics::add(image, name, topic, origin, epochs)?,
        MirrorChange::Topics(changes) => {
            existing(image, name)?;
            changes.iter().try_for_each(|(id, change)| topics::change(image, name, *id, change))?;
        }
        MirrorChange::Rules { added, removed } => change_rules(image, name, added, removed)?,
        MirrorChange::Members { added, removed } => change_members(image, name, added, removed)?,
        MirrorChange::SetSourceBrokers(addresses) => {
            existing(image, name)?.source_brokers.clone_from(addresses)
        }
    }
    Ok(())
}

fn create(image: &mut MetadataImage, name: &str, spec: &Arc<MirrorSpec>) -> Result<(), Refusal> {
    if name.len() > MAX_NAME_LEN || TopicName::new(name).is_err() {
        let message =
            format!("a mirror's name has 1 to {MAX_NAME_LEN} letters, digits, \".\", \"_\" or \"-\"");
        return Err(Refusal::field(ErrorCode::InvalidRequest, "name", message));
    }
    match image.mirrors().get(name) {
        Some(present) if present.spec == *spec && !present.is_promoted => return Ok(()),
        Some(_) => return Err(refusal(format!("mirror {name} exists; alter it, or choose another name"))),
        None if image.mirrors().len() >= MAX_MIRRORS => {
            return Err(refusal(format!("a cluster has at most {MAX_MIRRORS} mirrors")));
        }
        None => {}
    }
    if image.cluster_id().is_some_and(|own| *own.0 == *spec.source_cluster) {
        return Err(Refusal::field(ErrorCode::InvalidRequest, "source", "a cluster cannot mirror itself"));
    }
    let mirror = Mirror {
        spec: Arc::clone(spec),
        pause: None,
        is_promoted: false,
        promoted: Arc::default(),
        rules: Arc::default(),
        members: Arc::default(),
        source_brokers: Vec::new(),
    };
    Arc::make_mut(&mut image.mirrors).mirrors.insert(name.to_owned(), Arc::new(mirror));
    Ok(())
}

fn delete(image: &mut MetadataImage, name: &str) -> Result<(), Refusal> {
    check_all_promoted(image, name)?;
    update_topics(image, name, |origin| {
        origin.phase = Phase::Released;
        origin.warnings.clear();
    });
    Arc::make_mut(&mut image.mirrors).mirrors.remove(name);
    Ok(())
}

fn check_all_promoted(image: &MetadataImage, name: &str) -> Result<(), Refusal> {
    match image.topics_of_mirror(name).find(|(_, origin)| origin.phase.is_read_only()) {
        Some((topic, _)) => Err(refusal(format!(
            "mirror {name} still copies topic \"{}\"; promote its topics, or pause it and delete them",
            topic.name
        ))),
        None => Ok(()),
    }
}

fn change_rules(
    image: &mut MetadataImage,
    name: &str,
    added: &[AccessRule],
    removed: &[AccessRule],
) -> Result<(), Refusal> {
    // A rule that this cluster had before is not the mirror's, so it stays when the source removes it.
    let added = Vec::from_iter(added.iter().filter(|rule| !image.access.rules().contains(rule)));
    let own = Arc::make_mut(&mut active(image, name)?.rules);
    let mut changes = Vec::new();
    for rule in removed {
        if own.remove(rule) {
            changes.push(AccessChange::RemoveRule(rule.clone()));
        }
    }
    for rule in added {
        own.insert(rule.clone());
        changes.push(AccessChange::AddRule(rule.clone()));
    }
    image.access.change(image.version, &changes)
}

fn change_members(
    image: &mut MetadataImage,
    name: &str,
    added: &[RoleMember],
    removed: &[RoleMember],
) -> Result<(), Refusal> {
    let added = Vec::from_iter(added.iter().filter(|member| !image.access.has_member(member)));
    let own = Arc::make_mut(&mut active(image, name)?.members);
    let mut changes = Vec::new();
    for member in removed {
        if own.remove(member) {
            changes.push(AccessChange::RemoveMember(member.clone()));
        }
    }
    for member in added {
        own.insert(member.clone());
        changes.push(AccessChange::AddMember(member.clone()));
    }
    image.access.change(image.version, &changes)
}

/// Pauses all mirrors after the metadata went back in time. A topic whose promotion was lost must not copy again.
pub(super) fn pause_all(image: &mut MetadataImage) {
    if image.mirrors().is_empty() {
        return;
    }
    for mirror in Arc::make_mut(&mut image.mirrors).mirrors.values_mut().filter(|one| !one.is_promoted) {
        Arc::make_mut(mirror).pause = Some(Pause::Recovered);
    }
}

fn existing<'a>(image: &'a mut MetadataImage, name: &str) -> Result<&'a mut Mirror, Refusal> {
    let found = Arc::make_mut(&mut image.mirrors).mirrors.get_mut(name).map(Arc::make_mut);
    found
        .ok_or_else(|| Refusal::field(ErrorCode::InvalidRequest, "name", "there is no mirror with this name"))
}

/// A mirror that is neither paused nor promoted.
fn active<'a>(image: &'a mut MetadataImage, name: &str) -> Result<&'a mut Mirror, Refusal> {
    let mirror = existing(image, name)?;
    if mirror.pause.is_some() || mirror.is_promoted {
        return Err(refusal(format!("mirror {name} is paused or promoted")));
    }
    Ok(mirror)
}

fn update_topics(image: &mut MetadataImage, name: &str, update: impl Fn(&mut TopicMirror)) {
    for topic in Vec::from_iter(image.topics_of_mirror(name).map(|(topic, _)| Arc::clone(topic))) {
        update_origin(image, &topic, &update);
    }
}

fn update_origin(image: &mut MetadataImage, topic: &TopicImage, update: impl FnOnce(&mut TopicMirror)) {
    let topic = image.topics.get_mut(&topic.name).map(Arc::make_mut);
    if let Some(origin) = topic.and_then(|topic| topic.mirror.as_mut()) {
        update(Arc::make_mut(origin));
    }
}

fn refusal(message: String) -> Refusal {
    Refusal::field(ErrorCode::PolicyViolation, "name", message)
}
