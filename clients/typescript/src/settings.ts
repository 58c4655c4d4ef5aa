import { type Duration, fromFields } from "./duration.js";

/** The value of a setting of a topic or a queue. A duration may also be text such as "1h30m". */
export type Setting = string | boolean | Duration;

/** Converts settings to text. Those with `null` go back to their defaults. */
export function changes(settings: Record<string, Setting | null>): { set: Record<string, string>; unset: string[] } {
  if (Symbol.iterator in settings) throw new TypeError("the settings must be a plain object");
  const set: Record<string, string> = {};
  const unset: string[] = [];
  for (const [name, value] of Object.entries(settings)) {
    if (value === null) unset.push(name);
    else set[name] = toText(name, value);
  }
  return { set, unset };
}

function toText(name: string, value: Setting): string {
  return String(name.endsWith(".ms") && typeof value === "object" ? fromFields(name, value) : value);
}
