// Buffers one record and does not wait for it. The arguments are the topic and the record's size.

import { Client } from "thalweg";

const [topic, size] = process.argv.slice(2);
await new Client().producer(topic).enqueue({ value: Buffer.alloc(Number(size)) });
