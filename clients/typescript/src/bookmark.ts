import { ThalwegError } from "./error.js";
import type { Chunk } from "./fetcher.js";
import type { Topic } from "./gen/thalweg/v1/admin_pb.js";
import { toNumber } from "./options.js";

/** Where a read without a group resumes. Begin with `{}`: the read fills it. It can be stored as JSON. */
export interface Bookmark {
  /** The `id` of the topic. */
  topic_id?: string;
  /** The next offset of each partition. A partition that was added later starts at 0. */
  offsets?: Record<number, number>;
  /** The leader epoch of each offset. It shows whether other records have replaced those that were read. */
  epochs?: Record<number, number>;
}

/** Returns a copy of a stored bookmark, or nothing for an empty one. Refuses one that does not belong to the topic. */
export function checked(bookmark: Bookmark, topic: Topic): Required<Bookmark> | undefined {
  if (Object.prototype.toString.call(bookmark) !== "[object Object]") {
    throw new TypeError("bookmark must be an object, which is empty for the first read");
  }
  if (Object.keys(bookmark).length === 0) return undefined;
  if (bookmark.topic_id !== topic.topicId) {
    const text = `the bookmark is not from the present topic ${topic.name}, which may have been created again`;
    throw new ThalwegError("OFFSET_OUT_OF_RANGE", `${text}; start with a new one`);
  }
  const offsets = numbers("an offset", bookmark.offsets);
  const unknown = Object.keys(offsets).find((partition) => !topic.partitions[Number(partition)]);
  if (unknown !== undefined) {
    throw new ThalwegError("UNKNOWN_PARTITION", `the bookmark names ${topic.name}-${unknown}, which does not exist`);
  }
  return { topic_id: topic.topicId, offsets, epochs: numbers("an epoch", bookmark.epochs) };
}

function numbers(what: string, byPartition: Record<number, number> = {}): Record<number, number> {
  return Object.fromEntries(Object.entries(byPartition).map(([index, value]) => [index, toNumber(what, value)]));
}

/** Moves the bookmark past the first `count` records of a chunk, and the offsets without records that follow. */
export function advance(bookmark: Required<Bookmark>, chunk: Chunk, count: number): void {
  if (chunk.next === chunk.first) return;
  bookmark.offsets[chunk.partition] = chunk.records[count]?.offset ?? chunk.next;
  bookmark.epochs[chunk.partition] = chunk.epoch ?? -1;
}
