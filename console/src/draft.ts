/** A record while the user edits it. What the user does not edit keeps its bytes. */
import type { Record as StoredRecord } from "../gen/common_pb.js";
import { fromHex, isBinary, toAnyText, toBytes, toHex, toText } from "./text.js";

/** Larger bytes can be replaced, but not edited. */
const MAX_EDITED_BYTES = 100_000;

/** The bytes of one field. */
export type Draft =
  | { form: "Null" }
  | { form: "Kept"; data: Uint8Array }
  | { form: "Hex"; text: string }
  /** A text area has only `\n`. `lineEnd` is what that stands for. */
  | { form: "Text"; text: string; lineEnd: string };

/** A header. `id` tells the rows apart. */
export interface HeaderDraft {
  id: number;
  name: Draft;
  value: Draft;
}

/** All fields of a record. */
export interface RecordDraft {
  key: Draft;
  value: Draft;
  headers: HeaderDraft[];
}

/** A field with this text. */
export function typed(text: string): Draft {
  return { form: "Text", text, lineEnd: "\n" };
}

/** The bytes as text. `undefined` if a text area would change them. */
export function asText(data: Uint8Array): Draft | undefined {
  const stored = toText(data);
  const [text, lineEnd] = [stored?.replace(/\r\n?/g, "\n"), stored?.match(/\r\n?|\n/)?.[0] ?? "\n"];
  return text !== undefined && text.replaceAll("\n", lineEnd) === stored ? { form: "Text", text, lineEnd } : undefined;
}

/** The bytes as hexadecimal digits. */
export function asHex(data: Uint8Array): Draft {
  return { form: "Hex", text: toHex(data) };
}

function draftOf(data: Uint8Array | undefined): Draft {
  if (!data) return { form: "Null" };
  if (data.length > MAX_EDITED_BYTES) return { form: "Kept", data };
  return (!isBinary(data, data.length) && asText(data)) || asHex(data);
}

/** The bytes of a field, or `undefined` for null. Throws if its digits are wrong. `what` names it in the error. */
export function bytesOf(draft: Draft, what: string): Uint8Array | undefined {
  if (draft.form === "Null") return undefined;
  if (draft.form === "Kept") return draft.data;
  if (draft.form === "Text") return toBytes(draft.text.replaceAll("\n", draft.lineEnd));
  const data = fromHex(draft.text);
  if (!data) throw new Error(`${what} must be pairs of hexadecimal digits, such as 00 ff.`);
  return data;
}

/** Whether a field has exactly these bytes, in whichever form. */
export function hasBytes(draft: Draft, data: Uint8Array | undefined): boolean {
  const own = draft.form === "Hex" ? fromHex(draft.text) : bytesOf(draft, "");
  return own?.length === data?.length && (own ?? []).every((byte, index) => byte === data?.[index]);
}

/** The fields for a record that is sent again, or for a new one. */
export function recordDraft(record?: StoredRecord): RecordDraft {
  const headers = record?.headers.map(({ key, rawKey, value }, id) => ({
    id,
    name: draftOf(rawKey.length > 0 ? rawKey : toBytes(key)),
    value: draftOf(value),
  }));
  return { key: draftOf(record?.key), value: record ? draftOf(record.value) : typed(""), headers: headers ?? [] };
}

/** The record that the fields describe. */
export function recordOf({ key, value, headers }: RecordDraft) {
  return {
    key: bytesOf(key, "The key"),
    value: bytesOf(value, "The value"),
    headers: headers.map((header, index) => {
      const name = bytesOf(header.name, `Header ${index + 1}`) ?? new Uint8Array();
      const rawKey = toText(name) === undefined ? name : undefined;
      return { key: toAnyText(name), rawKey, value: bytesOf(header.value, `Content ${index + 1}`) };
    }),
  };
}
