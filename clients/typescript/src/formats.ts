// The payloads of Avro, JSON and Protobuf. The optional packages are imported at their first use.

import { type DescMessage, fromBinary, type Message, toBinary } from "@bufbuild/protobuf";
import type { DescriptorProto, FileDescriptorProto } from "@bufbuild/protobuf/wkt";
import type { Type } from "avsc";
import { fromStored, toStored } from "./avro-logical.js";
import type { Logger } from "./connection.js";
import { ThalwegError } from "./error.js";
import { exactTypes } from "./exact-avro.js";
import { toJson } from "./exact-json.js";
import { checkPlainData } from "./exact-values.js";

/** Writes the payload of a value. */
export type Encode = (value: unknown) => Uint8Array;
/** Reads a payload. */
export type Decode = (payload: Buffer) => unknown;
/** Makes the name of a reference absolute. It also gets the text and the name of the schema that has the reference. */
export type Resolve = (name: string, text: string, address: string) => string;
/** Gets the names and texts of the schemas that a schema uses. Each comes after those that it uses. */
export type References = (resolve: Resolve) => AsyncIterable<[name: string, text: string]>;

/** Stands for a stored Avro value that JavaScript cannot hold. No type accepts it, so validation finds its field. */
const UNREADABLE = Symbol("unreadable");
/** Whether the payload that is being read has such a value. */
let isUnreadable = false;

/** Imports a package if it is installed. The name is a variable, so that bundlers do not need the package. */
async function optional<Module>(name: string): Promise<Module | undefined> {
  try {
    const module = await import(name);
    return module.default ?? module;
  } catch (error) {
    if (!/MODULE_NOT_FOUND/.test((error as { code: string }).code)) throw error;
    return undefined;
  }
}

/** Puts `_` for the characters that avsc refuses in the names of types. An imported schema can have them. */
function withValidNames<Schema>(schema: Schema): Schema {
  if (typeof schema === "string") return schema.replace(/[^\w.]|(?<=^|\.)(?=\d)/g, "_") as Schema;
  if (Array.isArray(schema)) return schema.map(withValidNames) as Schema;
  if (!schema) return schema;
  const copy = { ...schema } as Record<string, unknown>;
  for (const key of ["name", "namespace", "aliases", "type", "items", "values"]) {
    if (key in copy) copy[key] = withValidNames(copy[key]);
  }
  if (Array.isArray(copy.fields)) {
    copy.fields = copy.fields.map((field) => ({ ...field, type: withValidNames(field.type) }));
  }
  return copy as Schema;
}

/** A parsed Avro schema. */
interface AvroSchema {
  type: Type;
  /** Whether it may have logical types. The values of other schemas need no conversion. */
  isLogical: boolean;
  /** Whether the whole schema is `bytes`. Confluent's serializers then write no length. */
  isBare: boolean;
}

async function parseAvro(text: string, references: References, hasKeys = false): Promise<AvroSchema> {
  const avsc = await optional<typeof import("avsc")>("avsc");
  if (!avsc) throw new ThalwegError("UNSUPPORTED", "Avro needs the package avsc; install it");
  const unreadable = (): symbol => {
    isUnreadable = true;
    return UNREADABLE;
  };
  const typeHook = exactTypes(avsc, unreadable, hasKeys);
  const options = { registry: {}, omitRecordMethods: true, typeHook };
  let isLogical = false;
  const parse = (source: string): Type => {
    isLogical ||= source.includes("logicalType");
    return avsc.Type.forSchema(withValidNames(JSON.parse(source)), options);
  };
  for await (const [, used] of references((name) => name)) parse(used);
  const type = parse(text);
  return { type, isLogical, isBare: type.typeName === "bytes" };
}

function errorHook(path: string[], value: unknown, expected: unknown): never {
  const rule = value === UNREADABLE ? "a safe integer or valid UTF-8" : expected;
  throw new Error(`${["value", ...path].join(".")} must be ${rule}`);
}

function avroDecoder(writer: AvroSchema, { type, isLogical }: AvroSchema, resolver?: object): Decode {
  return (payload) => {
    isUnreadable = false;
    const value: unknown = type.fromBuffer(writer.isBare ? writer.type.toBuffer(payload) : payload, resolver);
    if (isUnreadable) type.isValid(value, { errorHook });
    return isLogical ? fromStored(type, value) : value;
  };
}

/** Returns the functions that write and read the values of an Avro schema. Equal keys get equal bytes. */
export async function avro(text: string, references: References, hasKeys = false): Promise<[Encode, Decode]> {
  const schema = await parseAvro(text, references, hasKeys);
  const { type, isLogical, isBare } = schema;
  const encode: Encode = (given) => {
    const value = isLogical ? toStored(type, given) : given;
    type.isValid(value, { errorHook, noUndeclaredFields: true });
    checkPlainData(value, "value");
    return isBare ? (value as Buffer) : type.toBuffer(value);
  };
  return [encode, avroDecoder(schema, schema)];
}

/** Returns the function that reads the payloads of one Avro schema as values of another. */
export async function avroResolution(
  writerSource: [text: string, references: References],
  readerSource: [text: string, references: References],
): Promise<Decode> {
  const [writer, reader] = [await parseAvro(...writerSource), await parseAvro(...readerSource)];
  try {
    return avroDecoder(writer, reader, reader.type.createResolver(writer.type, { ignoreNamespaces: true }));
  } catch (mismatch) {
    // It is the records of this writer that fail, because the reader's schema may read all others.
    return () => {
      throw mismatch;
    };
  }
}

