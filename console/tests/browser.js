// What the tests share. tools/check-console starts the clusters and sets the variables.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { buildSync } from "esbuild";
import { chromium } from "playwright-core";

function cluster(name) {
  const flags = process.env[`${name}_FLAGS`].split(" ");
  // Runs a command of Thalweg. Its arguments are a list, or a text with spaces between them.
  const run = (command, input = "") =>
    execFileSync(process.env.PROGRAM, [...flags, ...(command.split?.(" ") ?? command)], {
      input,
      encoding: "utf8",
      stdio: "pipe",
      maxBuffer: 1 << 26,
    });
  // Writes lines in a transaction that stays open. Its id is the topic's name.
  const begin = async (topic, lines) => {
    const command = `produce ${topic} --transactional-id ${topic} --transaction-ms 100000 --transaction-timeout-ms 200000`;
    const producer = spawn(process.env.PROGRAM, [...flags, ...command.split(" ")]);
    producer.stdin.write(lines);
    await until(() => run(`consume ${topic} --tail 1 --until-end --isolation read_uncommitted`).includes(lines));
    return producer;
  };
  return { url: process.env[`${name}_URL`], flags, run, begin };
}

export const open = cluster("OPEN");
export const secured = cluster("SECURED");
// Two brokers that copy slowly.
export const pair = cluster("PAIR");
// Three brokers. Only the tests of the overview use them, so no other test leaves a finding there.
export const trio = cluster("TRIO");

// Only the names under .test resolve, and they are this machine.
const RULES = "--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1";
const DISABLED_FEATURES = [
  // With these, each context starts renderers that no test uses. They take about a second of processor time.
  "WebUIOmniboxPopup,WebUIOmniboxAimPopup,SpareRendererForSitePerProcess",
  // The flag replaces that of Playwright, so it repeats Playwright's features.
  "AimEnabled,AvoidCorsURLLoaderRestartOnRedirect,AvoidUnnecessaryBeforeUnloadCheckSync,DestroyProfileOnBrowserClose",
  "HttpsFirstBalancedModeAutoEnable,HttpsUpgrades,LensOverlay,MediaRouter,NetworkTimeServiceQuerying,OptimizationHints",
  "PaintHolding,PreconnectToSearch,SuppressFullscreenFromUnfocusedView,ThirdPartyStoragePartitioning",
];
export const launch = (...flags) =>
  chromium.launch({
    executablePath: process.env.CHROMIUM,
    args: [RULES, `--disable-features=${DISABLED_FEATURES}`, ...flags],
  });
export const browser = await launch();

export const button = (place, name) => place.getByRole("button", { name, exact: true });
export const link = (place, name) => place.getByRole("link", { name, exact: true });

// Imports a TypeScript module of the console.
export function load(file) {
  const { outputFiles } = buildSync({ entryPoints: [file], bundle: true, format: "esm", write: false });
  return import(`data:text/javascript,${encodeURIComponent(outputFiles[0].text)}`);
}

// Waits until the condition holds.
export async function until(condition) {
  for (const deadline = Date.now() + 60_000; !(await condition()); await setTimeout(100)) {
    assert.ok(Date.now() < deadline, `never: ${condition}`);
  }
}

// Runs `steps` in a new page. An error in the browser's console, a dialog of the browser or a request to another host fails.
export async function visit({ url }, link, steps) {
  const context = await browser.newContext({
    ignoreHTTPSErrors: true,
    reducedMotion: "reduce",
    permissions: ["clipboard-read", "clipboard-write"],
  });
  const [page, problems] = [await context.newPage(), []];
  page.on("console", (message) => ["error", "warning"].includes(message.type()) && problems.push(message.text()));
  page.on("pageerror", (error) => problems.push(error.message));
  page.on("dialog", (dialog) => problems.push(`dialog: ${dialog.message()}`));
  page.on("request", (request) => new URL(request.url()).origin === url || problems.push(`request: ${request.url()}`));
  try {
    await page.goto(`${url}/#/${link}`);
    await steps(page, problems);
    assert.deepEqual(problems, []);
  } catch (error) {
    console.error(page.url(), problems, (await page.locator("body").ariaSnapshot()).slice(0, 5000));
    throw error;
  } finally {
    await context.close();
  }
}

// Waits until the text is visible.
export function sees(place, text) {
  return place.getByText(text).filter({ visible: true }).first().waitFor();
}

const AXE = readFileSync(new URL("../node_modules/axe-core/axe.min.js", import.meta.url), "utf8");

// Checks the view for accessibility: light and wide, and dark at 400 px. It must not scroll sideways.
export async function audit(page) {
  await page.locator(".waiting").first().waitFor({ state: "detached" });
  if (!(await page.evaluate("'axe' in window"))) await page.evaluate(AXE);
  for (const [colorScheme, width] of [
    ["dark", 400],
    ["light", 1280],
  ]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 800 });
    const violations = await page.evaluate("axe.run({ resultTypes: ['violations'] }).then((all) => all.violations)");
    const found = violations.flatMap(({ id, nodes }) =>
      nodes.slice(0, 3).map((node) => `${id}: ${node.target} ${node.failureSummary}`),
    );
    assert.deepEqual(found, [], `${page.url()} at ${width} px`);
    assert.ok(
      (await page.evaluate("document.documentElement.scrollWidth")) <= width,
      `${page.url()} is wider than ${width} px`,
    );
  }
}

// A user with only a keyboard.
export function keyboardOf(page) {
  const reach = async (target) => {
    await target.waitFor();
    for (let presses = 0; !(await target.evaluate((element) => element === document.activeElement)); presses++) {
      assert.ok(presses < 100, `Tab does not reach ${target}`);
      await page.keyboard.press("Tab");
    }
  };
  return {
    press: (target) => reach(target).then(() => page.keyboard.press("Enter")),
    type: (target, text) => reach(target).then(() => page.keyboard.type(text)),
  };
}

// A user with a mouse.
export const mouse = { press: (target) => target.click(), type: (target, text) => target.fill(text) };
