// Gives equal keys equal bytes. The broker and the other libraries write the same form, so it must not change.

import {
  createRegistry,
  type DescField,
  type DescFile,
  type DescMessage,
  fromBinary,
  type Message,
  type Registry,
  ScalarType,
  toBinary,
} from "@bufbuild/protobuf";
import { BinaryReader, BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { AnySchema } from "@bufbuild/protobuf/wkt";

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
  wireType: WireType;
  /** With its tag. */
  bytes: Uint8Array;
  /** The bytes after the length, or the fields of a group. Empty for other values. */
  content: Uint8Array;
}

/** Returns the function that encodes a message as a key. An `Any` needs a type of its file or of the imports. */
export function protobufKeys(type: DescMessage): (message: Message) => Uint8Array {
  const files = new Set<DescFile>([type.file]);
  for (const file of files) {
    for (const imported of file.dependencies) files.add(imported);
  }
  const types = createRegistry(...files);
  return (message) => sortedMessage(type, toBinary(type, message), types);
}

/** Sorts the entries of an encoded message's maps by their keys. */
function sortedMessage(type: DescMessage, payload: Uint8Array, types: Registry): Uint8Array {
  if (type.typeName === AnySchema.typeName) return repacked(payload, types);
  const parts = Array.from(
    Map.groupBy(fieldsOf(payload), (one) => one.number),
    ([number, values]) => {
      const field = type.fields.find((one) => one.number === number);
      if (field?.fieldKind === "map") return sortedEntries(field, values, types);
      return values.map((value) => sortedWithin(field?.message, value, types));
    },
  );
  return Buffer.concat(parts.flat());
}

/** Sorts the content of a value, if that is a message or a group. */
function sortedWithin(type: DescMessage | undefined, value: WireField, types: Registry): Uint8Array {
  const hasContent = value.wireType === WireType.LengthDelimited || value.wireType === WireType.StartGroup;
  return type && hasContent ? withContent(value, sortedMessage(type, value.content, types)) : value.bytes;
}

function withContent({ number, wireType }: WireField, content: Uint8Array): Uint8Array {
  const writer = new BinaryWriter().tag(number, wireType);
  if (wireType === WireType.StartGroup) return writer.raw(content).tag(number, WireType.EndGroup).finish();
  return writer.bytes(content).finish();
}

function sortedEntries(field: DescField & { fieldKind: "map" }, entries: WireField[], types: Registry): Uint8Array[] {
  const keyed = entries.map((entry) => {
    const message = fromBinary(field.parent, entry.bytes) as unknown as Record<string, object>;
    const [key = ""] = Object.keys(message[field.localName] ?? {});
    // The value of an entry has the number 2.
    const parts = fieldsOf(entry.content).map((part) =>
      part.number === 2 ? sortedWithin(field.message, part, types) : part.bytes,
    );
    return { key, bytes: withContent(entry, Buffer.concat(parts)) };
  });
  const isText = field.mapKey === ScalarType.STRING || field.mapKey === ScalarType.BOOL;
  keyed.sort((one, other) => (isText ? byBytes(one.key, other.key) : Number(BigInt(one.key) - BigInt(other.key))));
  return keyed.map((one) => one.bytes);
}

/** Gives the content of an `Any` the form of a key. Any program can have packed it. */
function repacked(payload: Uint8Array, types: Registry): Uint8Array {
  const packed = fromBinary(AnySchema, payload);
  if (packed.value.length === 0) return payload;
  const type = types.getMessage(packed.typeUrl.slice(packed.typeUrl.lastIndexOf("/") + 1));
  if (!type) throw new Error(`an Any in a key needs its type "${packed.typeUrl}"; import it in the key's file`);
  packed.value = sortedMessage(type, toBinary(type, fromBinary(type, packed.value)), types);
  return toBinary(AnySchema, packed);
}

function fieldsOf(payload: Uint8Array): WireField[] {
  const fields: WireField[] = [];
  const reader = new BinaryReader(payload);
  while (reader.pos < reader.len) {
    const start = reader.pos;
    const [number, wireType] = reader.tag();
    const tagSize = reader.pos - start;
    let content: Uint8Array = new Uint8Array();
    if (wireType === WireType.LengthDelimited) content = reader.bytes();
    else reader.skip(wireType, number);
    const bytes = payload.subarray(start, reader.pos);
    // The tag that ends a group is as long as the one that starts it.
    if (wireType === WireType.StartGroup) content = bytes.subarray(tagSize, -tagSize);
    fields.push({ number, wireType, bytes, content });
  }
  return fields;
}
