// Confluent's serializers for JavaScript. `write` stores one record of each format in a file, and `read` checks all.
const assert = require("node:assert/strict");
const fs = require("node:fs");
const protobuf = require("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
const registry = require("@confluentinc/schemaregistry");

async function main() {
  const { URL, TOKEN } = process.env;
  const credential = TOKEN
    ? { basicAuthCredentials: { credentialsSource: "USER_INFO", userInfo: `app:${TOKEN}` } }
    : {};
  const client = new registry.SchemaRegistryClient({ baseURLs: [URL], ...credential });
  const files = protobuf.fromBinary(FileDescriptorSetSchema, fs.readFileSync("order.binpb"));
  const order = protobuf.createFileRegistry(files).getMessage("shop.Order");
  const formats = [
    ["avro", registry.AvroSerializer, registry.AvroDeserializer],
    ["json", registry.JsonSerializer, registry.JsonDeserializer],
    ["protobuf", registry.ProtobufSerializer, registry.ProtobufDeserializer],
  ];
  for (const [name, Serializer, Deserializer] of formats) {
    const isMessage = name === "protobuf";
    if (process.argv[2] === "write") {
      // A message brings its schema. The other values use that of the subject.
      const settings = isMessage ? { autoRegisterSchemas: true } : { useLatestVersion: true };
      const serializer = new Serializer(client, registry.SerdeType.VALUE, settings);
      const message = protobuf.create(order, { id: "ü", total: { cents: 5n }, counts: { a: 1 } });
      if (isMessage) serializer.registry.add(order);
      fs.writeFileSync(`node.${name}`, await serializer.serialize(name, isMessage ? message : { id: "ü" }));
      continue;
    }
    for (const file of fs.readdirSync(".").filter((one) => one.endsWith(`.${name}`))) {
      const deserializer = new Deserializer(client, registry.SerdeType.VALUE, {});
      const value = await deserializer.deserialize(name, fs.readFileSync(file));
      assert.deepEqual(
        [value.id, value.total?.cents, value.counts?.a],
        isMessage ? ["ü", 5n, 1] : ["ü", undefined, undefined],
      );
    }
  }
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
