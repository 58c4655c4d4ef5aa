// The overview's list of what needs attention, and the views that it links to.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { audit, browser, button, link, load, secured, sees, trio, until, visit } from "./browser.js";

after(() => browser.close());

const rules = await load("src/attention.ts");
// The module of the API reads the page's address when it is loaded.
globalThis.location = new URL(trio.url);
const { queueFindings } = await load("src/queue.ts");
const { DescribeClusterResponseSchema, ProblemKind } = await load("gen/cluster_pb.ts");
const { BackupRestoreState } = await load("gen/backup_pb.ts");

const ALL_WELL = "There is nothing to do.";
const JOB = JSON.stringify({ type: "record", name: "Job", fields: [{ name: "size", type: "long" }] });

const findings = (page) => page.getByRole("region", { name: "List of findings" });
const finding = (page, text) => findings(page).getByRole("row").filter({ hasText: text });
const lastBackup = (page) => page.locator(".stats > div", { hasText: "Last backup" });

// Opens the overview with a clock that can jump. Returns a function that lets rounds pass until a text appears.
async function watch(page) {
  await page.clock.install();
  await page.reload();
  return (text) =>
    until(async () => {
      await page.clock.fastForward(1000);
      return (await page.getByText(text).count()) > 0;
    });
}

test("deliveries and uploads are late beyond the limits of their alerts", () => {
  const brief = (concerns) => concerns.map(({ state, places }) => `${places[0].link} ${state}`);
  const delays = (latenessMs) => brief(rules.delayConcerns({ topic: "t", latenessMs, undeliverableRecords: 0n }));
  assert.deepEqual(delays(60_000n), []);
  assert.deepEqual(delays(60_001n), ["#/topics/t?tab=delayed Delayed records are up to 1 min late."]);
  const usage = (topic, uploadLagMs) => ({ topic, uploadLagMs, uploadLagBytes: 1024n });
  const brokers = [{ topics: [usage("a", 900_000n), usage("b", 0n)] }, { topics: [usage("b", 960_000n)] }];
  assert.deepEqual(brief(rules.uploadConcerns(brokers)), [
    "#/topics/b Uploads are 16 min behind, with 2 KiB only on the disks.",
  ]);
});

test("a queue needs attention while a job keeps failing or records expire", () => {
  const idle = { waiting: 0n, locked: 0n, retrying: 0n, dead: 0n, expiredTotal: 0n };
  const tones = (partition, expiredBefore) => {
    const queue = { workers: [], partitions: [{ ...idle, ...partition }] };
    return queueFindings({ queue, onlyInLetters: 0n }, expiredBefore).map(({ tone }) => tone);
  };
  assert.deepEqual(tones({ retrying: 1n, oldestAgeMs: 3_600_000n }, 0), []);
  assert.deepEqual(tones({ retrying: 1n, oldestAgeMs: 3_600_001n }, 0), ["warning"]);
  assert.deepEqual(tones({ expiredTotal: 5n }, 5), ["neutral"]);
  assert.deepEqual(tones({ expiredTotal: 6n }, 5), ["warning"]);
});

test("there is nothing to do only after a complete check of everything", () => {
  const clean = { concerns: [], gaps: [], isComplete: true };
  assert.equal(rules.summarize(clean, "everything").next, ALL_WELL);
  assert.notEqual(rules.summarize(clean, "cluster").next, ALL_WELL);
  assert.notEqual(rules.summarize(clean, "resources").tone, "good");
  const changes = [{ isComplete: false }, { gaps: [{}] }, { concerns: [{ tone: "warning" }] }];
  for (const change of changes) assert.notEqual(rules.summarize({ ...clean, ...change }, "everything").tone, "good");
});

