/** Delays and conditions of writes. */
import { parseDuration } from "./duration.js";

/** The milliseconds of a text such as `10m`, rounded up. Throws for any other text. */
export function delayMs(typed: string): bigint {
  const nanos = parseDuration(typed);
  if (nanos === undefined) throw new Error("The delay must be a duration with units, such as 10m or 1h30m.");
  return (nanos + 999_999n) / 1_000_000n;
}

/** The fields of a write that the form's values describe. The broker checks their limits, and whether they fit together. */
export function writeOptions(values: Record<string, string | undefined>, partitions: number) {
  const [delay, id = "", expected] = [values.delay?.trim(), values.delayId, values.expected?.trim()];
  const replace = !!values.replace;
  if (id && !delay) throw new Error("An id needs a delay.");
  if (replace && !id) throw new Error("To replace a record, give its id.");
  if (expected && !/^\d{1,18}$/.test(expected)) throw new Error("The expected offset must be a whole number.");
  if (expected && !values.partition && partitions > 1) throw new Error("An expected offset needs a partition.");
  return {
    partition: values.partition || expected ? Number(values.partition ?? 0) : undefined,
    delay: delay ? { due: { case: "afterMs" as const, value: delayMs(delay) }, id, replace } : undefined,
    expectedOffset: expected ? BigInt(expected) : undefined,
  };
}
