// kafkajs in the common scenario. tools/kafka_suites/scenario.py describes what it does.
//   node kafkajs.cjs CLIENT BOOTSTRAP
const { setTimeout } = require("node:timers/promises");
const { Kafka } = require("kafkajs");

async function main() {
  const [name, bootstrap] = process.argv.slice(2);
  const kafka = new Kafka({ brokers: bootstrap.split(",") });
  const [producer, consumer] = [kafka.producer({ idempotent: true }), kafka.consumer({ groupId: name })];
  await Promise.all([producer.connect(), consumer.connect()]);
  await consumer.subscribe({ topics: process.env.READ.split(" "), fromBeginning: true });
  await consumer.run({ eachMessage: async ({ topic, message }) => console.log("read", topic, `${message.value}`.trim()) });
  for (let n = 0; ; n++) {
    for (const topic of process.env.WRITTEN.split(" ")) {
      const value = `${name}-${n}`;
      await producer.send({ topic, messages: [{ value }] }).then(
        () => console.log("wrote", topic, value),
        (error) => console.log("failed", topic, value, error.message),
      );
      await setTimeout(1000);
    }
  }
}

main();
