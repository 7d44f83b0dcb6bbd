// The page says what is wrong when a session, a node or the quorum is lost, and recovers by itself.
import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { createServer } from "node:http";
import { connect, createServer as createTcpServer } from "node:net";
import { describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { button, findFlaws, go, heading, link, newTab, problem, see, setUp, signIn } from "./browser.mjs";
import { api, cluster, daemonPid, eventually, shoal, startUi } from "./cluster.mjs";

const FAILED_REQUEST = /^Failed to load resource|^WebSocket connection/;
const HEALTHY = "Everything is running as it should.";
const UNKNOWN = "The current state is unknown.";

async function isAudited(action) {
  const { Records } = await api("GET", "/shoal/audit?outcome=refused");
  return Records.some(({ Action }) => Action === action);
}

describe("failures", () => {
  setUp("stacks");

  it("a link works once, and signing out ends its session", async (t) => {
    // A poll can reach the node just after the sign-out.
    const page = await newTab(t, { expected: /status of 401.*shoal\/problems/ });
    const second = await newTab(t, { expected: /status of 401/ });
    const address = await startUi()();
    await page.goto(address);
    await heading(page, HEALTHY).waitFor();
    assert.doesNotMatch(page.url(), /code/);
    assert.deepEqual(await page.context().cookies(), []);
    await second.goto(address);
    await heading(second, "This link is not valid").waitFor();
    assert.deepEqual(await findFlaws(second), []);
    await eventually(() => isAudited("login: used link"));

    await button(page, "Sign out").click();
    await heading(page, "Your session has ended").waitFor();
    await page.reload();
    await heading(page, "Sign in with a link").waitFor();
  });

  it("other tabs share the session, which ends with the last one", async (t) => {
    const page = await newTab(t);
    const context = page.context();
    const address = await startUi()();
    const bookmark = address.replace(/#.*/, "#/services/shop_web");
    const open = async (url) => {
      const tab = await context.newPage();
      await tab.goto(url);
      return tab;
    };
    const waiting = await open(bookmark);
    await heading(waiting, "Sign in with a link").waitFor();
    const first = await open(address);
    await heading(waiting, "shop_web").waitFor();

    const [clicked] = await Promise.all([
      context.waitForEvent("page"),
      link(first, "Stacks").click({ modifiers: ["Control"] }),
    ]);
    await heading(clicked, "Stacks").waitFor();
    for (const tab of [first, waiting]) await tab.close();
    const later = await open(bookmark);
    await heading(later, "shop_web").waitFor();
    assert.deepEqual(await context.storageState(), { cookies: [], origins: [] });

    for (const tab of [clicked, later]) await tab.close();
    await page.goto(bookmark);
    await heading(page, "Sign in with a link").waitFor();
  });

  it("a pasted link keeps the view, and signing out ends every tab's session", async (t) => {
    const page = await newTab(t, { expected: FAILED_REQUEST });
    const address = await startUi()();
    await page.goto(address.replace(/#.*/, "#/nodes"));
    await heading(page, "Sign in with a link").waitFor();
    await page.goto(address);
    await heading(page, "Nodes").waitFor();
    const second = await page.context().newPage();
    await second.goto(page.url());
    await button(second, "Sign out").click();
    await heading(page, "Your session has ended").waitFor();
  });

  it("under a path prefix only a clicked link passes the session on", async (t) => {
    const page = await newTab(t);
    const { port, hash } = new URL(await startUi()());
    const proxy = createTcpServer((client) => {
      const server = connect(port, "127.0.0.1");
      client.on("data", (data) => server.write(data.toString("latin1").replace(/^(\w+) \/ops\//, "$1 /"), "latin1"));
      server.pipe(client);
      for (const socket of [client, server]) socket.on("error", () => client.destroy());
      client.on("close", () => server.destroy());
    })
      .listen(0, "127.0.0.1")
      .unref();
    await once(proxy, "listening");
    const origin = `http://127.0.0.1:${proxy.address().port}`;
    await page.goto(`${origin}/ops/${hash}`);
    const [clicked] = await Promise.all([
      page.context().waitForEvent("page"),
      link(page, "Stacks").click({ modifiers: ["Control"] }),
    ]);
    await heading(clicked, "Stacks").waitFor();
    const neighbour = await page.context().newPage();
    await neighbour.goto(origin);
    await heading(neighbour, "Sign in with a link").waitFor();
  });

  it("a page on another port can neither use a link nor open the socket", async (t) => {
    const page = await newTab(t, { expected: /CORS|Failed to load|WebSocket/ });
    const other = createServer((_, response) => response.end()).listen(0, "127.0.0.1");
    await once(other, "listening");
    const address = await startUi()();
    await page.goto(`http://127.0.0.1:${other.address().port}/`).finally(() => other.close());
    const opened = await page.evaluate(async (address) => {
      const [base, Code] = address.split("#code=");
      await fetch(`${base}login`, { method: "POST", body: JSON.stringify({ Code }) }).catch(() => {});
      const socket = new WebSocket(`${base.replace("http", "ws")}ws`);
      return new Promise((resolve) => {
        socket.onopen = () => resolve(true);
        socket.onerror = () => resolve(false);
      });
    }, address);
    assert.equal(opened, false);
    await eventually(() => isAudited("request: another origin"));
    await page.goto(address);
    await heading(page, HEALTHY).waitFor();
  });

  it("a removed user's page loses its access", async (t) => {
    // Without any user the port closes, and the page can only say that the node is unreachable.
    await cluster("user otto --role operator");
    await cluster("user vera --role viewer");
    const page = await signIn(t, { node: 2, user: "vera", expected: FAILED_REQUEST });
    await shoal("user rm vera");
    await heading(page, "Your session has ended").waitFor();
  });

  it("the session outlives its daemon, and a reload meanwhile waits for it", async (t) => {
    const page = await signIn(t, { node: 3, expected: FAILED_REQUEST });
    const reloaded = await page.context().newPage();
    await reloaded.goto(page.url());
    await heading(reloaded, HEALTHY).waitFor();
    // `shoal ui` learns of a session within a second.
    await sleep(2000);
    const pid = Number(daemonPid(3));
    process.kill(pid);
    await heading(page, UNKNOWN).waitFor();
    await reloaded.reload();
    await heading(reloaded, "Reconnecting").waitFor();
    await eventually(() => !existsSync(`/proc/${pid}/exe`));
    await cluster("start 3");
    for (const tab of [page, reloaded]) await heading(tab, HEALTHY).waitFor();
  });

  it("nothing is green while the daemon is silent", async (t) => {
    const page = await signIn(t, { node: 3, expected: FAILED_REQUEST });
    await heading(page, HEALTHY).waitFor();
    const tone = (selector) =>
      page
        .locator(selector)
        .first()
        .evaluate((element) => getComputedStyle(element).getPropertyValue("--tone"));
    const green = await tone("main .ok");
    process.kill(Number(daemonPid(3)), "SIGSTOP");
    try {
      await heading(page, UNKNOWN).waitFor({ timeout: 15_000 });
      assert.notEqual(await tone("main .ok"), green);
    } finally {
      process.kill(Number(daemonPid(3)), "SIGCONT");
    }
    await heading(page, HEALTHY).waitFor();
    assert.equal(await tone("main .ok"), green);
  });

  it("a killed node shows as down, its tasks move, and its own page says that it is stale", async (t) => {
    const page = await signIn(t, { expected: FAILED_REQUEST });
    const own = await signIn(t, { node: 3, expected: FAILED_REQUEST });
    await heading(page, HEALTHY).waitFor();
    await cluster("kill 3");
    await see(own, /No updates from node3 since \d/);
    await link(own, "node1").waitFor();
    await problem(page, /node3.*Down/).waitFor();
    await problem(page, /Quorum at risk.*2 of 3/).waitFor();
    assert.deepEqual(await findFlaws(page), []);
    await go(page, "#/services/shop_web");
    await see(page, "4 of 4 replicas running");
    await link(page.getByRole("region", { name: "Replicas" }), "node3")
      .first()
      .waitFor({ state: "detached" });
  });

  it("without a quorum the page opens, says what to do, and recovers", async (t) => {
    const open = await signIn(t, { expected: FAILED_REQUEST });
    await cluster("kill 2");
    await see(open.getByRole("alert"), "The cluster has no quorum.");
    const fresh = await signIn(t, { expected: FAILED_REQUEST });
    await see(fresh.getByRole("alert"), "A majority of the 3 managers");
    await see(fresh.getByRole("alert"), "--force-new-cluster");
    assert.deepEqual(await findFlaws(fresh), []);
    await link(fresh, "Containers").click();
    await link(fresh, "wiki-app-1").click();
    await link(fresh.getByRole("main"), "Logs").click();
    await see(fresh.getByRole("log"), "GET /");
    await link(fresh, "Containers").click();
    await link(fresh, /^monitoring_agent\./).click();
    await link(fresh.getByRole("main"), "Logs").click();
    await see(fresh.getByRole("log"), "tools:1 started");
    await go(open, "#/logs?service=monitoring_agent");
    await see(open.getByRole("log"), "tools:1 started");
    await go(open, "#/");
    await link(fresh, /^Overview/).click();

    await cluster("start 2");
    await cluster("start 3");
    for (const page of [open, fresh]) {
      await see(page, "3 of 3 nodes up");
      await page.getByText("The cluster has no quorum.").waitFor({ state: "detached" });
    }
  });
});
