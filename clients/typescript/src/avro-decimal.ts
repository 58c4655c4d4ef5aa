// Converts between the digits of an Avro decimal and its bytes, which are a signed big-endian integer.

/** The logical type `decimal`. */
export interface Decimal {
  precision: number;
  scale: number;
}

/** A `number` with more digits may have been rounded. */
const MAX_NUMBER_DIGITS = 15;

/** Returns the bytes of a text, a `bigint` or a `number`. `size` is that of a `fixed`. It never rounds. */
export function decimalBytes(value: unknown, { precision, scale }: Decimal, size: number | undefined): Buffer {
  const isNumeral = ["string", "number", "bigint"].includes(typeof value);
  const parts = isNumeral && /^(-?)(\d+)(?:\.(\d+))?(?:e([+-]?\d+))?$/i.exec(String(value));
  if (!parts) throw new Error('a decimal must be a text such as "12.34", a number or a bigint');
  const [, sign, whole, fraction = "", exponent = "0"] = parts;
  const allDigits = `${whole}${fraction}`.replace(/^0+/, "");
  const digits = allDigits.slice(0, allDigits.search(/(?<!0)0*$/));
  if (typeof value === "number" && digits.length > MAX_NUMBER_DIGITS && !Number.isSafeInteger(value)) {
    throw new Error(`${value} may have been rounded; give the decimal as a text`);
  }
  const length = digits ? allDigits.length - fraction.length + Number(exponent) + scale : 0;
  if (length < digits.length || length > precision) {
    throw new Error(`${value} does not fit a decimal with precision ${precision} and scale ${scale}`);
  }
  const unscaled = BigInt(`${sign}0${digits.padEnd(length, "0")}`);
  const needed = Math.floor((unscaled < 0n ? ~unscaled : unscaled).toString(2).length / 8) + 1;
  const bytes = size ?? needed;
  if (needed > bytes) throw new Error(`${value} does not fit ${bytes} bytes`);
  const hex = BigInt.asUintN(8 * bytes, unscaled).toString(16);
  return Buffer.from(hex.padStart(2 * bytes, "0"), "hex");
}

/** Returns a text with all the digits of the scale. */
export function decimalText(bytes: Buffer, { scale }: Decimal): string {
  const unscaled = BigInt.asIntN(8 * bytes.length, BigInt(`0x0${bytes.toString("hex")}`));
  const digits = String(unscaled < 0n ? -unscaled : unscaled).padStart(scale + 1, "0");
  const point = digits.length - scale;
  return `${unscaled < 0n ? "-" : ""}${digits.slice(0, point)}${scale ? "." : ""}${digits.slice(point)}`;
}
