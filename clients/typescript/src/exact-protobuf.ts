// Refuses the values that protobuf-es would drop or coerce. The ranges of numbers are checked by its writer.

import { types } from "node:util";
import { type DescField, type DescMessage, type DescOneof, ScalarType } from "@bufbuild/protobuf";
import { isWrapperDesc } from "@bufbuild/protobuf/wkt";
import { checkPlainData, isRoundedInteger } from "./exact-values.js";

/** Checks a message, or a plain object with its fields. */
export function checkProtobuf(type: DescMessage, value: unknown): void {
  checkMessage(type, value, "value");
  checkPlainData(value, "value");
}

function checkMessage(type: DescMessage, value: unknown, path: string): void {
  for (const [name, item] of entriesOf(value, path)) {
    if (item === undefined || item === null || name === "$typeName" || name === "$unknown") continue;
    const member = type.members.find((one) => one.localName === name);
    if (!member) throw new Error(`${path}.${name} is not one of ${type.members.map((one) => one.localName)}`);
    if (member.kind === "oneof") checkOneof(member, item, `${path}.${name}`);
    else checkField(member, item, `${path}.${name}`);
  }
}

function entriesOf(value: unknown, path: string): [string, unknown][] {
  if (typeof value !== "object" || !value || Array.isArray(value)) throw new Error(`${path} must be an object`);
  return Object.entries(value);
}

function checkOneof(oneof: DescOneof, choice: { case?: unknown; value?: unknown }, path: string): void {
  if (entriesOf(choice, path).every(([, item]) => item === undefined || item === null)) return;
  const field = oneof.fields.find((one) => one.localName === choice.case);
  if (!field) throw new Error(`${path}.case must be one of ${oneof.fields.map((one) => one.localName)}`);
  checkItem(field, choice.value, `${path}.value`);
}

function checkField(field: DescField, value: unknown, path: string): void {
  if (field.fieldKind === "list") {
    if (!Array.isArray(value) && !types.isTypedArray(value)) throw new Error(`${path} must be an array`);
    for (const [index, item] of value.entries()) checkItem(field, item, `${path}.${index}`);
  } else if (field.fieldKind === "map") {
    const keys = field.mapKey === ScalarType.BOOL ? /^(true|false)$/ : /^-?\d+$/;
    for (const [key, item] of entriesOf(value, path)) {
      if (field.mapKey !== ScalarType.STRING && !keys.test(key)) throw new Error(`${path} cannot have the key ${key}`);
      checkItem(field, item, `${path}.${key}`);
    }
  } else if (field.message && isWrapperDesc(field.message)) {
    checkItem(field.message.fields[0], value, path);
  } else {
    checkItem(field, value, path);
  }
}

function checkItem(field: DescField, value: unknown, path: string): void {
  if (!field.message) {
    const scalar = field.scalar ?? ScalarType.INT32;
    if (!keepsScalar(scalar, value)) throw new Error(`${path} must be ${ScalarType[scalar].toLowerCase()}`);
  } else if (field.message.typeName === "google.protobuf.Struct" && field.parent.typeName !== "google.protobuf.Value") {
    for (const [key, item] of entriesOf(value, path)) checkStructValue(item, `${path}.${key}`);
  } else {
    checkMessage(field.message, value, path);
  }
}

/** protobuf-es takes a `Struct` as a JSON object. */
function checkStructValue(value: unknown, path: string): void {
  if (["bigint", "function", "symbol"].includes(typeof value)) throw new Error(`${path} must be a JSON value`);
  if (typeof value !== "object" || !value) return;
  for (const [key, item] of Object.entries(value)) checkStructValue(item, `${path}.${key}`);
}

/** Allows the conversions that lose nothing, such as "5" for a number. */
function keepsScalar(scalar: ScalarType, value: unknown): boolean {
  const isNumber = typeof value === "number" || typeof value === "bigint";
  switch (scalar) {
    case ScalarType.BOOL:
      return typeof value === "boolean" || value === 0 || value === 1;
    case ScalarType.STRING:
      return typeof value === "string" || isNumber;
    case ScalarType.BYTES:
      return types.isUint8Array(value) || (Array.isArray(value) && value.every((byte) => byte === (byte & 255)));
    case ScalarType.FLOAT:
    case ScalarType.DOUBLE:
      return isNumber || (isNumeral(value) && !isRoundedInteger(value));
    default:
      return isNumber || isNumeral(value);
  }
}

function isNumeral(value: unknown): value is string {
  if (typeof value !== "string" || !value.trim()) return false;
  return Number.isFinite(Number(value)) || String(Number(value)) === value;
}
