/** Encodes the JSON of a key or value with the schema of a subject. */
import type { JSX } from "preact";
import type { DecodedData } from "../../gen/schema_pb.js";
import { schemas, toFailure } from "../api.js";
import type { Part } from "../schema.js";
import { Field, Tick, type Values } from "../ui/form.js";

/** The schema of a part: none, that of the subject `TOPIC-PART`, or that of a subject which the user names. */
export type Encoding = "none" | "usual" | "other";

interface EncodingProps {
  part: Part;
  /** The name of the topic's subject for this part, if it exists. */
  usual?: string;
  /** The decoded data of the record that is sent again. */
  origin?: DecodedData;
  encoding: Encoding;
  onChange: (encoding: Encoding) => void;
}

/** The fields that choose the schema of a key or value. */
export function EncodingFields({ part, usual, origin, encoding, onChange }: EncodingProps): JSX.Element {
  return (
    <fieldset class="encoding" aria-label={`Schema of the ${part}`}>
      <Field label={`Encode the ${part}`}>
        <select value={encoding} onInput={(event) => onChange(event.currentTarget.value as Encoding)}>
          <option value="none">Without a schema</option>
          {usual && <option value="usual">From JSON, with {usual}</option>}
          <option value="other">From JSON, with a subject…</option>
        </select>
      </Field>
      {encoding === "usual" && <input type="hidden" name={`${part}-subject`} value={usual} />}
      {encoding === "other" && (
        <Field label="Subject">
          <input name={`${part}-subject`} required autocomplete="off" autocapitalize="none" />
        </Field>
      )}
      {encoding !== "none" && (
        <>
          <Field label="Version">
            <input
              name={`${part}-version`}
              type="number"
              min={1}
              max={2 ** 31 - 1}
              placeholder={origin ? "As before" : "Latest"}
            />
          </Field>
          <Field label="Protobuf message">
            <input
              name={`${part}-message`}
              placeholder={origin?.message || "Automatic"}
              autocomplete="off"
              autocapitalize="none"
            />
          </Field>
          <Tick name={`${part}-base64`} label="Avro bytes are base64" />
        </>
      )}
    </fieldset>
  );
}

/** The bytes to write for a part. Null stays null. A copy keeps its schema and message, unless the user names others. */
export async function encode(
  part: Part,
  data: Uint8Array | undefined,
  values: Values,
  origin?: DecodedData,
): Promise<Uint8Array | undefined> {
  const [subject, version, message] = ["subject", "version", "message"].map((name) =>
    values[`${part}-${name}`]?.trim(),
  );
  if (!data) return data;
  const schema = version ? {} : { schemaId: origin?.schemaId, schemaGuid: origin?.schemaGuid };
  const origins = origin ? [{ ...schema, message: origin.message }] : [];
  const target = { subject, version: version ? Number(version) : undefined, message, forKeys: part === "key" };
  const request = { ...target, json: [data], origins, avroBase64: Boolean(values[`${part}-base64`]) };
  const answer = await schemas.encodeValues(request).catch((error: unknown) => {
    // The request has one text, so its index says nothing.
    throw new Error(`The ${part} cannot be encoded: ${toFailure(error).message.replace(/^record at index 0: /, "")}`);
  });
  return answer.values[0];
}
