// Every action does what its command line says, and a role is offered only its own.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import {
  act,
  button,
  confirm,
  go,
  heading,
  link,
  openContainer,
  problem,
  region,
  row,
  see,
  setUp,
  signIn,
} from "./browser.mjs";
import { api, cluster, container, eventually, runningTasks, service, shoal } from "./cluster.mjs";

const imageOf = async (name) => (await service(name)).Spec.TaskTemplate.ContainerSpec.Image;
const forcedUpdates = async (name) => (await service(name)).Spec.TaskTemplate.ForceUpdate;

/** The labels of the buttons beside the screen's title. */
async function offered(page, title) {
  const header = page.getByRole("main").locator("header", { has: heading(page, title) });
  await header.waitFor();
  return header.getByRole("button").allTextContents();
}

/** The status of a request that the page could make with its token. */
const statusOf = (page, method, path) =>
  page.evaluate(
    async ([method, path]) => {
      const headers = { Authorization: `Bearer ${sessionStorage.getItem("shoal.token")}` };
      return (await fetch(`api${path}`, { method, headers })).status;
    },
    [method, path],
  );

describe("actions", () => {
  setUp("stacks trouble");

  it("scales a service, and the audit log names the dashboard", async (t) => {
    const page = await signIn(t, { node: 2 });
    await go(page, "#/services/shop_web");
    await button(page, "Scale").click();
    await page.getByRole("spinbutton", { name: "Replicas" }).fill("5");
    await confirm(page, "Scale", "shoal service scale shop_web=5");
    await see(page, "5 of 5 replicas running");
    await link(page, "Activity").last().click();
    await row(page, /service update.*shop_web.*via dashboard.*root.*node2/).waitFor();
  });

  it("changes an image, shows the update live, and rolls it back", async (t) => {
    const page = await signIn(t);
    await go(page, "#/services/shop_web");
    await button(page, "Change image").click();
    await page.getByRole("textbox", { name: "Image" }).fill("shop/web:1.5");
    await confirm(page, "Update", "shoal service update --image shop/web:1.5 shop_web");
    await see(region(page, "Update"), /[1-3] of \d replaced/);
    await region(page, "Update").waitFor({ state: "detached" });
    assert.match(await imageOf("shop_web"), /web:1.5/);
    await act(page, "Roll back", "Roll back", "shoal service rollback shop_web");
    await region(page, "Rollback").waitFor();
    assert.match(await imageOf("shop_web"), /web:1.4/);
  });

  it("restarts, pulls again and resumes", async (t) => {
    const page = await signIn(t);
    const before = await runningTasks("monitoring_agent");
    await go(page, "#/services/monitoring_agent");
    await act(page, "Restart", "Restart", "shoal service restart monitoring_agent");
    await eventually(async () => (await runningTasks("monitoring_agent")).some((id) => !before.includes(id)));
    const forced = await forcedUpdates("monitoring_agent");
    await act(page, "Pull again", "Pull and redeploy", "shoal service update --force --image tools:1 monitoring_agent");
    assert.equal(await forcedUpdates("monitoring_agent"), forced + 1);

    const paused = (await service("batch_mailer")).UpdateStatus;
    await go(page, "#/services/batch_mailer");
    await act(page, "Resume", "Resume", "shoal service update batch_mailer");
    await eventually(async () => assert.notDeepEqual((await service("batch_mailer")).UpdateStatus, paused));
  });

  it("keeps a refused action's error until it is closed", async (t) => {
    const page = await signIn(t, { expected: /status of 400/ });
    await go(page, "#/services/shop_db");
    await button(page, "Change image").click();
    await page.getByRole("textbox", { name: "Image" }).fill("Not An Image");
    await button(page, "Update").click();
    await see(page.getByRole("dialog").getByRole("alert"), "Could not change the image of shop_db");
    await button(page, "Cancel").click();
    assert.match(await imageOf("shop_db"), /db:16/);
  });

  it("stops, starts, restarts and removes another node's container", async (t) => {
    const page = await signIn(t, { node: 3, expected: /status of 40[49].*\/(json|top)$/ });
    const state = async () => (await container("wiki-db-1")).State;
    await openContainer(page, "wiki-db-1");
    await act(page, "Stop", "Stop", "shoal stop node1/wiki-db-1");
    assert.equal((await state()).Status, "exited");
    await act(page, "Start", "Start", "shoal start node1/wiki-db-1");
    const { StartedAt } = await state();
    await act(page, "Restart", "Restart", "shoal restart node1/wiki-db-1");
    assert.notEqual((await state()).StartedAt, StartedAt);
    await act(page, "Remove", "Remove", "shoal stop node1/wiki-db-1 && shoal rm node1/wiki-db-1");
    await heading(page, "Containers").waitFor();
    await link(page, "wiki-db-1").waitFor({ state: "detached" });
    await assert.rejects(state(), /No such container/);
  });

  it("runs a shell in another node's container", async (t) => {
    const page = await signIn(t);
    await go(page, "#/services/shop_db");
    await link(page, "shop_db.1").click();
    await button(page, "Terminal").click();
    const terminal = region(page, "Terminal");
    await see(terminal, "Connected.");
    await page.keyboard.type("echo $((6 * 7)) $(cat /run/secrets/db_password)\n");
    await see(terminal, "42 correct-horse");
    await page.keyboard.type("exit 3\n");
    await see(terminal, "The shell exited with code 3.");
    await button(terminal, "New shell").click();
    await see(terminal, "Connected.");
    await page.keyboard.press("Shift+Escape");
    await page.keyboard.type("go");
    await region(page, "Needs attention").waitFor();
  });

  it("loads earlier log lines", async (t) => {
    await api("POST", "/containers/create?name=counter", { Image: "tools:1", Cmd: ["seq", "-w", "1", "1500"] });
    await shoal("start --attach counter");
    const page = await signIn(t);
    await openContainer(page, "counter");
    await link(page.getByRole("main"), "Logs").click();
    await see(page.getByRole("log"), /^1500$/);
    await button(page, "Pause").click();
    await eventually(async () => {
      if (await button(page, "Load earlier lines").isVisible()) await button(page, "Load earlier lines").click();
      return page.getByText("1,500 lines", { exact: true }).isVisible();
    });
  });

  it("labels, drains and activates a node", async (t) => {
    const page = await signIn(t);
    await problem(page, "batch_trainer").waitFor();
    await link(page, "node2").click();
    await button(page, "Add label").click();
    await page.getByRole("textbox", { name: "Label" }).fill("gpu=true");
    await confirm(page, "Set label", "shoal node update --label-add gpu=true node2");
    await row(region(page, "Containers"), /batch_trainer.1.*Running/).waitFor();
    await act(page, "Remove the label gpu", "Remove", "shoal node update --label-rm gpu node2");
    assert.equal((await api("GET", "/nodes/node2")).Spec.Labels.gpu, undefined);

    await button(page, "Drain").click();
    await row(page.getByRole("dialog"), /shop_db.1.*Waits.*shop_data/).waitFor();
    await row(page.getByRole("dialog"), /shop_web.*Moves/)
      .first()
      .waitFor();
    await confirm(page, "Drain", "shoal node drain --allow-downtime node2");
    await see(page, "Nothing runs on this node");
    await act(page, "Activate", "Activate", "shoal node update --availability active node2");
    await row(region(page, "Containers"), /shop_db.1.*Running/).waitFor();
  });

  it("removes only the unused resources that the preview has checked", async (t) => {
    await shoal("volume create keep-me");
    await shoal("network create --driver overlay spare");
    await shoal("import /dev/null spare:1");
    for (const kind of ["secrets", "configs"]) await api("POST", `/${kind}/create`, { Name: "spare", Data: "eA==" });
    const page = await signIn(t);
    await go(page, "#/resources/volumes");
    await row(page, /old-uploads.*unused/).waitFor();
    await button(page, "Remove unused").click();
    for (const name of ["keep-me", "wiki_data"]) await page.getByRole("checkbox", { name }).uncheck();
    await confirm(page, "Remove 1 volume", "shoal volume rm node2/old-uploads");
    await row(page, "old-uploads").waitFor({ state: "detached" });
    assert.match(await shoal("volume ls --quiet"), /keep-me/);

    for (const noun of ["network", "secret", "config", "image"]) {
      await go(page, `#/resources/${noun}s?q=spare`);
      await act(page, "Remove unused", `Remove 1 ${noun}`, /^shoal .*rm/);
      await see(page, "Nothing matches");
      assert.doesNotMatch(await shoal(`${noun} ls`), /spare/);
    }
  });

  it("can be used with the keyboard alone", async (t) => {
    const page = await signIn(t);
    const { keyboard } = page;
    const focused = () => page.evaluate(() => document.activeElement.textContent);
    await keyboard.press("Tab");
    assert.equal(await focused(), "Skip to content");
    await keyboard.press("?");
    await page.getByRole("dialog", { name: "Keyboard shortcuts" }).waitFor();
    await keyboard.press("Escape");
    await page.getByRole("dialog").waitFor({ state: "detached" });

    await keyboard.type("gs");
    await link(page, "shop_api").waitFor();
    await keyboard.type("/shop_");
    await link(page, "batch").waitFor({ state: "detached" });
    await keyboard.press("Enter");
    await keyboard.type("jjk");
    assert.equal(await focused(), "shop_api");
    await keyboard.press("Enter");
    await heading(page, "shop_api").waitFor();

    for (let presses = 0; (await focused()) !== "Scale"; presses++) {
      assert.ok(presses < 10, "Tab reaches the actions");
      await keyboard.press("Tab");
    }
    await keyboard.press("Enter");
    await page.getByRole("dialog").waitFor();
    await keyboard.type("3\n");
    await see(page, "3 of 3 replicas running");
    assert.equal(await focused(), "Scale", "the focus returns from the dialog");

    await keyboard.press("Control+k");
    await page.getByRole("dialog", { name: "Command palette" }).waitFor();
    await keyboard.type("restart shop_api");
    await page.getByRole("option", { name: "Restart shop_api", selected: true }).waitFor();
    await keyboard.press("Enter");
    await page.getByRole("dialog", { name: "Restart shop_api" }).waitFor();
    await keyboard.press("Enter");
    await eventually(async () => (await forcedUpdates("shop_api")) === 1);
  });

  it("a viewer sees everything but values, and can change nothing", async (t) => {
    await cluster("user vera --role viewer");
    const page = await signIn(t, { node: 2, user: "vera", expected: /status of 403.*(stop|swarm|links)$/ });
    await see(page, "vera · viewer");
    await go(page, "#/services/shop_web");
    assert.deepEqual(await offered(page, "shop_web"), []);
    await go(page, "#/nodes/node1");
    assert.deepEqual(await offered(page, "node1"), []);
    await openContainer(page, "wiki-app-1");
    assert.deepEqual(await offered(page, "wiki-app-1"), []);
    for (const reveal of await button(page, "Show values").all()) await reveal.click();
    assert.doesNotMatch(await page.content(), /correct-horse/);
    for (const address of ["stacks", "containers", "resources/images", "resources/volumes", "resources/configs"]) {
      await go(page, `#/${address}`);
      await row(page, "shop").first().waitFor();
      assert.equal(await page.getByRole("checkbox").count(), 0);
    }
    await go(page, "#/logs?service=shop_web");
    await see(page.getByRole("log"), "GET /");
    await go(page, "#/inspect/service/shop_api");
    await see(page, '"TaskTemplate"');
    for (const reveal of await button(page, "Show environment values").all()) await reveal.click();
    assert.doesNotMatch(await page.content(), /correct-horse/);
    await go(page, "#/files?volume=shop_data");
    await see(page, "Only admins can read files");
    await go(page, "#/activity");
    await see(page, "Only admins see the audit log.");
    assert.equal(await statusOf(page, "POST", "/containers/node1/wiki-app-1/stop"), 403);
    assert.equal(await statusOf(page, "GET", "/swarm"), 403);
    assert.equal(await statusOf(page, "POST", "/shoal/ui/links"), 403);
  });

  it("an operator of one stack sees and operates only that stack", async (t) => {
    await shoal("service scale --detach shop_web=5");
    await cluster("user otto --role operator --stack shop");
    const page = await signIn(t, { node: 3, user: "otto" });
    await link(page, "Stacks").click();
    await link(page, "shop_web").waitFor();
    assert.doesNotMatch(await page.getByRole("main").textContent(), /batch|wiki|monitoring/);
    await link(page, "shop_web").click();
    assert.deepEqual(await offered(page, "shop_web"), ["Scale", "Pull again", "Roll back", "Restart", "Stop"]);
    await button(page, "Scale").click();
    await page.getByRole("spinbutton").fill("2");
    await confirm(page, "Scale", "shoal service scale shop_web=2");
    await see(page, "2 of 2 replicas running");
    await act(page, "Roll back", "Roll back", "shoal service rollback shop_web");
    await see(page, "5 of 5 replicas running");

    // The daemon hides this service's environment from an operator, and must keep it.
    await go(page, "#/services/shop_api");
    await act(page, "Restart", "Restart", "shoal service restart shop_api");
    await act(page, "Pull again", "Pull and redeploy", "shoal service update --force --image shop/api:2.1 shop_api");
    assert.deepEqual((await service("shop_api")).Spec.TaskTemplate.ContainerSpec.Env, ["PAYMENT_KEY=correct-horse"]);
    await go(page, "#/services/shop_db");
    await link(page, "shop_db.1").click();
    assert.deepEqual(await offered(page, "shop_db.1"), ["Stop"]);
    await go(page, "#/services/batch_billing");
    await see(page, "No such service");
  });
});
