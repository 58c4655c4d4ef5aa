// kafkajs against a cluster: each codec, a group, and a seek by time.
//   node kafkajs.cjs BOOTSTRAP
const assert = require("node:assert/strict");
const { CompressionCodecs, CompressionTypes, Kafka, logLevel } = require("kafkajs");
const zstd = require("@bokuweb/zstd-wasm");
const lz4 = require("lz4js");

CompressionCodecs[CompressionTypes.Snappy] = require("kafkajs-snappy");
for (const [type, library] of [
  [CompressionTypes.LZ4, lz4],
  [CompressionTypes.ZSTD, zstd],
]) {
  CompressionCodecs[type] = () => ({
    compress: async (encoder) => Buffer.from(library.compress(encoder.buffer)),
    decompress: async (buffer) => Buffer.from(library.decompress(buffer)),
  });
}

async function main() {
  await zstd.init();
  const kafka = new Kafka({ brokers: process.argv[2].split(","), logLevel: logLevel.NOTHING });
  const [topic, start, values] = ["kafkajs", Date.now() - 60_000, []];
  const [producer, consumer, admin] = [kafka.producer(), kafka.consumer({ groupId: topic }), kafka.admin()];
  await Promise.all([producer.connect(), consumer.connect(), admin.connect()]);
  for (const compression of Object.values(CompressionTypes)) {
    const messages = Array.from({ length: 10 }, (_, n) => ({
      value: `${compression}-${n}`,
      timestamp: String(start + 1000 * (values.length + n)),
    }));
    values.push(...messages.map((message) => message.value));
    await producer.send({ topic, compression, messages });
  }
  const received = [];
  await consumer.subscribe({ topic, fromBeginning: true });
  await new Promise((resolve) => {
    consumer.run({
      eachMessage: async ({ message }) => {
        if (received.push(message.value.toString()) === values.length) resolve();
      },
    });
  });
  await consumer.disconnect();
  assert.deepEqual(received, values);
  const [committed] = await admin.fetchOffsets({ groupId: topic, topics: [topic] });
  assert.equal(committed.partitions[0].offset, "50");
  assert.equal((await admin.fetchTopicOffsetsByTimestamp(topic, start + 14_500))[0].offset, "15");
  await Promise.all([producer.disconnect(), admin.disconnect()]);
}

main();