test("the overview says which check has failed, and recovers", () =>
  visit(trio, "", async (page) => {
    // The group's lag is only the marker of a transaction.
    trio.run("topic create calm --partitions 1");
    trio.run("produce calm --transactional-id calm", "one\n");
    trio.run("consume calm --group calm-readers --auto-offset-reset earliest --max-records 1");
    trio.run("group reset-offsets calm-readers --topic calm --to-offset 1 --execute");
    trio.run("queue work calm-workers calm --until-end");
    const says = await watch(page);
    const headers = { "content-type": "application/grpc-web+proto", "grpc-status": "14", "grpc-message": "no luck" };
    const failures = {
      ListGroups: "Queues could not be checked.",
      DescribeQueue: "Some queues could not be checked.",
      DescribeGroups: "Groups could not be checked.",
      DescribeDelays: "Delayed records could not be checked.",
      DescribeUsage: "Uploads could not be checked.",
      DescribeMirrors: "Mirrors could not be checked.",
      DescribeCluster: "No luck",
    };
    for (const [method, text] of Object.entries(failures)) {
      await says(ALL_WELL);
      await page.route(`**/${method}`, (route) => route.fulfill({ headers }));
      await says(text);
      assert.equal(await page.locator(".banner.good").count(), 0, method);
      await page.unroute(`**/${method}`);
    }
  }));

test("the overview shows the age of the newest restore point", () =>
  visit(trio, "", async (page) => {
    const says = await watch(page);
    await says("No restore point yet");
    trio.run("backup create");
    await says(/^(just now|\d+ s ago)$/);
    await sees(lastBackup(page), /just now|ago/);
  }));

test("the overview shows each state of the backups, and their problems", () =>
  visit(trio, "", async (page) => {
    let changes = {};
    await page.route("**/DescribeCluster", async (route) => {
      // A gRPC-Web frame has a byte of flags, four bytes of length, and the message.
      const response = await route.fetch();
      const body = await response.body();
      const end = 5 + body.readUInt32BE(1);
      const { $typeName, ...real } = fromBinary(DescribeClusterResponseSchema, body.subarray(5, end));
      const changed = create(DescribeClusterResponseSchema, { ...real, ...changes });
      const message = toBinary(DescribeClusterResponseSchema, changed);
      const head = Buffer.alloc(5);
      head.writeUInt32BE(message.length, 1);
      const contentType = "application/grpc-web+proto";
      await route.fulfill({ contentType, body: Buffer.concat([head, message, body.subarray(end)]) });
    });
    const says = await watch(page);
    const scheduled = { isEnabled: true, intervalMs: 300_000n };
    const states = [
      [{ newestCompleteAgeMs: 1n }, "Backups are off", 0],
      [{ restoreState: BackupRestoreState.RUNNING }, "A restore is in progress", 0],
      [{ ...scheduled, restoreState: BackupRestoreState.FINISHED }, "No restore point yet", 0],
      [{ ...scheduled, newestCompleteAgeMs: 0n }, "just now", 0],
      [{ ...scheduled, newestCompleteAgeMs: 900_000n }, "15 min ago", 0],
      [{ isEnabled: true, newestCompleteAgeMs: 172_800_000n }, "2 days ago", 0],
      [{ ...scheduled, newestCompleteAgeMs: 960_000n }, "16 min ago", 1],
    ];
    for (const [backup, text, warnings] of states) {
      changes = { backup };
      await says(text);
      assert.equal(await lastBackup(page).locator(".warning").count(), warnings, text);
    }

    const message = "there is no recent complete restore point";
    changes = { ...changes, problems: [{ brokerId: 1, kind: ProblemKind.BACKUP, message, remedy: "see the runbook" }] };
    await says(`Broker 1: ${message}`);
    await sees(page.getByRole("row", { name: message }), "see the runbook");
    await audit(page);

    // A caller who may not describe the cluster.
    changes = { backup: undefined };
    await says(ALL_WELL);
    assert.equal(await lastBackup(page).count(), 0);
    await page.unrouteAll({ behavior: "ignoreErrors" });
  }));

