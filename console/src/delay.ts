/** Delays and conditions of writes, and the cancellation of delayed records. */
import { parseDuration } from "./duration.js";
import { plural } from "./format.js";

/** The milliseconds of a text such as `10m`, rounded up. Throws for any other text. */
export function delayMs(typed: string): bigint {
  const nanos = parseDuration(typed);
  if (nanos === undefined) throw new Error("The delay must be a duration with units, such as 10m or 1h30m.");
  return (nanos + 999_999n) / 1_000_000n;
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

function resultText(verb: string, changed: bigint, tooLate: bigint): string {
  if (changed + tooLate === 0n) return "No such record waits. It may have been delivered.";
  const late = tooLate > 0n ? ` The delivery of ${plural(tooLate, "record")} had already begun.` : "";
  return `${verb} ${plural(changed, "record")}.${late}`;
}

/** The result of a cancellation as text. */
export function cancelledText({ cancelled, tooLate }: { cancelled: bigint; tooLate: bigint }): string {
  return resultText("Cancelled", cancelled, tooLate);
}

/** The result of a rescheduling as text. */
export function rescheduledText({ rescheduled, tooLate }: { rescheduled: bigint; tooLate: bigint }): string {
  return resultText("Rescheduled", rescheduled, tooLate);
}
