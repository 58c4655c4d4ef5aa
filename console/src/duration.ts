/** Parses durations as the servers do. Both are tested with `clients/duration-vectors.csv`. */

const SECOND = 1_000_000_000n;
const MINUTE = 60n * SECOND;
const HOUR = 60n * MINUTE;
const DAY = 24n * HOUR;
const WEEK = 7n * DAY;
const MAX_SECONDS = 2n ** 64n - 1n;

/** The length of each unit in nanoseconds, and a pattern for its names. The largest unit comes first. */
type Units = [bigint, string][];

const UNITS: Units = [
  [WEEK, "w|weeks?"],
  [DAY, "d|days?"],
  [HOUR, "h|hrs?|hours?"],
  [MINUTE, "m|mins?|minutes?"],
  [SECOND, "s|secs?|seconds?"],
  [1_000_000n, "ms|msec|millis|milliseconds?"],
  [1000n, "us|µs"],
  [1n, "ns"],
];
const ISO_DATE_UNITS: Units = [
  [WEEK, "W"],
  [DAY, "D"],
];
const ISO_TIME_UNITS: Units = [
  [HOUR, "H"],
  [MINUTE, "M"],
  [SECOND, "S"],
];

/** Adds up numbers with units. Each unit must be smaller than the one before it. */
function sum(text: string, units: Units): bigint | undefined {
  let rest = text.trim();
  let total = 0n;
  for (const [length, names] of units) {
    const found = new RegExp(String.raw`^(\d+\.?\d*|\.\d+)\s*(?:${names})(?![a-zA-Z])\s*`).exec(rest);
    if (!found?.[1]) continue;
    const [whole = "", fraction = ""] = found[1].split(".");
    total += (BigInt(whole + fraction) * length) / 10n ** BigInt(fraction.length);
    rest = rest.slice(found[0].length);
  }
  return rest ? undefined : total;
}

/** Parses the part of an ISO 8601 duration after its `P`. */
function sumOfIso(text: string): bigint | undefined {
  const [date = "", time = "", ...more] = text.toUpperCase().replaceAll("+", " ").split("T");
  const ofDate = sum(date, ISO_DATE_UNITS);
  const ofTime = sum(time, ISO_TIME_UNITS);
  return ofDate === undefined || ofTime === undefined || more.length > 0 ? undefined : ofDate + ofTime;
}

/** The nanoseconds of a text such as `1h30m`, `1.5h` or `PT10M`. Undefined if it is not a duration. */
export function parseDuration(typed: string): bigint | undefined {
  const text = typed.trim();
  if (!/\d/.test(text)) return undefined;
  if (/^0+$/.test(text)) return 0n;
  const total = /^p/i.test(text) ? sumOfIso(text.slice(1)) : sum(text, UNITS);
  return total !== undefined && total / SECOND <= MAX_SECONDS ? total : undefined;
}
