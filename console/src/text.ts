/** Shows the bytes of records, and names, as text. Nothing here makes markup. */

const strict = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const lenient = new TextDecoder("utf-8", { ignoreBOM: true });

/** Characters that are invisible, or that change the direction of the text around them. */
const HIDDEN = /[\p{Cc}\u2028-\u202e\u2066-\u2069\u200b\u200e\u200f\ufeff]/gu;

/** Replaces control characters with visible signs. With `keepsLines`, line ends and tabs stay. */
export function visible(text: string, keepsLines: boolean = false): string {
  return text.replace(HIDDEN, (sign) => {
    const code = sign.charCodeAt(0);
    if (keepsLines && (sign === "\n" || sign === "\t")) return sign;
    return code < 0x20 ? String.fromCharCode(0x2400 + code) : `\\u${code.toString(16).padStart(4, "0")}`;
  });
}

/** The bytes as text, or `undefined` if they are not UTF-8. */
export function toText(data: Uint8Array): string | undefined {
  try {
    return strict.decode(data);
  } catch {
    return undefined;
  }
}

/** The first bytes as text. Invalid bytes become replacement characters. */
export function toAnyText(data: Uint8Array, most: number = data.length): string {
  return lenient.decode(data.subarray(0, most));
}

/** Text as bytes. */
export function toBytes(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

function hex(data: Uint8Array): string {
  return Array.from(data, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
}

/** The start of a key or value, in one line. */
export function preview(data: Uint8Array, most: number): string {
  const text = toAnyText(data, most);
  // The cut may be inside of the last character.
  const isBinary = (data.length > most ? text.slice(0, -1) : text).includes("\ufffd");
  if (isBinary) return hex(data.subarray(0, 16)) + (data.length > 16 ? " …" : "");
  return visible(text.replace(/\s*\n\s*/g, " ")) + (data.length > most ? "…" : "");
}

/** The first bytes in lines of 16: position, hexadecimal digits and ASCII. */
export function hexDump(data: Uint8Array, most: number): string {
  const lines: string[] = [];
  for (let at = 0; at < Math.min(data.length, most); at += 16) {
    const line = data.subarray(at, at + 16);
    const ascii = Array.from(line, (byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : "."));
    lines.push(`${at.toString(16).padStart(6, "0")}  ${hex(line).padEnd(47)}  ${ascii.join("")}`);
  }
  return lines.join("\n");
}

/** Whether the text is a JSON object or array. */
export function isJson(text: string): boolean {
  if (!/^\s*[[{]/.test(text)) return false;
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** A piece of JSON, with the kind that chooses its colour. */
export interface Token {
  kind?: "key" | "string" | "literal";
  text: string;
}

/** Deeper levels are not indented further. */
const MAX_DEPTH = 20;

/** Indents the start of valid JSON. Numbers stay as they are, however large. */
export function indentJson(start: string): Token[] {
  const tokens: Token[] = [];
  let depth = 0;
  const newLine = (): string => `\n${"  ".repeat(Math.min(depth, MAX_DEPTH))}`;
  const pieces = /("(?:[^"\\]|\\.?)*"?)(\s*:)?|(\{\s*\}|\[\s*\])|([[{])|([\]}])|(,)|[^\s,[\]{}"]+/g;
  for (const [all, string, colon, empty, opens, closes, comma] of start.matchAll(pieces)) {
    if (opens) depth++;
    if (closes) depth--;
    if (string && colon) tokens.push({ kind: "key", text: visible(string) }, { text: ": " });
    else if (string) tokens.push({ kind: "string", text: visible(string) });
    else if (empty) tokens.push({ text: empty.replace(/\s/g, "") });
    else if (opens || comma) tokens.push({ text: all + newLine() });
    else if (closes) tokens.push({ text: newLine() + all });
    else tokens.push({ kind: "literal", text: all });
  }
  return tokens;
}
