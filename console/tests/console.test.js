import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { after, test } from "node:test";
import { audit, browser, button, keyboardOf, link, mouse, open, pair, secured, sees, visit } from "./browser.js";

after(() => browser.close());

const PASSWORD = await readFile(process.env.PASSWORD_FILE, "utf8");
const section = (page, name) => link(page.getByRole("navigation", { name: "Main" }), name);
const values = (page) => page.locator(".messages .row-link");
const lines = (from, to) => Array.from({ length: to - from }, (_, index) => `record ${from + index}\n`).join("");
const lagOf = (cluster, group) =>
  JSON.parse(cluster.run(`group describe ${group} -o json`)).partitions.reduce((sum, one) => sum + one.lag, 0);

// Creates a topic, writes a record, sees it arrive, finds out why a group lags, and resets it.
async function firstVisit(page, user, cluster, topic, group) {
  const dialog = page.getByRole("dialog");
  await user.press(section(page, "Topics"));
  await user.press(button(page, "Create topic"));
  await user.type(dialog.getByLabel("Name", { exact: true }), topic);
  await sees(dialog, /It will have \d+ partitions?, each with 1 replica/);
  await audit(page);
  await user.press(button(dialog, "Create"));
  await sees(page, "There is no record yet.");

  await user.press(button(page, "Write record"));
  await user.type(dialog.getByLabel("Value", { exact: true }), '{"hello":"world"}');
  await user.press(button(dialog, "Write"));
  await user.press(link(page, '{"hello":"world"}'));
  await sees(page.getByRole("region", { name: "Record", exact: true }), '"hello": "world"');
  await audit(page);

  cluster.run(`consume ${topic} --group ${group} --auto-offset-reset earliest --max-records 1`);
  cluster.run(`produce ${topic}`, lines(0, 7));
  await user.press(section(page, "Groups"));
  await user.press(link(page, group));
  await sees(page, "The group is 7 records behind, because it has no members.");
  await audit(page);
  await user.press(button(page, "Reset offsets"));
  await sees(dialog, "Skips 7 records");
  await audit(page);
  assert.equal(lagOf(cluster, group), 7);
  await user.press(button(dialog, "Reset"));
  await sees(page, "The group has read everything.");
  assert.equal(lagOf(cluster, group), 0);
}

async function logIn(page, user, password) {
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await button(page, "Log in").click();
}

test("an empty cluster says what to do in each view", () =>
  visit(open, "", async (page) => {
    const views = {
      "": "The cluster is healthy",
      topics: "There is no topic yet.",
      groups: "There is no group yet.",
      queues: "There is no queue yet.",
      schemas: "There is no subject yet.",
      brokers: "Running",
      transactions: "No transaction is open.",
      mirrors: "There is no mirror.",
      access: "You are not logged in",
      "topics/missing": "It may have been deleted.",
      nowhere: "The console has no such view.",
    };
    for (const [view, text] of Object.entries(views)) {
      await page.goto(`${open.url}/#/${view}`);
      await sees(page, text);
      await audit(page);
    }
  }));

test("a first visit needs only the keyboard", () =>
  visit(open, "", (page) => firstVisit(page, keyboardOf(page), open, "orders", "billing")));

test("a user with few rights does the same, and is told what is refused", () =>
  visit(secured, "", async (page, problems) => {
    secured.run(`user create bob --password-file ${process.env.PASSWORD_FILE}`);
    secured.run("acl add bob create,read,write shop-*");
    secured.run("acl add bob read group:shop-*");
    secured.run("topic create salaries");
    await logIn(page, "bob", "not the password");
    await page.getByRole("alert").waitFor();
    await audit(page);
    // The browser itself reports the status of the refused login.
    assert.match(problems.splice(0).join(), /^[^,]*401[^,]*$/);
    await logIn(page, "bob", PASSWORD);
    await sees(page, "Rates, disks and problems are hidden.");
    assert.equal(await page.evaluate("document.cookie"), "");
    await firstVisit(page, mouse, secured, "shop-orders", "shop-billing");

    await section(page, "Topics").click();
    await link(page, "shop-orders").waitFor();
    assert.equal(await link(page, "salaries").count(), 0);
    await link(page, "shop-orders").click();
    // The button works until the page knows the user's rights.
    await page.getByRole("button", { name: "Delete topic", disabled: true }).click({ force: true });
    await sees(page, /You need the right .*delete/);
    for (const view of ["topics/salaries", "brokers", "transactions", "access"]) {
      await page.goto(`${secured.url}/#/${view}`);
      await sees(page, view === "transactions" ? /no transactional id here that you may see/ : /right/);
      await audit(page);
    }
    await button(page, "Log out").click();
    await button(page, "Log in").waitFor();
  }));

