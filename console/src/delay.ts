/** Delays and conditions of writes, and the cancellation of delayed records. */
import { plural } from "./format.js";

const UNIT_MS: Record<string, bigint> = { ms: 1n, s: 1000n, m: 60_000n, h: 3_600_000n, d: 86_400_000n };

/** The milliseconds of a text such as `10m`. Throws for any other text. */
export function delayMs(typed: string): bigint {
  const [, number = "", unit = ""] = /^(\d{1,11}) *(ms|[smhd])$/.exec(typed) ?? [];
  const ms = UNIT_MS[unit];
  if (!ms) throw new Error("The delay must be a whole number with ms, s, m, h or d, such as 10m.");
  return BigInt(number) * ms;
}

/** The fields of a write that the form's values describe. The broker checks their limits, and whether they fit together. */
export function writeOptions(values: Record<string, string | undefined>, partitions: number) {
  const [delay, id = "", expected] = [values.delay?.trim(), values.delayId, values.expected?.trim()];
  if (id && !delay) throw new Error("An id needs a delay.");
  if (expected && !/^\d{1,18}$/.test(expected)) throw new Error("The expected offset must be a whole number.");
  if (expected && !values.partition && partitions > 1) throw new Error("An expected offset needs a partition.");
  return {
    partition: values.partition || expected ? Number(values.partition ?? 0) : undefined,
    delay: delay ? { due: { case: "afterMs" as const, value: delayMs(delay) }, id } : undefined,
    expectedOffset: expected ? BigInt(expected) : undefined,
  };
}

/** The result of a cancellation as text. */
export function cancelledText({ cancelled, tooLate }: { cancelled: bigint; tooLate: bigint }): string {
  if (cancelled + tooLate === 0n) return "No such record waits. It may have been delivered.";
  const late = tooLate > 0n ? ` The delivery of ${plural(tooLate, "record")} had already begun.` : "";
  return `Cancelled ${plural(cancelled, "record")}.${late}`;
}
