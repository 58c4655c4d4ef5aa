// Each diagnosis of a group, and a similar healthy situation, with each kind of member.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { after, describe, test } from "node:test";
import { audit, browser, button, open, secured, sees, until, visit } from "./browser.js";

after(() => browser.close());

const write = async (topic, partition, count) => {
  const url = `${open.url}/topics/${topic}/records?input=lines&partition=${partition}`;
  assert.equal((await fetch(url, { method: "POST", body: "job\n".repeat(count) })).status, 200);
};
const described = async (group) => (await fetch(`${open.url}/groups/${group}`)).json();

// Starts members.py. Returns a function that has it do something.
function startMembers(kind, group, context) {
  const addresses = [process.env.OPEN_FLAGS.split("=")[1], process.env.OPEN_KAFKA];
  const child = spawn(process.env.PYTHON, ["tests/members.py", kind, group, ...addresses], {
    env: { ...process.env, PYTHONPATH: "../clients/python/src" },
    stdio: ["pipe", "pipe", "inherit"],
  });
  context.after(() => child.kill("SIGKILL"));
  const answers = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return async (...command) => {
    child.stdin.write(`${JSON.stringify(command)}\n`);
    assert.equal((await answers.next()).value, "done");
  };
}

async function diagnoses(page, kind, context) {
  const [group, topic, other] = ["group", "jobs", "other"].map((name) => `${name}-${kind}`);
  const members = startMembers(kind, group, context);
  // The page's clock jumps, so that it looks again at once.
  const says = async (text, laterMs = 2000) => {
    await page.clock.fastForward(laterMs);
    await sees(page.locator(".banner"), text);
  };
  const isStable = (count) =>
    until(async () => {
      const { state, member_count, partitions } = await described(group);
      return state === "stable" && member_count === count && partitions.filter((one) => one.member).length === 2;
    });
  const agrees = async (lag, shown) => {
    await sees(page.locator(".stats div", { hasText: "Lag" }), shown);
    assert.equal(JSON.parse(open.run(`group describe ${group} -o json`)).lag, lag);
    assert.equal((await described(group)).lag, lag);
    const series = new RegExp(`^thalweg_group_lag_records{.*group="${group}",topic="${topic}".*} (.*)`, "m");
    await until(
      async () => `${lag}` === ((await (await fetch(process.env.OPEN_METRICS)).text()).match(series)?.[1] ?? "null"),
    );
  };
  const HANGS = "it may hang on a record";
  const DONE = "The group has read everything.";

  open.run(`topic create ${topic} ${other} --partitions 2`);
  await members("join", topic);
  await isStable(1);
  await page.clock.install();
  await page.goto(`${open.url}/?#/groups/${group}`);
  await says("The group has no offsets that can be compared.");

  // A member that has committed nothing in a partition.
  await write(topic, 0, 1);
  await members("commit", topic, 0, 1);
  await says(DONE);
  await write(topic, 1, 500);
  await says(`The group has committed nothing in partition 1 of ${topic}, with 500 records.`);
  await agrees(null, "Unknown");
  await members("commit", topic, 1, 500);
  await says(DONE);
  await agrees(0, /^0$/);

  // A record after a long silence is no sign of a member that hangs. Commits of the same offset are no progress.
  await says(DONE, 600_000);
  await write(topic, 0, 2);
  await says("Keep this view open");
  await members("commit", topic, 0, 1);
  await says(HANGS, 31_000);
  await members("commit", topic, 0, 2);
  await says("The group is 1 record behind, and its members read and commit.");

  // Markers and aborted records at the end are nothing to read, and an open transaction is not the member's fault.
  await members("begin", topic);
  await members("commit", topic, 0, 3);
  await until(async () => (await described(group)).lag === 1);
  await says("its members read and commit");
  await until(async () => {
    await page.clock.fastForward(2000);
    return (await page.locator(".banner").innerText()).includes("has read up to an open transaction in partition 0");
  });
  await members("end", true);
  await members("commit", topic, 0, 4);
  await says("The group has read every record.");
  await says("Its lag of 1 counts only the markers", 60_000);
  await members("begin", topic);
  await members("end", false);
  await says("The group has read every committed record.");
  await agrees(3, /^3$/);
  await says("The group has read every committed record.", 31_000);
  await write(topic, 0, 100);
  await says("Keep this view open");
  await says(HANGS, 31_000);

  // A steady lag, and one that grows. The partition ends at 107.
  let [committed, end] = [7, 107];
  const round = async (written, read) => {
    [committed, end] = [committed + read, end + written];
    await write(topic, 0, written);
    await members("commit", topic, 0, committed);
    await says(`The group is ${end - committed} records behind`, 16_000);
  };
  for (const read of [51, 48, 52]) await round(50, read);
  await says("its members read and commit");
  for (let rounds = 0; rounds < 2; rounds++) await round(50, 10);
  await says("producers are faster than its members");

  // A rebalance that lasts, and one that ends.
  await members("pause");
  await members("join", topic);
  await says("its partitions are being assigned again");
  await members("resume");
  await isStable(2);
  await members("leave");
  await isStable(1);
  await members("commit", topic, 0, end);
  await says(DONE);

  // A group without members, and one whose offsets advance all the same.
  await members("leave");
  await until(async () => (await described(group)).member_count === 0);
  await page.clock.fastForward(2000);
  await sees(page.locator(".stats"), "No members");
  await write(topic, 0, 10);
  await says("The group is 10 records behind, because it has no members.");
  for (const left of [9, 8]) {
    open.run(`group reset-offsets ${group} --topic ${topic}:0 --shift-by 1 --execute`);
    await says(`The group is ${left} records behind`);
  }
  await says("It has no members, but its offsets advance.");

  // Records that were deleted before they were read.
  open.run(`topic trim ${topic} --partition 0 --all`);
  await says("up to 8 records were deleted before the group read that far");
  open.run(`group reset-offsets ${group} --topic ${topic} --topic ${other} --to-latest --execute`);

  // A topic that no member reads counts only if it has records.
  await members("join", topic, "the-instance");
  await isStable(1);
  await says(DONE);
  await write(other, 0, 1);
  await says(`no member reads ${other}.`);
  open.run(`topic delete ${other}`);

  // Only Kafka's port accepts an offset beyond the end.
  if (kind === "grpc") {
    await write(topic, 1, 1);
    await members("commit", topic, 1, 501);
  } else {
    await members("commit", topic, 1, 501);
    await says(`The committed offset is beyond the end of partition 1 of ${topic}.`);
    await write(topic, 1, 1);
  }
  await says(DONE);

  // A static member that has stopped. With the classic protocol, it leaves without a word.
  await members("leave");
  await write(topic, 1, 1);
  await says(kind === "classic" ? "The group is 1 record behind" : "the static member the-instance has stopped");
}

