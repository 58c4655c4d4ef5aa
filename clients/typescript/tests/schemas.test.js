// Keys and values with schemas. scripts/check-conformance runs these tests with a server.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { DoubleValueSchema, FloatValueSchema } from "@bufbuild/protobuf/wkt";
import { Client } from "thalweg";
import { makeRecord } from "thalweg/testing";
import { ProduceRequestSchema, ProduceResponseSchema } from "thalweg/v1/producer";
import { SchemaService } from "thalweg/v1/schema";
import { avro as avroCodec, jsonEncoder, messageIndexes } from "../dist/formats.js";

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
