// Replacements for the types of avsc that would change a value, also when they read the values of another schema.

import { isUtf8 } from "node:buffer";
import type { Schema, Type } from "avsc";
import { checkMeaning, hasAmbiguousDecimal, hasSeveralNumbers, noteLogicalType } from "./avro-logical.js";
import { byBytes } from "./schema-keys.js";

/** The cursor of avsc. It moves past the end of a buffer that is too short. */
interface Tap {
  buf: Buffer;
  pos: number;
  isValid(): boolean;
  readBytes(): Buffer | undefined;
  readLong(): number;
  readString(): string | undefined;
  writeLong(value: number): void;
  writeString(value: string): void;
}
type ErrorHook = (value: unknown, type: unknown) => void;
type TypeHook = (schema: unknown, options: object) => Type | undefined;
/** Reads the values of a writer's type for a reader's type. */
interface Resolver {
  _read(tap: Tap): unknown;
}
/** The method with which a reader's type fills in a resolver. */
interface Resolving {
  _update(resolver: Resolver, writer: Type, options: object): void;
}
type ResolvingClass = new (schema?: unknown, options?: object) => Type & Resolving;
/** The method with which a type validates a value. */
interface Checking {
  _check(value: unknown, flags: number, hook?: ErrorHook, path?: string[]): boolean;
}
type CheckingClass = new (schema: unknown, options: object) => Type & Checking;

/** avsc would ignore logical types, and round an integer that becomes a float. */
function keepingMeaning(base: unknown, unreadable: () => unknown): ResolvingClass {
  return class extends (base as ResolvingClass) {
    _update(resolver: Resolver, writer: Type, options: object): void {
      super._update(resolver, writer, options);
      if (!resolver._read) return;
      checkMeaning(writer, this);
      if (!["float", "double"].includes(this.typeName) || !["int", "long"].includes(writer.typeName)) return;
      resolver._read = (tap) => {
        const value = readLong(tap);
        if (value === undefined) return unreadable();
        if (this.typeName === "float" && Math.fround(value) !== value) throw new Error(`a float cannot hold ${value}`);
        return value;
      };
    }
  };
}

/** Returns the branch that has a writer's very type, or else its full name as an alias. */
function ownBranch(branches: Type[], writer: Type): Type | undefined {
  return (
    branches.find((branch) => branch.branchName === writer.branchName) ??
    branches.find((branch) => writer.name && branch.aliases?.includes(writer.name))
  );
}

/** avsc would read the branches `sale.P` and `refund.P` of a writer's union as one type. */
function separatingNamesakes(base: unknown): ResolvingClass {
  const branchesOf = (type: Type): Type[] => (type as { types?: Type[] }).types ?? [type];
  const shortName = (type: Type): string | undefined => type.name?.split(".").at(-1);
  return class extends (base as ResolvingClass) {
    override createResolver(writer: Type, options?: object): ReturnType<Type["createResolver"]> {
      for (const [name, namesakes] of Map.groupBy(branchesOf(writer), shortName)) {
        if (!name || namesakes.length === 1) continue;
        const lost = namesakes.find((one) => !ownBranch(branchesOf(this), one));
        if (!lost) continue;
        throw new Error(
          `the writer's union has several types with the short name of ${lost.name}; ` +
            "give the reader a branch with that full name, or with it as an alias",
        );
      }
      return super.createResolver(writer, options);
    }
  };
}

/** avsc would take the first branch that can read the writer's type, even if a later one has that very type. */
function preferringSameBranch(base: unknown): ResolvingClass {
  return class extends (base as ResolvingClass) {
    declare readonly types: Type[];
    _update(resolver: Resolver, writer: Type, options: object): void {
      const same = ownBranch(this.types, writer);
      // The union would hide the reason of a failure.
      same?.createResolver(writer, options);
      super._update.call(same ? { types: [same] } : this, resolver, writer, options);
    }
  };
}

/**
 * Returns the `typeHook` for avsc. If JavaScript cannot hold a stored value, its type reads the result of `unreadable`.
 * With `hasKeys`, equal values get equal bytes.
 * @internal
 */
