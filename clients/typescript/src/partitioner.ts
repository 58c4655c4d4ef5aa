const FACTOR = 0x5bd1e995;

/** Returns the partition of a key. It is the same as in all other clients of Thalweg, and in Kafka's Java client. */
export function partitionForKey(key: Uint8Array | string, partitions: number): number {
  const bytes = typeof key === "string" ? Buffer.from(key) : key;
  // This is the 32-bit murmur2 hash. Bytes beyond the end count as 0.
  const word = (at: number): number =>
    (bytes[at] ?? 0) | ((bytes[at + 1] ?? 0) << 8) | ((bytes[at + 2] ?? 0) << 16) | ((bytes[at + 3] ?? 0) << 24);
  let h = 0x9747b28c ^ bytes.length;
  let at = 0;
  for (; at + 4 <= bytes.length; at += 4) {
    const k = Math.imul(word(at), FACTOR);
    h = Math.imul(h, FACTOR) ^ Math.imul(k ^ (k >>> 24), FACTOR);
  }
  if (at < bytes.length) h = Math.imul(h ^ word(at), FACTOR);
  h = Math.imul(h ^ (h >>> 13), FACTOR);
  return ((h ^ (h >>> 15)) & 0x7fffffff) % partitions;
}
