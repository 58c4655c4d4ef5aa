// Checks that all formats share. A value is kept exactly, or refused with the path of its field.

import { types } from "node:util";

/** Returns false for a text with a lone surrogate, which UTF-8 cannot hold. */
export function isText(value: unknown): value is string {
  return typeof value === "string" && value.isWellFormed();
}

/** Returns true for the digits of a whole number that no `number` holds, or prints as. */
export function isRoundedInteger(text: string): boolean {
  if (!/^-?\d{16,}$/.test(text)) return false;
  const number = Number(text);
  return !Number.isFinite(number) || (BigInt(number) !== BigInt(text) && String(number) !== text);
}

/** Refuses an object whose content is not in its properties, such as a `Map`, a `Set` or a `Date`. */
export function refuseOpaque(value: unknown, path: string): void {
  if (typeof value !== "object" || !value || Array.isArray(value) || ArrayBuffer.isView(value)) return;
  const kind = Object.prototype.toString.call(value).slice("[object ".length, -1);
  if (kind === "Object" || Object.keys(value).length || (types.isMap(value) && !value.size)) return;
  throw new Error(`${path} would lose the content of its ${kind}; use a plain object or an array`);
}

/** Refuses opaque objects and lone surrogates at any depth. */
export function checkPlainData(value: unknown, path: string): void {
  if (typeof value === "string" && !isText(value)) throw new Error(`${path} has a lone surrogate`);
  if (typeof value !== "object" || !value || ArrayBuffer.isView(value)) return;
  refuseOpaque(value, path);
  for (const [key, item] of Object.entries(value)) {
    checkPlainData(key, path);
    checkPlainData(item, `${path}.${key}`);
  }
}