export function exactTypes(avsc: typeof import("avsc"), unreadable: () => unknown, hasKeys: boolean): TypeHook {
  const { types } = avsc;
  const keeping = (base: unknown): ResolvingClass => keepingMeaning(base, unreadable);
  /** avsc would write a number that is too large as infinity. */
  class Float extends keeping(types.FloatType) {
    _check(value: unknown, _flags: number, hook?: ErrorHook): boolean {
      const fits = typeof value === "number" && Number.isFinite(value) === Number.isFinite(Math.fround(value));
      if (!fits) hook?.(value, this);
      return fits;
    }
  }
  /** avsc would lose the sign below -2^52, because the sign and the magnitude do not fit into one number. */
  class Long extends keeping(types.LongType) {
    _check(value: unknown, _flags: number, hook?: ErrorHook): boolean {
      if (!Number.isSafeInteger(value)) hook?.(value, '"long", and a safe integer');
      return Number.isSafeInteger(value);
    }
    _read(tap: Tap): unknown {
      return readLong(tap) ?? unreadable();
    }
    _write(tap: Tap, value: number): void {
      const start = tap.pos;
      tap.writeLong(value < 0 ? -value - 1 : value);
      if (value < 0) tap.buf[start] = (tap.buf[start] ?? 0) | 1;
    }
  }
  /** avsc would replace invalid UTF-8. */
  class Text extends keeping(types.StringType) {
    _read(tap: Tap): unknown {
      return readText(tap) ?? unreadable();
    }
  }
  /** avsc would drop the key `__proto__`. */
  class Entries extends types.MapType {
    _read(tap: Tap): unknown {
      return readMap(tap, () => this.valuesType._read(tap)) ?? unreadable();
    }
  }
  /** avsc would write the entries in the order in which they were added. */
  class SortedEntries extends Entries {
    _write(tap: Tap, map: Record<string, unknown>): void {
      const keys = Object.keys(map).sort(byBytes);
      if (keys.length) tap.writeLong(keys.length);
      for (const key of keys) {
        tap.writeString(key);
        this.valuesType._write(tap, map[key]);
      }
      tap.writeLong(0);
    }
  }
  const scalars = new Map<unknown, ResolvingClass>([
    ["int", keeping(types.IntType)],
    ["long", Long],
    ["float", Float],
    ["double", keeping(types.DoubleType)],
    ["string", Text],
    ["bytes", keeping(types.BytesType)],
  ]);
  const named = new Map<unknown, ResolvingClass>([
    ["record", separatingNamesakes(types.RecordType)],
    ["error", separatingNamesakes(types.RecordType)],
    ["enum", separatingNamesakes(types.EnumType)],
    ["fixed", separatingNamesakes(keeping(types.FixedType))],
  ]);
  const Wrapped = separatingNamesakes(preferringSameBranch(types.WrappedUnionType));
  const Unwrapped = separatingNamesakes(preferringSameBranch(types.UnwrappedUnionType));
  /** Writers would choose different branches for the same number. */
  class KeyNumbers extends (types.WrappedUnionType as unknown as CheckingClass) {
    override _check(value: unknown, flags: number, hook?: ErrorHook, path?: string[]): boolean {
      if (typeof value === "object") return super._check(value, flags, hook, path);
      hook?.(value, "given with its branch, as in { long: 5 }, because this union of a key has several numeric ones");
      return false;
    }
  }
  const union = (schema: Schema[], options: object): Type => {
    const branches = schema.map((branch) => avsc.Type.forSchema(branch, options));
    if (hasKeys && hasSeveralNumbers(branches)) return new KeyNumbers(branches, options);
    const isWrapped = avsc.Type.forSchema(branches as unknown as Schema).typeName === "union:wrapped";
    return new (isWrapped || hasAmbiguousDecimal(branches) ? Wrapped : Unwrapped)(branches, options);
  };
  return (schema, options) => {
    if (Array.isArray(schema)) return union(schema, options);
    const Scalar = scalars.get(schema);
    if (typeof schema === "string") return Scalar && new Scalar();
    refusePrototypeField(schema);
    const attributes = schema as Record<string, unknown>;
    if (attributes.type === "map") return new (hasKeys ? SortedEntries : Entries)(schema as Schema, options);
    const Class = scalars.get(attributes.type);
    const Named = named.get(attributes.type);
    const type = Named ? new Named(schema, options) : Class && new Class();
    if (type) noteLogicalType(type, attributes);
    return type;
  };
}

/** avsc would make the value of this field the record's prototype, or drop it. */
function refusePrototypeField(schema: unknown): void {
  const { fields } = schema as { fields?: unknown };
  if (Array.isArray(fields) && fields.some((field: { name?: unknown } | null) => field?.name === "__proto__")) {
    throw new Error("an Avro field with the name __proto__ is not supported in JavaScript");
  }
}

/** Reads a zigzag varint, whose lowest bit is the sign. Returns undefined unless it is a safe integer. */
function readLong(tap: Tap): number | undefined {
  const first = tap.buf[tap.pos++] ?? 0;
  let magnitude = (first & 127) >> 1;
  for (let byte = first, scale = 64; byte & 128; scale *= 128) {
    byte = tap.buf[tap.pos++] ?? 0;
    magnitude += (byte & 127) * scale;
  }
  const value = first & 1 ? -magnitude - 1 : magnitude;
  return Number.isSafeInteger(value) ? value : undefined;
}

/** Returns undefined for invalid UTF-8. */
function readText(tap: Tap): string | undefined {
  const start = tap.pos;
  const text = tap.readString();
  if (!text?.includes("\ufffd")) return text;
  tap.pos = start;
  return isUtf8(tap.readBytes() as Buffer) ? text : undefined;
}

/** Returns undefined if a key is invalid UTF-8. */
function readMap(tap: Tap, readValue: () => unknown): object | undefined {
  const entries: [string | undefined, unknown][] = [];
  for (let count = tap.readLong(); count; count = tap.readLong()) {
    // The size of the block follows a negative count.
    if (count < 0) tap.readLong();
    for (let left = Math.abs(count); left && tap.isValid(); left--) entries.push([readText(tap), readValue()]);
  }
  return entries.some(([key]) => key === undefined) ? undefined : Object.fromEntries(entries);
}
