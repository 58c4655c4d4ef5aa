// The form of keys with a Protobuf schema.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { createFileRegistry, fromBinary, fromJson } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema, file_google_protobuf_any } from "@bufbuild/protobuf/wkt";
import { protobufKeys } from "../dist/schema-keys.js";

test("a group and an Any get the form of a key", () => {
  // The payloads are in hex.
  const packed = JSON.parse(readFileSync(new URL("../../../tests/schemas/packed-key.json", import.meta.url)));
  const file = fromJson(FileDescriptorProtoSchema, packed.file);
  const type = createFileRegistry(file, () => file_google_protobuf_any).getMessage("P");
  const asKey = protobufKeys(type);
  const keyOf = (payload) => Buffer.from(asKey(fromBinary(type, Buffer.from(payload, "hex")))).toString("hex");
  assert.deepEqual([keyOf(packed.given), keyOf(packed.key)], [packed.key, packed.key]);
  assert.throws(() => keyOf(packed.unknown), /a\/X/);
});
