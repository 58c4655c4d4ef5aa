// Keys and values that name a schema of the registry, in the form of Confluent's serializers.

import { createHash } from "node:crypto";
import {
  create,
  type DescFile,
  type DescMessage,
  fromBinary,
  type MessageInitShape,
  toBinary,
} from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import type { Connection } from "./connection.js";
import { ThalwegError } from "./error.js";
import { fromJson } from "./exact-json.js";
import { checkProtobuf } from "./exact-protobuf.js";
import {
  avro,
  avroResolution,
  type Decode,
  type Encode,
  jsonEncoder,
  messageIndexes,
  type References,
  type Resolve,
  readMessage,
} from "./formats.js";
import {
  SchemaFormat,
  SchemaSchema,
  SchemaService,
  type SchemaVersion,
  type Schema as Stored,
} from "./gen/thalweg/v1/schema_pb.js";
import type { ConsumerRecord } from "./record.js";
import { jsonKeys, protobufKeys } from "./schema-keys.js";

const CACHE_ENTRIES = 1000;
/** The registry knows the Protobuf files in these folders. */
const KNOWN_FILES = /^(google\/protobuf|google\/type|confluent)\//;
const FORMATS = { avro: SchemaFormat.AVRO, json: SchemaFormat.JSON };

/** An Avro schema or a JSON Schema, for {@link Client.encode} and {@link Client.decode}. Do not change it after its first use. */
export interface Schema {
  format: "avro" | "json";
  text: string;
  references?: readonly SchemaReference[];
}

/** A registered schema that another one uses. */
export interface SchemaReference {
  /** Avro's full name, or the address in a `$ref`. */
  name: string;
  subject: string;
  /** Default: the latest one. */
  version?: number;
}

type Decoder = (data: Buffer, type?: DescMessage) => unknown;
/** A function that registers or finds a schema in a subject. */
type VersionOf = (subject: string, schema: MessageInitShape<typeof SchemaSchema>) => Promise<SchemaVersion>;

/** Returns an error that skips the further attempts of a handler, as `PermanentError` does. */
function invalidRecord(text: string, cause?: unknown): ThalwegError {
  const error = new ThalwegError("INVALID_RECORD", text.slice(0, 1000), cause ? { cause } : {});
  return Object.assign(error, { isPermanentForThalweg: true });
}

/** Turns the many errors of the formats' packages into one. */
function refusing<Result>(id: number, convert: () => Result): Result {
  try {
    return convert();
  } catch (cause) {
    if (cause instanceof ThalwegError) throw cause;
    throw invalidRecord(`the data does not fit schema ${id}: ${(cause as Error).message}`, cause);
  }
}

function wouldMoveKeys(subject: string): ThalwegError {
  return new ThalwegError(
    "INVALID_REQUEST",
    `the schema is not version 1 of subject ${subject}, and each version puts a key into another partition; ` +
      "encode with the schema of the topic's keys and the subject TOPIC-key, where that schema has the same id",
  );
}

/** Registers and reads schemas, and keeps the functions that encode and decode with them. */
export class Schemas {
  readonly #connection: Connection;
  readonly #cache = new Map<string, Promise<unknown>>();
  /** The content of each schema as a key of the cache. So callers may make a new object for each value. */
  readonly #keys = new WeakMap<Schema | DescMessage, string>();

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  /** See `Client.encode`. */
  async encode(
    subject: string,
    value: unknown,
    schema: Schema | DescMessage | undefined,
    isKey: boolean,
  ): Promise<Buffer | null> {
    if (value === null) return null;
    const key = `${subject}\n${isKey} ${schema ? this.#keyOf(schema) : ""}`;
    return (await this.#cached(key, () => this.#encoder(subject, schema, isKey)))(value);
  }

  /** See `Client.decode`. */
  async decode(record: ConsumerRecord, part: "key" | "value", own?: Schema | DescMessage): Promise<unknown> {
    const [type, reader] = own && "typeName" in own ? [own, undefined] : [undefined, own];
    if (reader && reader.format !== "avro") throw new ThalwegError("INVALID_REQUEST", "a reader's schema must be Avro");
    const data = record[part];
    if (!data) return null;
    const header = record.header(`__${part}_schema_id`);
    const source = header?.length ? header : data;
    const size = [5, 17][source[0] ?? 2];
    if (!size || source.length < size) throw invalidRecord(`the ${part} names no schema`);
    const key = `${source.toString("hex", 1, size)} ${reader ? this.#keyOf(reader) : ""}`;
    const decoder = await this.#cached(key, () => this.#decoder(source.subarray(1, size), reader));
    return decoder(source === data ? data.subarray(size) : Buffer.concat([source.subarray(size), data]), type);
  }

  #keyOf(schema: Schema | DescMessage): string {
    let key = this.#keys.get(schema);
    if (key) return key;
    if ("typeName" in schema) key = `${schema.typeName} ${descriptorOf(schema.file)}`;
    else if (schema.format in FORMATS && typeof schema.text === "string") key = JSON.stringify(schema);
    else throw new TypeError('a schema needs the format "avro" or "json", and its text as a string');
    key = createHash("sha256").update(key).digest("base64");
    this.#keys.set(schema, key);
    return key;
  }

