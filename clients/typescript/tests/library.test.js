// What only the library for Node.js has. tools/check-conformance runs these tests with a server.

import assert from "node:assert/strict";
import { execFile, fork } from "node:child_process";
import { randomUUID } from "node:crypto";
import dns from "node:dns";
import { once } from "node:events";
import { after, beforeEach, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Worker } from "node:worker_threads";
import { Client, Retry, Snooze, ThalwegError } from "thalweg";
import { AdminService } from "thalweg/v1/admin";
import { ConsumerService } from "thalweg/v1/consumer";
import { GroupService } from "thalweg/v1/group";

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

test("a flush does not hide the failure of a later record", async (t) => {
  // The token holds back the first request that follows, so the second record fails before the first flush ends.
  let held;
  const token = async () => {
    const wait = held;
    held = undefined;
    await wait?.();
    return "token";
  };
  const own = new Client(undefined, { token, logger: { warn: () => {} } });
  t.after(() => own.close());
  await own.growTopic(topic, 2);
  const producer = own.producer(topic, { lingerMs: 0 });
  const refused = { value: Buffer.alloc(2e6), partition: 0 };
  await producer.enqueue(refused);
  await producer.send({ value: "after the first failure", partition: 0 });
  const release = await new Promise((onHeld) => {
    held = () => new Promise(onHeld);
    producer.enqueue({ value: "slow", partition: 1 });
  });
  const first = assert.rejects(producer.flush(), { code: "MESSAGE_TOO_LARGE" });
  await new Promise(setImmediate);
  await producer.enqueue(refused);
  await producer.send({ value: "after the second failure", partition: 0 });
  release();
  await first;
  await assert.rejects(producer.flush(), { code: "MESSAGE_TOO_LARGE" });
});

test("a flush ends the linger of a batch behind another one", { timeout: 60_000 }, async () => {
  const producer = client.producer(topic, { lingerMs: 100_000 });
  for (const _ of [1, 2]) await producer.enqueue({ value: Buffer.alloc(400_000) });
  await producer.flush();
});

test("an idle producer sends without a timer", { timeout: 60_000 }, async ({ mock }) => {
  const producer = client.producer(topic);
  await producer.send({ value: "first", partition: 0 });
  mock.timers.enable({ apis: ["setTimeout"] });
  for (const offset of [1, 2, 3]) assert.equal((await producer.send({ value: "x", partition: 0 })).offset, offset);
});

test("records that are sent together get their own offsets", async () => {
  const producer = client.producer(topic);
  await producer.send({ value: "first", partition: 0 });
  const written = await Promise.all(Array.from({ length: 50 }, () => producer.send({ value: "x", partition: 0 })));
  assert(written.every(({ offset }, index) => offset === index + 1));
});

test("a caught error of a send prevents the commit", async () => {
  const producer = client.transactionalProducer(topic);
  for (const [message, send] of [
    [/^TRANSACTION_ABORTED.*UNKNOWN_TOPIC/, (transaction) => transaction.send("missing", { value: "credit" })],
    [/^TRANSACTION_ABORTED.*UNKNOWN_TOPIC/, (transaction) => transaction.enqueue("missing", { value: "credit" })],
    [/^TRANSACTION_ABORTED.*at least one/, (transaction) => transaction.sendAll(topic, [], { expectedOffset: 0 })],
    [/^MESSAGE_TOO_LARGE/, (transaction) => transaction.send(topic, { value: Buffer.alloc(2e6) })],
  ]) {
    const fill = async (transaction) => {
      await transaction.send(topic, { value: "debit" });
      await send(transaction).catch(() => {});
    };
    await assert.rejects(producer.transaction(fill), { message, retriable: false, maybeWritten: false });
  }
  await producer.transaction((transaction) => transaction.enqueue(topic, { value: "next" }));
  assert.equal((await client.read(topic).next()).value.text(), "next");
});

test("transform stops after a caught error of a send", async () => {
  await client.producer(topic).send({ value: "input" });
  const handler = (_, transaction) => transaction.send("missing", { value: "credit" }).catch(() => {});
  const running = client.consumer(topic, { group: topic }).transform(client.transactionalProducer(topic), handler);
  await assert.rejects(running, { code: "TRANSACTION_ABORTED" });
});

