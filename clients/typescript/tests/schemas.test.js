// Keys and values with schemas. tools/check-conformance runs these tests with a server.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import { create, createFileRegistry, fromJson, toBinary } from "@bufbuild/protobuf";
import * as wkt from "@bufbuild/protobuf/wkt";
import { DoubleValueSchema, FloatValueSchema } from "@bufbuild/protobuf/wkt";
import { Client } from "thalweg";
import { makeRecord } from "thalweg/testing";
import { ProduceRequestSchema, ProduceResponseSchema } from "thalweg/v1/producer";
import { SchemaService } from "thalweg/v1/schema";
import { avro as avroCodec, jsonEncoder, messageIndexes, readMessage } from "../dist/formats.js";

assert(process.env.THALWEG_BOOTSTRAP, "THALWEG_BOOTSTRAP must name a server for tests");
const client = new Client();
after(() => client.close());
const decode = (value) => client.decode(makeRecord({ value }));

test("a worker reads a message, and a known schema needs no call", async () => {
  const [own, topic, type] = [new Client(), randomUUID(), ProduceRequestSchema];
  const [subject, sent] = [`${topic}-value`, create(type, { topic: "ü" })];
  await own.createTopic(topic);
  await own.producer(topic).send({ value: await own.encode(subject, sent, type) });
  const [worker, jobs] = [own.worker(topic, topic), []];
  await worker.run((job) => jobs.push(job) && worker.stop());
  assert.deepEqual(await own.decode(jobs[0], type), sent);
  const { version } = await own.stub(SchemaService).getSchemaVersion({ subject });
  const [key, guid] = [toBinary(type, sent), Buffer.from(`01${version.guid.replaceAll("-", "")}`, "hex")];
  const headers = { __key_schema_id: Buffer.concat([guid, jobs[0].value.subarray(5, -key.length)]) };
  assert.deepEqual(await own.decodeKey(makeRecord({ key, value: null, headers }), type), sent);

  await own.close();
  assert.deepEqual(
    await own.decode(makeRecord({ value: await own.encode(subject, { topic: "ü" }, type) }), type),
    sent,
  );
  await assert.rejects(own.encode(subject, create(ProduceResponseSchema), type), { code: "INVALID_RECORD" });
  await assert.rejects(own.decode(jobs[0], ProduceResponseSchema), { code: "INVALID_RECORD" });
  await assert.rejects(own.decode(jobs[0]), { code: "INVALID_REQUEST" });
});

test("values are checked, and read with references", async () => {
  const record = { type: "record", name: "Inner", fields: [{ name: "id", type: "string" }] };
  const list = { $id: "https://shop.invalid/a.json", items: { $ref: "inner.json" } };
  for (const [format, name, inner, outer] of [
    ["avro", "Inner", record, { type: "array", items: "Inner" }],
    ["json", "inner.json", { properties: { id: { type: "string" } } }, list],
  ]) {
    const [used, subject] = [randomUUID(), randomUUID()];
    await client.encode(used, { id: "" }, { format, text: JSON.stringify(inner) });
    const schema = { format, text: JSON.stringify(outer), references: [{ name, subject: used }] };
    const data = await client.encode(subject, [{ id: "ü" }], schema);
    assert.equal(JSON.stringify(await decode(data)), '[{"id":"ü"}]');
    await assert.rejects(decode(data.subarray(0, -1)), { code: "INVALID_RECORD" });
    await assert.rejects(client.encode(subject, [{ id: 5 }]), /INVALID_RECORD.*0.id must be/);
  }
  const avro = { format: "avro", text: JSON.stringify(record) };
  await assert.rejects(client.encode(randomUUID(), { id: "", typo: 1 }, avro), { code: "INVALID_RECORD" });
  const data = await client.encode(randomUUID(), Buffer.from("abc"), { format: "avro", text: '"bytes"' });
  assert.equal(`${data.subarray(5)} ${await decode(data)}`, "abc abc");
});

test("nulls stay, and mistakes have codes", async () => {
  assert.deepEqual([await client.encode("none", null), await decode(null)], [null, null]);
  for (const data of ["", "text", "\0\0", "\x01short"]) {
    await assert.rejects(decode(data), { code: "INVALID_RECORD", isPermanentForThalweg: true });
  }
  await assert.rejects(decode(Buffer.of(0, 255, 255, 255, 255)), { code: "UNKNOWN_SCHEMA" });
  await assert.rejects(client.encode(randomUUID(), 1), { code: "UNKNOWN_SUBJECT" });
});

test("a float does not become infinite, and multiples are decimal", async () => {
  const [encode, decode] = await avroCodec('["null", {"type": "float"}]', () => []);
  for (const value of [0.5, Infinity, NaN]) assert.equal(decode(encode(value)), value);
  assert.throws(() => encode(1e300), /float/);
  const encodeJson = await jsonEncoder('{"multipleOf": 0.01}', () => [], console);
  assert.equal(String(encodeJson(19.99)), "19.99");
  assert.throws(() => encodeJson(19.995), /multiple/);
});

