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

/** Bytes as pairs of hexadecimal digits. */
export function toHex(data: Uint8Array): string {
  return Array.from(data, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
}

/** The bytes that pairs of hexadecimal digits name. `undefined` if the text is something else. */
export function fromHex(text: string): Uint8Array | undefined {
  const groups = text.trim().replace(/^0x/, "").split(/\s+/);
  if (groups.some((group) => group.length % 2 > 0 || /[^0-9a-f]/i.test(group))) return undefined;
  return Uint8Array.from(groups.join("").match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}

/** Whether the first bytes look like anything but text. The broker's filter decides in the same way. */
export function isBinary(data: Uint8Array, most: number): boolean {
  const start = data.subarray(0, most);
  try {
    // The cut may be inside of the last character.
    new TextDecoder("utf-8", { fatal: true }).decode(start, { stream: data.length > most });
    return start.some((byte) => byte < 7);
  } catch {
    return true;
  }
}

/** How a key or value is shown. Numbers are big-endian, as Kafka's serializers write them. */
export type Style = "Text" | "Hex" | "Integer" | "Float";

/** The bytes as a number. `undefined` if no such number has their length. */
export function toNumber(data: Uint8Array, style: Style): string | undefined {
  const view = new DataView(data.buffer, data.byteOffset, data.length);
  if (style === "Integer" && [1, 2, 4, 8].includes(data.length)) {
    return `${BigInt.asIntN(8 * data.length, BigInt(`0x${toHex(data).replaceAll(" ", "")}`))}`;
  }
  if (style !== "Float" || ![4, 8].includes(data.length)) return undefined;
  const exact = data.length === 4 ? view.getFloat32(0) : view.getFloat64(0);
  // The fewest digits that name the same number of 4 bytes.
  const rounded =
    data.length === 4 ? [1, 2, 3, 4, 5, 6, 7, 8, 9].map((digits) => Number(exact.toPrecision(digits))) : [];
  return `${rounded.find((one) => Math.fround(one) === exact) ?? exact}`.replace(/^-?\d+$/, "$&.0");
}

/** The start of a key or value, in one line. Without a style, or if it does not fit, the bytes decide. */
export function preview(data: Uint8Array, most: number, style?: Style): string {
  const number = style && toNumber(data, style);
  if (number) return number;
  const more = (shown: number): string => (data.length > shown ? "…" : "");
  if (style === "Hex" || (style !== "Text" && isBinary(data, most)))
    return toHex(data.subarray(0, most / 3)) + more(most / 3);
  return visible(toAnyText(data, most).replace(/\s*\n\s*/g, " ")) + more(most);
}

/** The start of decoded JSON, which has one line. */
export function previewJson(json: string, most: number): string {
  return visible(json.slice(0, most)) + (json.length > most ? "…" : "");
}

/** The first bytes in lines of 16: position, hexadecimal digits and ASCII. */
export function hexDump(data: Uint8Array, most: number): string {
  const lines: string[] = [];
  for (let at = 0; at < Math.min(data.length, most); at += 16) {
    const line = data.subarray(at, at + 16);
    const ascii = Array.from(line, (byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : "."));
    lines.push(`${at.toString(16).padStart(6, "0")}  ${toHex(line).padEnd(47)}  ${ascii.join("")}`);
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

/** A string of JSON with the letters that `\u00fc` and the like stand for. Quotes and controls stay escaped. */
function readable(string: string): string {
  const unescaped = string.replace(/\\(?:u([0-9a-f]{4})|.)/gi, (all, digits?: string) => {
    const sign = digits ? String.fromCharCode(Number.parseInt(digits, 16)) : '"';
    return sign < " " || sign === '"' || sign === "\\" ? all : sign;
  });
  return visible(unescaped);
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
    if (string && colon) tokens.push({ kind: "key", text: readable(string) }, { text: ": " });
    else if (string) tokens.push({ kind: "string", text: readable(string) });
    else if (empty) tokens.push({ text: empty.replace(/\s/g, "") });
    else if (opens || comma) tokens.push({ text: all + newLine() });
    else if (closes) tokens.push({ text: newLine() + all });
    else tokens.push({ kind: "literal", text: all });
  }
  return tokens;
}