test("mistakes are named", async () => {
  const consumer = client.consumer(topic, { group: topic });
  assert.throws(() => new Client({ bootstrap: "a:1" }), /addresses/);
  assert.throws(() => new Client("a:1", { tls: false, tlsCaFile: "ca.crt" }), /no effect/);
  await assert.rejects(consumer.run({ eachMessage() {} }), /function/);
  await assert.rejects(consumer.run(console.log, { deadLetter: topic }), /dead-letter/);
  await assert.rejects(consumer.transform(client.producer(topic), console.log), /transactionalProducer/);
  await assert.rejects(client.read(topic, { start: new Date("x") }).next(), /Invalid Date/);
  await assert.rejects(consumer.run(console.log, { attempts: 1, retryPauseMs: 5 }), /no effect/);
  const committing = client.consumer(topic, { group: topic, commitIntervalMs: 1000 });
  await assert.rejects(committing.transform(client.transactionalProducer(topic), console.log), /no effect/);
});

test("a reader goes on after the error of one partition, and a stub fails", async () => {
  await client.growTopic(topic, 2);
  const [producer, reader, admin] = [client.producer(topic), client.read(topic), client.stub(AdminService)];
  await producer.send({ value: "first", partition: 0 });
  await reader.next();
  for (const value of ["deleted", "kept"]) await producer.send({ value, partition: 0 });
  await admin.deleteRecords({ partitions: [{ topic, beforeOffset: 2n }] });
  assert.equal((await reader.next()).value.text(), "kept");
  await assert.rejects(admin.describeTopics({ names: [topic, "missing"] }), { code: "UNKNOWN_TOPIC" });
});

test("a failed send that nothing awaits prevents the commit", async () => {
  const producer = client.transactionalProducer(topic, { bufferBytes: 1000 });
  const [small, large] = [{ value: "x" }, { value: Buffer.alloc(2000) }];
  for (const [code, forget] of [
    ["UNKNOWN_TOPIC", (transaction) => transaction.enqueue("missing", small)],
    ["UNKNOWN_TOPIC", (transaction) => transaction.send("missing", small).catch(() => {})],
    ["MESSAGE_TOO_LARGE", (transaction) => transaction.enqueue(topic, large)],
  ]) {
    const expected = (error) => error.code === "TRANSACTION_ABORTED" && error.cause.code === code;
    const fill = async (transaction) => {
      await transaction.enqueue(topic, small);
      forget(transaction);
    };
    await assert.rejects(producer.transaction(fill), expected);
    const forgetFirst = async (transaction) => {
      forget(transaction);
      await transaction.send(topic, small);
    };
    await assert.rejects(producer.transaction(forgetFirst), expected);
  }
  await producer.transaction((transaction) => transaction.enqueue(topic, { value: "committed" }));
  assert.equal((await client.read(topic).next()).value.text(), "committed");
});

test("transform goes on after an outage in its handler", async () => {
  await client.producer(topic).send({ value: "x" });
  const failures = [new ThalwegError("CONNECTION_FAILED", "no broker answers", { retriable: true })];
  const consumer = client.consumer(topic, { group: topic });
  await consumer.transform(client.transactionalProducer(topic), () => {
    if (failures.length > 0) throw failures.pop();
    consumer.stop();
  });
  assert.equal((await client.groupLag(topic))[0].committed, 1);
});

test("a handler with yield commits nothing", async () => {
  function* generator() {}
  await client.producer(topic).send({ value: "x" });
  for (const handler of [generator, () => generator()]) {
    await assert.rejects(client.consumer(topic, { group: topic }).run(handler), /yield/);
    const transactional = client.transactionalProducer(topic);
    await assert.rejects(client.consumer(topic, { group: topic }).transform(transactional, handler), /yield/);
  }
  assert((await client.groupLag(topic)).every(({ committed }) => !committed));
});

test("options may come as text", async () => {
  const producer = client.producer(topic, { lingerMs: "1", deliveryTimeoutMs: "20000" });
  await producer.send({ value: "x", partition: "0" }, { timeoutMs: "20000" });
  const consumer = client.consumer(topic, { group: topic, autoCommit: "false", jobTimeoutMs: "60000" });
  await consumer.run(() => consumer.stop(), { concurrency: "2", attempts: "1" });
  assert((await client.groupLag(topic)).every(({ committed }) => !committed));
  assert.throws(() => client.producer(topic, { lingerMs: "5 ms" }), /lingerMs must be a number, not "5 ms"/);
});

