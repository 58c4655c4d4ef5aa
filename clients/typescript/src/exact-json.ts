// JSON that changes no value.

import { isUtf8 } from "node:buffer";
import { types } from "node:util";
import { refuseOpaque } from "./exact-values.js";

const LARGE_NUMBER = /(?:^|[\s:,[])-?(?:\d{16}|[\d.]+e\+?\d{3})/i;

/** Like `JSON.stringify`, but writes a `bigint`, and refuses a value that would become another one. */
export function toJson(root: unknown): string {
  const paths = new Map<unknown, string>();
  function replacer(this: Record<string, unknown>, key: string, given: unknown): unknown {
    const path = paths.has(this) ? `${paths.get(this)}.${key}` : "value";
    const value = types.isBoxedPrimitive(given) ? (given as object).valueOf() : given;
    if (becomesNull(value, this, key)) throw new Error(`${path} is ${String(this[key])}, which JSON cannot hold`);
    // A `Buffer` has become a plain object by now, with its `toJSON`.
    if (ArrayBuffer.isView(value) || Buffer.isBuffer(this[key])) {
      throw new Error(`${path} is binary data, which JSON cannot hold; use a text, such as base64, or an array`);
    }
    refuseOpaque(value, path);
    if (typeof value === "object") paths.set(value, path);
    return typeof value === "bigint" ? JSON.rawJSON(String(value)) : value;
  }
  return JSON.stringify(root, replacer);
}

function becomesNull(value: unknown, parent: Record<string, unknown>, key: string): boolean {
  if (typeof value === "number") return !Number.isFinite(value);
  if (value === null) return types.isDate(parent[key]);
  return Array.isArray(parent) && ["undefined", "function", "symbol"].includes(typeof value);
}

/** Like `JSON.parse`, but an integer that is not safe becomes a `bigint`. */
export function fromJson(payload: Buffer): unknown {
  if (!isUtf8(payload)) throw new Error("the JSON is not valid UTF-8");
  const text = payload.toString();
  // A reviver is slow, and most texts need none.
  if (!LARGE_NUMBER.test(text)) return JSON.parse(text);
  return JSON.parse(text, (key, value: unknown, { source = "" }) => {
    if (/^-?\d+$/.test(source) && !Number.isSafeInteger(value)) return BigInt(source);
    if (value === Infinity || value === -Infinity) throw new Error(`${key || "value"} is too large for a number`);
    return value;
  });
}
