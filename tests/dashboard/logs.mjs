// The log view shows the log as it was written, and searches and downloads all of it.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { button, download, go, region, review, see, setUp, signIn } from "./browser.mjs";
import { api, containerId, eventually, runScript, shoal } from "./cluster.mjs";

const LARGE_LINES = 500_000;
/** Far below the time that reading the large log takes, and far above a frame on a busy machine. */
const BLOCKED_MS_MAX = 2000;

async function openLog(test, name, options) {
  const page = await signIn(test, options);
  await go(page, `#/logs?container=${await containerId(name)}`);
  return { page, log: page.getByRole("log"), search: page.getByRole("searchbox") };
}

/** The text of the topmost line in view. */
const topLine = (log) =>
  log.evaluate((element) => {
    const { top } = element.getBoundingClientRect();
    return [...element.querySelectorAll(".log-text")].find((line) => line.getBoundingClientRect().bottom > top)
      ?.textContent;
  });

describe("logs", () => {
  setUp("none");

  it("finds the first line of 100 MB, downloads it all, and stays responsive", async (t) => {
    const HostConfig = { LogConfig: { Type: "json-file", Config: { "max-size": "-1" } } };
    await runScript("large", `echo NEEDLE; yes ${"hay ".repeat(50)} | head -n ${LARGE_LINES}; echo LAST`, {
      HostConfig,
    });
    await shoal("wait large");
    const { page, log, search } = await openLog(t, "large");
    page.setDefaultTimeout(300_000);
    await see(log, "LAST");
    await page.evaluate(() => {
      window.blockedMs = 0;
      new PerformanceObserver((list) => {
        window.blockedMs = Math.max(window.blockedMs, ...list.getEntries().map(({ duration }) => duration));
      }).observe({ type: "longtask" });
    });
    const began = Date.now();
    await search.fill("needle");
    await see(log.getByRole("mark"), "NEEDLE");
    const found = Date.now() - began;
    await see(page, "1 matching line in the whole log");
    t.diagnostic(`found after ${found} ms, searched after ${Date.now() - began} ms`);
    await search.fill("hay");
    await see(page, "The last 5,000 of 500,000 matching lines");

    await search.fill("");
    const lines = String(await download(page))
      .trim()
      .split("\n");
    assert.equal(lines.length, LARGE_LINES + 2);
    assert.match(`${lines[0]} ${lines.at(-1)}`, /NEEDLE .* LAST$/);
    const blocked = await page.evaluate(() => window.blockedMs);
    t.diagnostic(`the page's longest task took ${blocked} ms`);
    assert.ok(blocked < BLOCKED_MS_MAX);
    await shoal("rm large");
  });

  it("searches all tasks of a service, and adds new matches once", async (t) => {
    await api("POST", "/services/create", {
      Name: "chatty",
      Mode: { Global: {} },
      TaskTemplate: {
        ContainerSpec: { Image: "tools:1", Command: ["sh", "-c", "echo NEEDLE old; seq 5000; exec app idle"] },
      },
    });
    await eventually(async () => (await shoal("service logs --tail 1 chatty")).match(/started/g).length === 3);
    const page = await signIn(t);
    await go(page, "#/logs?service=chatty&q=NEEDLE");
    await see(page, "3 matching lines in the whole log");
    const { Id } = await api("POST", `/containers/${await shoal("ps -q --filter name=chatty")}/exec`, {
      Cmd: ["sh", "-c", "echo NEEDLE new >/proc/1/fd/1"],
    });
    await api("POST", `/exec/${Id}/start`, { Detach: true });
    await see(page, "4 matching lines in the whole log");
    await review(page, "log-search");
    await page.getByRole("combobox", { name: "Node" }).selectOption("node2");
    await see(page, "1 matching line in the whole log");
    assert.match(String(await download(page, "Download matches")), /^\S+ chatty.node2 node2 NEEDLE old\n$/);
  });

  for (const Tty of [false, true]) {
    it(`keeps large numbers and long lines${Tty ? " of a terminal" : ""}`, async (t) => {
      const long = `{"msg":"large","body":"${"é ".repeat(7000)}","end":"tail"}`;
      await runScript(`json-${Tty}`, `echo '{"msg":"paid","order":1234567890123456789}'; echo '${long}'`, { Tty });
      await shoal(`wait json-${Tty}`);
      const { page, log, search } = await openLog(t, `json-${Tty}`, { node: 2 });
      await see(log, "end=tail");
      await see(page, /^2 lines$/);
      await log.getByText("order=1234567890123456789").click();
      await see(region(page, "Selected line"), '"order": 1234567890123456789');
      await review(page, "log-json");
      assert.ok(String(await download(page)).endsWith(` ${long}\n`));
      await search.fill("tail");
      await see(log.getByRole("mark"), "tail");
    });
  }

  it("goes to a time", async (t) => {
    await runScript("timed", "seq 300; sleep 2; echo DEPLOY; seq 7000");
    await shoal("wait timed");
    const time = /(\S+) DEPLOY/.exec(await shoal("logs --timestamps timed"))[1];
    const { page, log, search } = await openLog(t, "timed");
    await button(page, "Go to time").click();
    await page.getByLabel("Show the log from").evaluate((input, time) => {
      const date = new Date(time);
      input.valueAsNumber = date.setMilliseconds(0) - date.getTimezoneOffset() * 60_000;
    }, time);
    await review(page, "log-time");
    await button(page, "Go").click();
    await see(page, "5,000 lines from");
    assert.equal(await topLine(log), "DEPLOY");
    await button(page, "Load later lines").click();
    await see(page, "7,001 lines from");
    assert.match(await topLine(log), /^49\d\d$/);

    await button(page, "Follow").click();
    await see(log, /^7000$/);
    await search.fill("DEPLOY");
    await log.getByRole("mark").click();
    await button(page, "Go to this time").click();
    await see(log, /^10$/);
    assert.equal(await topLine(log), "DEPLOY");
  });

  it("wraps lines, and keeps its place", async (t) => {
    await runScript("wide", "for n in $(seq 150); do echo line $n: $(seq $((n % 7 * 30))) end; done; exec app idle");
    const { page, log } = await openLog(t, "wide");
    const overflows = () => log.evaluate(({ scrollWidth, clientWidth }) => scrollWidth > clientWidth);
    await see(log, "tools:1 started");
    assert.ok(await overflows());
    await button(page, "Wrap").click();
    await eventually(async () => !(await overflows()));
    await see(page, "Following");
    await review(page, "log-wrap");
    await button(page, "Wrap").click();
    await eventually(overflows);
    await log.evaluate((element) => element.scrollTo(0, 50 * 22));
    await see(page, "Paused");
    await button(page, "Wrap").click();
    await eventually(async () => !(await overflows()) && /^line (49|50|51):/.test(await topLine(log)));
  });

  it("says that a container is gone, and follows its successor", async (t) => {
    await runScript("app", "echo first; exec app idle");
    const { page, log } = await openLog(t, "app");
    await see(log, "first");
    await shoal("rm --force app");
    await see(page, "This container was removed.");
    await see(page, "Not running");
    await runScript("next", "echo second; exec app idle");
    await shoal("rename next app");
    await see(log, "second");
    await see(log, "first");
    await see(page, "Following");
    await review(page, "log-successor");
  });
});
