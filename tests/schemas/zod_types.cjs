// Prints the JSON Schemas that zod writes for common types, each with a valid and an invalid value.
const assert = require("node:assert");
const { z } = require("zod");

const tree = z.lazy(() => z.object({ children: z.array(tree) }));
const pets = ["cat", "dog"].map((kind) => z.object({ kind: z.literal(kind) }));
const types = {
  email: [z.email(), "ana@example.com", "a..b@example.com"],
  uuid: [z.uuid(), "123e4567-e89b-42d3-a456-426614174000", "1"],
  url: [z.url(), "https://example.com/", "a b"],
  hostname: [z.hostname(), "example.com", "-a"],
  emoji: [z.emoji(), "😀", "a"],
  base64: [z.base64(), "YQ==", "Y"],
  ulid: [z.ulid(), "01ARZ3NDEKTSV4RRFFQ69G5FAV", "1"],
  e164: [z.e164(), "+41310000000", "031"],
  ipv4: [z.ipv4(), "192.0.2.1", "192.0.2"],
  ipv6: [z.ipv6(), "2001:db8::1", ":"],
  cidrv4: [z.cidrv4(), "192.0.2.0/24", "192.0.2.0"],
  datetime: [z.iso.datetime({ offset: true }), "2024-02-29T12:00:00+01:00", "2026-02-29T12:00:00Z"],
  date: [z.iso.date(), "2026-01-31", "2026-02-31"],
  time: [z.iso.time(), "12:00:00", "25:00:00"],
  duration: [z.iso.duration(), "P1DT2H", "P"],
  password: [z.string().regex(/^(?=.*\d)(?=.*[a-z]).{8,}$/), "abcdefg1", "abcdefgh"],
  affixes: [z.string().startsWith("a.").endsWith("]"), "a.]", "ab]"],
  template: [z.templateLiteral([z.number(), "px"]), "1.5px", "px"],
  int: [z.int().positive(), 1, 0],
  multipleOf: [z.number().multipleOf(0.05), 19.95, 19.99],
  enum: [z.enum(["a", "b"]), "a", "c"],
  nullable: [z.string().nullable(), null, 1],
  tuple: [z.tuple([z.string()], z.number()), ["a", 1], ["a", "b"]],
  record: [z.record(z.string().min(2), z.number()), { ab: 1 }, { a: 1 }],
  union: [z.discriminatedUnion("kind", pets), { kind: "dog" }, { kind: "cow" }],
  recursive: [tree, { children: [{ children: [] }] }, { children: [{}] }],
};

for (const [name, [field, valid, invalid]] of Object.entries(types)) {
  assert(field.safeParse(valid).success && !field.safeParse(invalid).success, name);
  const schema = z.toJSONSchema(z.object({ field }));
  console.log(JSON.stringify([`zod ${name}`, schema, { field: valid }, { field: invalid }]));
}
