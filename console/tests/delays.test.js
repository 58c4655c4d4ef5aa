// Delayed records and conditional writes.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import { buildSync } from "esbuild";
import { audit, browser, button, link, open, sees, visit } from "./browser.js";

after(() => browser.close());

const [{ text }] = buildSync({ entryPoints: ["src/delay.ts"], bundle: true, format: "esm", write: false }).outputFiles;
const { delayMs, writeOptions } = await import(`data:text/javascript,${encodeURIComponent(text)}`);

const MARKUP = "<img src=x onerror=alert(1)>";

test("a delay is parsed as by the servers", () => {
  const lines = readFileSync("../clients/duration-vectors.csv", "utf8").split("\n");
  for (const line of lines.filter((line) => line && !line.startsWith("#"))) {
    const [, typed, nanos] = /^(.*),(\d*)$/.exec(line);
    if (nanos) assert.equal(delayMs(typed), (BigInt(nanos) + 999_999n) / 1_000_000n, typed);
    else assert.throws(() => delayMs(typed), /such as 10m/, typed);
  }
});

test("the form's values become the fields of a write", () => {
  const plain = { partition: undefined, delay: undefined, expectedOffset: undefined };
  assert.deepEqual(writeOptions({ partition: "", delay: " ", delayId: "", expected: "" }, 3), plain);
  assert.deepEqual(writeOptions({ partition: "", expected: "0" }, 1), { ...plain, partition: 0, expectedOffset: 0n });
  assert.equal(writeOptions({ partition: "2", expected: "9007199254740993" }, 3).expectedOffset, 9007199254740993n);
  assert.throws(() => writeOptions({ partition: "", expected: "0" }, 2), /needs a partition/);
  assert.throws(() => writeOptions({ expected: "-1" }, 1), /whole number/);
  assert.throws(() => writeOptions({ delayId: "a" }, 1), /needs a delay/);
});

test("a write conflicts, and delayed records are written, found and cancelled, also after their topic's deletion", () => {
  open.run("topic create reminders --partitions 1");
  open.run("produce reminders", "first\n");
  open.run("produce reminders --delay 1h", "later\n".repeat(51));
  return visit(open, "topics/reminders?tab=delayed", async (page) => {
    const dialog = page.getByRole("dialog");
    const fill = (label, value) => dialog.getByLabel(label, { exact: true }).fill(value);
    await button(page, "Write record").click();
    await fill("Value", MARKUP);
    await dialog.getByText("Delay or condition").click();
    await fill("Expected offset", "0");
    await button(dialog, "Write").click();
    await sees(dialog.getByRole("alert"), /ends at (offset )?1\b/);
    await fill("Expected offset", "");
    await fill("Delay", "2h");
    await fill("Id", MARKUP);
    await button(dialog, "Write").click();
    await sees(page, `with the id ${MARKUP}.`);

    await link(page, "Next").click();
    await page.getByRole("row", { name: `${MARKUP} 0 – ${MARKUP}` }).waitFor();
    await page.getByLabel("Find by id").fill(MARKUP);
    await link(page, "First page").waitFor({ state: "detached" });
    await button(page, `Cancel ${MARKUP}`).waitFor();
    await audit(page);
    await button(page, `Reschedule ${MARKUP}`).click();
    await fill("Delay", "1h30m");
    await button(dialog, "Reschedule").click();
    await sees(page, "Rescheduled 1 record.");
    await button(page, `Cancel ${MARKUP}`).click();
    await button(dialog, "Remove for ever").click();
    await sees(page, "Cancelled 1 record.");

    // The record leaves while its dialog is open. The list stays as it is until the answer.
    open.run("produce reminders --delay 1h --delay-id gone", "gone\n");
    await page.getByLabel("Find by id").fill("gone");
    await button(page, "Cancel gone").click();
    await page.route("**/ListDelayedRecords", () => {});
    open.run("delayed cancel reminders gone");
    await button(dialog, "Remove for ever").click();
    await sees(dialog.getByRole("alert"), "gone");
    await page.keyboard.press("Escape");
    await page.unrouteAll({ behavior: "ignoreErrors" });

    open.run("topic delete reminders");
    await page.goto(`${open.url}/#/topics`);
    await link(page.getByRole("region", { name: "Topics with delayed records" }), "reminders").click();
    await button(page, "Cancel undeliverable").click();
    await button(dialog, "Remove for ever").click();
    await sees(page, "Cancelled 51 records.");
  });
});
