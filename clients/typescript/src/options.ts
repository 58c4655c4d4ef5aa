import { type Duration, type DurationFields, fromFields } from "./duration.js";

/** What an option may be. Numbers and booleans may also come as text, for example from environment variables. */
export type Kind = "number" | "duration" | "boolean" | "string" | "function" | "any";

/** Options whose durations are milliseconds. */
export type Parsed<T> = { [Name in keyof T]: Name extends `${string}Ms` ? Exclude<T[Name], DurationFields> : T[Name] };

/** Refuses misspelled names, which only the compiler of TypeScript would notice. */
export function checkNames<T extends object>(options: T, ...known: (keyof T & string)[]): void {
  for (const name in options) {
    if (!(known as string[]).includes(name)) {
      throw new TypeError(`unknown option "${name}"; the options are: ${known.join(", ")}`);
    }
  }
}

/** Checks the names and the types of options. Returns them with text converted, and without null. */
export function parse<T extends object>(options: T, kinds: Record<keyof T & string, Kind>): Parsed<T> {
  if (typeof options !== "object") throw new TypeError(`the options must be an object, not ${options}`);
  checkNames(options, ...(Object.keys(kinds) as (keyof T & string)[]));
  const parsed: Record<string, unknown> = {};
  for (const [name, kind] of Object.entries<Kind>(kinds)) {
    const given = (options as Record<string, unknown>)[name];
    if (given !== undefined && given !== null) parsed[name] = convert(name, kind, given);
  }
  return parsed as Parsed<T>;
}

/** Returns a number that may come as text. */
export function toNumber(name: string, given: unknown): number {
  return convert(name, "number", given) as number;
}

/** Converts a duration. */
export function toMilliseconds(name: string, given: Duration): number {
  return typeof given === "object" && given !== null ? fromFields(name, given) : toNumber(name, given);
}

/** Refuses options after a message, where other libraries have them. The message would be sent without them. */
export function refuseOptions(argument: unknown): void {
  if (typeof argument === "object" && argument !== null) {
    throw new TypeError("this call has no options; a delay or an id is a field of the message");
  }
}

function convert(name: string, kind: Kind, given: unknown): unknown {
  if (kind === "duration") return toMilliseconds(name, given as Duration);
  let value = given;
  if (typeof given === "string" && kind === "number" && given.trim()) value = Number(given);
  if (kind === "boolean" && /^(true|false|1|0)$/i.test(String(given).trim())) value = /true|1/i.test(String(given));
  if (kind === "any" || (typeof value === kind && !Number.isNaN(value))) return value;
  throw new TypeError(`${name} must be a ${kind}, not ${typeof given === "string" ? JSON.stringify(given) : given}`);
}
