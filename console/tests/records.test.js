// Searches, and exact writes.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, test } from "node:test";
import { audit, browser, button, link, open, sees, until, visit } from "./browser.js";

after(() => browser.close());

const values = (page) => page.locator(".messages .row-link");
const stored = (topic, flags = "") => open.run(`consume ${topic} --from-beginning --until-end -o json${flags}`);
const parse = (lines) => lines.trim().split("\n").map(JSON.parse);
const produce = (topic, records) =>
  open.run(
    `produce ${topic} --input json --keep-partitions`,
    records.map((one) => `${JSON.stringify(one)}\n`).join(""),
  );
const binary = (...bytes) => ({ base64: Buffer.from(bytes).toString("base64") });

// What forms and decoders tend to change.
const PIECES = [...'a:= \t\n\r\0\\"<ü😀\u{feff}\u{fffd}\u{2028}\u{85}', "\r\n", "null", "0x", "ff "].map((text) =>
  Buffer.from(text),
);
const NOT_UTF8 = [[0xff], [0xc3], [0xed, 0xa0, 0x80], [0xc0, 0x80]].map((bytes) => Buffer.from(bytes));

// Random records. The environment can set the seed.
function* randomRecords(count, seed = Number(process.env.SEED ?? 1)) {
  const below = (limit) => {
    seed = (Math.imul(seed, 1_664_525) + 1_013_904_223) >>> 0;
    return (seed >>> 8) % limit;
  };
  const bytes = () => {
    const pieces = below(4) === 0 ? [...PIECES, ...NOT_UTF8] : PIECES;
    return {
      base64: Buffer.concat(Array.from({ length: below(6) }, () => pieces[below(pieces.length)])).toString("base64"),
    };
  };
  const orNull = () => (below(6) === 0 ? null : bytes());
  for (let made = 0; made < count; made++) {
    const headers = Array.from({ length: below(5) }, () => ({ key: bytes(), value: orNull() }));
    yield { partition: below(3), key: orNull(), value: orNull(), headers };
  }
}

test("Send again keeps the partition and each byte that is not edited, of random records", () =>
  visit(open, "", async (page) => {
    const dialog = page.getByRole("dialog");
    open.run("topic create random --partitions 3");
    const large = {
      partition: 0,
      key: "k",
      value: "x".repeat(200_000),
      headers: Array(150).fill({ key: "h", value: "v" }),
    };
    produce("random", [...randomRecords(40), large]);
    const originals = parse(stored("random"));
    const expected = [];
    for (const [index, { partition, offset, key, value, headers }] of originals.entries()) {
      await page.goto(`${open.url}/#/topics/random?record=${partition}:${offset}`);
      await sees(page, `Partition ${partition}, offset ${offset}`);
      await button(page, "Send again").click();
      // Each field that can be edited passes through its text area, and some also through the other form.
      await dialog.evaluate((form) => {
        const fields = [...form.querySelectorAll(".bytes-field")].filter((one) => one.querySelector("textarea").value);
        const step = () => new Promise((resolve) => setTimeout(resolve));
        return fields.slice(0, 12).reduce(async (before, field, at) => {
          await before;
          field.querySelector("textarea").dispatchEvent(new Event("input", { bubbles: true }));
          await step();
          if (at % 2 === 0) field.querySelector("button[aria-pressed=false]").click();
          await step();
        }, undefined);
      });
      const copy = { partition, key, value, headers };
      if (index % 3 === 0) {
        await dialog.getByRole("textbox", { name: "Or paste more headers" }).fill("replayed: yes");
        copy.headers = [...headers, { key: "replayed", value: "yes" }];
      }
      await button(dialog, "Write").click();
      await dialog.waitFor({ state: "detached" });
      expected.push(copy);
    }
    const isCopy = ({ partition, offset }) =>
      !originals.some((one) => one.partition === partition && one.offset === offset);
    const copies = parse(stored("random"))
      .filter(isCopy)
      .map(({ partition, key, value, headers }) => ({ partition, key, value, headers }));
    const inOrder = (records) => records.toSorted((one, other) => one.partition - other.partition);
    assert.deepEqual(inOrder(copies), inOrder(expected));

    // Another key chooses its own partition.
    await button(page, "Send again").click();
    await dialog.getByRole("group", { name: "Key", exact: true }).getByRole("textbox").fill("abcd");
    assert.equal(await dialog.getByRole("spinbutton", { name: "Partition" }).inputValue(), "");
  }));

test("the form writes null, bytes and rows of headers", () =>
  visit(open, "", async (page) => {
    const dialog = page.getByRole("dialog");
    const field = (name) => dialog.getByRole("group", { name, exact: true });
    open.run("topic create formed --partitions 1");
    await page.goto(`${open.url}/#/topics/formed`);
    await button(page, "Write record").click();
    await button(field("Value"), "Null").click();
    await button(field("Key"), "Hex").click();
    await field("Key").getByRole("textbox").fill("00 0");
    await button(dialog, "Add a header").click();
    await field("Header 1").getByRole("textbox").fill("a: b ");
    await button(dialog, "Write").click();
    await sees(dialog, "The key must be pairs of hexadecimal digits");
    await audit(page);
    await field("Key").getByRole("textbox").fill("00 00 01 FF");
    await button(dialog, "Write").click();
    await sees(page, "at offset 0");
    const [{ key, value, headers }] = parse(stored("formed"));
    assert.deepEqual(
      { key, value, headers },
      { key: binary(0, 0, 1, 255), value: null, headers: [{ key: "a: b ", value: "" }] },
    );
    await page.getByText("Filters and formats").click();
    await page.getByLabel("Keys as").selectOption("Integer");
    await sees(page.locator("td.key"), "511");
    await audit(page);
  }));