test("an administrator learns by which rule a user may read a topic", () =>
  visit(secured, "access", async (page) => {
    secured.run("acl add carol read logs-*");
    await button(page, "Use a token instead").click();
    await page.getByLabel("Token").fill(secured.run("token create alice").trim());
    await button(page, "Log in").click();
    await page.getByLabel("May this user").fill("carol");
    for (const [topic, answer] of [
      ["logs-web", /By this rule: allow user:carol .* begins with logs-/],
      ["salaries", "No rule allows it."],
    ]) {
      await page.getByLabel("named").fill(topic);
      await button(page, "Check").click();
      await sees(page, answer);
    }
    await sees(page.getByRole("region", { name: "List of users" }), "user:alice");
    await audit(page);
  }));

test("users, rules and quotas are changed within the user's rights, and an ended login says why", () =>
  visit(secured, "access", async (page) => {
    const dialog = page.getByRole("dialog");
    const submit = async (fields, label, outcome) => {
      for (const [name, text] of Object.entries(fields)) await dialog.getByLabel(name, { exact: true }).fill(text);
      await audit(page);
      await button(dialog, label).click();
      await sees(page, outcome);
    };
    secured.run(`user create manager --password-file ${process.env.PASSWORD_FILE}`);
    secured.run("acl add manager alter cluster");
    secured.run("acl add manager read,write team-*");
    await logIn(page, "manager", PASSWORD);
    await button(page, "Create user").click();
    await submit({ Name: "dora", "New password": PASSWORD }, "Create", "Created user:dora.");
    await button(page, "Add rule").click();
    await submit({ Who: "dora", "Its name": "salaries" }, "Save", "Ask an administrator");
    await submit({ "Its name": "team-*" }, "Save", /Saved the rule: allow user:dora .* begins with team-/);
    await page.getByRole("button", { name: /^Edit allow user:dora/ }).click();
    await dialog.getByLabel("Operation").selectOption("write");
    await submit({}, "Save", "Saved the rule: allow user:dora “write”");
    assert.deepEqual(secured.run("acl list").match(/dora.*/g).length, 1);
    await page.getByRole("button", { name: /^Remove allow user:dora “write”/ }).click();
    await submit({}, "Remove", "Removed 1 rule.");
    await button(page, "Roles user:dora").click();
    await submit({ Roles: "team" }, "Save", "Saved the roles");
    await button(page, "Set quota").click();
    await submit({ Who: "dora", "Calls per second": "25" }, "Save", "Saved the quota");
    assert.match(secured.run("quota list"), /dora.*25/);
    await button(page, "Password user:dora").click();
    await submit({ "New password": `${PASSWORD}!` }, "Save", "Set the password");
    secured.run("token create dora");
    await button(page, "Delete user:dora").click();
    await submit({}, "Delete", "Deleted the password and 1 token");
    assert.doesNotMatch(secured.run("token list"), /dora/);
    assert.doesNotMatch(secured.run("user list"), /dora/);

    secured.run("user delete manager");
    await section(page, "Topics").click();
    await sees(page, "It was ended before its time");
    await button(page, "Use a token instead").click();
    await page.getByLabel("Token").fill(secured.run("token create alice --expires-in 8s").trim());
    await button(page, "Log in").click();
    await sees(page, /It has expired at|it has expired/);
  }));

test("records are listed from each start, searched, and followed with a pause", () =>
  visit(open, "", async (page) => {
    open.run("topic create many --partitions 1");
    const old = Array.from(
      { length: 3000 },
      (_, at) => `${JSON.stringify({ value: `record ${at}`, timestamp: 1_500_000_000_000 + at })}\n`,
    );
    open.run("produce many --input json", old.join(""));
    await page.goto(`${open.url}/#/topics/many?from=time&at=1500000002`);
    await sees(page.getByRole("alert"), "not seconds");
    const starts = { "from=oldest": 0, "from=offset&at=1234": 1234, "from=time&at=1500000002000": 2000, "": 2999 };
    for (const [start, first] of Object.entries(starts)) {
      await page.goto(`${open.url}/#/topics/many?${start}`);
      await values(page).first().getByText(`record ${first}`, { exact: true }).waitFor();
    }
    open.run("produce many", "live\n");
    await link(page, "live").waitFor();
    await button(page, "Pause live").click();
    await button(page, "Resume live").waitFor();
    open.run("produce many", "while paused\n");
    await sees(page.locator(".stats"), "3,002");
    assert.equal(await link(page, "while paused").count(), 0);
    await button(page, "Resume live").click();
    await link(page, "while paused").waitFor();
    await page.getByLabel("Search records").fill("record 299");
    await sees(page, "Searched 3,002 of 3,002 records, found 11.");
    assert.equal(await values(page).count(), 11);
  }));

