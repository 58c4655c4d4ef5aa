// Thalweg's library for Node.js. `write` stores one record of each format in a file, and `read` checks all.
const assert = require("node:assert/strict");
const fs = require("node:fs");
const path = require("node:path");
const fromLibrary = require("node:module").createRequire(path.join(__dirname, "../../../clients/typescript/"));
const protobuf = fromLibrary("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = fromLibrary("@bufbuild/protobuf/wkt");
const { Client } = fromLibrary("thalweg");
const { makeRecord } = fromLibrary("thalweg/testing");

async function main() {
  const client = new Client(process.env.BOOTSTRAP, { token: process.env.TOKEN || undefined });
  const files = protobuf.fromBinary(FileDescriptorSetSchema, fs.readFileSync("order.binpb"));
  const order = protobuf.createFileRegistry(files).getMessage("shop.Order");
  const source = (name) => fs.readFileSync(path.join(__dirname, "..", name), "utf8");
  const formats = [
    ["avro", { id: "ü" }, { format: "avro", text: source("order.avsc") }],
    ["json", { id: "ü" }, { format: "json", text: source("order.json") }],
    ["protobuf", protobuf.create(order, { id: "ü", total: { cents: 5n }, counts: { a: 1 } }), order],
  ];
  for (const [name, value, schema] of formats) {
    if (process.argv[2] === "write") {
      fs.writeFileSync(`thalweg-node.${name}`, await client.encode(`${name}-value`, value, schema));
      continue;
    }
    for (const file of fs.readdirSync(".").filter((one) => one.endsWith(`.${name}`))) {
      const record = makeRecord({ value: fs.readFileSync(file) });
      assert.deepEqual({ ...(await client.decode(record, schema === order ? order : undefined)) }, value, file);
    }
  }
  await client.close();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
