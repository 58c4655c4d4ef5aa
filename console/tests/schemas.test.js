// The schema registry, and records that name a schema.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, test } from "node:test";
import { transform } from "esbuild";
import { audit, browser, button, link, open, pair, secured, sees, visit } from "./browser.js";

after(() => browser.close());

const MARKUP = "<img src=x onerror=alert(1)>";
const LARGE = "9007199254740993";
const ID = { name: "id", type: "long" };
const NOTE = { name: "note", type: "string" };

const avro = (...fields) => JSON.stringify({ type: "record", name: "Sale", fields });
const stored = (topic) => open.run(`consume ${topic} --from-beginning --until-end -o json`);

// Registers a schema, and returns its id.
async function register(subject, schema, more) {
  const answer = await fetch(`${open.url}/subjects/${encodeURIComponent(subject)}/versions`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ schema, ...more }),
  });
  assert.equal(answer.status, 200);
  return (await answer.json()).id;
}

async function downloaded(page, trigger) {
  const [download] = await Promise.all([page.waitForEvent("download"), trigger.click()]);
  return readFile(await download.path());
}

test("a difference has the fewest changes, and leads from one text to the other", async () => {
  const { code } = await transform(await readFile("src/diff.ts", "utf8"), { loader: "ts" });
  const { difference } = await import(`data:text/javascript,${encodeURIComponent(code)}`);
  // All texts of up to 4 lines, which are too short for a gap.
  const texts = Array.from({ length: 30 }, (_, at) => [...(at + 2).toString(2).slice(1)]);
  const common = ([one, ...old], [other, ...next]) => {
    if (!one || !other) return 0;
    return one === other ? 1 + common(old, next) : Math.max(common(old, [other, ...next]), common([one, ...old], next));
  };
  for (const old of texts) {
    for (const next of texts.filter((one) => one !== old)) {
      const lines = difference(old.join("\n"), next.join("\n"));
      const without = (left) => lines.filter(({ kind }) => kind !== left).map(({ text }) => text);
      assert.deepEqual([without("added"), without("removed")], [old, next]);
      assert.equal(lines.length, old.length + next.length - common(old, next));
    }
  }
});

test("a subject is registered after a check, compared, configured and deleted", () =>
  visit(open, "schemas", async (page) => {
    const dialog = page.getByRole("dialog");
    const subject = `${MARKUP}/?#%`;
    const submit = async (label, outcome) => {
      await button(dialog, label).click();
      await sees(page, outcome);
    };
    await button(page, "Register schema").click();
    await dialog.getByLabel("Subject").fill(subject);
    await dialog.locator("[name=text]").fill(avro(ID));
    await submit("Register", `Registered version 1 of ${subject}.`);

    await button(page, "New version").click();
    await dialog.locator("[name=text]").fill(avro(ID, { ...NOTE, doc: MARKUP }));
    await sees(dialog.getByRole("listitem"), "note");
    await audit(page);
    await button(dialog, "Cancel").click();
    await button(page, "Change level").click();
    await dialog.getByLabel("Level").selectOption("forward");
    await submit("Save", "Compatibility: forward");
    await button(page, "New version").click();
    assert.deepEqual(JSON.parse(await dialog.locator("[name=text]").inputValue()), JSON.parse(avro(ID)));
    await dialog.locator("[name=text]").fill(avro(ID, { ...NOTE, doc: MARKUP }));
    await sees(dialog, "The schema is valid and compatible.");
    await submit("Register", "Registered version 2");
    await page.getByRole("heading", { name: "Version 2" }).waitFor();
    await page.getByLabel("Compare with").selectOption("1");
    await sees(page.locator("ins"), MARKUP);
    assert.equal(await page.locator("main img, del").count(), 0);
    await audit(page);

    await button(page, "Delete version").click();
    await submit("Delete", "This version is deleted.");
    await button(page, "Delete subject").click();
    await submit("Delete", "Delete subject for ever");
    await button(page, "Delete subject for ever").click();
    assert.ok(await button(dialog, "Delete for ever").isDisabled());
    await dialog.getByRole("textbox").fill(subject);
    await submit("Delete for ever", "There is no subject yet.");
    assert.deepEqual(await (await fetch(`${open.url}/subjects?deleted=true`)).json(), []);
  }));

