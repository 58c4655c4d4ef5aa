// Mirrors, and the topics that they make read-only.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { audit, browser, button, link, load, open, secured, sees, until, visit } from "./browser.js";

after(() => browser.close());

const { lagOf, progressFindings } = await load("src/mirror.ts");
const { assess } = await load("src/health.ts");
const { DescribeClusterResponseSchema, ProblemKind } = await load("gen/cluster_pb.ts");
const { DescribeMirrorsResponseSchema, MirrorState } = await load("gen/mirror_pb.ts");
const { FAILED, MIRRORING, PAUSED, PROMOTED, PROMOTING } = MirrorState;

const TOKEN_FLAG = "--token-file=";
const SUPER_USER_TOKEN = readFileSync(
  secured.flags.find((flag) => flag.startsWith(TOKEN_FLAG)).slice(TOKEN_FLAG.length),
);

const row = (page, name) => page.getByRole("row").filter({ has: link(page, name) });
const cells = async (page, name) => (await row(page, name).getByRole("cell").allTextContents()).join(" | ");

async function logIn(page, token) {
  await button(page, "Use a token instead").click();
  await page.getByLabel("Token").fill(String(token).trim());
  await button(page, "Log in").click();
  await button(page, "Log out").waitFor();
}

// A gRPC-Web frame has a byte of flags, four bytes of length, and its content.
function frame(flags, content) {
  const head = Buffer.from([flags, 0, 0, 0, 0]);
  head.writeUInt32BE(content.length, 1);
  return Buffer.concat([head, content]);
}

test("a copy and its offsets are late beyond the limits of their alerts", () => {
  const states = (mirror, topic) =>
    progressFindings({ state: MIRRORING, topics: [{ state: MIRRORING, ...topic }], ...mirror }).map((one) => one.state);
  assert.deepEqual(states({ offsetsAgeMs: 300_000n }, { lagMs: 60_000n, lag: 1_000_000n }), []);
  assert.deepEqual(states({}, { lagMs: 60_001n, lag: 0n }), ["The copy is 1 min behind its source."]);
  const old = { offsetsAgeMs: 300_001n };
  assert.deepEqual(states(old, {}), ["The group offsets were read 5 min ago."]);
  assert.deepEqual(states({ ...old, state: PAUSED }, { state: PAUSED, lagMs: 60_001n }), ["The mirror is paused."]);
  assert.deepEqual(states(old, { state: PROMOTED }), []);
  assert.deepEqual(states({}, { state: PROMOTING }), ["The promotion of 1 topic is not complete."]);
  assert.deepEqual(lagOf([{ lag: 2n, lagMs: 7n }, { lag: 3n, lagMs: 9n }, {}]), { offsets: 5, isPartial: true, ms: 9 });
});

test("the problem of a mirror hides no problem of a server", () => {
  const problem = { brokerId: 1, kind: ProblemKind.MIRROR, message: "mirror old: it lacks records", remedy: "look" };
  const first = (cluster) =>
    assess(create(DescribeClusterResponseSchema, { controllerLeaderId: 1n, problems: [problem], ...cluster }));
  assert.deepEqual(first({}), { tone: "warning", state: "Mirror old: it lacks records.", next: "look" });
  assert.equal(first({ brokers: [{ id: 2, fenced: true }] }).state, "Broker 2 is down.");
  const fullDisk = { brokerId: 3, kind: ProblemKind.FULL_DISK, message: "a disk is full" };
  assert.equal(first({ problems: [problem, fullDisk] }).state, "Broker 3: a disk is full");
});