test("a topic is changed, extended, and deleted after its name is typed", () =>
  visit(open, "", async (page) => {
    const dialog = page.getByRole("dialog");
    open.run("topic create changed --partitions 2");
    await page.goto(`${open.url}/#/topics/changed?tab=settings&q=retention.ms`);
    await button(page, "Edit retention.ms").click();
    for (const [typed, refusal] of Object.entries({ 30: "needs a unit", "1,5 days": "1,5 days" })) {
      await dialog.getByLabel("Value").fill(typed);
      await button(dialog, "Save").click();
      await sees(dialog.getByRole("alert"), refusal);
    }
    await dialog.getByLabel("Value").fill("12 hours");
    await button(dialog, "Save").click();
    await sees(page, "43200000 ms");
    await audit(page);
    await link(page, "Partitions").click();
    await button(page, "Add partitions").click();
    await dialog.getByRole("spinbutton").fill("5");
    await page.keyboard.press("Enter");
    await dialog.waitFor({ state: "detached" });
    await audit(page);
    assert.match(open.run("topic describe changed"), /PartitionCount: 5.*retention.ms=43200000/);
    await link(page, "Rates").click();
    await audit(page);
    await button(page, "Delete topic").click();
    assert.ok(await button(dialog, "Delete the topic").isDisabled());
    await dialog.getByRole("textbox").fill("changed");
    await button(dialog, "Delete the topic").click();
    await sees(page, "Deleted the topic changed.");
    assert.doesNotMatch(open.run("topic list"), /changed/);
  }));

test("an open transaction is listed and aborted, and the list of committed records passes the gap", () =>
  visit(open, "transactions", async (page) => {
    open.run("topic create pending --partitions 1");
    open.run("produce pending", lines(0, 300));
    const limits = "--transaction-ms 100000 --transaction-timeout-ms 200000 --transaction-records 100000";
    const command = `produce pending --transactional-id copier ${limits}`;
    const producer = spawn(process.env.PROGRAM, [...open.flags, ...command.split(" ")]);
    const read = "consume pending --group careful --isolation read_committed --auto-offset-reset earliest";
    const reader = spawn(process.env.PROGRAM, [...open.flags, ...read.split(" ")], { stdio: "ignore" });
    producer.stdin.write("aborted\n".repeat(20_000));
    try {
      await sees(page.getByRole("table"), "copier");
      await audit(page);
      await page.goto(`${open.url}/#/groups/careful`);
      await sees(page, "has read up to an open transaction in partition 0 of pending");
      await page.goBack();
      await button(page, "Abort copier").click();
      await page.getByRole("dialog").locator("[type=submit]").click();
      await sees(page, "No transaction is open.");
    } finally {
      for (const child of [producer, reader]) child.kill("SIGKILL");
    }
    open.run("produce pending", "last\n");
    await page.goto(`${open.url}/#/topics/pending`);
    await sees(page, "50 records shown.");
    assert.deepEqual(await values(page).allTextContents(), ["last", ...lines(251, 300).trim().split("\n").reverse()]);
    await page.goto(`${open.url}/#/topics/pending?from=offset&at=298`);
    await sees(page, "3 records shown.");
    assert.deepEqual(await values(page).allTextContents(), ["record 298", "record 299", "last"]);
  }));

test("pages of many partitions show each record once, in the order of their times", () =>
  visit(open, "", async (page) => {
    open.run("topic create spread --partitions 20");
    const all = Array.from({ length: 600 }, (_, at) => ({
      key: `${at % 77}`,
      value: `${at}`,
      timestamp: 1_500_000_000_000 + at,
    }));
    open.run("produce spread --input json", all.map((record) => `${JSON.stringify(record)}\n`).join(""));
    await page.goto(`${open.url}/#/topics/spread`);
    for (let last = 550; last > 50; last -= 50) {
      await values(page).last().getByText(`${last}`, { exact: true }).waitFor();
      await button(page, "Older records").click();
    }
    await values(page).last().getByText("50", { exact: true }).waitFor();
    assert.deepEqual(
      await values(page).allTextContents(),
      all
        .slice(50, 550)
        .map(({ value }) => value)
        .reverse(),
    );
    // The newest records have left the list, so it begins again.
    await button(page, "Resume live").click();
    await values(page).first().getByText("599", { exact: true }).waitFor();
  }));

