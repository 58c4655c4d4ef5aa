/** Numbers, sizes and times as text. */

type Numeric = number | bigint;

const whole = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en-US", { notation: "compact", maximumFractionDigits: 1 });

/** `12,345` */
export function count(value: Numeric): string {
  return whole.format(value);
}

/** `12.3K` */
export function compact(value: Numeric): string {
  return short.format(value);
}

/** `1 topic`, `2 topics` */
export function plural(value: Numeric, one: string, many: string = `${one}s`): string {
  return `${count(value)} ${Number(value) === 1 ? one : many}`;
}

/** A server's message as a sentence. A name keeps its first letter, and a command after a colon gets no full stop. */
export function fullSentence(text: string): string {
  const capitalized = text.replace(/^(?!thalweg )[a-z](?=[a-z]* )/, (first) => first.toUpperCase());
  return /^$|[.?]$|(^|: )thalweg /.test(text) ? capitalized : `${capitalized}.`;
}

/** `1.5 MiB` */
export function bytes(value: Numeric): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
  const power = Math.max(0, Math.floor(Math.log2(Number(value)) / 10));
  const scaled = Number(value) / 1024 ** power;
  return `${Number(scaled.toFixed(power > 0 && scaled < 100 ? 1 : 0))} ${units[power]}`;
}

/** `7 days`, `90 s`. It rounds down. */
export function duration(value: Numeric): string {
  const ms = Math.max(0, Number(value));
  if (ms >= 86_400_000) return plural(Math.floor(ms / 86_400_000), "day");
  if (ms >= 3_600_000) return `${Math.floor(ms / 3_600_000)} h`;
  if (ms >= 60_000) return `${Math.floor(ms / 60_000)} min`;
  return ms >= 1000 ? `${Math.floor(ms / 1000)} s` : `${ms} ms`;
}

/** The time since then: `3 min ago`. */
export function ago(ms: Numeric): string {
  const since = Date.now() - Number(ms);
  return since < 1000 ? "just now" : `${duration(since)} ago`;
}

/** A local time: `2026-01-31 12:00:00`. Producers can set any number, so it may be no time. */
export function localTime(ms: Numeric): string {
  const date = new Date(Number(ms));
  return Number.isNaN(date.getTime()) || ms < 0 ? `${ms}` : date.toLocaleString("sv-SE");
}

/** The exact time in UTC. */
export function exactTime(ms: Numeric): string {
  return new Date(Number(ms)).toJSON() ?? `${ms}`;
}

/** The sum of one number of each item. */
export function sum<T>(items: readonly T[], of: (item: T) => Numeric | undefined): number {
  return items.reduce((total, item) => total + Number(of(item) ?? 0), 0);
}
