// Every screen shows the cluster's state and its trouble, to every kind of user and device.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import {
  button,
  DESKTOP,
  download,
  findFlaws,
  go,
  heading,
  link,
  PHONE,
  problem,
  region,
  row,
  see,
  setUp,
  signIn,
} from "./browser.mjs";
import { containerId, eventually } from "./cluster.mjs";

const MARKUP = "<img src=x onerror=alert(1)>";

const logOf = (page) => page.getByRole("log", { name: "Log lines" });

describe("screens", () => {
  setUp("stacks trouble");

  it("Overview names each kind of trouble with its reason, and leads to the cause", async (t) => {
    const page = await signIn(t);
    await heading(page, /need attention/).waitFor();
    for (const expected of [
      /batch_trainer.*Pending.*constraint/,
      /batch_billing.*Crash loop.*code 2/,
      /batch_reports.*Out of memory/,
      /batch_mailer.*Update paused/,
      /wiki-search-1.*Unhealthy/,
    ]) {
      await problem(page, expected).waitFor();
    }
    for (const name of ["node1", "node2", "node3"]) await link(region(page, "Nodes"), name).waitFor();
    await problem(page, "batch_billing").click();
    await heading(page, "batch_billing").waitFor();
    await see(region(page, "Replicas"), "exit code 2");
    await see(region(page, "Replicas"), "panic: could not connect to ledger:5432");
  });

  it("Stacks lists stacks and Compose projects, trouble first, with ports that work", async (t) => {
    const page = await signIn(t);
    await link(page, "Stacks").click();
    await row(page, /shop_web.*4 \/ 4.*shop\/web:1.4/).waitFor();
    await row(page, /wiki.*Compose/).waitFor();
    assert.match(await page.getByRole("row").nth(1).textContent(), /^batch/);
    const port = await row(page, "shop_web").getByRole("link", { name: "8080" }).getAttribute("href");
    assert.equal(await (await fetch(port)).text(), "shop/web:1.4\n");

    await button(page, "Only trouble").click();
    await row(page, "shop_web").waitFor({ state: "detached" });
    await page.getByRole("searchbox").fill("no such thing");
    await see(page, "Nothing matches");
    await page.waitForURL(/q=no/);
    await page.reload();
    await see(page, "Nothing matches");

    await go(page, "#/stacks/shop");
    await see(page, "7 of 7 containers running");
  });

  it("Service explains waiting tasks, compares a paused update, and charts usage", async (t) => {
    const page = await signIn(t);
    await go(page, "#/services/batch_trainer");
    await row(region(page, "Placement"), /node2.*No.*gpu/).waitFor();
    await go(page, "#/services/batch_mailer");
    await see(region(page, "Update"), "shop/worker:3.1");
    await row(region(page, "Last change"), /worker:3.0.*worker:3.1/)
      .first()
      .waitFor();
    await go(page, "#/services/shop_web");
    for (const name of ["CPU", "Memory", "Network"]) {
      await page
        .getByRole("img", { name: `Chart of ${name} use` })
        .locator("canvas")
        .waitFor();
    }
    await button(page, "Tasks of shop_web.1").click();
    await see(region(page, "Replicas"), /GET \/|listening on port 80/);
    await go(page, "#/services/none");
    await see(page, "No such service");
  });

  it("Logs merges a stack, and searches, filters, pauses and downloads", async (t) => {
    const page = await signIn(t);
    await link(page, "Logs").click();
    await link(page, "shop").click();
    const log = logOf(page);
    await see(log, /^shop_web\.\d$/);
    await see(log, /^shop_api\.\d$/);
    assert.doesNotMatch(await log.textContent(), /\[32m|"level"/, "colours are applied, and JSON is folded");

    await page.getByRole("searchbox", { name: "Search the log" }).fill("ready to acc.pt");
    await see(log, "No line matches");
    await button(page, "Regex").click();
    await see(log.getByRole("mark"), "ready to accept");
    await page.getByRole("searchbox").fill("(");
    await see(page, "Invalid regular expression");
    await page.getByRole("searchbox").fill("");

    await page.getByRole("combobox", { name: "Task" }).selectOption("shop_api.1");
    await log
      .getByText(/^shop_web/)
      .first()
      .waitFor({ state: "detached" });
    await button(page, "Pause").click();
    await see(page, "Paused; there are new lines");
    await log.getByTitle("Show the whole line").last().click();
    await see(region(page, "Selected line"), '"plan": "pro"');

    await page.getByRole("combobox", { name: "Task" }).selectOption("");
    const lines = String(await download(page))
      .trim()
      .split("\n");
    const times = lines.map((line) => line.split(" ")[0]);
    assert.deepEqual(times, [...times].sort());
    assert.deepEqual([...new Set(lines.map((line) => line.split(" ")[2]))].sort(), ["node1", "node2", "node3"]);
    await button(page, "Follow").click();
    await see(page, "Following");
  });

  it("Container shows health checks, processes and mounts, and hides the environment", async (t) => {
    const page = await signIn(t);
    await link(page, "Containers").click();
    await link(page, "wiki-search-1").click();
    await see(region(page, "Health checks"), "index is locked by another process");
    await link(page, "Containers").first().click();
    await page.getByRole("combobox", { name: "Node" }).selectOption("node2");
    await link(page, "shop_db.1").click();
    await see(region(page, "Mounts"), "shop_data");
    await see(region(page, "Processes"), "app db");
    await see(region(page, "Details"), "(shop_back)");

    await go(page, `#/containers/${await containerId("wiki-app-1")}`);
    await see(region(page, "Environment"), "WIKI_PASSWORD");
    assert.doesNotMatch(await page.content(), /correct-horse/);
    await button(page, "Show values").click();
    await see(page, "correct-horse");
  });

  it("Node shows its role, capacity, labels and ports, and checks its networks", async (t) => {
    const page = await signIn(t);
    await link(page, "Nodes").click();
    await link(page, "node1").click();
    await see(region(page, "Details"), /leader; 3 of 3 managers reachable|follower; lag \d/);
    await see(region(page, "Details"), "disk=ssd");
    await see(region(page, "Capacity"), "Memory reserved");
    await row(region(page, "Published ports"), /3000.*wiki-app-1/)
      .first()
      .waitFor();
    await button(page, "Run check").click();
    await see(region(page, "Network check"), "No problem found");
  });

  it("Resources lists each kind from all nodes, with its users", async (t) => {
    const page = await signIn(t);
    await link(page, "Resources").click();
    for (const [kind, expected] of [
      ["Volumes", /shop_data.*shop_db.*node2/],
      ["Volumes", /old-uploads.*unused.*node2/],
      ["Networks", /shop_back.*shop_(api|db)/],
      ["Secrets", /shop_db_password.*shop_(api|db)/],
      ["Configs", /shop_site.*shop_web/],
      ["Images", /shop\/web:1.5.*unused.*node1/],
    ]) {
      await link(page, kind).click();
      await row(page, expected).waitFor();
    }
  });

  it("Activity has events and audit records on one time line", async (t) => {
    const page = await signIn(t);
    await link(page, "Activity").click();
    await page.getByRole("searchbox").fill("batch_mailer");
    await row(page, /task failed.*batch_mailer/)
      .first()
      .waitFor();
    await page.getByRole("combobox", { name: "User" }).selectOption("root");
    await row(page, /service update.*batch_mailer.*via socket.*root/).waitFor();
    await row(page, "task failed").first().waitFor({ state: "detached" });
  });

  it("hostile names, labels and log lines stay text", async (t) => {
    const page = await signIn(t);
    const id = await containerId("hostile");
    const isInert = async (text) => {
      await see(page.getByRole("main"), text);
      assert.equal(
        await page.locator("main :is(img, script, b), a[href^=javascript], a[href^=data], [onmouseover]").count(),
        0,
      );
      assert.doesNotMatch(`${await page.title()}${await page.locator("body").textContent()}`, /\u202e|[^\P{Cc}\t\n]/u);
    };
    await isInert(MARKUP);
    await page.getByRole("link", { name: MARKUP }).click();
    await heading(page, /onerror.*U\+202E/).waitFor();
    await link(page, "hostile").waitFor();
    await isInert(MARKUP);
    await go(page, "#/nodes/node2");
    await isInert(`note=${MARKUP}`);
    await go(page, `#/containers/${id}`);
    await button(page, "Show values").click();
    await isInert(MARKUP);
    await go(page, `#/inspect/container/${id}`);
    await isInert("onerror=alert(1)");
    await go(page, `#/logs?container=${id}`);
    for (const text of ["<script>alert(1)</script>", "<b>bold</b>", "gnp.exe and text after it"]) await isInert(text);
    assert.equal(await page.evaluate(() => ({}).polluted), undefined);
    await go(page, `#/services/${encodeURIComponent(`${MARKUP}\u202e`)}`);
    await isInert(MARKUP);
  });

  for (const [device, viewport] of Object.entries({ desktop: DESKTOP, phone: PHONE })) {
    for (const colorScheme of ["light", "dark"]) {
      it(`every screen fits a ${device} and passes axe in ${colorScheme}`, async (t) => {
        const page = await signIn(t, { viewport, colorScheme });
        const id = await containerId("wiki-search-1");
        const flaws = [];
        const examine = async (name) => flaws.push(...(await findFlaws(page)).map((flaw) => `${name}: ${flaw}`));
        for (const address of [
          ...["", "stacks", "stacks/shop", "containers", `containers/${id}`, `containers/${id}/terminal`],
          ...["nodes", "nodes/node2", "logs", "logs?stack=shop", "resources/volumes", "activity"],
          ...["data", "data/shop"],
          ...[`inspect/container/${id}`, `files?container=${id}`, "logs?stack=shop&wrap=1"],
          ...["services/batch_trainer", "services/batch_mailer"],
        ]) {
          await go(page, `#/${address}`);
          await examine(address);
        }
        for (const name of [/^Roll back$/, /^Find/]) {
          await page.getByRole("button", { name }).click();
          await page.getByRole("dialog").waitFor();
          await examine(name);
          await page.keyboard.press("Escape");
        }
        assert.deepEqual(flaws, []);
      });
    }
  }

  it("the theme can be switched, and is remembered", async (t) => {
    const page = await signIn(t);
    const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
    const light = await background();
    await button(page, "Switch theme").click();
    await page.reload();
    await eventually(async () => (await background()) !== light);
  });
});
