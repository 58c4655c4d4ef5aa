// The driver of the conformance suite.

import { existsSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { context, propagation, SpanKind, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { Client, PermanentError, Reject, Retry, Snooze } from "thalweg";
import { makeRecord, startDev } from "thalweg/testing";
import { AdminService } from "thalweg/v1/admin";
import { runTable } from "./tables.js";

const job = JSON.parse(process.argv[2]);
const { topic, group } = job;
const client = new Client(job.addresses, { timeoutMs: job.timeout_ms });
const sought = new Set();
let consumer;
const decode = (text) => (text === null ? null : Buffer.from(text, "base64"));
const encode = (data) => data?.subarray(0, 1000).toString("base64") ?? null;
const emit = (event, fields) => console.log(JSON.stringify({ event, time_ms: Date.now(), ...fields }));
const describe = ({ code, retriable, message }) => ({ code, retriable, message });

function emitRecord(event, { partition, offset, timestampMs, key, value, headers, ...more }) {
  emit(event, {
    partition,
    offset,
    timestamp_ms: timestampMs,
    key: encode(key),
    value: encode(value),
    headers: headers.map(([name, data]) => [name, encode(data)]),
    trace_id: trace.getSpanContext(context.active())?.traceId,
    tenant: propagation.getActiveBaggage()?.getEntry("tenant")?.value,
    delivery_count: more.deliveryCount,
    is_last_delivery: more.isLastDelivery,
  });
}

async function handle(record) {
  emitRecord("began", record);
  const [word, ms] = record.text().split(" ", 2);
  if (word === "fail") throw new Error("on purpose");
  if (word === "reject") throw new PermanentError("on purpose");
  if (word === "seek" && !sought.has(record.offset)) {
    sought.add(record.offset);
    consumer.seek(topic, record.partition, Number(ms));
  }
  if (word === "sleep") await setTimeout(Number(ms));
  emitRecord("finished", record);
}

async function handleJob(queued) {
  emitRecord("began", queued);
  const [word, argument] = queued.text().split(" ", 2);
  queued.signal.addEventListener("abort", () => emit("lost", describe(queued.signal.reason)));
  if (word === "fail") throw new Error("on purpose");
  if (word === "reject") throw new Reject("on purpose");
  if (word === "retry" && queued.deliveryCount === 1) throw new Retry({ milliseconds: Number(argument) });
  if (word === "sleep") await setTimeout(Number(argument));
  if (word === "snooze" && !existsSync(argument)) throw new Snooze({ milliseconds: 50 });
  if (word === "exit") process.exit(1);
  if (word === "hang") await setTimeout(3_600_000, undefined, { signal: queued.signal });
  while (word === "block" && !existsSync(argument)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
  while (word === "hold" && !existsSync(argument)) await setTimeout(20);
  emitRecord("finished", queued);
}

async function insert(records) {
  emit("inserted", { size: records.length });
  if (records.at(-1).text() === job.hangs_after) await setTimeout(3_600_000);
}

const notices = {
  onAssigned(partitions) {
    emit("assigned", { partitions: partitions.map((one) => one.partition) });
    if (job.seek_to) for (const { partition } of partitions) consumer.seek(topic, partition, job.seek_to);
  },
  async onRevoked(partitions) {
    emit("revoked", { partitions: partitions.map((one) => one.partition) });
    if (job.commit_every) await consumer.commit();
  },
};

function emitHealth() {
  const { problem, partitions } = consumer.health();
  emit("health", { problem, partitions: partitions.length });
}

async function propagateBaggage() {
  const { CompositePropagator, W3CBaggagePropagator, W3CTraceContextPropagator } = await import("@opentelemetry/core");
  const propagators = [new W3CTraceContextPropagator(), new W3CBaggagePropagator()];
  propagation.setGlobalPropagator(new CompositePropagator({ propagators }));
}

async function exportSpans() {
  const { TracerProvider } = await import("@opentelemetry/sdk-trace");
  const onEnd = (span) =>
    emit("span", {
      name: span.name,
      kind: SpanKind[span.kind].toLowerCase(),
      attributes: span.attributes,
      id: span.spanContext().spanId,
      parent: span.parentSpanContext?.spanId,
      links: span.links.map((link) => link.context.spanId),
    });
  trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [{ onStart() {}, onEnd }] }));
}