/** Returns the function that writes JSON. It checks each value if ajv is installed, and can use the schema. */
export async function jsonEncoder(text: string, references: References, log: Logger): Promise<Encode> {
  const checking = await checkingEncoder(text, references).catch((cause) => {
    if (cause instanceof ThalwegError) throw cause;
    log.warn(`JSON values are sent unchecked, because ajv cannot use the schema: ${cause}`);
    return undefined;
  });
  return checking ?? ((value) => Buffer.from(toJson(value)));
}

/** Like the registry, this also takes a pattern that is valid only without the flag `u`. */
function regExp(pattern: string, flags: string): RegExp {
  try {
    return new RegExp(pattern, flags);
  } catch {
    return new RegExp(pattern);
  }
}
// Only ajv's generator of source files uses this.
regExp.code = "new RegExp";

/** Allows for the rounding of fractions: in binary, 19.99 is no multiple of 0.01. */
function isMultiple(step: number, value: number): boolean {
  const times = value / step;
  const rounding = Number.isInteger(step) ? 0 : 2 * Number.EPSILON * Math.abs(times);
  return Math.abs(times - Math.round(times)) <= rounding;
}

async function checkingEncoder(text: string, references: References): Promise<Encode | undefined> {
  const schema = JSON.parse(text);
  // pydantic writes 2020-12 without saying so. Draft 7 would misread its tuples.
  const address = schema.$schema ?? (text.includes('"prefixItems"') ? "2020" : "");
  const draft = /2019|2020|draft-04/.exec(address)?.[0] ?? "ajv";
  const Ajv = draft !== "draft-04" && (await optional<typeof import("ajv").Ajv>(`ajv/dist/${draft}.js`));
  if (!Ajv) return undefined;
  // The registry has checked the schema. `compile` fetches no $ref.
  const ajv = new Ajv({
    strict: false,
    validateSchema: false,
    validateFormats: false,
    logger: false,
    code: { regExp },
  });
  ajv.removeKeyword("multipleOf").addKeyword({ keyword: "multipleOf", type: "number", validate: isMultiple });
  const resolve: Resolve = (name, outer, at) => ajv.opts.uriResolver.resolve(JSON.parse(outer).$id ?? at, name);
  for await (const [name, used] of references(resolve)) ajv.addSchema(JSON.parse(used), name);
  const fits = ajv.compile(schema);
  return (value) => {
    const json = toJson(value);
    if (!fits(JSON.parse(json))) throw new Error(ajv.errorsText(fits.errors, { dataVar: "value" }));
    return Buffer.from(json);
  };
}

/**
 * Returns the encoded indexes that can name each message of a file. A writer uses the first ones. Some of Confluent's
 * serializers count the entry types of maps, and some do not.
 */
export function messageIndexes(file: FileDescriptorProto): Map<string, Buffer[]> {
  const found = new Map<string, Buffer[]>();
  const walk = (messages: DescriptorProto[], scope: string, outer: number[], countsMaps: boolean): void => {
    for (const [index, message] of messages.filter((one) => countsMaps || !one.options?.mapEntry).entries()) {
      if (message.options?.mapEntry) continue;
      const [name, path] = [scope + message.name, [...outer, index]];
      const forms = found.get(name) ?? (String(path) === "0" ? [Buffer.of(0)] : []);
      found.set(name, [...forms, Buffer.from([path.length, ...path].flatMap((number) => varint(2 * number)))]);
      walk(message.nestedType, `${name}.`, path, countsMaps);
    }
  };
  for (const countsMaps of [true, false]) walk(file.messageType, file.package && `${file.package}.`, [], countsMaps);
  return found;
}

/** Parses indexes and a payload. Data without indexes is the first message, unless it looks like another one. */
export function readMessage(data: Buffer, indexes: Map<string, Buffer[]>, type: DescMessage): Message {
  const name = type.typeName;
  const isPrefix = (form: Buffer): boolean => form.equals(data.subarray(0, form.length));
  const forms = indexes.get(name) ?? [];
  const form = forms.find(isPrefix);
  if (form) {
    const message = fromBinary(type, data.subarray(form.length));
    // After a map, the same indexes can name another message. Then the data must fit.
    const isShared = form !== forms[0] && [...indexes.values()].some(([first]) => first?.equals(form));
    if (!isShared || explains(type, message, data.subarray(form.length))) return message;
  }
  const isFirst = forms[0]?.[0] === 0;
  // No field has the number 0, so the first byte of a message is at least 8.
  const mayBeBare = (data[0] ?? 8) >= 8;
  if (isFirst && mayBeBare && ![...indexes.values()].flat().some(isPrefix)) {
    const message = fromBinary(type, data);
    if (indexes.size === 1 || !message.$unknown?.length) return message;
  }
  throw new Error(`it is no message ${name}`);
}

/** Returns true if the known fields give the payload's bytes, in any order. protobuf-es does not check wire types. */
function explains(type: DescMessage, message: Message, payload: Buffer): boolean {
  return Buffer.compare(toBinary(type, message, { writeUnknownFields: false }).sort(), payload.toSorted()) === 0;
}

function varint(number: number): number[] {
  return number < 128 ? [number] : [(number & 127) | 128, ...varint(number >> 7)];
}
