// Daily tasks: whole stacks and several rows, labels, versions, files, recreating, and a drain with its data.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { describe, it } from "node:test";
import {
  act,
  button,
  confirm,
  download,
  go,
  heading,
  link,
  openContainer,
  problem,
  region,
  review,
  row,
  see,
  setUp,
  signIn,
} from "./browser.mjs";
import { api, cluster, container, eventually, runningTasks, runScript, service, shoal } from "./cluster.mjs";

/** A container's screen still asks for its details and processes while it is stopped or removed. */
const GONE = /status of 40[49].*\/(json|top|explain)$/;
const stateOf = async (name) => (await container(name)).State;
const checkbox = (page, name) => page.getByRole("checkbox", { name, exact: true });
const createService = (Name, ContainerSpec, more) =>
  api("POST", "/services/create", { Name, TaskTemplate: { ContainerSpec }, ...more });

describe("daily tasks", () => {
  setUp("stacks");

  it("lists versions, ports and uptime, and sorts", async (t) => {
    const Image = "registry.example.test:5000/platform/storefront/checkout:2.14.1";
    await shoal(`tag tools:1 ${Image}`);
    await runScript("checkout", "exec app idle", { Image });
    const { Id } = await api("GET", "/images/shop/worker:3.0/json");
    await createService("built", { Image: Id }, { Labels: { "com.docker.stack.image": "shop-worker" } });
    const page = await signIn(t, { viewport: { width: 1400, height: 900 } });
    for (const screen of ["stacks", "containers"]) {
      await go(page, `#/${screen}`);
      await row(page, `shop-worker@${Id.slice(7, 14)}`).waitFor();
      const isWhole = (tag) =>
        tag.scrollWidth <= tag.clientWidth &&
        tag.getBoundingClientRect().right <= tag.closest("td").getBoundingClientRect().right;
      assert.ok(await page.getByText(":2.14.1", { exact: true }).evaluate(isWhole));
    }
    await row(page, /wiki-app-1.*3000\d+ (s|min)/).waitFor();
    for (const [column, first] of [
      ["Name", "built.1"],
      ["Name", "wiki-db-1"],
      ["Uptime", /built|checkout/],
      ["Ports", "wiki-app-1"],
    ]) {
      await button(page, column).click();
      await see(page.getByRole("row").nth(1), first);
    }
    await review(page, "containers");
  });

  it("shows labels, and the raw inspect with its exact numbers", async (t) => {
    const rule = "Host(`shop.example.test`)";
    await shoal(`service update -d --label-add traefik.http.routers.shop.rule=${rule} shop_web`);
    await shoal("create --name limited --label tier=gold --env KEY=hush --ulimit fsize=9223372036854775807 tools:1");
    const page = await signIn(t);
    await go(page, "#/services/shop_web");
    await region(page, "Labels").getByText(rule).scrollIntoViewIfNeeded();
    await review(page, "labels");
    await link(page, "Inspect").click();
    await see(page, '"Name": "shop_web"');
    await review(page, "inspect");
    await openContainer(page, "limited");
    await see(region(page, "Labels"), "gold");
    await link(page, "Inspect").click();
    await see(page, '"Hard": 9223372036854775807');
    assert.doesNotMatch(await page.content(), /hush/);
    await button(page, "Show environment values").click();
    assert.match(String(await download(page)), /KEY=hush/);
  });

  it("shows the memory and CPU use of the whole host", async (t) => {
    const page = await signIn(t);
    await see(region(page, "Nodes"), /^\d+\.\d\d of \d+ CPUs?$/);
    // The containers use a few MiB; the browser alone uses more than 100.
    await see(region(page, "Nodes"), /^(\d{3,} MiB|[\d.]+ GiB) of /);
    await link(page, "node1").click();
    await see(region(page, "Capacity"), "Whole host");
    await review(page, "node");
  });

  it("lists a container's crash loop while it runs", async (t) => {
    const script = "echo >>/runs; [ $(wc -l </runs) -gt 4 ] && exec app idle; exit 1";
    await runScript("flaky", script, { HostConfig: { RestartPolicy: { Name: "always" } } });
    await eventually(async () => (await shoal("logs flaky")).includes("started"));
    const page = await signIn(t);
    await problem(page, /flaky.*Crash loop/).click();
    await see(page.getByRole("alert"), "Crash loop.");
    await review(page, "crash-loop");
  });

  it("keeps the image and volume of a job that has not run yet", async (t) => {
    await shoal("volume create reports");
    const { Id } = await api("GET", "/images/shop/worker:3.1/json");
    await createService(
      "yearly",
      { Image: Id, Mounts: [{ Type: "volume", Source: "reports", Target: "/data" }] },
      { Labels: { "shoal.cron": "@yearly" }, Mode: { ReplicatedJob: {} } },
    );
    const page = await signIn(t, { node: 2 });
    await go(page, "#/resources/volumes");
    await row(page, /old-uploads.*unused/).waitFor();
    await row(page, /reports.*yearly/).waitFor();
    await go(page, "#/resources/images?q=shop/w node1");
    await row(page, /worker:3.1.*yearly/).waitFor();
    await act(page, "Remove unused", "Remove 1 image", "shoal image rm shop/web:1.5 # on node1");
    await api("GET", `/images/${Id}/json`);
    await assert.rejects(api("GET", "/images/shop/web:1.5/json"));
    await shoal("service rm yearly");
  });

  it("browses the files of a container and of another node's volume", async (t) => {
    await runScript(
      "files",
      "mkdir '/a #?'; cd '/a #?'; echo '<b>text</b>' >é.html; ln -s é.html link; ln -s /bin programs",
    );
    await shoal("wait files");
    const page = await signIn(t, { node: 3, expected: /status of 400.*link$/ });
    await openContainer(page, "files");
    await link(page, "Files").click();
    await link(page, "a #?").click();
    await row(page, /é.html.*12 B.*0644/).waitFor();
    await review(page, "files");
    await link(page, "link").click();
    await see(region(page, "Contents"), "<b>text</b>");
    await review(page, "file");
    await link(page, "a #?").click();
    await link(page, "programs").click();
    await heading(page, "programs").waitFor();
    await page.getByRole("searchbox").fill("busybox");
    await link(page, "busybox").click();
    await see(page, "This file is not text");
    assert.ok((await download(page)).equals(await readFile("/bin/busybox")));
    await go(page, "#/resources/volumes");
    await link(page, "Files of shop_data").click();
    await row(page, /table.*12 MiB/).waitFor();
  });

  it("hangs up a terminal's programs when its tab closes", async (t) => {
    const page = await signIn(t, { node: 2 });
    await openContainer(page, "wiki-app-1");
    const tab = await page.context().newPage();
    await tab.goto(`${page.url()}/terminal`);
    await see(tab, "Connected.");
    await tab.keyboard.type("vi /notes\n");
    await eventually(async () => assert.match(await shoal("top wiki-app-1"), /vi \/notes/));
    await tab.close();
    await eventually(async () => assert.doesNotMatch(await shoal("top wiki-app-1"), /vi \/notes| sh$/m));
  });

  it("pauses, unpauses and recreates a container", async (t) => {
    await shoal("tag shop/web:1.4 notes:1");
    await runScript("notes", "cat /www/index.html >>/data/runs; exec app idle", {
      Image: "notes:1",
      Volumes: { "/data": {} },
    });
    const page = await signIn(t, { node: 2, expected: GONE });
    await openContainer(page, "notes");
    await act(page, "Pause", "Pause", "shoal pause node1/notes");
    await button(page, "Terminal").waitFor({ state: "detached" });
    await act(page, "Unpause", "Unpause", "shoal unpause node1/notes");
    assert.equal((await stateOf("notes")).Status, "running");

    await shoal("tag shop/api:2.1 notes:1");
    await button(page, "Recreate").click();
    await see(page, "shoal container recreate --pull node1/notes");
    await review(page, "recreate");
    await checkbox(page, "Pull the image first").uncheck();
    await confirm(page, "Recreate", "shoal container recreate node1/notes");
    await see(region(page, "Details"), (await container("notes")).Id.slice(0, 12));
    await eventually(async () => assert.equal(await shoal("exec notes cat /data/runs"), "shop/web:1.4\nshop/api:2.1"));
  });

  it("acts on the checked rows that the filter shows", async (t) => {
    for (const name of ["row1", "row2", "other"]) await runScript(name, "exec app idle");
    const page = await signIn(t);
    await go(page, "#/containers");
    await checkbox(page, "Select all").check();
    await page.getByRole("searchbox").fill("row");
    await see(page, /^2 selected/);
    await act(page, "Stop", "Stop", "shoal stop node1/row1 node1/row2");
    assert.deepEqual([(await stateOf("row2")).Running, (await stateOf("other")).Running], [false, true]);

    await createService("row3", { Image: "tools:1" });
    await go(page, "#/stacks?q=row");
    for (const name of ["row1", "row3"]) await checkbox(page, `Select ${name}`).check();
    await page.getByRole("searchbox").fill("");
    await review(page, "selection");
    await act(page, "Remove", "Remove", "shoal service rm row3 && shoal rm node1/row1");
    await region(page, "Selection").waitFor({ state: "detached" });
    await assert.rejects(service("row3"));
    await assert.rejects(container("row1"));
    await container("row2");
  });

  it("stops, starts and removes a Compose project in its order", async (t) => {
    const labels = (all) =>
      Object.fromEntries(
        Object.entries({ project: "blog", ...all }).map(([key, value]) => [`com.docker.compose.${key}`, value]),
      );
    await runScript("blog-db", "exec app idle", {
      Labels: labels({ service: "db" }),
      Healthcheck: { Test: ["CMD", "true"], Interval: 2e9 },
      HostConfig: { Binds: ["blog_data:/data"] },
    });
    await runScript("blog-app", "exec app idle", {
      Labels: labels({ service: "app", depends_on: "db:service_healthy:false" }),
    });
    await runScript("blog-run", "echo once", { Labels: labels({ service: "app", oneoff: "True" }) });
    await shoal("wait blog-run");
    const gap = async (field) =>
      Date.parse((await stateOf("blog-app"))[field]) - Date.parse((await stateOf("blog-db"))[field]);
    const page = await signIn(t, { node: 3 });
    await go(page, "#/stacks/blog");
    await act(page, "Stop", "Stop", "shoal stop node1/blog-app node1/blog-db");
    assert.ok((await gap("FinishedAt")) < 0);
    await button(page, "Stop").waitFor({ state: "detached" });
    await act(page, "Start", "Start", "shoal start node1/blog-app node1/blog-db");
    assert.ok((await gap("StartedAt")) > 1500);
    assert.equal(await shoal("logs blog-run"), "once");
    await act(page, "Remove", "Remove", /shoal rm node1\/blog-app node1\/blog-db node1\/blog-run$/);
    await heading(page, "Stacks").waitFor();
    assert.doesNotMatch(await shoal("ps -a"), /blog/);
    await shoal("volume inspect blog_data");
  });

  it("drains a node with its data", async (t) => {
    const inDatabase = async (node, command) =>
      cluster(`shoal ${node} exec ${await cluster(`shoal ${node} ps -q --filter name=shop_db`)} ${command}`);
    await inDatabase(2, "touch /data/orders");
    await shoal("node update --label-add zone=b node3");
    const page = await signIn(t);
    await go(page, "#/nodes/node2");
    await button(page, "Drain").click();
    await row(page.getByRole("dialog"), /shop_db.1.*Waits.*shop_data is on node2/).waitFor();
    await review(page, "drain");
    await checkbox(page, "Move the volumes of services first").check();
    await row(page.getByRole("dialog"), /shop_db.1.*Moves with its data.*shop_data/).waitFor();
    await confirm(page, "Move and drain", "shoal node drain --move-volumes node2");
    await see(page, "Nothing runs on this node");
    assert.match(await inDatabase(3, "ls /data"), /orders/);
  });

  it("stops, starts, restarts and removes a stack", async (t) => {
    const page = await signIn(t, { expected: GONE });
    await go(page, "#/stacks/shop");
    await act(page, "Stop", "Stop", "shoal stack stop shop");
    await see(page, "0 of 0 containers running");
    await eventually(async () => (await runningTasks("shop_web")).length === 0);
    await act(page, "Start", "Start", "shoal stack start shop");
    await see(page, "7 of 7 containers running");
    const [before] = await runningTasks("shop_db");
    await act(page, "Restart", "Restart", "shoal stack restart shop");
    await eventually(async () => (await runningTasks("shop_db")).some((id) => id !== before));
    await button(page, "Remove").click();
    await review(page, "remove-stack");
    await confirm(page, "Remove", "shoal stack rm shop");
    for (const kind of ["service", "secret", "config", "network"])
      await eventually(async () => assert.doesNotMatch(await shoal(`${kind} ls`), /shop_/));
    assert.match(await shoal("volume ls --filter node=all"), /shop_data/);
  });

  it("works on a single host", async (t) => {
    await cluster("shoal 2 swarm leave --force");
    await cluster("shoal 2 volume create spare");
    const [image] = (await cluster("shoal 2 images --quiet")).split("\n");
    await cluster(`shoal 2 run --detach --name broken ${image} app crash`);
    const page = await signIn(t, { node: 2, expected: GONE });
    await see(page, "A single host");
    await problem(page, /broken.*Failed.*code 2/).click();
    await act(page, "Remove", "Remove", "shoal rm broken");
    await go(page, "#/resources/volumes?q=spare");
    await link(page, "Files of spare").click();
    await see(page, "This directory is empty");
    await page.goBack();
    await act(page, "Remove unused", "Remove 1 volume", "shoal volume rm spare");
    await go(page, "#/");
    await heading(page, "Nothing is running yet.").waitFor();
  });
});
