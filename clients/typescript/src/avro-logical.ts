// Avro's decimals, dates and times. avsc knows only their bytes and numbers.

import { types as is } from "node:util";
import type { Type, types } from "avsc";
import { type Decimal, decimalBytes, decimalText } from "./avro-decimal.js";

type Convert = (type: Type, value: unknown) => unknown;

const MILLIS_PER_DAY = 86_400_000;
const UNITS_PER_MILLI: Record<string, number> = {
  "timestamp-millis": 1,
  "timestamp-micros": 1e3,
  "timestamp-nanos": 1e6,
};

// The types of avsc are frozen.
const decimals = new WeakMap<Type, Decimal>();
const times = new WeakMap<Type, string>();

/**
 * Remembers the logical type of a schema. By the specification, one that is not valid counts as none.
 * @internal
 */
export function noteLogicalType(type: Type, { logicalType, precision, scale = 0 }: Record<string, unknown>): void {
  if (logicalType === "decimal" && ["bytes", "fixed"].includes(type.typeName)) {
    const decimal = { precision, scale } as Decimal;
    const isValid = [precision, scale].every(Number.isInteger) && decimal.precision > 0;
    if (isValid && decimal.scale >= 0 && decimal.scale <= decimal.precision) decimals.set(type, decimal);
  } else if (/^(date|(time|(local-)?timestamp)-(millis|micros|nanos))$/.test(String(logicalType))) {
    if (["int", "long"].includes(type.typeName)) times.set(type, String(logicalType));
  }
}

/**
 * Returns true if a decimal, which is read as a text, could be taken for another branch.
 * @internal
 */
export function hasAmbiguousDecimal(branches: Type[]): boolean {
  return branches.some((one) => decimals.has(one)) && branches.some((one) => ["string", "enum"].includes(one.typeName));
}

/**
 * Refuses a reader's type that would take the same bytes for another number or time.
 * @internal
 */
export function checkMeaning(writer: Type, reader: Type): void {
  const [written, read] = [decimals.get(writer), decimals.get(reader)];
  const isSame =
    written && read
      ? written.scale === read.scale && written.precision <= read.precision
      : !written && !read && (!times.has(writer) || !times.has(reader) || times.get(writer) === times.get(reader));
  if (!isSame) throw new Error(`${describe(writer)} cannot be read as ${describe(reader)}`);
}

function describe(type: Type): string {
  const decimal = decimals.get(type);
  if (decimal) return `a decimal with precision ${decimal.precision} and scale ${decimal.scale}`;
  return times.get(type) ?? type.typeName;
}

/**
 * Turns the decimals of a value into bytes, and each `Date` into a number. Other values are left to avsc's check.
 * @internal
 */
export function toStored(type: Type, value: unknown): unknown {
  return convertScalars(type, value, "value", (scalar, given) => {
    const [decimal, time] = [decimals.get(scalar), times.get(scalar)];
    if (decimal) return decimalBytes(given, decimal, (scalar as types.FixedType).size);
    return time && is.isDate(given) ? timeNumber(given, time) : given;
  });
}

/**
 * Turns the decimals of a value into texts.
 * @internal
 */
export function fromStored(type: Type, value: unknown): unknown {
  return convertScalars(type, value, "value", (scalar, stored) => {
    const decimal = decimals.get(scalar);
    return decimal ? decimalText(stored as Buffer, decimal) : stored;
  });
}

function timeNumber(date: Date, time: string): number {
  const units = UNITS_PER_MILLI[time];
  if (units) return date.getTime() * units;
  if (time !== "date") throw new Error(`a ${time} has no time zone, so it must be a number, not a Date`);
  if (date.getTime() % MILLIS_PER_DAY) throw new Error('a date must be midnight in UTC, as new Date("2026-01-31") is');
  return date.getTime() / MILLIS_PER_DAY;
}

/** Converts each value that has no parts. It copies only the objects and arrays that change. */
function convertScalars(type: Type, value: unknown, path: string, convert: Convert): unknown {
  if (value === null || value === undefined) return value;
  const inParts = (typeOf: (key: string) => Type | undefined): unknown => {
    if (typeof value !== "object" || ArrayBuffer.isView(value)) return value;
    let copy: Record<string, unknown> | undefined;
    for (const [key, item] of Object.entries(value)) {
      const part = typeOf(key);
      const converted = part ? convertScalars(part, item, `${path}.${key}`, convert) : item;
      if (Object.is(converted, item)) continue;
      copy ??= Object.setPrototypeOf(Array.isArray(value) ? [...value] : { ...value }, Object.getPrototypeOf(value));
      Object.defineProperty(copy, key, { value: converted });
    }
    return copy ?? value;
  };
  switch (type.typeName) {
    case "record":
    case "error":
      return inParts((key) => (type as types.RecordType).field(key)?.type);
    case "array":
      return inParts(() => (type as types.ArrayType).itemsType);
    case "map":
      return inParts(() => (type as types.MapType).valuesType);
    case "union:wrapped":
      return inParts((key) => (type as types.WrappedUnionType).types.find((one) => one.branchName === key));
    case "union:unwrapped": {
      const branch = branchOf((type as types.UnwrappedUnionType).types, value);
      return branch ? convertScalars(branch, value, path, convert) : value;
    }
    default:
      try {
        return convert(type, value);
      } catch (cause) {
        throw new Error(`${path}: ${(cause as Error).message}`);
      }
  }
}

/** Returns the branch that may convert a value. An unwrapped union has at most one for each type of JavaScript. */
function branchOf(branches: Type[], value: unknown): Type | undefined {
  const named = (...names: string[]): Type | undefined => branches.find((one) => names.includes(one.typeName));
  if (is.isDate(value)) return branches.find((one) => times.has(one));
  if (Array.isArray(value)) return named("array");
  if (typeof value === "object" && !ArrayBuffer.isView(value)) return named("record", "error", "map");
  if (typeof value === "boolean") return undefined;
  if (typeof value === "number" && named("int", "long", "float", "double")) return undefined;
  return branches.find((one) => decimals.has(one));
}
