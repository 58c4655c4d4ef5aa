/**
 * Opens the main views of `tools/console-demo`: `visit URL [FOLDER]`.
 * With a folder, it saves pictures there. Otherwise it prints how long each view takes to load.
 */
import { type Browser, chromium, type Page } from "playwright-core";

/** The name of each view, its link, and an element that needs the view's last data. */
const VIEWS: [name: string, link: string, loaded: string][] = [
  ["overview", "", "[aria-label='List of partitions'] td"],
  ["topics", "topics", "td :text-matches('[0-9] .?i?B$')"],
  ["messages", "topics/orders", "[aria-label='List of records'] td"],
  ["settings", "topics/orders?tab=settings", "[aria-label='List of settings'] td"],
  ["topic-groups", "topics/orders?tab=groups", "td time"],
  ["groups", "groups", "td time"],
  ["group", "groups/email", "[aria-label='List of offsets'] td"],
  ["dead", "queues/invoicing?tab=dead", "td code"],
  ["delayed", "topics/invoices?tab=delayed", "td code"],
  ["brokers", "brokers", "td progress"],
];
/** The charts fill while a view is open. */
const CHARTS_MS = 60_000;

async function load(page: Page, url: string, loaded: string): Promise<number> {
  const began = performance.now();
  await page.goto(url);
  await page.locator(loaded).first().waitFor({ state: "attached" });
  return performance.now() - began;
}

async function printTimes(browser: Browser, url: string): Promise<void> {
  for (const [name, link, loaded] of VIEWS) {
    const times: number[] = [];
    while (times.length < 5) {
      const page = await browser.newPage();
      times.push(await load(page, `${url}/#/${link}`, loaded));
      await page.close();
    }
    console.log(`${name}: ${times.sort((one, other) => one - other)[2]?.toFixed(0)} ms (median of 5)`);
  }
}

async function savePictures(browser: Browser, url: string, folder: string): Promise<void> {
  const context = await browser.newContext({ viewport: { width: 1360, height: 850 }, reducedMotion: "reduce" });
  const pages = new Map<string, Page>();
  for (const [name, link, loaded] of VIEWS) {
    const page = await context.newPage();
    await load(page, `${url}/#/${link}`, loaded);
    pages.set(name, page);
  }
  await pages.get("messages")?.getByRole("button", { name: "Pause live" }).click();
  await pages.get("messages")?.locator(".row-link").nth(2).click();
  await new Promise((resolve) => setTimeout(resolve, CHARTS_MS));
  for (const [name, page] of pages) {
    for (const colorScheme of ["light", "dark"] as const) {
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: `${folder}/${name}-${colorScheme}.png` });
    }
    await page.setViewportSize({ width: 400, height: 850 });
    await page.screenshot({ path: `${folder}/${name}-narrow.png` });
  }
}

const [url = "", folder] = process.argv.slice(2);
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM });
await (folder ? savePictures(browser, url, folder) : printTimes(browser, url)).finally(() => browser.close());