test("a drain that cannot go on says why", () =>
  visit(open, "brokers", async (page) => {
    open.run("topic create pinned");
    await button(page, "Drain broker 0").click();
    await button(page.getByRole("dialog"), "Drain").click();
    await sees(page, /cannot leave broker 0: no other broker can take them/);
    await audit(page);
    await button(page, "Stop draining broker 0").click();
    await button(page.getByRole("dialog"), "Stop draining").click();
    await button(page, "Drain broker 0").waitFor();
  }));

test("a move shows its progress until it is cancelled", () =>
  visit(pair, "brokers", async (page) => {
    pair.run("topic create moved --partitions 1 --replication-factor 1");
    pair.run("topic reassign moved --replicas 1 --wait");
    pair.run("produce moved --compression none", `${"x".repeat(10_000)}\n`.repeat(6000));
    pair.run("topic reassign moved --replicas 2");
    const moves = page.getByRole("region", { name: "List of moves" });
    await sees(moves, /records left/);
    await moves.locator("progress:not([value='0'])").waitFor();
    await audit(page);
    pair.run("topic reassign moved --cancel");
    await sees(page, "No partition is moving.");
  }));

test("the overview names a stopped broker and its partitions", () =>
  visit(pair, "", async (page) => {
    pair.run("topic create copied --partitions 1 --replication-factor 2");
    pair.run("topic create alone --partitions 1 --replication-factor 1");
    pair.run("topic reassign alone --replicas 2 --wait");
    pair.run("group reset-offsets blind --topic alone --to-earliest --execute");
    await page.goto(`${pair.url}/#/groups/blind`);
    await sees(page, "The group has read everything.");
    await section(page, "Overview").click();
    process.kill(Number(process.env.PAIR_SECOND_PID), "SIGKILL");
    await sees(page, "Broker 2 is down, and 1 partition is offline.");
    const partitions = page.getByRole("region", { name: "List of partitions" });
    await sees(partitions.getByRole("row", { name: /alone/ }), "Offline");
    await sees(partitions.getByRole("row", { name: /copied/ }), "Under-replicated");
    await audit(page);
    await page.goto(`${pair.url}/#/topics/alone?tab=partitions`);
    await sees(page.locator(".stats div", { hasText: "Records" }), "Unknown");
    await sees(page.getByRole("row", { name: /Offline/ }), "Unknown");
    await page.goto(`${pair.url}/#/groups/blind`);
    await sees(page, "The lag is not known, because the leader of a partition does not answer.");
    await sees(page.locator(".chart"), "unknown");
  }));

test("the list of topics has pages and a search", () =>
  visit(open, "topics", async (page) => {
    const names = Array.from({ length: 52 }, (_, index) => `paged-${100 + index}`);
    const shown = page.getByRole("table").getByRole("link");
    open.run(`topic create ${names.join(" ")} --partitions 1`);
    await page.getByLabel("Search topics").fill("paged");
    await link(page, "paged-149").waitFor();
    assert.deepEqual(await shown.allTextContents(), names.slice(0, 50));
    await link(page, "Next").click();
    await link(page, "paged-151").waitFor();
    assert.deepEqual(await shown.allTextContents(), names.slice(50));
    await page.getByLabel("Search topics").fill("d-12");
    await link(page, "paged-120").waitFor();
    assert.deepEqual(await shown.allTextContents(), names.slice(20, 30));
  }));

test("a group of Kafka's clients shows its protocol, its member and its lag", () =>
  visit(open, "groups", async (page) => {
    open.run("topic create classic --partitions 1");
    open.run("produce classic", lines(0, 3));
    const settings = "-X auto.offset.reset=earliest -X auto.commit.interval.ms=100 -X client.id=the-kcat";
    const flags = `-b ${process.env.OPEN_KAFKA} ${settings} -G with-kcat classic`;
    const member = spawn(process.env.KCAT, flags.split(" "), { stdio: "ignore" });
    try {
      await sees(page.getByRole("row", { name: /with-kcat/ }), "Kafka classic (consumer)");
      await link(page, "with-kcat").click();
      await sees(page.getByRole("region", { name: "List of members" }), "the-kcat");
      await sees(page, "The group has read everything.");
      await audit(page);
    } finally {
      member.kill();
    }
  }));

