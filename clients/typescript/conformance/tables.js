// The job `table` of the conformance suite.

import { createInterface } from "node:readline";

const encode = (data) => data?.toString("base64") ?? null;

async function run(table, { command, key, partition, offset }) {
  if (command === "get") return { value: encode(table.get(Buffer.from(key, "base64"))?.value) };
  if (command === "catch_up") await table.catchUp();
  if (command === "wait_for") await table.waitFor({ partition, offset });
  const entries = [...table].map((record) => [encode(record.key), encode(record.value)]);
  return { entries, is_caught_up: table.isCaughtUp };
}

export async function runTable(client, job, emit) {
  async function onChange({ key, record, previous }) {
    if (record?.text() === "fail") throw new Error("on purpose");
    emit("change", { key: encode(key), value: encode(record?.value), previous: encode(previous?.value) });
  }
  using table = await client.table(job.topic, { onChange, maxBytes: job.max_bytes });
  for await (const line of createInterface({ input: process.stdin })) {
    emit("answer", await run(table, JSON.parse(line)).catch(({ code, message }) => ({ code, message })));
  }
}
