import type { Logger } from "./connection.js";
import { type Duration, fromFields } from "./duration.js";

/** The value of a setting of a topic or a queue. A duration may also be text such as "1h30m". */
export type Setting = string | boolean | Duration;

/** Converts settings to text. Those with `null` go back to their defaults. */
export function changes(
  log: Logger,
  settings: Record<string, Setting | null>,
): { set: Record<string, string>; unset: string[] } {
  if (Symbol.iterator in settings) throw new TypeError("the settings must be a plain object");
  const set: Record<string, string> = {};
  const unset: string[] = [];
  for (const [name, value] of Object.entries(settings)) {
    if (value === null) unset.push(name);
    else set[name] = toText(log, name, value);
  }
  return { set, unset };
}

function toText(log: Logger, name: string, value: Setting): string {
  if (!name.endsWith(".ms")) return String(value);
  if (typeof value === "object") return String(fromFields(name, value));
  // Numbers such as 60 or 86400 are round as seconds, but not as milliseconds.
  if (Number(value) % 60 === 0 && Number(value) % 1000 > 0) {
    log.warn(`${name}=${value} means milliseconds; write ${value}s for seconds, or ${value}ms`);
  }
  return String(value);
}