test("a name that gets a new address is looked up again", async (t) => {
  // Nothing listens at the first address.
  const addresses = ["127.0.0.2", "127.0.0.1"];
  const lookup = t.mock.method(dns.promises, "lookup", async () => [{ address: addresses.shift(), family: 4 }]);
  const named = new Client(process.env.THALWEG_BOOTSTRAP.replace("127.0.0.1", "broker.localhost"), {
    timeoutMs: 20_000,
  });
  await named.describeTopic(topic).finally(() => named.close());
  assert.equal(lookup.mock.callCount(), 2);
});

/** Runs a program that has a `producer`. Returns its exit code and its log. */
function runProgram(code, options = {}) {
  const program = `const producer = new (require("thalweg").Client)().producer("${topic}", ${JSON.stringify(options)});
    (async () => { ${code} })();`;
  return promisify(execFile)(process.execPath, ["--input-type=commonjs", "--eval", program]).then(
    ({ stderr }) => ({ code: 0, stderr }),
    (failure) => failure,
  );
}

test("process.exit logs the records that it loses, and fails", async () => {
  const { code, stderr } = await runProgram(`await producer.enqueue({ value: "x" }); process.exit(0);`, {
    lingerMs: 60_000,
  });
  assert.match(stderr, /the process ends before 1 record/);
  assert.equal(code, 1);
});

test("only a loss that the program has not seen changes an exit code of 0", async () => {
  const large = "{ value: Buffer.alloc(2e6) }";
  const programs = [
    [`await producer.enqueue(${large});`, 1],
    [`await producer.enqueue(${large}); process.exitCode = 7;`, 7],
    [`await producer.enqueue(${large}); await producer.flush().catch(() => {});`, 0],
    [`await producer.enqueue(${large}, () => {}); await producer.send(${large}).catch(() => {});`, 0],
    [`await producer.enqueue({ value: "x" });`, 0],
  ];
  for (const [program, expected] of programs) assert.equal((await runProgram(program)).code, expected, program);
});

test("a worker thread and a forked process fail if they have not seen a loss", async () => {
  const program = new URL("child.js", import.meta.url);
  const starts = [
    (argv) => new Worker(program, { argv, stderr: true }),
    (argv) => fork(fileURLToPath(program), argv, { silent: true }),
  ];
  for (const start of starts) {
    assert.equal((await once(start([topic, "2000000"]), "exit"))[0], 1);
    assert.equal((await once(start([topic, "1"]), "exit"))[0], 0);
  }
  assert.equal((await client.read(topic, { untilEnd: true }).next()).value.value.length, 1);
});

test("calls at the same time share one lookup, and a signal ends a read", { timeout: 120_000 }, async () => {
  const producer = client.producer("missing");
  await Promise.all(
    Array.from({ length: 200 }, () => assert.rejects(producer.send({ value: "x" }), { code: "UNKNOWN_TOPIC" })),
  );
  const away = new Client(process.env.THALWEG_BOOTSTRAP.replace("127.0.0.1", "127.0.0.2"), { timeoutMs: 600_000 });
  assert((await away.read(topic, { signal: AbortSignal.timeout(200) }).next()).done);
  await away.close();
});

test("stubs have streams", async () => {
  await client.producer(topic).send({ value: "x" });
  async function* commands() {
    yield { command: { case: "start", value: { options: { groupId: topic, subscription: { topics: [topic] } } } } };
    await new Promise(() => {});
  }
  for await (const { event } of client.stub(GroupService).subscribe(commands())) if (event.case === "assigned") break;
  await assert.rejects(client.stub(ConsumerService).tail({ topic: "a b" }).next(), { name: "ThalwegError" });
});

test("a transaction whose signal is aborted before its commit does not count", async () => {
  const [producer, controller] = [client.transactionalProducer(topic), new AbortController()];
  const fill = (transaction) => transaction.send(topic, { value: "cancelled" }).then(() => controller.abort());
  await assert.rejects(producer.transaction(fill, { signal: controller.signal }), { maybeWritten: false });
  await producer.transaction((transaction) => transaction.enqueue(topic, { value: "committed" }));
  assert.equal((await client.read(topic).next()).value.text(), "committed");
});

test("a worker survives whatever its handler throws, and the client's close waits for it", async () => {
  const thrown = [undefined, Object.create(null), "\ud800".repeat(1e6), new Retry({ days: Number.POSITIVE_INFINITY })];
  await client.configureQueue(topic, { "share.retry.backoff.ms": "1h" });
  for (const index of thrown.keys()) await client.producer(topic).send({ value: String(index) });
  const own = new Client(undefined, { logger: { warn() {} } });
  let count = 0;
  await new Promise((resolve, reject) => {
    const handle = (job) => {
      if (++count === thrown.length) resolve();
      throw thrown[job.json()];
    };
    own.worker(topic, topic).run(handle).catch(reject);
  });
  await own.close();
  assert.equal((await client.describeQueue(topic)).partitions[0].retrying, thrown.length);
});

