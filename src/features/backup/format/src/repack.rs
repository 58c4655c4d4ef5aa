//! Moves the last extents out of shared objects that are mostly unused, so that those objects can expire.

use crate::{ObjectId, ObjectSizes, ObjectWriter, Point, PointId, Series};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use thalweg_object_store::{TierError, objects};
use thalweg_types::crc32c;

/// The most objects that are read for one point.
const MAX_OBJECTS: usize = 16;
/// An object is repacked if a point uses less than one in so many of its bytes.
const USED_SHARE: u64 = 4;

/// Changes a point that is not saved yet. After an error, it is as before.
pub async fn repack(
    series: &Series,
    id: PointId,
    point: &mut Point,
    sizes: &ObjectSizes,
) -> Result<(), TierError> {
    let mut contents = BTreeMap::new();
    for object in mostly_unused(point, sizes) {
        match objects::get(&*series.store.objects, &series.object_path(object)).await {
            Ok(content) => drop(contents.insert(object, content)),
            Err(error) if error.is_loss() => {}
            Err(error) => return Err(error),
        }
    }
    if contents.is_empty() {
        return Ok(());
    }
    let mut repacked = point.clone();
    let mut writer = ObjectWriter::new(series.clone(), id);
    for partition in repacked.partitions_mut() {
        for extent in partition.extents.iter_mut().chain(&mut partition.id_extents) {
            let range = extent.position as usize..extent.position as usize + extent.len as usize;
            // A damaged extent stays where it is, so that a verification names it.
            let is_intact = |content: &&Bytes| {
                content.get(range.clone()).is_some_and(|bytes| crc32c::of(bytes) == extent.crc)
            };
            let Some(content) = contents.get(&extent.object).filter(is_intact) else { continue };
            let place = writer.write_shared(&[content.slice(range)]).await;
            extent.object = place.object;
            extent.position = place.position;
        }
    }
    if let Some((_, error)) = writer.finish().await.pop_first() {
        return Err(error);
    }
    *point = repacked;
    Ok(())
}

/// The oldest of the shared objects that the point hardly uses.
fn mostly_unused(point: &Point, sizes: &ObjectSizes) -> BTreeSet<ObjectId> {
    let mut used = BTreeMap::<ObjectId, u64>::new();
    for extent in point.extents().filter(|extent| extent.is_shared) {
        *used.entry(extent.object).or_default() += u64::from(extent.len);
    }
    used.retain(|object, used| sizes.get(object).is_some_and(|size| *used * USED_SHARE < *size));
    used.into_keys().take(MAX_OBJECTS).collect()
}
