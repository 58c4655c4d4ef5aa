//! Finds out whether another history of the metadata has used a cluster's folder.
//!
//! Restored controllers, and a copy of a whole cluster, have the cluster's id and so its folder. They must
//! not delete what the other history needs. So each history regularly writes a mark with its position. These
//! are the only objects, besides the descriptions of topics, that are written more than once.

use bytes::Buf;
use data_encoding::HEXLOWER;
use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore};
use ring::digest::{SHA256, digest};
use std::time::Duration;
use thalweg_metadata::{MetadataImage, Position};
use thalweg_object_store::{TierError, delete, get_checked, put_checked};
use thalweg_types::MetadataVersion;

/// The version in the mark of a history that has seen another one.
const CONTESTED: u64 = u64::MAX;

/// The users of a cluster's folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Users {
    /// Only this history. It may delete objects.
    OnlyThis,
    /// An earlier leadership of this history has written its mark a short time ago. It may be an idle
    /// original, beside which this cluster is a copy.
    NotKnownYet,
    /// No other history is seen, but the store refuses to renew marks. So they prove too little for
    /// replacing or deleting objects.
    Unmarked,
    /// Another history has used the folder, until a user claims it.
    Others,
}

/// Keeps the mark of this history current, together with the other brokers.
///
/// A broker writes the mark only if no other broker has written it since its previous round. Some stores
/// allow only one write a second for a key, and a versioned bucket keeps every write.
#[derive(Debug, Default)]
pub struct Marker {
    /// The mark at the end of the previous round.
    previous: Option<ObjectMeta>,
}

impl Marker {
    /// Writes the mark of this history if that is due, and looks at the others. `image` must be current. A
    /// mark counts as old after `quiet`, by the store's clock.
    ///
    /// With `is_contested`, the mark tells a copy of this cluster that it has been seen, even if this history
    /// has not changed since the copy was made.
    pub async fn mark(
        &mut self,
        store: &dyn ObjectStore,
        owner: &str,
        image: &MetadataImage,
        is_contested: bool,
        quiet: Duration,
    ) -> Result<Users, TierError> {
        let own = key(owner, image);
        let find_own = |marks: &[ObjectMeta]| marks.iter().find(|mark| mark.location == own).cloned();
        let previous = self.previous.take();
        let mut marks = list(store, owner).await?;
        let found = find_own(&marks);
        let is_renewed = previous.is_some() && found.is_some() && found != previous;
        if is_contested || !is_renewed {
            let version = if is_contested { CONTESTED } else { image.version().get() };
            let written = put_checked(store, &own, version.to_be_bytes().to_vec()).await;
            marks = list(store, owner).await?;
            // The store may refuse a write because another broker writes at the same time.
            if find_own(&marks) == found {
                written?;
            }
        }
        self.previous = find_own(&marks);
        find_users(store, image, &own, marks, quiet).await
    }
}

/// Looks at the other marks after the store has refused to overwrite this history's. Fails without that mark,
/// because others could not see this history. With `is_contested`, a second mark tells them of the conflict.
pub async fn users_without_marking(
    store: &dyn ObjectStore,
    owner: &str,
    image: &MetadataImage,
    is_contested: bool,
) -> Result<Users, TierError> {
    let own = key(owner, image);
    let mut marks = list(store, owner).await?;
    if !marks.iter().any(|mark| mark.location == own) {
        return Err(TierError::Missing(own));
    }
    let second = folder(owner).join(format!("{}-contested", name(image.position(), image)));
    let has_second = marks.iter().any(|mark| mark.location == second);
    marks.retain(|mark| mark.location != second);
    if find_users(store, image, &own, marks, Duration::MAX).await? != Users::Others {
        return Ok(Users::Unmarked);
    }
    if is_contested && !has_second {
        put_checked(store, &second, CONTESTED.to_be_bytes().to_vec()).await?;
    }
    Ok(Users::Others)
}

/// Reads all marks but `own`, and deletes the old ones of this history.
async fn find_users(
    store: &dyn ObjectStore,
    image: &MetadataImage,
    own: &Path,
    marks: Vec<ObjectMeta>,
    quiet: Duration,
) -> Result<Users, TierError> {
    let Some(now) = marks.iter().find(|mark| mark.location == *own).map(|mark| mark.last_modified) else {
        return Ok(Users::NotKnownYet);
    };
    let mut users = Users::OnlyThis;
    let mut old = Vec::new();
    for mark in marks.into_iter().filter(|mark| mark.location != *own) {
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
    if let Err(error) = delete(store, old).await {
        tracing::debug!(%error, "could not delete old marks; the next round tries again");
    }
    Ok(users)
}

/// Removes the marks of all other histories and leaderships, and returns their number. One that still runs
/// writes its mark again.
pub async fn claim(store: &dyn ObjectStore, owner: &str, image: &MetadataImage) -> Result<usize, TierError> {
    let own = key(owner, image);
    let others = Vec::from_iter(
        list(store, owner).await?.into_iter().map(|mark| mark.location).filter(|key| *key != own),
    );
    let count = others.len();
    delete(store, others).await.map(|()| count)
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
    let hex = HEXLOWER.encode(&hash.as_ref()[..16]);
    format!("{hex}-{}", image.recovered_at())
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::memory::InMemory;

    /// Lets each broker run one round, and returns the number of writes.
    async fn round(store: &InMemory, brokers: &mut [Marker]) -> usize {
        let mut writes = 0;
        for broker in brokers {
            let before = list(store, "a").await.unwrap();
            let users = broker.mark(store, "a", &MetadataImage::new(), false, Duration::ZERO).await;
            assert_eq!(users, Ok(Users::OnlyThis));
            writes += usize::from(list(store, "a").await.unwrap() != before);
        }
        writes
    }

    #[tokio::test]
    async fn one_broker_writes_the_mark_and_another_takes_over() {
        let store = InMemory::new();
        let mut brokers: [Marker; 5] = Default::default();
        assert_eq!(round(&store, &mut brokers).await, 5);
        for _ in 0..3 {
            assert_eq!(round(&store, &mut brokers).await, 1);
        }
        // The last broker, which is the writer, stops.
        for writes in [0, 1, 1] {
            assert_eq!(round(&store, &mut brokers[..4]).await, writes);
        }
    }
}
