/** Reads the schema registry, and turns its values into words. */
import {
  Compatibility,
  type ListSchemaVersionsRequest,
  type Schema,
  SchemaFormat,
  type SchemaVersion,
} from "../gen/schema_pb.js";
import { schemas } from "./api.js";
import { useLoad } from "./load.js";
import { href } from "./route.js";
import { indentJson, isJson } from "./text.js";

/** The two parts of a record that can name a schema. */
export const PARTS = ["value", "key"] as const;
/** The key or the value. */
export type Part = (typeof PARTS)[number];

/** The names of the schema languages. */
export const FORMATS = new Map([
  [SchemaFormat.AVRO, "Avro"],
  [SchemaFormat.PROTOBUF, "Protobuf"],
  [SchemaFormat.JSON, "JSON Schema"],
]);

/** `Protobuf`. A schema without a format is Avro. */
export function formatName(format?: SchemaFormat): string {
  return FORMATS.get(format || SchemaFormat.AVRO) ?? "Unknown";
}

/** `backward-transitive`, as the command line writes it. */
export function levelName(level: Compatibility = Compatibility.BACKWARD): string {
  return (Compatibility[level] ?? "unknown").toLowerCase().replace("_", "-");
}

/** The link to a subject, or to one of its versions. */
export function subjectHref(subject: string, version?: number): string {
  return href(["schemas", subject], { version: version?.toString() });
}

/** The link to the schema with this id. */
export function schemaHref(id: number): string {
  return href(["schemas"], { id: `${id}` });
}

/** The text of a schema for people. JSON is indented, and its numbers keep their digits. */
export function schemaText({ text }: Pick<Schema, "text">): string {
  const pieces = isJson(text) ? indentJson(text) : [{ text: text.replace(/\r\n?/g, "\n").trimEnd() }];
  return pieces.map((piece) => piece.text).join("");
}

/** The matching versions of all pages. */
export async function listVersions(
  request: Partial<Omit<ListSchemaVersionsRequest, "$typeName">>,
  call: { signal: AbortSignal },
): Promise<SchemaVersion[]> {
  const all: SchemaVersion[] = [];
  for (;;) {
    const after = { afterSubject: all.at(-1)?.subject, afterVersion: all.at(-1)?.version };
    const { versions, hasMore } = await schemas.listSchemaVersions({ ...request, ...after }, call);
    all.push(...versions);
    if (!hasMore) return all;
  }
}

/** The parts that have a subject `TOPIC-PART` which the user may read. Empty while the registry has not answered. */
export function useTypedParts(topic: string): Part[] {
  const load = async (call: { signal: AbortSignal }): Promise<Part[]> => {
    const found: Part[] = [];
    for (const part of PARTS) {
      // A request for one subject can be refused, and each refusal is a line in the audit log.
      const subjectPrefix = `${topic}-${part}`;
      const { versions } = await schemas.listSchemaVersions({ subjectPrefix, latestOnly: true }, call);
      if (versions[0]?.subject === subjectPrefix) found.push(part);
    }
    return found;
  };
  return useLoad(topic, load, 0).value ?? [];
}