test("subjects have pages and a search, and references are links", async () => {
  const names = Array.from({ length: 52 }, (_, at) => `paged-${100 + at}`);
  await Promise.all(names.map((name) => register(name, avro(ID))));
  const references = [{ name: "Sale", subject: "paged-100", version: 1 }];
  const id = await register("list", '{"type":"array","items":"Sale"}', { references });
  await visit(open, "schemas?q=AGED", async (page) => {
    await link(page, "Next").click();
    await link(page, "paged-151").waitFor();
    assert.deepEqual(await page.locator(".row-link").allTextContents(), names.slice(50));
    await page.getByLabel("Search subjects").fill("lis");
    await link(page, "list").click();
    await link(page, "paged-100, version 1").click();
    await link(page, `schema ${id}`).click();
    await sees(page, '"items": "Sale"');
  });
});

test("records are written from JSON, shown and searched as JSON, and keep their bytes", async () => {
  open.run("topic create sales --partitions 1");
  const id = await register("sales-value", avro(ID, NOTE));
  const file = 'syntax = "proto3"; message Other { bool is = 1; } message Shop { string city = 1; }';
  await register("shops", file, { schemaType: "PROTOBUF" });
  await register("shops", `${file} message Later {}`, { schemaType: "PROTOBUF" });
  await visit(open, "topics/sales", async (page) => {
    const [dialog, record] = [page.getByRole("dialog"), page.getByRole("region", { name: "Record", exact: true })];
    const [value, key] = ["Value", "Key"].map((name) => dialog.getByRole("textbox", { name, exact: true }));
    const keySchema = dialog.getByRole("group", { name: "Schema of the key" });
    const json = `{"id":${LARGE},"note":"${MARKUP}"}`;
    await link(page, "Value schema").waitFor();
    await button(page, "Write record").click();
    await dialog.getByRole("group", { name: "Schema of the value" }).getByLabel("Version").fill("1");
    await value.fill('{"id":1,"note":2}');
    await key.fill('{"city":"Bern"}');
    await keySchema.getByRole("combobox").selectOption("other");
    await keySchema.getByLabel("Subject", { exact: true }).fill("shops");
    await keySchema.getByLabel("Protobuf message").fill("Shop");
    await keySchema.getByLabel("Version").fill("1");
    await button(dialog, "Write").click();
    await sees(dialog.getByRole("alert"), /The value cannot be encoded.*note/);
    await audit(page);
    await value.fill(json);
    await keySchema.getByLabel("Version").fill("");
    await button(dialog, "Write").click();
    await sees(dialog.getByRole("alert"), /The key cannot be encoded.*several versions/);
    await keySchema.getByLabel("Version").fill("1");
    await button(dialog, "Write").click();
    await link(page, json).waitFor();
    await sees(page.locator("td.key"), '{"city":"Bern"}');

    const cut = Buffer.from([0, 0, 0, 0, id, 0x80]).toString("base64");
    open.run("produce sales --input json", `{"value":{"base64":"${cut}"}}\n{"value":"plain"}\n`);
    await link(page, "plain").waitFor();
    assert.equal(await page.getByText("Not decoded:").count(), 1);
    await page.getByLabel("Search records").fill(`value.id=${LARGE}`);
    await sees(page, "found 1.");
    await button(page, "Download all").click();
    await sees(dialog, "The search has 1 record");
    const [first] = stored("sales").split("\n");
    assert.equal(`${await downloaded(page, button(dialog, "Download"))}`, `${first}\n`);

    await link(page, json).click();
    await sees(record, `"id": ${LARGE}`);
    await audit(page);
    const original = JSON.parse(first);
    assert.equal((await downloaded(page, button(record, "Download value"))).toString("base64"), original.value.base64);
    await button(record, "Send again").click();
    await button(dialog, "Write").click();
    await sees(page, "at offset 3");
    const copy = JSON.parse(stored("sales").split("\n")[3]);
    assert.deepEqual([copy.key, copy.value], [original.key, original.value]);

    // A dead record is not in a list, so its panel reads it.
    open.run("queue configure tills --deliveries 1");
    open.run("queue work tills sales --until-end -- false");
    await page.goto(`${open.url}/#/queues/tills?tab=dead`);
    await link(page, "Show offset 0 in partition 0 of sales").click();
    await link(record, `Schema ${id} (Avro)`).click();
    await link(page, "sales-value").waitFor();
  });
});

