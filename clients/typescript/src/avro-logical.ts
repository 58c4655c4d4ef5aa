// Avro's decimals, dates and times. avsc knows only their bytes and numbers.

import { types as is } from "node:util";
import type { Type, types } from "avsc";
import { type Decimal, decimalBytes, decimalText } from "./avro-decimal.js";

type Convert = (type: Type, value: unknown) => unknown;

const NUMBERS = ["int", "long", "float", "double"];
const MILLIS_PER_DAY = 86_400_000;
const UNITS_PER_MILLI: Record<string, number> = {
  "timestamp-millis": 1,
  "timestamp-micros": 1e3,
  "timestamp-nanos": 1e6,
};
/** Debezium and Kafka Connect can write a `connect.name` in place of a logical type. */
const CONNECT_TIMES = new Map<unknown, string>([
  ["io.debezium.time.Date", "date"],
  ["io.debezium.time.Time", "time-millis"],
  ["io.debezium.time.MicroTime", "time-micros"],
  ["io.debezium.time.NanoTime", "time-nanos"],
  ["io.debezium.time.Timestamp", "local-timestamp-millis"],
  ["io.debezium.time.MicroTimestamp", "local-timestamp-micros"],
  ["io.debezium.time.NanoTimestamp", "local-timestamp-nanos"],
  ["org.apache.kafka.connect.data.Date", "date"],
  ["org.apache.kafka.connect.data.Time", "time-millis"],
  ["org.apache.kafka.connect.data.Timestamp", "timestamp-millis"],
]);

// The types of avsc are frozen.
const decimals = new WeakMap<Type, Decimal>();
const times = new WeakMap<Type, string>();
const connectTimes = new WeakMap<Type, string | undefined>();

/**
 * Remembers the logical type of a schema. By the specification, one that is not valid counts as none.
 * @internal
 */
export function noteLogicalType(type: Type, attributes: Record<string, unknown>): void {
  const { logicalType, precision, scale = 0 } = attributes;
  connectTimes.set(type, CONNECT_TIMES.get(attributes["connect.name"]));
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
 * Returns true if a union has more than one branch for numbers.
 * @internal
 */
export function hasSeveralNumbers(branches: Type[]): boolean {
  return branches.filter((one) => decimals.has(one) || NUMBERS.includes(one.typeName)).length > 1;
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
      : !written && !read && (!timeOf(reader) || timeOf(writer) === timeOf(reader));
  if (isSame) return;
  const remedy = "read it with the writer's type, and convert it yourself";
  throw new Error(`${describe(writer)} cannot be read as ${describe(reader)}; ${remedy}`);
}

function timeOf(type: Type): string | undefined {
  return times.get(type) ?? connectTimes.get(type);
}

function describe(type: Type): string {
  const decimal = decimals.get(type);
  if (decimal) return `a decimal with precision ${decimal.precision} and scale ${decimal.scale}`;
  return timeOf(type) ?? type.typeName;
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
  if (typeof value === "number" && named(...NUMBERS)) return undefined;
  return branches.find((one) => decimals.has(one));
}