test("indexes name nested messages", () => {
  const message = (name, nestedType = [], options = {}) => ({ name, nestedType, options });
  const messageType = [message("A"), message("B", [message("E", [], { mapEntry: true }), message("C")])];
  const found = messageIndexes({ package: "", messageType });
  assert.deepEqual([found.get("A")[0], ...found.get("B.C")], [Buffer.of(0), Buffer.of(4, 2, 2), Buffer.of(4, 2, 0)]);
});

test("a record that its topic refuses fails alone", async () => {
  const topic = randomUUID();
  await client.createTopic(topic, { partitions: 1, configs: { "value.schema.validation": "id" } });
  const good = await client.encode(`${topic}-value`, 1, { format: "json", text: '{"type":"integer"}' });
  const producer = client.producer(topic);
  const results = await Promise.allSettled([good, "text", good].map((value) => producer.send({ value })));
  assert.deepEqual(
    results.map(({ value, reason }) => value?.offset ?? reason.code),
    [0, "INVALID_RECORD", 1],
  );
});

test("a message needs no indexes, and keeps unknown fields", async () => {
  const subject = randomUUID();
  const data = Buffer.concat([await client.encode(subject, { value: 1.5 }, DoubleValueSchema), Buffer.of(0x48, 1)]);
  const withoutIndexes = Buffer.concat([data.subarray(0, 5), data.subarray(6)]);
  await assert.rejects(client.decode(makeRecord({ value: withoutIndexes }), DoubleValueSchema), /is no message/);
  const bare = makeRecord({ value: withoutIndexes.subarray(0, -2) });
  assert.equal((await client.decode(bare, DoubleValueSchema)).value, 1.5);
  const read = await client.decode(makeRecord({ value: data }), DoubleValueSchema);
  assert.deepEqual(await client.encode(subject, read, DoubleValueSchema), data);
  await assert.rejects(client.decode(bare, FloatValueSchema), { code: "INVALID_RECORD" });
});

test("doubtful schemas work, and give warnings", async (t) => {
  const warnings = [];
  const own = new Client(undefined, { logger: { warn: (text) => warnings.push(text) } });
  t.after(() => own.close());
  const encode = (value, schema) => own.encode(randomUUID(), value, { format: "json", text: JSON.stringify(schema) });
  await encode("a", { name: "x" });
  assert.match(warnings[0], /schema of subject/);
  await encode(2, { minimum: 1, exclusiveMinimum: true });
  assert.match(warnings.at(-1), /unchecked/);
  await encode([1], { prefixItems: [{}], items: false });
  await assert.rejects(encode("a b", { pattern: "^[\\w-.]+$" }), { code: "INVALID_RECORD" });
});

test("Avro is read with the names that an imported schema can have", async () => {
  const fields = [{ name: "next", type: ["null", "my-db.1.Row"] }];
  const schema = { type: "record", name: "Row", namespace: "my-db.1", fields };
  const [, read] = await avroCodec(JSON.stringify(schema), () => []);
  assert.equal(JSON.stringify(read(Buffer.of(2, 0))), '{"next":{"next":null}}');
});

const avroField = (type) =>
  avroCodec(JSON.stringify({ type: "record", name: "R", fields: [{ name: "a", type }] }), () => []);

test("an Avro long keeps its sign, or is refused", async () => {
  const [write, read] = await avroField(["null", "long"]);
  for (const a of [0, -1, 64, -65, -(2 ** 52) - 1, -(2 ** 52) - 2, 1 - 2 ** 53, 2 ** 53 - 1]) {
    assert.equal(read(write({ a })).a, a);
  }
  assert.equal(write({ a: -(2 ** 52) - 1 }).toString("hex"), "028180808080808010");
  assert.throws(() => write({ a: 2 ** 53 }), /value.a .*safe integer/);
  assert.throws(() => read(Buffer.from("028280808080808020", "hex")), /value.a .*safe integer/);
});

test("an Avro field that JavaScript would drop is refused", async () => {
  const type = { type: "record", name: "Inner", fields: [{ name: "__proto__", type: "int" }] };
  await assert.rejects(avroField(type), /__proto__ is not supported/);
});

test("Avro maps and strings are exact, or refused", async () => {
  const [write, read] = await avroField({ type: "map", values: "string" });
  const a = JSON.parse('{"__proto__": "😀\ufffd", "": ""}');
  assert.deepEqual(read(write({ a })).a, a);
  for (const a of [new Map([["x", "y"]]), new Set("x"), new Date(), { x: "\ud800" }, { "\ud800": "" }]) {
    assert.throws(() => write({ a }), /value.a/);
  }
  for (const hex of ["0202ff0000", "020002ff00"]) assert.throws(() => read(Buffer.from(hex, "hex")), /value.a/);
});

