/** The start of a record's key and value, for the cells of a list. */
import type { JSX } from "preact";
import type { Decodable } from "../reader.js";
import type { Part } from "../schema.js";
import { preview, previewJson, type Style } from "../text.js";
import { Name, None } from "../ui/parts.js";

/** The start of a key or value. It is the decoded JSON, unless the user has chosen a style. */
function shown({ record, decoded }: Decodable, part: Part, most: number, style?: Style): string {
  const [data, json] = [record[part], decoded?.[part]?.json];
  if (json && !style) return previewJson(json, most);
  return data ? preview(data, most, style) : "(null)";
}

/** Why a row does not decode. A number as a key often begins like an id, so a key counts only with a known schema. */
function problemOf({ decoded }: Decodable): string {
  const { key, value } = decoded ?? {};
  if (value?.problem && value.schemaId !== undefined) return `Not decoded: ${value.problem}`;
  const ambiguous = [value, key].find((part) => part?.message.includes(" or "));
  if (ambiguous) return `It can be ${ambiguous.message}, and is shown as the first`;
  return key?.problem && key.format ? `Key not decoded: ${key.problem}` : "";
}

interface PreviewProps {
  row: Decodable;
  style?: Style;
}

/** The start of the key. */
export function KeyPreview({ row, style }: PreviewProps): JSX.Element {
  return row.record.key ? <code>{shown(row, "key", 81, style) || "(empty)"}</code> : <None />;
}

/** The start of the value, and why the record does not decode. With `link`, the whole row of the list leads there. */
export function ValuePreview({ row, style, link }: PreviewProps & { link?: string }): JSX.Element {
  const start = <code>{shown(row, "value", 240, style).trim() || "(empty)"}</code>;
  const problem = !style && problemOf(row);
  return (
    <>
      {link ? (
        <a class="row-link" href={link}>
          {start}
        </a>
      ) : (
        start
      )}
      {problem && (
        <small class="clipped warning">
          <Name text={problem} />
        </small>
      )}
    </>
  );
}
