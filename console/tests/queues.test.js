// The views of queues.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { after, test } from "node:test";
import { audit, browser, button, link, open, secured, sees, until, visit } from "./browser.js";

after(() => browser.close());

const DEAD_LETTER_TOPIC = "errors.deadletterqueue.topic.name";
const MARKUP = "<img src=x onerror=alert(1)>";

const figure = (page, name, value) => sees(page.locator(".stats > div", { hasText: name }), new RegExp(`^${value}$`));
const tab = (page, name) => link(page.getByRole("navigation", { name: /^Parts of/ }), name).click();
const described = async (queue) => (await fetch(`${open.url}/queues/${queue}`)).json();

// Locks records over HTTP, and settles them if `settle` has the parameters for that.
async function take(queue, topic, limit, settle) {
  const post = async (path, body) => {
    const answer = await fetch(`${open.url}/queues/${queue}/${path}`, { method: "POST", body });
    assert.equal(answer.status, 200);
    return answer.text();
  };
  const lines = (await post(`receive?topic=${topic}&limit=${limit}&lock=10m`)).trim().split("\n");
  assert.equal(lines.length, limit);
  const receipts = lines.map((line) => JSON.parse(line).receipt).join("\n");
  if (settle) await post(`settle?${new URLSearchParams(settle)}`, receipts);
}

// Opens a view with a clock that can jump. Returns a function that waits for a text, and lets the view look again.
async function watch(page, url, view) {
  await page.clock.install();
  await page.goto(`${url}/?#/${view}`);
  return (text) =>
    until(async () => {
      await page.clock.fastForward(3000);
      return (await page.getByText(text).count()) > 0;
    });
}

test("a queue shows its records in each state, and its dead records are found and sent back", () =>
  visit(open, "", async (page) => {
    const dialog = page.getByRole("dialog");
    open.run("topic create mails mails-failed --partitions 1");
    open.run("produce mails", Array.from({ length: 70 }, (_, offset) => `mail ${offset}\n`).join(""));
    open.run("queue configure mailers --dead-letter-topic mails-failed");
    await take("mailers", "mails", 52, { outcome: "reject", reason: MARKUP });
    await take("mailers", "mails", 3, { outcome: "release", pause: "10m" });
    await take("mailers", "mails", 4);
    await until(async () => (await described("mailers")).uncopied === 0);

    await page.goto(`${open.url}/#/topics/mails?tab=queues`);
    await page.getByRole("row", { name: /^mailers mails 0 11 4 3 52 \d+ \w+$/ }).waitFor();
    await audit(page);
    await link(page, "mailers").click();
    await sees(page, "52 records are dead.");
    await page.getByRole("row", { name: /^mails 0 11 4 3 52 \d+ \w+ 52$/ }).waitFor();
    for (const [name, value] of Object.entries({ Waiting: 11, Locked: 4, Retrying: 3, Dead: 52 })) {
      await figure(page, name, value);
    }
    await audit(page);

    // The second page begins in the middle of a range.
    await tab(page, "Dead records");
    await link(page, "Next").click();
    await link(page, "Show offset 51 in partition 0 of mails").waitFor();
    assert.equal(await page.getByRole("cell", { name: MARKUP }).count(), 2);
    await audit(page);
    await link(page, "Show offset 51 in partition 0 of mails").click();
    await sees(page.getByRole("region", { name: "Record", exact: true }), "mail 51");
    await page.goBack();
    await link(page, "Find the copy of offset 50 in partition 0 of mails").click();
    await link(page, "mail 50").waitFor();
    assert.equal(await page.locator(".messages .row-link").count(), 1);
    await page.goBack();

    await button(page, "Send back offset 50 in partition 0 of mails").click();
    await button(dialog, "Send back").click();
    await sees(page, "Sent 1 record back.");
    await figure(page, "Dead", 51);
    await button(page, "Send all back").click();
    await button(dialog, "Send back").click();
    await sees(page, "Sent 51 records back.");
    await figure(page, "Waiting", 63);
  }));

