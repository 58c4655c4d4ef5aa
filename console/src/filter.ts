/** The search in records. It runs in the browser, and has no scripts. */
import type { Record as StoredRecord } from "../gen/common_pb.js";
import { toAnyText } from "./text.js";

/**
 * Makes a test from what the user has typed. `key:TEXT` looks at the key, `header.NAME:TEXT` at one header, and other
 * text at the key, the value and all headers. Capital and small letters are the same.
 */
export function parseFilter(typed: string): (record: StoredRecord) => boolean {
  const [, key, header, text = typed] = /^(?:(key)|header\.([^:]+)):(.*)$/s.exec(typed) ?? [];
  const wanted = text.toLowerCase();
  const has = (data: Uint8Array | undefined): boolean => !!data && toAnyText(data).toLowerCase().includes(wanted);
  if (key) return (record) => has(record.key);
  if (header) return (record) => record.headers.some((one) => one.key === header && (!text || has(one.value)));
  return (record) => !typed || has(record.key) || has(record.value) || record.headers.some((one) => has(one.value));
}
