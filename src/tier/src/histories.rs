//! Finds out whether another history of the metadata has used a cluster's folder.
//!
//! Restored controllers, and a copy of a whole cluster, have the cluster's id and so its folder. They must not delete
//! what the other history needs. So each history regularly writes a mark with its position. These are the only objects,
//! besides the descriptions of topics, that are written more than once.

use crate::TierError;
use crate::encoding::{get_checked, put_checked};
use bytes::Buf;
use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore};
use ring::digest::{SHA256, digest};
use std::time::Duration;
use thalweg_core::MetadataVersion;
use thalweg_core::metadata::{MetadataImage, Position};

/// The version in the mark of a history that has seen another one.
const CONTESTED: u64 = u64::MAX;

/// The users of a cluster's folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Users {
    /// Only this history. It may delete objects.
    OnlyThis,
    /// An earlier leadership of this history has written its mark a short time ago. It may be an idle original, beside
    /// which this cluster is a copy.
    NotKnownYet,
    /// Another history has used the folder, until a user claims it.
    Others,
}

/// Writes the mark of this history, and looks at the others. `image` must be current. A mark counts as old after `quiet`,
/// by the store's clock.
///
/// With `is_contested`, the mark tells a copy of this cluster that it has been seen, even if this history has not changed
/// since the copy was made.
pub async fn mark(
    store: &dyn ObjectStore,
    owner: &str,
    image: &MetadataImage,
    is_contested: bool,
    quiet: Duration,
) -> Result<Users, TierError> {
    let own = key(owner, image);
    let version = if is_contested { CONTESTED } else { image.version().get() };
    put_checked(store, &own, version.to_be_bytes().to_vec()).await?;
    let marks = list(store, owner).await?;
    let Some(now) = marks.iter().find(|mark| mark.location == own).map(|mark| mark.last_modified) else {
        return Ok(Users::NotKnownYet);
    };
    let (mut users, mut old) = (Users::OnlyThis, Vec::new());
    for mark in marks.into_iter().filter(|mark| mark.location != own) {
        let version = match get_checked(store, &mark.location, |mut bytes| bytes.try_get_u64().ok()).await {
            Err(TierError::Missing(_)) => continue,
            Err(TierError::Damaged(_) | TierError::NewerFormat(_)) => return Ok(Users::Others),
            version => MetadataVersion(version?),
        };
        let is_own_past = image
            .positions()
            .any(|end| version <= end.version && mark.location.filename() == Some(&name(end, image)));
        if !is_own_past {
            return Ok(Users::Others);
        }
        match (now - mark.last_modified).to_std().is_ok_and(|age| age >= quiet) {
            true => old.push(mark.location),
            false => users = Users::NotKnownYet,
        }
    }
    crate::delete(store, old).await?;
    Ok(users)
}

/// Removes the marks of all other histories and leaderships, and returns their number. One that still runs writes its
/// mark again.
pub async fn claim(store: &dyn ObjectStore, owner: &str, image: &MetadataImage) -> Result<usize, TierError> {
    let own = key(owner, image);
    let others = Vec::from_iter(
        list(store, owner).await?.into_iter().map(|mark| mark.location).filter(|key| *key != own),
    );
    let count = others.len();
    crate::delete(store, others).await.map(|()| count)
}

/// Whether a cluster has seen another user of its folder, and nobody has claimed the folder since.
pub async fn is_shared(store: &dyn ObjectStore, owner: &str) -> Result<bool, TierError> {
    for mark in list(store, owner).await? {
        match get_checked(store, &mark.location, |mut bytes| bytes.try_get_u64().ok()).await {
            Ok(CONTESTED) => return Ok(true),
            Err(error) if !error.is_loss() => return Err(error),
            _ => {}
        }
    }
    Ok(false)
}

fn folder(owner: &str) -> Path {
    Path::from_iter([owner, "histories"])
}

async fn list(store: &dyn ObjectStore, owner: &str) -> Result<Vec<ObjectMeta>, TierError> {
    let folder = folder(owner);
    store.list(Some(&folder)).try_collect().await.map_err(|error| TierError::of_list(&folder, error))
}

fn key(owner: &str, image: &MetadataImage) -> Path {
    folder(owner).join(name(image.position(), image))
}

/// The name of the mark of a leadership. It has only a hash of the id, because one of these ids is a secret.
fn name(position: Position, image: &MetadataImage) -> String {
    let hash = digest(&SHA256, &position.leadership.map_or([0; 16], |id| id.0));
    let hex = String::from_iter(hash.as_ref()[..16].iter().map(|byte| format!("{byte:02x}")));
    format!("{hex}-{}", image.recovered_at())
}
