// What only the library for Node.js has. scripts/check-conformance runs these tests with a server.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, beforeEach, test } from "node:test";
import { Client } from "thalweg";

assert(process.env.THALWEG_BOOTSTRAP, "THALWEG_BOOTSTRAP must name a server for tests");
const warnings = [];
const client = new Client(undefined, { logger: { warn: (text) => warnings.push(text) } });
let topic;
beforeEach(() => {
  topic = randomUUID();
  return client.createTopic(topic);
});
after(() => client.close());

test("calls without await keep their order, also while the buffer is full", async () => {
  const producer = client.producer(topic, { bufferBytes: 1000 });
  const written = await Promise.all(Array.from({ length: 100 }, () => producer.send({ value: "x".repeat(50) })));
  assert(written.every(({ offset }, index) => offset === index));
});

test("each flush reports the failures that it has waited for, and they are logged", async () => {
  const producer = client.producer(topic);
  await producer.enqueue({ value: Buffer.alloc(2e6) });
  await Promise.all([1, 2].map(() => assert.rejects(producer.flush(), { code: "MESSAGE_TOO_LARGE" })));
  await producer.flush();
  assert.match(warnings.join(), /MESSAGE_TOO_LARGE/);
});

test("a flush ends the linger of a batch behind another one", { timeout: 60_000 }, async () => {
  const producer = client.producer(topic, { lingerMs: 100_000 });
  for (const _ of [1, 2]) await producer.enqueue({ value: Buffer.alloc(400_000) });
  await producer.flush();
});

test("a send whose error is caught does not prevent the commit", async () => {
  await client.transactionalProducer(topic).transaction(async (transaction) => {
    await assert.rejects(transaction.enqueue("missing", { value: "x" }), { code: "UNKNOWN_TOPIC" });
    await transaction.enqueue(topic, { value: "x" });
  });
});

test("mistakes are named", async () => {
  const consumer = client.consumer(topic, { group: topic });
  assert.throws(() => new Client({ bootstrap: "a:1" }), /addresses/);
  assert.throws(() => new Client("a:1", { tls: false, tlsCaFile: "ca.crt" }), /no effect/);
  await assert.rejects(consumer.run({ eachMessage() {} }), /function/);
  await assert.rejects(consumer.run(console.log, { deadLetter: topic }), /dead-letter/);
  await assert.rejects(consumer.transform(client.producer(topic), console.log), /transactionalProducer/);
  await assert.rejects(client.read(topic, { start: new Date("x") }).next(), /Invalid Date/);
});