test("a queue is configured, names its problem and its worker, and is reset and deleted", (context) =>
  visit(open, "", async (page) => {
    const dialog = page.getByRole("dialog");
    const edit = async (name, value) => {
      await button(page, `Edit ${name}`).click();
      await dialog.getByLabel("Value").fill(value);
      await button(dialog, "Save").click();
    };
    open.run("topic create scans scans-failed --partitions 1");
    open.run("produce scans", "one\ntwo\nthree\n");
    open.run("queue configure scanners --filter value!=none --fair-by header.tenant");
    const says = await watch(page, open.url, "queues/scanners?tab=settings");
    await sees(page, "The queue reads no topic yet.");
    open.run("queue configure scanners --priority scans:9");
    await edit("share.record.lock.duration.ms", "10ms");
    await sees(dialog.getByRole("alert"), "from 1000");
    await dialog.getByLabel("Value").fill("2 minutes");
    await button(dialog, "Save").click();
    await sees(page, "120000 ms");
    await edit(DEAD_LETTER_TOPIC, "scans-failed");
    await sees(page.getByRole("table"), "scans-failed");
    const { settings } = await described("scanners");
    const kept = ["share.filter", "share.priority", "share.fair.by"].map((name) => settings[name]);
    assert.deepEqual(kept, ["value!=none", "scans:9", "header.tenant"]);

    open.run("topic delete scans-failed");
    await take("scanners", "scans", 1, { outcome: "reject" });
    await says("In partition 0 of scans, dead letters cannot be written");
    await audit(page);
    await edit(DEAD_LETTER_TOPIC, "");
    await sees(page, `${DEAD_LETTER_TOPIC} has its default again.`);

    const worker = spawn(process.env.PROGRAM, [...open.flags, ..."queue work scanners scans".split(" ")]);
    context.after(() => worker.kill("SIGKILL"));
    await tab(page, "Workers");
    await says("127.0.0.1");
    await audit(page);
    await button(page, "Reset queue").click();
    await sees(dialog, "The queue has 1 worker.");
    worker.kill("SIGINT");
    open.run("queue discard scanners --all");
    await dialog.getByLabel("Move to").selectOption("earliest");
    await says("Delivers all from 0 on");
    await audit(page);
    await button(dialog, "Reset").click();
    await sees(page, "3 records wait, and no worker is connected.");
    await figure(page, "Dead", 0);

    await button(page, "Delete queue").click();
    await button(dialog, "Delete").click();
    await sees(page, "Deleted the queue scanners.");
    assert.equal((await fetch(`${open.url}/queues/scanners`)).status, 404);
  }));

test("a queue is paused, its dead records are discarded and redriven, and new partitions need consent", () =>
  visit(open, "", async (page) => {
    const confirm = async (opener, submit, result) => {
      await button(page, opener).click();
      await button(page.getByRole("dialog"), submit).click();
      await sees(page, result);
    };
    open.run("topic create bills bills-failed --partitions 1");
    open.run("produce bills", "one\ntwo\nthree\nfour\n");
    open.run("queue configure billers --order-by-key --dead-letter-topic bills-failed");
    await take("billers", "bills", 1, { outcome: "accept" });
    await take("billers", "bills", 3, { outcome: "reject" });
    await until(async () => (await described("billers")).uncopied === 0);

    await page.goto(`${open.url}/#/queues/billers`);
    await figure(page, "Accepted so far", 1);
    await confirm("Pause queue", "Pause", "The queue is paused.");
    await confirm("Resume queue", "Resume", "3 records are dead.");
    await tab(page, "Dead records");
    await confirm("Discard offset 1 in partition 0 of bills", "Discard", "Discarded 1 record.");
    await confirm("Redrive letters", "Redrive", "Redrove 2 letters.");
    await figure(page, "Dead", 0);
    await figure(page, "Waiting", 2);

    await page.goto(`${open.url}/#/topics/bills?tab=partitions`);
    open.run("produce bills --key ann", "five\n");
    await confirm("Add partitions", "Add", "No partition was added.");
    await sees(page.getByRole("dialog"), /order/i);
    await audit(page);
    assert.match(open.run("topic describe bills"), /PartitionCount: 1/);
    await page.getByLabel("Add the partitions anyway").check();
    await button(page.getByRole("dialog"), "Add").click();
    await sees(page, "bills now has 2 partitions.");
  }));

test("the buttons of a queue name the rights that they need", () =>
  visit(secured, "queues/printers?tab=dead", async (page) => {
    secured.run("topic create prints --partitions 1");
    secured.run("produce prints", "page\n");
    secured.run("queue configure printers --deliveries 1");
    secured.run("queue work printers prints --until-end -- false");
    secured.run("acl add watcher describe group:printers");
    secured.run("acl add watcher read prints");
    await button(page, "Use a token instead").click();
    await page.getByLabel("Token").fill(secured.run("token create watcher").trim());
    await button(page, "Log in").click();
    const needs = async (name, right) => {
      await page.getByRole("button", { name, disabled: true }).click({ force: true });
      await sees(page, `You need the right “${right}” on the group printers.`);
    };
    await needs("Send back offset 0", "read");
    await needs("Delete queue", "delete");
    await needs("Send all back", "read");
    await tab(page, "Settings");
    await needs(`Edit ${DEAD_LETTER_TOPIC}`, "alter-configs");
    await needs("Reset queue", "read");
  }));
