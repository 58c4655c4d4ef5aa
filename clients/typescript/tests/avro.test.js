// Avro with JavaScript's types. The conformance suite has the cases that all libraries share.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { Client } from "thalweg";
import { makeRecord } from "thalweg/testing";
import { avro } from "../dist/formats.js";

const DECIMAL = { type: "bytes", logicalType: "decimal", precision: 30, scale: 2 };
const DATE = { type: "int", logicalType: "date" };
const record = (...fields) => ({ type: "record", name: "R", fields });

async function roundTrip(type, a) {
  const [write, read] = await avro(JSON.stringify(record({ name: "a", type })), () => []);
  return JSON.parse(JSON.stringify(read(write({ a })).a));
}

test("a decimal is read as a text with all its digits", async () => {
  for (const [given, text] of [
    [19.99, "19.99"],
    [-5n, "-5.00"],
    ["0.500", "0.50"],
    ["-0.01", "-0.01"],
    [1e21, "1000000000000000000000.00"],
  ]) {
    assert.equal(await roundTrip(["null", DECIMAL], given), text);
  }
  const [write, read] = await avro(JSON.stringify(DECIMAL), () => []);
  assert.deepEqual([write("1.28"), read(Buffer.of(0, 128))], [Buffer.of(0, 128), "1.28"]);
});

test("a refusal names the field and the remedy", async () => {
  for (const [type, value, remedy] of [
    [DECIMAL, 0.1 + 0.2, "as a text"],
    [DECIMAL, 2 ** 60, "as a text"],
    [DECIMAL, "1e999999999", "does not fit"],
    [DECIMAL, NaN, "such as"],
    [DECIMAL, Buffer.from("12.34"), "such as"],
    [DATE, new Date("2026-01-31T00:00+01:00"), "midnight in UTC"],
    [DATE, new Date(NaN), "int"],
    [{ type: "long", logicalType: "timestamp-nanos" }, new Date(), "safe integer"],
    [{ type: "map", values: DATE }, new Date(), "plain object"],
  ]) {
    await assert.rejects(roundTrip(type, value), RegExp(`value\\.a.*${remedy}`));
  }
});

test("a union keeps the branch of a decimal", async () => {
  assert.deepEqual(await roundTrip(["string", DECIMAL], { bytes: "1" }), { bytes: "1.00" });
  assert.equal(await roundTrip(["double", DECIMAL], 1), 1);
  assert.equal(await roundTrip(["double", DECIMAL], "1"), "1.00");
});

test("a number in a key needs a clear branch", async () => {
  const key = async (type, value) => (await avro(JSON.stringify(type), () => [], true))[0](value).toString("hex");
  await assert.rejects(key(["long", "int"], 5), /with its branch/);
  await assert.rejects(key(["long", DECIMAL], 5), /with its branch/);
  assert.equal(await key(["long", "int"], { int: 5 }), "020a");
  assert.equal(await key(["long", DECIMAL], { bytes: "0.05" }), "020205");
  assert.equal(await key(["null", "long", "int"], null), "00");
  assert.equal(await key(["string", "long"], 5), "020a");
});

test("a conversion reaches all parts, and leaves the caller's value as it is", async () => {
  const days = Object.freeze({ ["__proto__"]: Object.freeze([new Date("1970-01-02"), 2]) });
  const type = { type: "map", values: { type: "array", items: DATE } };
  assert.deepEqual(await roundTrip(type, days), { ["__proto__"]: [1, 2] });
});

test("a reader has references, and needs Avro", async (t) => {
  const [client, used] = [new Client(), randomUUID()];
  t.after(() => client.close());
  const schema = (...fields) => ({ format: "avro", text: JSON.stringify(record(...fields)) });
  await client.encode(used, {}, schema({ name: "a", type: DECIMAL, default: "\x07" }));
  const old = makeRecord({ key: await client.encode(randomUUID(), {}, schema()), value: null });
  const reader = { format: "avro", text: '["null", "R"]', references: [{ name: "R", subject: used }] };
  assert.deepEqual(
    [{ ...(await client.decodeKey(old, reader)) }, { ...(await client.decodeKey(old)) }],
    [{ a: "0.07" }, {}],
  );
  const json = { format: "json", text: '{"type":"integer"}' };
  const other = makeRecord({ value: await client.encode(randomUUID(), 1, json) });
  await assert.rejects(client.decode(other, reader), /INVALID_RECORD.*not Avro/);
  await assert.rejects(client.decode(other, json), { code: "INVALID_REQUEST" });
});
