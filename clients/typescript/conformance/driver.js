// The driver of the conformance suite.

import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { context, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { Client } from "thalweg";

const job = JSON.parse(process.argv[2]);
const { topic, group } = job;
const client = new Client(job.addresses);
const decode = (text) => (text === null ? null : Buffer.from(text, "base64"));
const encode = (data) => data?.subarray(0, 1000).toString("base64") ?? null;
const emit = (event, fields) => console.log(JSON.stringify({ event, time_ms: Date.now(), ...fields }));
const describe = ({ code, retriable, message }) => ({ code, retriable, message });

function emitRecord(event, { partition, offset, timestampMs, key, value, headers }) {
  emit(event, {
    partition,
    offset,
    timestamp_ms: timestampMs,
    key: encode(key),
    value: encode(value),
    headers: headers.map(([name, data]) => [name, encode(data)]),
    trace_id: trace.getSpanContext(context.active())?.traceId,
  });
}

async function handle(record) {
  emitRecord("began", record);
  const [word, ms] = record.text().split(" ", 2);
  if (word === "fail") throw new Error("on purpose");
  if (word === "sleep") await setTimeout(Number(ms));
  emitRecord("finished", record);
}

function join() {
  const consumer = client.consumer(topic, {
    group,
    start: job.latest ? "latest" : "earliest",
    commitIntervalMs: job.commit_interval_ms,
    jobTimeoutMs: job.job_timeout_ms,
    sessionTimeoutMs: job.session_timeout_ms,
    instanceId: job.instance_id,
  });
  process.once("SIGTERM", () => consumer.stop());
  return consumer;
}

const jobs = {
  async produce() {
    const producer = client.producer(topic, {
      bufferBytes: job.buffer_bytes,
      deliveryTimeoutMs: job.delivery_timeout_ms,
    });
    let count = 0;
    for await (const line of createInterface({ input: process.stdin })) {
      const [given, number] = [JSON.parse(line), count++];
      const headers = given.headers.map(([name, data]) => [name, decode(data)]);
      const message = { key: decode(given.key), value: decode(given.value), headers, timestampMs: given.timestamp_ms };
      if (job.bulk) {
        await producer.enqueue(message);
        emit("accepted");
      } else {
        producer.send(message).then(
          (position) => emit("written", { number, ...position }),
          (error) => emit("failed", { number, ...describe(error) }),
        );
      }
    }
  },

  async consume() {
    if (!job.loop) return join().run(handle, { concurrency: job.concurrency, deadLetter: job.dead_letter });
    for await (const record of join()) await handle(record);
  },

  transform() {
    return join().transform(client.transactionalProducer(job.transactional_id), async (record, transaction) => {
      await transaction.enqueue(job.to, { value: record.value, partition: record.partition });
      await handle(record);
    });
  },

  async transactions() {
    const producer = client.transactionalProducer(group);
    const aborted = producer.transaction(async (transaction) => {
      await transaction.send(topic, { value: "aborted" });
      throw new Error("on purpose");
    });
    await aborted.catch((error) => error.message === "on purpose" || Promise.reject(error));
    await producer.transaction((transaction) => transaction.enqueue(topic, { value: "committed" }));
  },

  async read() {
    const start = job.time_ms ? new Date(job.time_ms) : job.offset;
    for await (const record of client.read(topic, { start, untilEnd: true })) emitRecord("record", record);
  },

  async topics() {
    await client.createTopic(topic, { partitions: 3, configs: { "retention.ms": "3600000" } });
    await client.createTopic(topic, { existOk: true });
    const { partitions, configs } = await client.describeTopic(topic);
    emit("topics", {
      partitions: partitions.length,
      retention: configs["retention.ms"],
      listed: (await client.listTopics()).includes(topic),
      second_creation: await client.createTopic(topic).catch((error) => error.code),
    });
    await client.deleteTopic(topic);
  },

  async write_many() {
    const [producer, value] = [client.producer(topic), Buffer.alloc(job.size, "x")];
    emit("began");
    for (let count = 0; count < job.records; count++) await producer.enqueue({ value });
    await producer.flush();
    emit("finished");
  },

  async read_many() {
    const consumer = join();
    let count = 0;
    for await (const _ of consumer) {
      if (++count === 1) emit("began");
      if (count === job.records) {
        emit("finished");
        consumer.stop();
      }
    }
  },
};

// Tracing slows down all promises, so the benchmark runs without it.
if (!job.records) context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
const span = { traceId: job.trace_id, spanId: "0000000000000001", traceFlags: 1 };
try {
  const traced = job.trace_id ? trace.setSpanContext(context.active(), span) : context.active();
  await context.with(traced, jobs[job.job]).finally(() => client.close());
  // The benchmark reads the memory of this process.
  if (job.records) process.stdin.resume();
} catch (error) {
  emit("error", describe(error));
  process.exitCode = 1;
}