function join() {
  consumer = client.consumer(topic, {
    group,
    autoCommit: !job.commit_every,
    ...(job.notices && notices),
    start: job.latest ? "latest" : "earliest",
    commitIntervalMs: job.commit_interval_ms,
    jobTimeoutMs: job.job_timeout_ms,
    sessionTimeoutMs: job.session_timeout_ms,
    instanceId: job.instance_id,
  });
  process.once("SIGTERM", () => consumer.stop());
  if (job.health) setInterval(emitHealth, 100).unref();
  return consumer;
}

/** Runs the writes of one command with a producer, or with a transaction and its topic. */
function writeAll(target, writes, ...topics) {
  const message = (given) => ({
    key: decode(given.key),
    value: decode(given.value),
    delayMs: given.delay_ms,
    deliverAt: given.deliver_at_ms && new Date(given.deliver_at_ms),
    delayId: given.delay_id,
    replace: given.replace,
    messageId: given.message_id,
    expectedOffset: given.expected_offset,
  });
  const send = (write) =>
    write.records
      ? target.sendAll(...topics, write.records.map(message), { expectedOffset: write.expected_offset })
      : target.send(...topics, message(write));
  const written = ({ delayId, ...position }) => ({ ...position, delay_id: delayId });
  const failed = (error) => ({ ...describe(error), end_offset: error.endOffset });
  return Promise.all(writes.map((write) => send(write).then(written, failed)));
}

const placeOf = ({ offset }) => ({ topic, partition: 0, offset });
const describeStarts = (starts) => ({ offsets: starts.map((one) => one.offset) });

const queueCommands = {
  configure({ settings, durations_ms }) {
    for (const [name, ms] of Object.entries(durations_ms)) settings[name] = { seconds: ms / 1000 };
    return client.configureQueue(group, settings);
  },
  pause: () => client.pauseQueue(group),
  resume: () => client.resumeQueue(group),
  async describe() {
    const { settings, isPaused, backlog, partitions, tenants } = await client.describeQueue(group);
    const [only] = partitions;
    const names = ["accepted", "retried", "dead", "expired", "skipped"];
    return {
      settings,
      is_paused: isPaused,
      backlog,
      priority: only.priority,
      is_lookahead_full: only.isLookaheadFull,
      tenants: tenants.map((one) => [one.name?.toString(), one.waiting]),
      ...Object.fromEntries(names.map((name) => [`${name}_total`, only[`${name}Total`]])),
    };
  },
  filter_queue: ({ filter }) => client.setQueueFilter(group, filter).then(describeStarts),
  filter_group: ({ filter }) => client.setGroupFilter(group, filter).then(describeStarts),
  group_filter: async () => ({ filter: (await client.groupFilter(group)) ?? "" }),
  dead: async () => ({ offsets: (await client.listDeadRecords(group)).map((one) => one.offset) }),
  async inspect(command) {
    const { reason, record } = await client.getDeadRecord(group, placeOf(command));
    return { reason, text: record.text() };
  },
  retry: async (command) => ({ records: Number(await client.retryDeadRecord(group, placeOf(command))) }),
  discard: async (command) => ({ records: Number(await client.discardDeadRecord(group, placeOf(command))) }),
  async redrive() {
    const { records, refused } = await client.redriveDeadLetters(group);
    return { records, refused: refused.length };
  },
};

