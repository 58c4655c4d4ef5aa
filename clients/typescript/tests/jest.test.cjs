// A service under Jest with its default settings, which load CommonJS. tools/check-conformance runs this.

const { Client, PermanentError, ThalwegError } = require("thalweg");
const { makeRecord, startDev } = require("thalweg/testing");
const { AdminService } = require("thalweg/v1/admin");

let server;
let client;
beforeAll(async () => {
  server = await startDev();
  client = new Client(server.address, { logger: { warn() {} } });
}, 60_000);
afterAll(async () => {
  await client.close();
  await server.stop();
}, 60_000);

function price(record) {
  if (!record.json().amount) throw new PermanentError("no amount");
  return record.json().amount;
}

test("a handler gets a record without a server", () => {
  expect(price(makeRecord({ value: '{"amount": 5}' }))).toBe(5);
});

test("the service bills its orders", async () => {
  for (const topic of ["orders", "failed"]) await client.createTopic(topic);
  const producer = client.producer("orders");
  for (const value of ["{}", new TextEncoder().encode('{"amount": 7}')]) await producer.enqueue({ value });
  const [consumer, billed] = [client.consumer("orders", { group: "billing" }), []];
  await consumer.run((record) => billed.push(price(record)) && consumer.stop(), { deadLetter: "failed" });
  expect(billed).toEqual([7]);
  expect((await client.stub(AdminService).listTopics({})).topics).toHaveLength(2);
  await expect(client.describeTopic("missing")).rejects.toBeInstanceOf(ThalwegError);
}, 60_000);