test("JSON values are exact, or refused", async () => {
  const subject = randomUUID();
  const encode = (a) => client.encode(subject, { a }, { format: "json", text: '{"type":"object"}' });
  const { buffer } = Uint8Array.of(7, 8);
  const binary = [buffer, new Uint8Array(buffer), new DataView(buffer), Float64Array.of(1), [Buffer.from(buffer)]];
  for (const a of [NaN, -Infinity, new Map([["x", 1]]), new Set([1]), [undefined], new Date(NaN), ...binary]) {
    await assert.rejects(encode(a), /INVALID_RECORD.*value.a/);
  }
  const large = [9007199254740993n, -9007199254740993n, 2n ** 60n, 1152921504606847000n];
  const a = [...large, 1, 0.1 + 0.2, 2 ** 53 - 1, 1e300, '" 9007199254740993', "\ud800", null];
  const data = await encode(a);
  assert.match(String(data), /\[9007199254740993,/);
  assert.deepEqual(await decode(data), { a });
  assert.deepEqual(await decode(await encode({ b: undefined, c: new Date(0) })), { a: { c: new Date(0).toJSON() } });
  for (const text of ['{"a":1e400}', '"\xff"']) {
    await assert.rejects(decode(Buffer.concat([data.subarray(0, 5), Buffer.from(text, "latin1")])), /too large|UTF-8/);
  }
});

test("Protobuf values are not dropped or coerced", async () => {
  for (const [type, value] of [
    [wkt.SourceContextSchema, { file_name: "x" }],
    [wkt.TypeSchema, { fields: [{ typo: 1 }] }],
    [wkt.BoolValueSchema, { value: "false" }],
    [wkt.StringValueSchema, { value: { a: 1 } }],
    [wkt.StringValueSchema, { value: "\ud800" }],
    [wkt.BytesValueSchema, { value: [256] }],
    [wkt.DoubleValueSchema, { value: "x" }],
    [wkt.FieldMaskSchema, { paths: new Set("x") }],
    [wkt.StructSchema, { fields: new Map([["x", {}]]) }],
    [wkt.ValueSchema, { kind: { boolValue: true } }],
  ]) {
    await assert.rejects(client.encode(randomUUID(), value, type), RegExp(`value.${Object.keys(value)}`));
  }
  await client.encode(randomUUID(), { seconds: "5", nanos: undefined }, wkt.DurationSchema);
  await client.encode(randomUUID(), fromJson(wkt.StructSchema, { a: [1, null, { b: true }] }), wkt.StructSchema);
});

test("an index that two messages share needs data that fits", () => {
  const indexes = new Map([
    [FloatValueSchema.typeName, [Buffer.of(4, 0, 2), Buffer.of(4, 0, 0)]],
    [DoubleValueSchema.typeName, [Buffer.of(4, 0, 4), Buffer.of(4, 0, 2)]],
  ]);
  const data = (type) => Buffer.of(4, 0, 2, ...toBinary(type, create(type, { value: 1 })));
  assert.equal(readMessage(data(DoubleValueSchema), indexes, DoubleValueSchema).value, 1);
  const text = Buffer.from("\x04\0\x02\n\x07seven b");
  assert.throws(() => readMessage(text, indexes, DoubleValueSchema), /is no message/);
});

test("a key has the bytes that the broker gives it", async () => {
  const cases = JSON.parse(readFileSync(new URL("../../../tests/schemas/equal-keys.json", import.meta.url)));
  for (const { format, schema: text, key: json } of cases) {
    let key = JSON.parse(json);
    let schema = { format, text };
    if (format === "protobuf") {
      const file = fromJson(wkt.FileDescriptorProtoSchema, JSON.parse(text));
      schema = createFileRegistry(file, () => undefined).getMessage("K");
      key = fromJson(schema, key);
    }
    const subject = `${randomUUID()}-key`;
    const found = [await client.encode(subject, key, schema), await client.encodeKey(randomUUID(), key, schema)];
    const { values } = await client.stub(SchemaService).encodeValues({ subject, json: [Buffer.from(json)] });
    assert.deepEqual(found, [Buffer.from(values[0]), Buffer.from(values[0])]);
  }
});

test("a new version of any subject moves no key", async (t) => {
  const subject = randomUUID();
  const [first, second] = ["integer", "number"].map((type) => ({ format: "json", text: JSON.stringify({ type }) }));
  const key = await client.encodeKey(subject, 1, first);
  await assert.rejects(client.encodeKey(subject, 1, second), /another partition/);
  const latest = await client.stub(SchemaService).getSchemaVersion({ subject });
  assert.equal(latest.version.version, 1);
  // A value can add a version. A new client has no cached schema.
  await client.encode(subject, 1, second);
  const other = new Client();
  t.after(() => other.close());
  assert.deepEqual(await other.encodeKey(subject, 1, first), key);
  for (const schema of [second, undefined]) {
    await assert.rejects(client.encodeKey(subject, 1, schema), /another partition/);
  }
});