const jobs = {
  async commands() {
    const producer = client.producer(topic, { lingerMs: job.linger_ms });
    const transactional = client.transactionalProducer(group);
    const commands = {
      ...queueCommands,
      async write({ writes, transaction: outcome }) {
        if (!outcome) return { results: await writeAll(producer, writes) };
        let results;
        const ended = transactional.transaction(async (transaction) => {
          results = await writeAll(transaction, writes, topic);
          if (outcome === "abort" || results.some((one) => one.message)) throw new Error("on purpose");
        });
        await ended.catch((error) => error.message === "on purpose" || Promise.reject(error));
        return { results };
      },
      async cancel({ ids }) {
        const { cancelled, tooLate } = await client.cancelDelayed(topic, ids);
        return { cancelled, too_late: tooLate };
      },
      async reschedule({ id, to }) {
        const due = to.deliver_at_ms
          ? { deliverAt: new Date(to.deliver_at_ms) }
          : { delayMs: { seconds: to.delay_ms / 1000 } };
        const { rescheduled, tooLate } = await client.rescheduleDelayed(topic, id, due);
        return { rescheduled, too_late: tooLate };
      },
      async list() {
        const listed = (one) => ({
          id: one.delayId,
          partition: one.partition,
          due_ms: one.dueMs,
          value: encode(one.value),
        });
        return { records: (await client.listDelayed(topic)).map(listed) };
      },
      count: async () => ({ records: await client.countDelayed(topic) }),
    };
    for await (const line of createInterface({ input: process.stdin })) {
      const given = JSON.parse(line);
      if (given.command !== "write") writeAll(producer, given.writes ?? []);
      emit("answer", await commands[given.command](given));
    }
  },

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
    const options = { concurrency: job.concurrency, deadLetter: job.dead_letter, retryPauseMs: job.retry_pause_ms };
    const handleBatch = async (records) => {
      for (const record of records) await handle(record);
      await insert(records);
      if (job.commit_every) await consumer.commit();
    };
    const sizes = { maxRecords: job.batch_records, maxWaitMs: job.batch_wait_ms };
    if (job.batch_records) return join().runBatches(handleBatch, { ...options, ...sizes });
    if (!job.loop) return join().run(handle, options);
    const collected = [];
    for await (const record of join()) {
      await handle(record);
      if (job.commit_every && collected.push(record) === job.commit_every) {
        await insert(collected);
        await consumer.commit(collected.splice(0));
      }
    }
  },

  transform() {
    const producer = client.transactionalProducer(job.transactional_id, { deliveryTimeoutMs: job.delivery_timeout_ms });
    return join().transform(producer, async (record, transaction) => {
      await transaction.enqueue(job.to, { value: record.value, partition: record.partition }).catch((error) => {
        if (!job.ignores_send_errors) throw error;
      });
      await handle(record);
    });
  },

  work() {
    const worker = client.worker(group, topic, { lockMs: job.lock_ms });
    process.once("SIGTERM", () => {
      worker.stop();
      emit("stopping");
    });
    return worker.run(handleJob, { concurrency: job.concurrency });
  },

  async queue_administration() {
    const [limit, pause] = ["share.delivery.count.limit", "share.retry.backoff.ms"];
    await client.configureQueue(group, { [limit]: "7", [pause]: null });
    const { settings, partitions } = await client.describeQueue(group);
    emit("queue", {
      settings: { [limit]: settings[limit], [pause]: settings[pause] },
      dead: partitions[0].dead,
      retried: await client.retryDeadRecords(group),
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
    const options = { start, untilEnd: true, filter: job.filter, bookmark: job.bookmark };
    const emitBookmark = () => job.bookmark && emit("bookmark", { bookmark: job.bookmark });
    for await (const record of client.read(topic, options)) {
      emitRecord("record", record);
      if (job.give_up) break;
      emitBookmark();
    }
    emitBookmark();
  },

  async resume() {
    const bookmark = { topic_id: job.topic_id, offsets: job.offsets };
    for await (const record of client.read(topic, { bookmark })) emitRecord("record", record);
  },

  table: () => runTable(client, job, emit),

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

  async limits() {
    const options = { deliveryTimeoutMs: job.delivery_timeout_ms };
    const [producer, transactional] = [client.producer(topic, options), client.transactionalProducer(topic, options)];
    await producer.send({ value: "before" });
    emit("written");
    await process.stdin.toArray();
    await producer.enqueue({ value: "during" }, (error) => emit("failed", describe(error)));
    const waits = {
      result: (limit) => producer.send({ value: "during" }, limit),
      flush: (limit) => producer.flush(limit),
      transaction: (limit) => transactional.transaction((one) => one.enqueue(topic, { value: "x" }), limit),
      close: (limit) => client.close(limit),
    };
    for (const [wait, call] of Object.entries(waits)) {
      await call({ timeoutMs: 2000 }).catch((error) => emit("ended", { wait, ...describe(error) }));
    }
  },

  closed_transaction() {
    return client.transactionalProducer(topic, { transactionTimeoutMs: 600_000 }).transaction(async (transaction) => {
      await transaction.send(topic, { value: "open" });
      await client.close();
    });
  },

  async administration() {
    for (const target of ["earliest", 3, "latest", new Date(1e12)]) {
      await client.resetGroup(group, topic, target);
      emit("lag", { lags: (await client.groupLag(group)).map((one) => one.lag) });
    }
    await client.growTopic(topic, 3).catch(({ code }) => emit("unforced", { code }));
    await client.resetGroup(group, topic, 1e9).catch(({ code }) => emit("beyond", { code }));
    for (const _ of [1, 2]) await client.growTopic(topic, 3, { force: true });
    await client.configureTopic(topic, { "retention.ms": "5000000", "segment.ms": null });
    const configs = await client.topicConfigs(topic);
    emit("topic", {
      partitions: (await client.describeTopic(topic)).partitions.length,
      retention: configs["retention.ms"],
      segment: configs["segment.ms"],
      stub: (await client.stub(AdminService).describeTopics({ names: [topic] })).results[0].topic.name,
    });
  },

  async testing() {
    await handle(makeRecord({ value: "made" }));
    const server = await startDev();
    const own = new Client(server.address);
    emit("server", { address: server.address, topics: (await own.listTopics()).length });
    await own.close();
    await server.stop();
  },

  async avro() {
    const toDate = (text) => new Date(text);
    const kinds = { decimal: String, bytes: Buffer.from, instant: toDate, date: toDate, float: Number };
    const lines = await Array.fromAsync(createInterface({ input: process.stdin }), (line) => JSON.parse(line));
    const [old] = lines[0].from ? await Array.fromAsync(client.read(lines[0].from, { untilEnd: true })) : [];
    const producer = client.producer(topic);
    for (const [number, { name, schema: source, kind, text }] of lines.entries()) {
      const [subject, schema] = [`${topic}-${number}`, { format: "avro", text: source }];
      let value = kind && { a: kinds[kind](text) };
      try {
        if (kind) await client.encode(subject, value, schema);
        else value = await client.decode(old, schema);
      } catch (error) {
        emit("failed", { name, ...describe(error) });
        continue;
      }
      await producer.enqueue({ key: name, value: await client.encode(subject, value, schema) });
    }
    await producer.flush();
  },

  async write_many() {
    const [producer, value] = [client.producer(topic, { lingerMs: job.linger_ms }), Buffer.alloc(job.size, "x")];
    emit("began");
    for (let count = 0; count < job.records; count++) {
      await (job.waits ? producer.send({ value }) : producer.enqueue({ value }));
    }
    await producer.flush();
    emit("finished");
  },

  async read_many() {
    let count = 0;
    for await (const _ of join()) {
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
if (job.spans) await exportSpans();
if (job.baggage) await propagateBaggage();
const span = { traceId: job.trace_id, spanId: "0000000000000001", traceFlags: 1 };
try {
  let traced = job.trace_id ? trace.setSpanContext(context.active(), span) : context.active();
  if (job.tenant) traced = propagation.setBaggage(traced, propagation.createBaggage({ tenant: { value: job.tenant } }));
  await context.with(traced, jobs[job.job]).finally(() => client.close());
  // The benchmark reads the memory of this process.
  if (job.records) process.stdin.resume();
} catch (error) {
  emit("error", describe(error));
  process.exitCode = 1;
}
