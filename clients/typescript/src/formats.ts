// The payloads of Avro, JSON and Protobuf. The optional packages are imported at their first use.

import type { DescriptorProto, FileDescriptorProto } from "@bufbuild/protobuf/wkt";
import { ThalwegError } from "./error.js";

/** Writes the payload of a value. */
export type Encode = (value: unknown) => Uint8Array;
/** Reads a payload. */
export type Decode = (payload: Buffer) => unknown;
/** Makes the name of a reference absolute. It also gets the text and the name of the schema that has the reference. */
export type Resolve = (name: string, text: string, address: string) => string;
/** Gets the names and texts of the schemas that a schema uses. Each comes after those that it uses. */
export type References = (resolve: Resolve) => AsyncIterable<[name: string, text: string]>;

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

/** Returns the functions that write and read the values of an Avro schema. */
export async function avro(text: string, references: References): Promise<[Encode, Decode]> {
  const avsc = await optional<typeof import("avsc")>("avsc");
  if (!avsc) throw new ThalwegError("UNSUPPORTED", "Avro needs the package avsc; install it");
  const options = { registry: {}, omitRecordMethods: true };
  for await (const [, used] of references((name) => name)) avsc.Type.forSchema(JSON.parse(used), options);
  const type = avsc.Type.forSchema(JSON.parse(text), options);
  // Confluent's serializers write no length if the whole schema is `bytes`.
  const isBare = type.typeName === "bytes";
  const errorHook = (path: string[], _value: unknown, expected: unknown): never => {
    throw new Error(`${["value", ...path].join(".")} must be ${expected}`);
  };
  const encode: Encode = (value) => {
    type.isValid(value, { errorHook, noUndeclaredFields: true });
    return isBare ? (value as Buffer) : type.toBuffer(value);
  };
  return [encode, (payload) => (isBare ? payload : type.fromBuffer(payload))];
}

/** Returns the function that writes JSON. It checks each value if ajv is installed, and knows the draft. */
export async function jsonEncoder(text: string, references: References): Promise<Encode> {
  const schema = JSON.parse(text);
  const draft = /2019|2020|draft-04/.exec(schema.$schema)?.[0] ?? "ajv";
  const Ajv = draft !== "draft-04" && (await optional<typeof import("ajv").Ajv>(`ajv/dist/${draft}.js`));
  if (!Ajv) return (value) => Buffer.from(JSON.stringify(value));
  // The registry has checked the schema. `compile` fetches no $ref.
  const ajv = new Ajv({ strict: false, validateSchema: false, validateFormats: false, logger: false });
  const resolve: Resolve = (name, outer, at) => ajv.opts.uriResolver.resolve(JSON.parse(outer).$id ?? at, name);
  for await (const [name, used] of references(resolve)) ajv.addSchema(JSON.parse(used), name);
  const fits = ajv.compile(schema);
  return (value) => {
    const json = JSON.stringify(value);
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
      const [name, path] = [scope + message.name, [...outer, index]];
      const forms = found.get(name) ?? (String(path) === "0" ? [Buffer.of(0)] : []);
      found.set(name, [...forms, Buffer.from([path.length, ...path].flatMap((number) => varint(2 * number)))]);
      walk(message.nestedType, `${name}.`, path, countsMaps);
    }
  };
  for (const countsMaps of [true, false]) walk(file.messageType, file.package && `${file.package}.`, [], countsMaps);
  return found;
}

function varint(number: number): number[] {
  return number < 128 ? [number] : [(number & 127) | 128, ...varint(number >> 7)];
}