test("the views show the lag, the problems and the warnings of a mirror", () =>
  visit(open, "topics", async (page) => {
    const mirror = {
      name: "old",
      state: MIRRORING,
      bootstrap: ["kafka:9092"],
      sourceClusterId: "east",
      offsetsAgeMs: 600_000n,
      problems: ["group offsets wait for the failed topic cut"],
      notes: ["group <b>local</b> has members here"],
      topics: [
        { name: "cut", state: FAILED, partitions: 1, problem: "the source was truncated" },
        { name: "done", state: PROMOTED, partitions: 1 },
        { name: "slow", state: MIRRORING, partitions: 3, lag: 1234n, lagMs: 120_000n, warnings: ["records expired"] },
      ],
    };
    const message = toBinary(
      DescribeMirrorsResponseSchema,
      create(DescribeMirrorsResponseSchema, { mirrors: [mirror] }),
    );
    const body = Buffer.concat([frame(0, message), frame(0x80, Buffer.from("grpc-status: 0\r\n"))]);
    await page.route("**/DescribeMirrors", (route) =>
      route.fulfill({ contentType: "application/grpc-web+proto", body }),
    );

    await link(page, "Mirrors").click();
    await row(page, "old").waitFor();
    assert.equal(await cells(page, "old"), "old | Mirroring | 3 | at least 1,234 | 2 min | 10 min | 2 | 1");
    assert.equal(await page.locator(".badge.good").count(), 0);
    await audit(page);

    await link(page, "Overview").click();
    await link(page.getByRole("row", { name: "The copy is 2 min behind its source." }), "old").click();
    await sees(page, "Source: kafka:9092 (cluster east)");
    await sees(page, "The group offsets were read 10 min ago.");
    const rows = async (name) => {
      const texts = await page.getByRole("region", { name }).locator("tbody tr").allInnerTexts();
      return texts.map((text) => text.replace(/\s+/g, " "));
    };
    assert.deepEqual(await rows("List of messages"), [
      "Problem – Group offsets wait for the failed topic cut.",
      "Problem cut The source was truncated.",
      "Warning slow Records expired.",
      "Note – Group <b>local</b> has members here.",
    ]);
    assert.deepEqual(await rows("List of mirror topics"), [
      "cut Failed 1 Unknown Unknown",
      "done Promoted 1 – –",
      "slow Mirroring 3 1,234 2 min",
    ]);
    await audit(page);
  }));

test("a super user follows a mirror until its promotion, and other users get no error", async () => {
  open.run("topic create mirrored-orders mirrored-gone --partitions 1");
  open.run("produce mirrored-orders", "one\ntwo\n");
  secured.run(
    `mirror create old --from ${process.env.OPEN_KAFKA} --topic mirrored-* --group mirrored-* --schemas=false`,
  );

  await visit(secured, "mirrors", async (page) => {
    await logIn(page, SUPER_USER_TOKEN);
    await until(async () =>
      /^old \| Mirroring \| 2 \| 0 \| \d+ m?s \| \d+ m?s \| 0 \| 0$/.test(await cells(page, "old")),
    );
    await link(page, "Topics").click();
    await sees(row(page, "mirrored-orders"), "Read-only mirror");
    await link(page, "mirrored-orders").click();
    await sees(page, "This topic is read-only, because the mirror old copies it.");
    await sees(page, /^two$/);
    assert.equal(await button(page, "Write record").count(), 0);

    open.run("topic delete mirrored-gone");
    await link(page, "Overview").click();
    await link(page, "See the mirror old").first().click();
    await sees(page.getByRole("region", { name: "List of messages" }), "mirrored-gone");
    secured.run("mirror pause old");
    await sees(page, "The mirror is paused.");
    secured.run("mirror resume old");
  });

  // She has all rights that a rule can give.
  await visit(secured, "", async (page, problems) => {
    page.on("request", (request) => request.url().includes("MirrorService") && problems.push(request.url()));
    await logIn(page, secured.run("token create alice"));
    await sees(page.getByRole("region", { name: "List of problems" }), "thalweg mirror describe old");
    assert.equal(await page.getByRole("link", { name: /^Mirrors$|See the mirror/ }).count(), 0);
    for (const [view, text] of Object.entries({
      topics: "mirrored-orders",
      mirrors: "Only super users can see them.",
    })) {
      await page.goto(`${secured.url}/#/${view}`);
      await sees(page, text);
      assert.equal(await page.getByRole("alert").count(), 0);
    }
  });

  secured.run("topic delete mirrored-gone");
  secured.run("mirror promote old");
  await visit(secured, "mirrors/old", async (page) => {
    await logIn(page, SUPER_USER_TOKEN);
    await sees(page.locator(".stats"), "Promoted");
    await link(page.getByRole("region", { name: "List of mirror topics" }), "mirrored-orders").click();
    await sees(page, /^two$/);
    await button(page, "Write record").waitFor();
  });
  await visit(open, "topics/mirrored-orders", async (page) => {
    await sees(page, /^This topic is read-only, because its mirror in cluster [^/]+ has replaced it\.$/);
    assert.equal(await button(page, "Write record").count(), 0);
    await audit(page);
  });
  secured.run("mirror delete old");
  open.run("topic delete mirrored-orders");
});