test("the overview links to dead, waiting and undeliverable records, which are decoded", () =>
  visit(trio, "topics", async (page) => {
    trio.run("topic create jobs letters gone --partitions 1");
    for (const topic of ["jobs", "gone"]) trio.run(`schema register ${topic}-value - --format avro`, JOB);
    trio.run("produce jobs --encode", '{"size":41}\n{"size":42}\n');
    trio.run("consume jobs --group readers --auto-offset-reset earliest --max-records 2");
    trio.run("queue configure workers --deliveries 1 --dead-letter-topic letters");
    trio.run("queue work workers jobs --until-end -- false");
    trio.run("produce jobs --encode", '{"size":43}\n');
    trio.run("produce gone --encode --delay 1h --delay-id later", '{"size":44}\n');
    trio.run("topic delete gone");
    const follow = async (text) => {
      await link(page, "Overview").click();
      await finding(page, text).getByRole("link").click();
    };
    await link(page, "Overview").click();
    await sees(page, /^4 items need attention/);
    await audit(page);

    await follow("1 record waits, and no worker is connected.");
    await page.getByRole("heading", { name: "workers" }).waitFor();
    await follow("1 record behind, because it has no members.");
    await page.getByRole("heading", { name: "readers" }).waitFor();
    await follow("2 records are dead.");
    await sees(page.getByRole("row", { name: /offset 0/ }), '{"size":41}');
    await sees(page.getByRole("row", { name: /offset 1/ }), '{"size":42}');
    await follow("1 delayed record is undeliverable.");
    await sees(page, '{"size":44}');
    await link(page, "later").click();
    await sees(page.getByRole("region", { name: "Record", exact: true }), '"size": 44');
    await audit(page);

    // Dead records still count when only their letters are left.
    await until(async () => (await (await fetch(`${trio.url}/queues/workers`)).json()).uncopied === 0);
    trio.run("topic trim jobs --partition 0 --all");
    await follow("2 dead records are left in the dead-letter topic.");
    await button(page, "Redrive letters").waitFor();
  }));

test("a single replica and a min.insync.replicas that cannot apply come with warnings", () =>
  visit(trio, "topics", async (page) => {
    const dialog = page.getByRole("dialog");
    await button(page, "Create topic").click();
    await dialog.getByLabel("Name").fill("lonely");
    await dialog.getByLabel("Replicas").fill("1");
    await sees(dialog, "Topic lonely has a single replica");
    await button(dialog, "Create").click();
    await page.getByRole("heading", { name: "lonely" }).waitFor();
    await link(page, "Overview").click();
    await link(finding(page, "has a single replica"), "lonely").click();
    await sees(page, "Topic lonely has a single replica");

    trio.run("topic create strict --replication-factor 2");
    await page.goto(`${trio.url}/#/topics/strict?tab=settings`);
    await button(page, "Edit min.insync.replicas").click();
    await dialog.getByLabel("Value").fill("3");
    await button(dialog, "Save").click();
    await sees(page, "Topic strict has min.insync.replicas=3");
    await link(page, "Overview").click();
    await link(finding(page, "fewer replicas than min.insync.replicas"), "strict").waitFor();
  }));

test("a user gets the findings of the own team only", () =>
  visit(secured, "", async (page) => {
    for (const team of ["red", "blue"]) {
      secured.run(`topic create ${team}-jobs --partitions 1`);
      secured.run(`produce ${team}-jobs`, "job\n");
      secured.run(`queue configure ${team}-workers --deliveries 1`);
      secured.run(`queue work ${team}-workers ${team}-jobs --until-end -- false`);
    }
    secured.run("acl add rosa describe red-*");
    secured.run("acl add rosa describe group:red-*");
    await button(page, "Use a token instead").click();
    await page.getByLabel("Token").fill(secured.run("token create rosa").trim());
    await button(page, "Log in").click();
    await sees(page, /^1 item needs attention/);
    assert.deepEqual(await findings(page).getByRole("link").allInnerTexts(), ["red-workers"]);
  }));