test("a record that is sent again as JSON keeps its version and message, and times can be ISO text", async () => {
  open.run("topic create visits --partitions 1");
  const file = 'syntax = "proto3"; message Came { string id = 1; } message Left { string id = 1; }';
  await register("visits-value", file, { schemaType: "PROTOBUF" });
  await register("visits-key", '{"type":"int","logicalType":"date"}');
  open.run("produce visits --message Left --encode-key --key 1", '{"id":"a"}');
  await register("visits-value", `${file} message Stayed {}`, { schemaType: "PROTOBUF" });
  await visit(open, "topics/visits", async (page) => {
    const dialog = page.getByRole("dialog");
    await page.getByText("Filters and formats").click();
    await page.getByLabel("ISO times").click();
    await sees(page.locator("td.key"), "1970-01-02");
    await link(page, '{"id":"a"}').click();
    await sees(page, "Decoded as Left.");
    await button(page, "Send again").click();
    await dialog.getByLabel("Encode the key").selectOption("usual");
    await dialog.getByLabel("Encode the value").selectOption("usual");
    await button(dialog, "Write").click();
    await sees(page, "at offset 1");
    const [original, copy] = stored("visits").trim().split("\n").map(JSON.parse);
    assert.deepEqual([copy.key, copy.value], [original.key, original.value]);

    await page.goto(`${open.url}/#/schemas`);
    await button(page, "Register schema").click();
    await dialog.getByLabel("Subject").fill("anything");
    await dialog.locator("[name=format]").selectOption("JSON Schema");
    await dialog.locator("[name=text]").fill('{"id": 7}');
    await sees(dialog, "Warning:");
  });
});

test("the buttons of a subject name the rights that they need", () =>
  visit(secured, "schemas/bills-value", async (page) => {
    secured.run("schema register bills-value - --format avro", avro(ID));
    secured.run("acl add clerk read bills");
    await button(page, "Use a token instead").click();
    await page.getByLabel("Token").fill(secured.run("token create clerk").trim());
    await button(page, "Log in").click();
    const needs = async (name, right) => {
      await page.getByRole("button", { name, disabled: true }).click({ force: true });
      await sees(page, `You need the right ${right}.`);
    };
    await needs("New version", "“write” on the subject bills-value");
    await needs("Delete version", "“delete” on the subject bills-value");
    await needs("Change level", "“alter-configs” on the subject bills-value");
    await page.goto(`${secured.url}/#/schemas`);
    await link(page, "bills-value").waitFor();
    await needs("Change level", "“alter” on the cluster");
  }));

test("without the registry, records are shown as bytes with a notice", async () => {
  pair.run("topic create unread --partitions 1 --replication-factor 1");
  // The broker does not know the id 99, so it must ask the coordinator.
  pair.run("produce unread --input json", '{"value":{"base64":"AAAAAGMC"}}\n');
  process.kill(Number(process.env.PAIR_COORDINATOR_PID), "SIGKILL");
  await visit(pair, "topics/unread", async (page) => {
    await sees(page, "The schema registry does not answer.");
    await link(page, "00 00 00 00 63 02").waitFor();
  });
});