describe("diagnoses", { concurrency: true }, () => {
  for (const kind of ["grpc", "classic", "consumer"]) {
    test(`of a group with the protocol ${kind}`, (context) =>
      visit(open, "", (page) => diagnoses(page, kind, context)));
  }
});

test("chosen partitions get exactly the offsets of the preview, and one record is skipped", () =>
  visit(open, "", async (page) => {
    const dialog = page.getByRole("dialog");
    const offsets = async () => (await described("choosy")).partitions.map((one) => one.current_offset);
    open.run("topic create chosen --partitions 3");
    open.run("produce chosen --partition 0 --transactional-id chosen", "first\n");
    open.run("produce chosen --partition 0", "poison\nlast\n");
    for (const partition of [1, 2]) await write("chosen", partition, 5);
    open.run("group reset-offsets choosy --topic chosen --to-offset 1 --execute");
    await page.goto(`${open.url}/#/groups/choosy`);
    await sees(page, "It has never had a member");
    await button(page, "Reset offsets").click();
    await button(dialog, "Choose none").click();
    await dialog.getByLabel("Partition 1 of chosen").check();
    await audit(page);
    await write("chosen", 1, 1);
    await button(dialog, "Reset").click();
    await sees(page, "Reset 1 offset.");
    assert.deepEqual(await offsets(), [1, 5, 1]);

    // The committed offset is that of a marker.
    await button(page, "Skip one record in partition 0 of chosen").click();
    await sees(dialog, "poison");
    await audit(page);
    await button(dialog, "Skip").click();
    await sees(page, "Skipped offset 2");
    assert.deepEqual(await offsets(), [3, 5, 1]);
  }));

test("a group shows its filter, and does not seem done if it has topics that the user may not see", () =>
  visit(secured, "groups/partly", async (page) => {
    secured.run("topic create partly-seen partly-hidden --partitions 1");
    secured.run("produce partly-hidden", "unread\n");
    secured.run("group reset-offsets partly --topic partly-seen --topic partly-hidden --to-earliest --execute");
    secured.run("group configure partly --filter key=wanted");
    secured.run("acl add onlooker describe group:partly");
    secured.run("acl add onlooker read partly-seen");
    await button(page, "Use a token instead").click();
    await page.getByLabel("Token").fill(secured.run("token create onlooker").trim());
    await button(page, "Log in").click();
    await sees(page, "This holds only for the topics that you may see.");
    await sees(page.locator(".stats > div", { hasText: "Lag" }), /unknown/i);
    await sees(page, "key=wanted");
    await audit(page);
  }));
