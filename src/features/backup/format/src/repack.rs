//! Moves a point's extents out of the objects that also have other records. So records that were deleted, compacted
//! or excluded leave the store together with the last point that had them.

use crate::{Extent, ObjectId, ObjectSizes, ObjectWriter, Point, PointId, Series, batches};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use thalweg_object_store::{TierError, objects};
use thalweg_types::crc32c;

/// How many objects are in memory at the same time.
const OBJECTS_AT_ONCE: usize = 8;
/// An extent or a topic of this size gets an object of its own, so that the deletions of others do not move it again.
const OWN_OBJECT_BYTES: usize = 256 << 10;

/// Changes a point that is not saved yet. After an error, it is as before. A lost or damaged extent stays where it
/// is, so that a verification names it.
pub async fn repack(
    series: &Series,
    id: PointId,
    point: &mut Point,
    sizes: &ObjectSizes,
) -> Result<(), TierError> {
    let mut repacked = point.clone();
    let mut writer = ObjectWriter::new(series.clone(), id);
    cut_first_extents(series, &mut repacked, &mut writer).await?;
    leave_partly_used_objects(series, &mut repacked, sizes, &mut writer).await?;
    if let Some((_, error)) = writer.finish().await.pop_first() {
        return Err(error);
    }
    *point = repacked;
    Ok(())
}

/// Removes the records below the start of each partition.
async fn cut_first_extents(
    series: &Series,
    point: &mut Point,
    writer: &mut ObjectWriter,
) -> Result<(), TierError> {
    let firsts = point
        .partitions_mut()
        .filter_map(|partition| Some((partition.start, partition.extents.first_mut()?)));
    let firsts =
        Vec::from_iter(firsts.filter(|(start, first)| first.base < *start && *start < first.last.end));
    let mut reads =
        series.read_all(firsts.iter().map(|(_, first)| Extent::clone(first)).collect(), OBJECTS_AT_ONCE);
    for (start, first) in firsts {
        let bytes = match reads.next().await.expect("there is one read for each extent") {
            Ok((_, bytes)) => bytes,
            Err(error) if error.cause.is_loss() => continue,
            Err(error) => return Err(error.cause),
        };
        if let Ok(pieces) = batches::cut_before(&bytes, start) {
            first.base = start;
            write(writer, first, pieces).await;
        }
    }
    Ok(())
}

async fn leave_partly_used_objects(
    series: &Series,
    point: &mut Point,
    sizes: &ObjectSizes,
    writer: &mut ObjectWriter,
) -> Result<(), TierError> {
    // The extents in each shared object, with the indexes of their topics.
    let mut users = BTreeMap::<ObjectId, Vec<(usize, &mut Extent)>>::new();
    for (index, topic) in point.topics.iter_mut().enumerate() {
        let extents =
            topic.partitions.iter_mut().flat_map(|one| one.extents.iter_mut().chain(&mut one.id_extents));
        for extent in extents.filter(|extent| extent.is_shared) {
            users.entry(extent.object).or_default().push((index, extent));
        }
    }
    users.retain(|object, extents| {
        let used: u64 = extents.iter().map(|(_, extent)| u64::from(extent.len)).sum();
        sizes.get(object).is_some_and(|size| used < *size)
    });

    while !users.is_empty() {
        let some = Vec::from_iter(std::iter::from_fn(|| users.pop_first()).take(OBJECTS_AT_ONCE));
        let keys = Vec::from_iter(some.iter().map(|(object, _)| series.object_path(*object)));
        let contents = join_all(keys.iter().map(|key| objects::get(&*series.store.objects, key))).await;
        let mut by_topic = BTreeMap::<usize, Vec<(&mut Extent, Bytes)>>::new();
        for ((_, extents), content) in some.into_iter().zip(contents) {
            let content = match content {
                Err(error) if error.is_loss() => continue,
                content => content?,
            };
            for (topic, extent) in extents {
                if let Some(bytes) = intact_bytes(extent, &content) {
                    by_topic.entry(topic).or_default().push((extent, bytes));
                }
            }
        }
        for extents in by_topic.into_values() {
            for (extent, bytes) in extents {
                write(writer, extent, vec![bytes]).await;
            }
            writer.end_shared(OWN_OBJECT_BYTES).await;
        }
    }
    Ok(())
}

fn intact_bytes(extent: &Extent, object: &Bytes) -> Option<Bytes> {
    let range = extent.position as usize..extent.position as usize + extent.len as usize;
    (crc32c::of(object.get(range.clone())?) == extent.crc).then(|| object.slice(range))
}

/// Gives an extent a new place with these bytes.
async fn write(writer: &mut ObjectWriter, extent: &mut Extent, pieces: Vec<Bytes>) {
    extent.is_shared = pieces.iter().map(Bytes::len).sum::<usize>() < OWN_OBJECT_BYTES;
    let place =
        if extent.is_shared { writer.write_shared(&pieces).await } else { writer.write_own(pieces).await };
    extent.object = place.object;
    extent.position = place.position;
    extent.len = place.len;
    extent.crc = place.crc;
}
