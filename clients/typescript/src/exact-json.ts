// JSON that changes no value. Node.js 20 has no hook for the digits of a number, so they pass as a marked string.

import { isUtf8 } from "node:buffer";
import { randomUUID } from "node:crypto";
import { types } from "node:util";
import { isRoundedInteger, refuseOpaque } from "./exact-values.js";

const MARK = randomUUID();
const MARKED_DIGITS = new RegExp(`"${MARK}(-?\\d+)"`, "g");
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.e+-]*/gi;
const LARGE_NUMBER = /(?:^|[\s:,[])-?(?:\d{16}|[\d.]+e\+?\d{3})/i;

/** Like `JSON.stringify`, but writes a `bigint`, and refuses a value that would become `null` or `{}`. */
export function toJson(root: unknown): string {
  const paths = new Map<unknown, string>();
  function replacer(this: Record<string, unknown>, key: string, given: unknown): unknown {
    const path = paths.has(this) ? `${paths.get(this)}.${key}` : "value";
    const value = types.isBoxedPrimitive(given) ? (given as object).valueOf() : given;
    if (becomesNull(value, this, key)) throw new Error(`${path} is ${String(this[key])}, which JSON cannot hold`);
    refuseOpaque(value, path);
    if (typeof value === "object") paths.set(value, path);
    return typeof value === "bigint" ? MARK + value : value;
  }
  return JSON.stringify(root, replacer).replace(MARKED_DIGITS, "$1");
}

function becomesNull(value: unknown, parent: Record<string, unknown>, key: string): boolean {
  if (typeof value === "number") return !Number.isFinite(value);
  if (value === null) return types.isDate(parent[key]);
  return Array.isArray(parent) && ["undefined", "function", "symbol"].includes(typeof value);
}

/** Like `JSON.parse`, but a whole number that a `number` would change becomes a `bigint`. */
export function fromJson(payload: Buffer): unknown {
  if (!isUtf8(payload)) throw new Error("the JSON is not valid UTF-8");
  const text = payload.toString();
  // This also checks the syntax, which the marking relies on.
  const parsed: unknown = JSON.parse(text);
  if (!LARGE_NUMBER.test(text)) return parsed;
  const marked = text.replace(STRING_OR_NUMBER, (token) => (isRoundedInteger(token) ? `"${MARK}${token}"` : token));
  return JSON.parse(marked, (key, value: unknown) => {
    if (value === Infinity || value === -Infinity) throw new Error(`${key || "value"} is too large for a number`);
    return typeof value === "string" && value.startsWith(MARK) ? BigInt(value.slice(MARK.length)) : value;
  });
}
