// Reads a topic as a member of a group. Prints PARTITION<TAB>OFFSET<TAB>VALUE, and the member's partitions.

import { parseArgs } from "node:util";
import { Client } from "thalweg";

const { values: args } = parseArgs({
  options: {
    endpoint: { type: "string" },
    topic: { type: "string", default: "orders" },
    group: { type: "string", default: "examples" },
    "max-records": { type: "string" },
    "idle-ms": { type: "string" },
  },
});

const client = new Client(args.endpoint, { logger: { warn: console.error, info: console.error } });
const consumer = client.consumer(args.topic, { group: args.group });
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => consumer.stop());
const idle = args["idle-ms"] ? setTimeout(() => consumer.stop(), Number(args["idle-ms"])).unref() : undefined;
let count = 0;
for await (const record of consumer) {
  console.log(`${record.partition}\t${record.offset}\t${record.text()}`);
  idle?.refresh();
  if (++count === Number(args["max-records"])) consumer.stop();
}
await client.close();