  /** Calls at the same time share one load. A failure is not kept, and the oldest entry makes room. */
  #cached<Entry>(key: string, load: () => Promise<Entry>): Promise<Entry> {
    let entry = this.#cache.get(key);
    if (!entry) {
      entry = load().catch((cause) => {
        this.#cache.delete(key);
        if (cause instanceof ThalwegError) throw cause;
        throw new ThalwegError("INVALID_SCHEMA", `this client cannot use the schema: ${cause}`, { cause });
      });
      this.#cache.set(key, entry);
      if (this.#cache.size > CACHE_ENTRIES) this.#cache.delete(this.#cache.keys().next().value as string);
    }
    return entry as Promise<Entry>;
  }

  async #encoder(
    subject: string,
    schema: Schema | DescMessage | undefined,
    isKey: boolean,
  ): Promise<(value: unknown) => Buffer> {
    // The registry guards only the subjects that end in `-key`.
    const needsFirst = isKey && !subject.endsWith("-key");
    let versionOf: VersionOf = this.#register.bind(this);
    if (needsFirst && schema && (await this.#hasVersions(subject))) versionOf = this.#finderForKey(subject);
    let version: SchemaVersion;
    let encode: Encode;
    let prefix = Buffer.alloc(5);
    if (schema && "typeName" in schema) {
      version = await this.#fileVersion(subject, schema.file, versionOf, new Map());
      prefix = Buffer.concat([prefix, messageIndexes(schema.file.proto).get(schema.typeName)?.[0] as Buffer]);
      const asKey = isKey && protobufKeys(schema);
      encode = (value) => {
        const name = (value as { $typeName?: string }).$typeName ?? schema.typeName;
        if (typeof value !== "object" || name !== schema.typeName) throw new Error(`it is no ${schema.typeName}`);
        checkProtobuf(schema, value);
        const message = create(schema, value as MessageInitShape<DescMessage>);
        return asKey ? asKey(message) : toBinary(schema, message);
      };
    } else {
      version = await (schema ? versionOf(subject, asMessage(schema)) : this.#version({ subject }));
      const stored = version.schema as Stored;
      if (stored.format === SchemaFormat.PROTOBUF) {
        throw new ThalwegError(
          "INVALID_REQUEST",
          `subject ${subject} has Protobuf, so encode needs the message's type`,
        );
      }
      const used = this.#references(stored);
      if (stored.format === SchemaFormat.JSON) {
        const toPayload = await jsonEncoder(stored.text, used, this.#connection.log);
        const asKey = isKey && jsonKeys(stored.text);
        encode = asKey ? (value) => asKey(toPayload(value)) : toPayload;
      } else {
        [encode] = await avro(stored.text, used, isKey);
      }
    }
    if (needsFirst && version.version > 1) throw wouldMoveKeys(subject);
    const { id } = version;
    prefix.writeInt32BE(id, 1);
    return (value) => refusing(id, () => Buffer.concat([prefix, encode(value)]));
  }

  async #decoder(name: Buffer, reader?: Schema): Promise<Decoder> {
    const guid = name.toString("hex").replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
    const request = { asDescriptor: true, ...(name.length === 4 ? { id: name.readInt32BE() } : { guid }) };
    const { id, schema } = await this.#connection.call(SchemaService.method.getSchema, request);
    const stored = schema as Stored;
    let indexes = new Map<string, Buffer[]>();
    let plain: Decode | undefined;
    if (reader) {
      plain = await this.#resolution(id, stored, asMessage(reader));
    } else if (stored.format === SchemaFormat.PROTOBUF) {
      indexes = messageIndexes(fromBinary(FileDescriptorProtoSchema, Buffer.from(stored.text, "base64")));
    } else if (stored.format === SchemaFormat.JSON) {
      plain = fromJson;
    } else {
      plain = (await avro(stored.text, this.#references(stored)))[1];
    }
    return (data, type) =>
      refusing(id, () => {
        if (!type && plain) return plain(data);
        if (!type) throw new ThalwegError("INVALID_REQUEST", "the data is Protobuf, so decode needs its type");
        return readMessage(data, indexes, type);
      });
  }

  #resolution(id: number, writer: Stored, reader: Stored): Promise<Decode> {
    if (writer.format === SchemaFormat.PROTOBUF || writer.format === SchemaFormat.JSON) {
      throw invalidRecord(`schema ${id} is not Avro, but the reader's schema is`);
    }
    return avroResolution([writer.text, this.#references(writer)], [reader.text, this.#references(reader)]);
  }

  async #version(request: { subject: string; version?: number; includeDeleted?: true }): Promise<SchemaVersion> {
    return (await this.#connection.call(SchemaService.method.getSchemaVersion, request)).version as SchemaVersion;
  }

  async #register(subject: string, schema: MessageInitShape<typeof SchemaSchema>): Promise<SchemaVersion> {
    const { version, warnings } = await this.#connection.call(SchemaService.method.registerSchema, { subject, schema });
    this.#logWarnings(subject, warnings);
    return version as SchemaVersion;
  }

  /** Soft-deleted versions count, because they keep their numbers. */
  async #hasVersions(subject: string): Promise<boolean> {
    try {
      await this.#version({ subject, includeDeleted: true });
      return true;
    } catch (error) {
      if ((error as ThalwegError).code === "UNKNOWN_SUBJECT") return false;
      throw error;
    }
  }

  /** Finds a key's schema or one of its imports. It registers nothing, so a refusal changes nothing. */
  #finderForKey(keySubject: string): VersionOf {
    return async (subject, schema) => {
      try {
        const { version, warnings } = await this.#connection.call(SchemaService.method.findSchema, { subject, schema });
        this.#logWarnings(subject, warnings);
        return version as SchemaVersion;
      } catch (error) {
        const { code } = error as ThalwegError;
        throw code === "UNKNOWN_SUBJECT" || code === "UNKNOWN_SCHEMA" ? wouldMoveKeys(keySubject) : error;
      }
    };
  }

  #logWarnings(subject: string, warnings: string[]): void {
    for (const warning of warnings) this.#connection.log.warn(`schema of subject ${subject}: ${warning}`);
  }

  /** Registers or finds the imports first, each with its path as the subject. */
  async #fileVersion(
    subject: string,
    file: DescFile,
    versionOf: VersionOf,
    versions: Map<string, number>,
  ): Promise<SchemaVersion> {
    const references: SchemaReference[] = [];
    for (const used of file.dependencies) {
      const { name } = used.proto;
      if (KNOWN_FILES.test(name)) continue;
      if (!versions.has(name)) versions.set(name, (await this.#fileVersion(name, used, versionOf, versions)).version);
      references.push({ name, subject: name, version: versions.get(name) });
    }
    return versionOf(subject, { format: SchemaFormat.PROTOBUF, text: descriptorOf(file), references });
  }

  #references(schema: Stored): References {
    return (resolve) => this.#walk(schema, "", resolve, new Set());
  }

  async *#walk(schema: Stored, address: string, resolve: Resolve, seen: Set<string>): ReturnType<References> {
    for (const { name: relative, subject, version } of schema.references) {
      const name = resolve(relative, schema.text, address);
      if (seen.has(name)) continue;
      seen.add(name);
      const used = (await this.#version({ subject, version, includeDeleted: true })).schema as Stored;
      yield* this.#walk(used, name, resolve, seen);
      yield [name, used.text];
    }
  }
}

function asMessage({ format, text, references }: Schema): Stored {
  const used = references?.map((one) => ({ ...one, version: one.version ?? -1 }));
  return create(SchemaSchema, { format: FORMATS[format], text, references: used });
}

function descriptorOf(file: DescFile): string {
  return Buffer.from(toBinary(FileDescriptorProtoSchema, file.proto)).toString("base64");
}