test("the live list follows a topic that is deleted and created again", () =>
  visit(open, "", async (page) => {
    open.run("topic create again --partitions 1");
    open.run("produce again", lines(0, 3));
    await page.goto(`${open.url}/#/topics/again`);
    await link(page, "record 2").waitFor();
    open.run("topic delete again");
    open.run("topic create again --partitions 1");
    open.run("produce again", lines(10, 15));
    await link(page, "record 10").waitFor();
    assert.deepEqual(await values(page).allTextContents(), lines(10, 15).trim().split("\n").reverse());
  }));

test("markup, control characters and invalid UTF-8 are shown as text", () =>
  visit(open, "", async (page) => {
    const markup = '<img src=x onerror="alert(1)"><script>alert(2)</script>';
    const invalid = Buffer.from([0xff, 0xfe, 0x3c, 0x00]);
    const records = [
      { key: markup, value: markup, headers: [{ key: markup, value: markup }] },
      { value: "bell\u0007 escape\u001b[31m reversed\u202eabc" },
      { value: { base64: invalid.toString("base64") } },
      { value: `{"${markup.replaceAll('"', "'")}": 12345678901234567890}` },
    ];
    open.run("topic create strange --partitions 1");
    open.run("produce strange --input json", records.map((record) => `${JSON.stringify(record)}\n`).join(""));
    const group = `${markup}/?#%`;
    open.run(["consume", "strange", "--group", group, "--from-beginning", "--max-records", "1"]);
    const record = page.getByRole("region", { name: "Record", exact: true });
    const shown = [markup, "bell␇ escape␛[31m reversed\\u202eabc", "ff fe 3c 00", "12345678901234567890"];
    for (const [offset, text] of shown.entries()) {
      await page.goto(`${open.url}/#/topics/strange?record=0:${offset}`);
      await sees(record, text);
      assert.equal(await page.locator("main img, main script").count(), 0);
    }
    await button(record, "Copy value").click();
    await sees(page, "Copied.");
    assert.equal(await page.evaluate("navigator.clipboard.readText()"), records[3].value);

    await page.goto(`${open.url}/#/topics/strange?record=0:2`);
    await sees(record, "These bytes are not UTF-8.");
    await button(record, "Send again").click();
    await button(page.getByRole("dialog"), "Write").click();
    await sees(page, "at offset 4");
    assert.deepEqual(JSON.parse(open.run("consume strange --tail 1 --until-end -o json")).value, records[2].value);

    await section(page, "Groups").click();
    await link(page, group).click();
    await page.getByRole("heading", { name: group }).waitFor();
    await sees(page, "because it has no members");
    assert.equal(await page.locator("main img, main script").count(), 0);
    await audit(page);
  }));

test("only the start of 10 MB of JSON is drawn, and all of it is downloaded", () =>
  visit(open, "", async (page) => {
    const value = JSON.stringify(Array.from({ length: 400_000 }, (_, id) => ({ id, name: "large" })));
    assert.ok(value.length > 10_000_000);
    open.run("topic create large --partitions 1 --config max.message.bytes=16MiB");
    assert.equal((await fetch(`${open.url}/topics/large/records`, { method: "POST", body: value })).status, 200);
    await page.goto(`${open.url}/#/topics/large`);
    await values(page).click();
    await sees(page, /The first 16 KiB of 11 MiB/);
    assert.ok((await page.locator("main").textContent()).length < 100_000);
    const [download] = await Promise.all([page.waitForEvent("download"), button(page, "Download value").click()]);
    assert.ok((await readFile(await download.path(), "utf8")) === value);
  }));

test("a page of another site can neither read nor write", async () => {
  open.run("topic create private");
  open.run("produce private", "secret\n");
  const site = createServer((_, response) =>
    response.setHeader("content-type", "text/html").end("<title>Other</title>"),
  );
  await new Promise((resolve) => site.listen(0, "127.0.0.1", resolve));
  const page = await browser.newPage();
  try {
    for (const host of ["other.test", "127.0.0.1"]) {
      await page.goto(`http://${host}:${site.address().port}`);
      const read = await page.evaluate(async (url) => {
        await fetch(url, { method: "POST", mode: "no-cors", body: "from the other site" }).catch(() => {});
        return fetch(url).then(
          (response) => response.text(),
          () => "refused",
        );
      }, `${open.url}/topics/private/records`);
      assert.equal(read, "refused");
    }
    // The other site lets its own name point to the broker.
    const rebound = await page.goto(`${open.url.replace("127.0.0.1", "other.test")}/topics/private/records`);
    assert.equal(rebound.status(), 403);
  } finally {
    site.close();
    await page.close();
  }
  assert.equal(open.run("consume private --from-beginning --until-end"), "secret\n");
});
