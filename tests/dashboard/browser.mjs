// Opens the dashboard in Chromium, and finds its parts by role and accessible name.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFile } from "node:fs/promises";
import { after, before } from "node:test";
import axe from "axe-core";
import { chromium } from "playwright-core";
import { cluster, containerId, startUi, stopUis } from "./cluster.mjs";

const TIMEOUT_MS = 60_000;
export const DESKTOP = { width: 1440, height: 900 };
export const PHONE = { width: 375, height: 740 };

let browser;

/** Gives the enclosing suite a browser and a new cluster with these parts. */
export function setUp(parts) {
  before(async () => {
    await cluster(`up ${parts}`);
    const found = execFileSync("sh", ["-c", 'command -v "$0"', process.env.CHROMIUM ?? "chromium"]);
    browser = await chromium.launch({
      executablePath: String(found).trim(),
      args: ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update"],
    });
  });
  after(async () => {
    await browser?.close();
    await cluster("down");
  });
}

/**
 * A tab in a new profile. Its test fails on any uncaught error, console error, policy violation or alert.
 * Chromium logs each failed request as an error; `expected` matches those that the test provokes.
 */
export async function newTab(test, { expected = /^$/, viewport = DESKTOP, colorScheme = "light" } = {}) {
  const context = await browser.newContext({ viewport, colorScheme, reducedMotion: "reduce" });
  context.setDefaultTimeout(TIMEOUT_MS);
  const page = await context.newPage();
  const errors = [];
  page.on("pageerror", (error) => errors.push(error.stack));
  page.on("dialog", (dialog) => errors.push(`alert: ${dialog.message()}`) && dialog.dismiss());
  page.on("console", (message) => {
    const text = `${message.text()} ${message.location().url}`;
    if (message.type() === "error" && !expected.test(text)) errors.push(text);
  });
  test.after(async () => {
    if (process.env.SHOAL_SCREENSHOTS)
      await page.screenshot({ path: `${process.env.SHOAL_SCREENSHOTS}/${test.name}.png` });
    await context.close();
    stopUis();
    assert.deepEqual(errors, []);
  });
  return page;
}

/** A tab that is signed in through a `shoal ui` of its own. */
export async function signIn(test, { node, user, ...options } = {}) {
  const page = await newTab(test, options);
  await page.goto(await startUi(node, user)());
  await page.getByText(/^Live from/).waitFor({ state: "attached" });
  return page;
}

export const link = (scope, name) => scope.getByRole("link", { name, exact: true });
export const button = (scope, name) => scope.getByRole("button", { name, exact: true });
export const region = (scope, name) => scope.getByRole("region", { name, exact: true });
export const heading = (page, name) => page.getByRole("heading", { level: 1, name, exact: true });
export const row = (scope, hasText) => scope.getByRole("row").filter({ hasText });
export const problem = (page, hasText) => region(page, "Needs attention").getByRole("link").filter({ hasText });

/** Waits until `scope` shows the text. */
export const see = (scope, text) => scope.getByText(text).filter({ visible: true }).first().waitFor();

export async function go(page, address) {
  await page.evaluate((hash) => {
    location.hash = hash;
    return new Promise((resolve) => setTimeout(() => requestAnimationFrame(resolve)));
  }, address);
  await page.getByRole("status", { name: "Loading" }).first().waitFor({ state: "detached" });
}

/** Checks the command line that the open dialog shows, and confirms it. */
export async function confirm(page, verb, command) {
  const dialog = page.getByRole("dialog");
  await dialog.getByText(command, { exact: true }).waitFor();
  await button(dialog, verb).click();
  await dialog.waitFor({ state: "detached" });
}

export async function act(page, label, verb, command) {
  await button(page, label).click();
  await confirm(page, verb, command);
}

export const openContainer = async (page, name) => go(page, `#/containers/${await containerId(name)}`);

/** Clicks a button, and returns the file that the browser saves. */
export async function download(page, label = "Download") {
  const [file] = await Promise.all([page.waitForEvent("download"), button(page, label).click()]);
  return readFile(await file.path());
}

/** Checks the current view for flaws, and saves a picture of it if SHOAL_SCREENSHOTS names a directory. */
export async function review(page, name) {
  if (process.env.SHOAL_SCREENSHOTS) await page.screenshot({ path: `${process.env.SHOAL_SCREENSHOTS}/${name}.png` });
  assert.deepEqual(await findFlaws(page), []);
}

/** The serious and critical findings of axe, and content that is wider than the window. */
export async function findFlaws(page) {
  await page.evaluate(`window.axe || (() => {${axe.source}})(); 0`);
  return page.evaluate(async () => {
    const { violations } = await window.axe.run({ resultTypes: ["violations"] });
    const flaws = violations
      .filter(({ impact }) => impact === "serious" || impact === "critical")
      .map(({ id, nodes: [first] }) => `${id}: ${first.html.slice(0, 120)}: ${first.failureSummary}`);
    const { scrollWidth, clientWidth } = document.documentElement;
    return scrollWidth > clientWidth ? [...flaws, `${scrollWidth} px wide in a window of ${clientWidth}`] : flaws;
  });
}
