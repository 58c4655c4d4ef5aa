// Replacements for the types of avsc that would change a value.

import { isUtf8 } from "node:buffer";
import type { Schema, Type } from "avsc";

/** The cursor of avsc. It moves past the end of a buffer that is too short. */
interface Tap {
  buf: Buffer;
  pos: number;
  isValid(): boolean;
  readBytes(): Buffer | undefined;
  readLong(): number;
  readString(): string | undefined;
  writeLong(value: number): void;
}
type ErrorHook = (value: unknown, type: unknown) => void;
type TypeHook = (schema: unknown, options: unknown) => Type | undefined;

/**
 * Returns the `typeHook` for avsc. If JavaScript cannot hold a stored value, its type reads the result of `unreadable`.
 * @internal
 */
export function exactTypes({ types }: typeof import("avsc"), unreadable: () => unknown): TypeHook {
  /** avsc would write a number that is too large as infinity. */
  class Float extends types.FloatType {
    _check(value: unknown, _flags: number, hook?: ErrorHook): boolean {
      const fits = typeof value === "number" && Number.isFinite(value) === Number.isFinite(Math.fround(value));
      if (!fits) hook?.(value, this);
      return fits;
    }
  }
  /** avsc would lose the sign below -2^52, because the sign and the magnitude do not fit into one number. */
  class Long extends types.LongType {
    _check(value: unknown, _flags: number, hook?: ErrorHook): boolean {
      if (!Number.isSafeInteger(value)) hook?.(value, '"long", and a safe integer');
      return Number.isSafeInteger(value);
    }
    _read(tap: Tap): unknown {
      return readLong(tap) ?? unreadable();
    }
    _write(tap: Tap, value: number): void {
      const start = tap.pos;
      tap.writeLong(value < 0 ? -value - 1 : value);
      if (value < 0) tap.buf[start] = (tap.buf[start] ?? 0) | 1;
    }
  }
  /** avsc would replace invalid UTF-8. */
  class Text extends types.StringType {
    _read(tap: Tap): unknown {
      return readText(tap) ?? unreadable();
    }
  }
  /** avsc would drop the key `__proto__`. */
  class Entries extends types.MapType {
    _read(tap: Tap): unknown {
      return readMap(tap, () => this.valuesType._read(tap)) ?? unreadable();
    }
  }
  return (schema, options) => {
    refusePrototypeField(schema);
    const name = typeof schema === "string" ? schema : (schema as { type?: unknown }).type;
    if (name === "float") return new Float();
    if (name === "long") return new Long();
    if (name === "string") return new Text();
    return name === "map" && schema !== name ? new Entries(schema as Schema, options) : undefined;
  };
}

/** avsc would make the value of this field the record's prototype, or drop it. */
function refusePrototypeField(schema: unknown): void {
  const { fields } = schema as { fields?: unknown };
  if (Array.isArray(fields) && fields.some((field: { name?: unknown } | null) => field?.name === "__proto__")) {
    throw new Error("an Avro field with the name __proto__ is not supported in JavaScript");
  }
}

/** Reads a zigzag varint, whose lowest bit is the sign. Returns undefined unless it is a safe integer. */
function readLong(tap: Tap): number | undefined {
  const first = tap.buf[tap.pos++] ?? 0;
  let magnitude = (first & 127) >> 1;
  for (let byte = first, scale = 64; byte & 128; scale *= 128) {
    byte = tap.buf[tap.pos++] ?? 0;
    magnitude += (byte & 127) * scale;
  }
  const value = first & 1 ? -magnitude - 1 : magnitude;
  return Number.isSafeInteger(value) ? value : undefined;
}

/** Returns undefined for invalid UTF-8. */
function readText(tap: Tap): string | undefined {
  const start = tap.pos;
  const text = tap.readString();
  if (!text?.includes("\ufffd")) return text;
  tap.pos = start;
  return isUtf8(tap.readBytes() as Buffer) ? text : undefined;
}

/** Returns undefined if a key is invalid UTF-8. */
function readMap(tap: Tap, readValue: () => unknown): object | undefined {
  const entries: [string | undefined, unknown][] = [];
  for (let count = tap.readLong(); count; count = tap.readLong()) {
    // The size of the block follows a negative count.
    if (count < 0) tap.readLong();
    for (let left = Math.abs(count); left && tap.isValid(); left--) entries.push([readText(tap), readValue()]);
  }
  return entries.some(([key]) => key === undefined) ? undefined : Object.fromEntries(entries);
}