test("a message with options in the wrong place is not sent", async () => {
  const [producer, message, options] = [client.producer(topic), { value: "too early" }, { delayMs: 60_000 }];
  await assert.rejects(producer.send(message, options), /unknown option/);
  await assert.rejects(producer.enqueue(message, options), /field of the message/);
  for (const call of ["send", "enqueue"]) {
    const fill = (transaction) => transaction[call](topic, message, options);
    await assert.rejects(client.transactionalProducer(topic).transaction(fill), /field of the message/);
  }
  await assert.rejects(client.worker(topic, topic).run(console.log, 8), /must be an object/);
  await assert.rejects(client.retryDeadRecord(topic, { topic }), /partition must be a number/);
  await assert.rejects(client.configureQueue(topic, new Map()), /plain object/);
  await producer.send({ value: "first" });
  assert.equal((await client.read(topic).next()).value.text(), "first");
});

test("a duration may have the fields of Temporal.Duration", async () => {
  class WithGetters {
    years = 0;
    get minutes() {
      return 90;
    }
  }
  for (const duration of [{ hours: 1, minutes: 30 }, { hours: 1.5 }, new WithGetters()]) {
    assert.equal(new Retry(duration).delayMs, 5_400_000);
  }
  for (const wrong of [{}, { hours: 1, minute: 30 }, { days: 1, months: 1 }, { hours: "x" }, new Date()]) {
    assert.throws(() => new Retry(wrong), /weeks, days/);
  }
  const minute = { minutes: 1 };
  const producer = client.producer(topic, { deliveryTimeoutMs: minute });
  await producer.send({ value: "x", delayMs: { milliseconds: 1 } }, { timeoutMs: minute });
  const worker = client.worker(topic, topic, { lockMs: minute });
  await worker.run(() => {
    worker.stop();
    throw new Retry(60);
  });
  assert.match(warnings.join(), /the delay needs a unit/);
  assert.throws(() => new Snooze("30"), /needs a unit/);
});

test("a handler that blocks the event loop does not use up the timeout of the next jobs", async () => {
  await client.configureQueue(topic, { "share.job.timeout.ms": "1h", "share.record.lock.duration.ms": "1h" });
  const producer = client.producer(topic);
  await Promise.all([1, 2, 3].map(() => producer.send({ value: "x" })));
  // Each handler moves the clock of its process by 40 minutes.
  const program = `const client = new (require("thalweg").Client)();
    const worker = client.worker("${topic}", "${topic}");
    const realNow = performance.now.bind(performance);
    let runs = 0;
    performance.now = () => realNow() + runs * 2_400_000;
    const handle = (job) => {
      console.log(job.deliveryCount + " " + job.signal.aborted);
      if (++runs === 3) worker.stop();
    };
    worker.run(handle, { concurrency: 3 }).then(() => client.close());`;
  const { stdout, stderr } = await promisify(execFile)(process.execPath, ["--input-type=commonjs", "--eval", program]);
  assert.equal(stdout, "1 false\n".repeat(3));
  assert.match(stderr, /the event loop was blocked/);
});

test("a returned error counts as thrown", async () => {
  await client.producer(topic).send({ value: "x" });
  const worker = client.worker(topic, topic);
  await worker.run(() => worker.stop() ?? new Retry({ hours: 1 }));
  assert.equal((await client.describeQueue(topic)).partitions[0].retrying, 1);
});

test("a table gives out whole records with their own bytes, until its client is closed", async () => {
  const own = new Client();
  topic = randomUUID();
  await client.createTopic(topic, { configs: { "cleanup.policy": "compact" } });
  const table = await own.table(topic);
  const sent = client.producer(topic).send({ key: "ä", value: "1", headers: { empty: "", none: null } });
  await assert.rejects(table.waitFor(sent), /await the send/);
  await table.waitFor(await sent);
  table.get("ä").value.fill(0);
  assert.deepEqual([...table], await Array.fromAsync(client.read(topic, { untilEnd: true })));
  await own.close();
  assert.throws(() => table.size, { code: "CLOSED" });
});
