// Gives equal keys equal bytes. The broker and the other libraries write the same form, so it must not change.

import { type DescField, type DescMessage, fromBinary, ScalarType } from "@bufbuild/protobuf";
import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";

/** A string, with a colon if it is a name, or a brace. */
const TOKEN = /("(?:[^"\\]|\\.)*")\s*(:)?|[{}]/g;
/** The most zeros that are written in place of an exponent. */
const MAX_ZEROS = 20;

/** Orders texts by their UTF-8. */
export function byBytes(one: string, other: string): number {
  return Buffer.compare(Buffer.from(one), Buffer.from(other));
}

/** Returns the function that rewrites JSON. Names follow the schema's `properties`, and the others are sorted. */
export function jsonKeys(schema: string): (payload: Uint8Array) => Uint8Array {
  const ranks = ranksOf(schema);
  const rank = (name: string): number => ranks.get(name) ?? ranks.size;
  const textOf = (value: unknown): string => {
    if (value instanceof ExactNumber) return value.text;
    if (Array.isArray(value)) return `[${value.map(textOf).join(",")}]`;
    if (typeof value !== "object" || !value) return JSON.stringify(value);
    const members = Object.entries(value).sort(([one], [other]) => rank(one) - rank(other) || byBytes(one, other));
    return `{${members.map(([name, item]) => `${textOf(name)}:${textOf(item)}`).join(",")}}`;
  };
  return (payload) => {
    const parsed: unknown = JSON.parse(Buffer.from(payload).toString(), (_, value: unknown, { source = "" }) =>
      typeof value === "number" ? new ExactNumber(source) : value,
    );
    return Buffer.from(textOf(parsed));
  };
}

/** Numbers the names in all `properties`. The outermost lists come first, and then the order of the text counts. */
function ranksOf(schema: string): Map<string, number> {
  const names: { depth: number; name: string }[] = [];
  // For each open object, whether it lists properties.
  const open: boolean[] = [];
  let name = "";
  for (const [token, text = "", colon] of schema.matchAll(TOKEN)) {
    if (token === "{") {
      open.push(name === "properties");
    } else if (token === "}") {
      open.pop();
    } else if (colon) {
      name = JSON.parse(text);
      if (open.at(-1)) names.push({ depth: open.length, name });
    }
  }
  const ordered = new Set(names.sort((one, other) => one.depth - other.depth).map((one) => one.name));
  return new Map(Array.from(ordered, (one, rank) => [one, rank]));
}

/** A number of JSON, with the text that all equal numbers have. */
class ExactNumber {
  readonly text: string;

  constructor(source: string) {
    const [, sign, whole, fraction = "", shift = "0"] = /^(-?)(\d+)(?:\.(\d+))?(?:e(.+))?$/i.exec(source) ?? [];
    const significant = `${whole}${fraction}`.replace(/^0+/, "");
    const digits = significant.slice(0, significant.search(/(?<!0)0*$/));
    this.text = digits ? sign + withPoint(digits, Number(shift) + significant.length - fraction.length) : "0";
  }
}

/** `point` is the number of digits before the point. */
function withPoint(digits: string, point: number): string {
  const exponent = point - digits.length;
  if (exponent > MAX_ZEROS || point < -MAX_ZEROS) return `${digits}e${exponent}`;
  if (exponent >= 0) return digits.padEnd(point, "0");
  if (point > 0) return `${digits.slice(0, point)}.${digits.slice(point)}`;
  return `0.${"0".repeat(-point)}${digits}`;
}

/** One value of a field, as views of its message's payload. */
interface WireField {
  number: number;
  /** With its tag. */
  bytes: Uint8Array;
  /** The bytes after the length. Empty if the value has no length. */
  content: Uint8Array;
}

/** Sorts the entries of an encoded message's maps by their keys, in place. */
export function sortMaps(type: DescMessage, payload: Uint8Array): void {
  for (const [number, values] of Map.groupBy(fieldsOf(payload), (one) => one.number)) {
    const field = type.fields.find((one) => one.number === number);
    if (field?.message) {
      // The value of a map's entry has the number 2.
      const inEntries = (): WireField[] =>
        values.flatMap((one) => fieldsOf(one.content).filter((it) => it.number === 2));
      for (const { content } of field.fieldKind === "map" ? inEntries() : values) sortMaps(field.message, content);
    }
    if (field?.fieldKind === "map") sortEntries(field, values, payload);
  }
}

/** The entries are in a row. */
function sortEntries(field: DescField & { fieldKind: "map" }, entries: WireField[], payload: Uint8Array): void {
  const keyed = entries.map(({ bytes }) => {
    const message = fromBinary(field.parent, bytes) as unknown as Record<string, object>;
    const [key = ""] = Object.keys(message[field.localName] ?? {});
    return { key, bytes };
  });
  const isText = field.mapKey === ScalarType.STRING || field.mapKey === ScalarType.BOOL;
  keyed.sort((one, other) => (isText ? byBytes(one.key, other.key) : Number(BigInt(one.key) - BigInt(other.key))));
  const start = (entries[0] as WireField).bytes.byteOffset - payload.byteOffset;
  payload.set(Buffer.concat(keyed.map((one) => one.bytes)), start);
}

function fieldsOf(payload: Uint8Array): WireField[] {
  const fields: WireField[] = [];
  const reader = new BinaryReader(payload);
  while (reader.pos < reader.len) {
    const start = reader.pos;
    const [number, wireType] = reader.tag();
    let content: Uint8Array = new Uint8Array();
    if (wireType === WireType.LengthDelimited) content = reader.bytes();
    else reader.skip(wireType, number);
    fields.push({ number, bytes: payload.subarray(start, reader.pos), content });
  }
  return fields;
}
