// Writes numbered records to a topic.

import { parseArgs } from "node:util";
import { Client } from "thalweg";

const { values: args } = parseArgs({
  options: {
    endpoint: { type: "string" },
    topic: { type: "string", default: "orders" },
    partitions: { type: "string", default: "6" },
    records: { type: "string", default: "1000" },
    prefix: { type: "string", default: "node" },
  },
});

const client = new Client(args.endpoint);
await client.createTopic(args.topic, { partitions: Number(args.partitions), existOk: true });
const producer = client.producer(args.topic);
for (let number = 0; number < Number(args.records); number++) {
  await producer.enqueue({ key: `key-${number % 100}`, value: `${args.prefix}-${number}` });
}
// This waits for all acknowledgements.
await client.close();
console.log(`sent ${args.records} records to ${args.topic}`);
