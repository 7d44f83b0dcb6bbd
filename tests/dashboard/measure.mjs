// Measures the page's size, speed and cost, and compares them with their limits.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { go, heading, newTab, see, setUp, signIn } from "./browser.mjs";
import { api, daemonPid, eventually, startUi } from "./cluster.mjs";

const HEALTHY = "Everything is running as it should.";
const IDLE_SECONDS = Number(process.env.SHOAL_IDLE_SECONDS ?? 60);
/** USER_HZ, which is the same on every architecture that Shoal supports. */
const TICKS_PER_SECOND = 100;
const SERVICES = 1000;
const REPLICAS = 5;

const quantile = (samples, q) => [...samples].sort((a, b) => a - b)[Math.ceil(q * samples.length) - 1];

/** Prints a figure, and returns whether it is within its limit. */
function report(t, name, value, unit, limit) {
  t.diagnostic(`${name}: ${Number(value.toPrecision(3))} ${unit} (limit ${limit})`);
  return value <= limit;
}

function reportTimes(t, name, samples, q, limit) {
  const [median, slowest] = [0.5, 1].map((q) => quantile(samples, q).toFixed(0));
  const about = `${samples.length} samples, median ${median}, slowest ${slowest}; percentile ${q * 100}`;
  return report(t, `${name} (${about})`, quantile(samples, q), "ms", limit);
}

/** Runs in the page. Sets `window.shown` to a promise of the frame in which `text` is first drawn. */
function watchFor(text) {
  window.shown = new Promise((resolve) => {
    const observer = new MutationObserver(() => {
      if (!document.querySelector("main")?.textContent.includes(text)) return;
      observer.disconnect();
      requestAnimationFrame(() => setTimeout(() => resolve({ sinceNavigation: performance.now(), at: Date.now() })));
    });
    observer.observe(document, { subtree: true, childList: true, characterData: true });
  });
}

/** Runs in the page. Returns the length of each frame while it scrolls, and while it types and deletes a filter. */
async function timeFrames(query) {
  const drawn = () => new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)));
  const time = async (change) => {
    const start = performance.now();
    change();
    await drawn();
    return performance.now() - start;
  };
  const [scrolling, filtering] = [[], []];
  for (let frame = 0; frame < 120; frame++) scrolling.push(await time(() => scrollBy(0, 300)));
  const scrolled = scrollY;
  scrollTo(0, 0);
  await drawn();
  const input = document.querySelector("main input[type=search]");
  for (let key = 1; key <= 4 * query.length; key++) {
    const step = key % (2 * query.length);
    input.value = query.slice(0, Math.min(step, 2 * query.length - step));
    filtering.push(await time(() => input.dispatchEvent(new Event("input", { bubbles: true }))));
  }
  return { scrolling, filtering, scrolled };
}

/** The daemon's CPU use while nothing else happens, in percent of one CPU. */
async function idleCpu(node) {
  const ticks = () => {
    const fields = readFileSync(`/proc/${daemonPid(node)}/stat`, "utf8").split(" ");
    return Number(fields[13]) + Number(fields[14]);
  };
  await sleep(5000);
  const before = ticks();
  await sleep(IDLE_SECONDS * 1000);
  return ((ticks() - before) / TICKS_PER_SECOND / IDLE_SECONDS) * 100;
}

describe("measurements", () => {
  setUp("stacks");

  it("first view", async (t) => {
    const [times, sizes] = [[], []];
    for (let visit = 0; visit < 7; visit++) {
      const page = await newTab(t);
      await page.addInitScript(watchFor, HEALTHY);
      const address = await startUi()();
      // Starting the browser's own processes is not the page's time.
      await sleep(1000);
      await page.goto(address, { waitUntil: "networkidle" });
      times.push((await page.evaluate(() => window.shown)).sinceNavigation);
      const transfers = await page.evaluate(() => performance.getEntries().map((entry) => entry.transferSize ?? 0));
      sizes.push(transfers.reduce((a, b) => a + b) / 1000);
      await page.goto("about:blank");
    }
    const isSmall = report(t, "first view with an empty cache, API responses included", Math.max(...sizes), "kB", 100);
    assert.ok(reportTimes(t, "from the link to the cluster's health", times, 0.5, 300) && isSmall);
  });

  it("an idle page", async (t) => {
    const without = await idleCpu(1);
    await heading(await signIn(t), HEALTHY).waitFor();
    const cost = (await idleCpu(1)) - without;
    assert.ok(report(t, `an open Overview adds to the daemon's ${without.toFixed(2)} %`, cost, "% of a CPU", 0.3));
  });

  it("a change on another node", async (t) => {
    const page = await signIn(t, { node: 2 });
    await go(page, "#/services/shop_web");
    const delays = [];
    for (let change = 0; change < 10; change++) {
      const replicas = 5 - (change % 2);
      const { Spec, Version } = await api("GET", "/services/shop_web");
      Spec.Mode.Replicated.Replicas = replicas;
      await page.evaluate(watchFor, `of ${replicas} replicas`);
      const sent = Date.now();
      await api("POST", `/services/shop_web/update?version=${Version.Index}`, Spec);
      delays.push((await page.evaluate(() => window.shown)).at - sent);
      await see(page, `${replicas} of ${replicas} replicas`);
      await sleep(500);
    }
    assert.ok(reportTimes(t, "from the request to the page", delays, 1, 500));
  });

  it("1,000 services with 5,000 tasks", async (t) => {
    for (let n = 0; n < SERVICES; n++) {
      await api("POST", "/services/create", {
        Name: `team${n % 50}_service${n}`,
        Labels: { "com.docker.stack.namespace": `team${n % 50}` },
        Mode: { Replicated: { Replicas: REPLICAS } },
        TaskTemplate: { ContainerSpec: { Image: "tools:1" }, Placement: { Constraints: ["node.labels.gpu==true"] } },
      });
    }
    const hasReason = ({ Status }) => Status.State === "pending" && Status.Err;
    await eventually(async () => (await api("GET", "/tasks")).filter(hasReason).length === SERVICES * REPLICAS);
    const page = await signIn(t);
    await heading(page, /need attention/).waitFor();
    const results = [];
    for (const [screen, rows] of Object.entries({ stacks: SERVICES, containers: SERVICES * REPLICAS })) {
      await go(page, `#/${screen}`);
      assert.ok(Number(await page.getByRole("table").getAttribute("aria-rowcount")) > rows);
      await sleep(2000);
      const { scrolling, filtering, scrolled } = await page.evaluate(timeFrames, "team42_service");
      assert.equal(scrolled, 120 * 300);
      results.push(reportTimes(t, `a frame while scrolling ${screen}`, scrolling, 0.95, 50));
      results.push(reportTimes(t, `a frame while filtering ${screen}`, filtering, 0.95, 50));
    }
    assert.ok(results.every(Boolean));
  });
});