test("a search finds what the page shows, marks aborted records, and its records are downloaded and sent on", () =>
  visit(open, "transactions", async (page) => {
    const dialog = page.getByRole("dialog");
    open.run("topic create searched found --partitions 2");
    const order = (id) => `{"id":${id},"city":"Z\\u00fcrich"}`;
    const orders = Array.from({ length: 700 }, (_, id) => ({
      partition: id % 2,
      key: `${id}`,
      value: order(id),
      timestamp: Date.now() + id,
    }));
    produce("searched", [
      ...orders,
      {
        partition: 0,
        key: binary(0, 0, 16, 0),
        value: binary(255, 254),
        headers: [{ key: binary(255), value: "odd" }],
      },
    ]);
    const producer = await open.begin("searched", `${order(1000)}\n`);
    const finds = async (filter, found) => {
      await page.goto(`${open.url}/#/topics/searched?q=${encodeURIComponent(filter)}`);
      await link(page, found).waitFor();
      await sees(page, "found 1.");
    };
    await finds('"id": 7, "city": "Zürich"', order(7));
    await finds("value.id>1.5 AND value.id<3", order(2));
    await finds("ff fe", "ff fe");
    await finds("key=699", order(699));
    await finds("4096", "ff fe");
    await page.getByLabel("Search records").fill("value.id=1000");
    await sees(page, "found 0.");
    await sees(page, "an open transaction held back the newest records of partition");
    await page.getByLabel("Committed only").uncheck();
    await link(page, order(1000)).waitFor();
    await sees(page.getByRole("table"), "Pending");
    producer.kill("SIGKILL");
    open.run("transaction abort searched");
    await sees(page.getByRole("table"), "Aborted");
    await values(page).click();
    await sees(page, "Its transaction was aborted.");
    await sees(page.locator(".record"), '"city": "Zürich"');
    await audit(page);
    await page.getByLabel("Search records").fill('key="');
    await sees(page, "A text in quotes must be");

    await page.getByLabel("Search records").fill("d");
    await sees(page, "found 50.");
    await button(page, "Download all").click();
    await sees(dialog, "The search has 701 records");
    await sees(dialog, "Add 1 record of aborted or open transactions");
    await audit(page);
    const [download] = await Promise.all([page.waitForEvent("download"), button(dialog, "Download").click()]);
    const sorted = (lines) => lines.split("\n").sort();
    assert.deepEqual(
      sorted(await readFile(await download.path(), "utf8")),
      sorted(stored("searched", " --isolation read_committed")),
    );

    await button(page, "Send all to…").click();
    await sees(dialog, "The search has 701 records");
    await dialog.getByLabel("Topic").fill("found");
    for (const name of ["Keep the partitions", "Keep the times"]) await dialog.getByLabel(name).check();
    await audit(page);
    await button(dialog, "Send").click();
    await sees(page, "Sent 701 records to found.");
    const copied = stored("found").replaceAll('"topic":"found"', '"topic":"searched"');
    assert.deepEqual(sorted(copied), sorted(stored("searched", " --isolation read_committed")));
  }));

test("a topic shows its size in the object store, and its records from there", () =>
  visit(open, "", async (page) => {
    open.run("topic create tiered -c remote.storage.enable=true -c local.retention.ms=1 -c remote.max.lag.ms=1");
    open.run("produce tiered", "an old record\n");
    await until(() => JSON.parse(open.run("topic usage tiered -o json"))[0].log_bytes === 0);
    await page.goto(`${open.url}/#/topics/tiered`);
    await sees(page, "In the object store");
    await sees(page, "Upload lag");
    await sees(page, "an old record");
    const size = new RegExp(`^${JSON.parse(open.run("topic usage tiered -o json"))[0].remote_bytes} B$`);
    await sees(page.locator(".stats > div", { hasText: "Size" }), size);
    await link(page, "Partitions").click();
    await page.getByRole("cell", { name: size }).waitFor();
    await page.goto(`${open.url}/#/topics?q=tiered`);
    await sees(page.getByRole("row", { name: /tiered/ }), size);

    // A record that is on the disk and in the store counts once.
    open.run("topic create twice -c remote.storage.enable=true -c remote.max.lag.ms=1");
    open.run("produce twice", "an old record\n");
    await page.goto(`${open.url}/#/topics/twice`);
    for (const name of ["In the object store", "On the disks", "Size"]) {
      await sees(page.locator(".stats > div", { hasText: name }), size);
    }
  }));
