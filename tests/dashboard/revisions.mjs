// A stack's history, its differences, and rollbacks.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdir, symlink, writeFile } from "node:fs/promises";
import { before, describe, it } from "node:test";
import { act, button, confirm, go, PHONE, region, review, row, see, setUp, signIn } from "./browser.mjs";
import { api, cluster, eventually, service, shoal, state } from "./cluster.mjs";

const HOSTILE = "<img src=x onerror=alert(1)>\u202egnp.exe";
const project = `${state}/project`;

const git = (words) => String(execFileSync("git", ["-C", project, ...words.split(" ")])).trim();

/** Commits and deploys a project with the service `app`. */
async function deploy(stack, app, flags = "") {
  const quick = { stop_signal: "SIGKILL", deploy: { update_config: { monitor: "2s" } } };
  const file = { services: { app: { ...quick, ...app } }, volumes: { one: {}, two: {} } };
  await writeFile(`${project}/compose.yaml`, JSON.stringify(file));
  git("add .");
  git("-c user.name=test -c user.email=test@example.com commit -qm change");
  await shoal(`stack deploy --timeout 2m ${flags}-c ${project}/compose.yaml ${stack}`);
}

const revision = (page, number) => row(region(page, "History"), new RegExp(`^${number} `));
const container = async (name) => (await service(name)).Spec.TaskTemplate.ContainerSpec;

async function open(test, stack, options) {
  const page = await signIn(test, options);
  await go(page, `#/stacks/${stack}`);
  await revision(page, 1).waitFor();
  return page;
}

describe("revisions", () => {
  setUp("none");
  before(async () => {
    process.env.DOCKER_CONFIG = `${state}/client`;
    await mkdir(`${state}/client/cli-plugins`, { recursive: true });
    await symlink(process.env.SHOAL_TEST_COMPOSE, `${state}/client/cli-plugins/docker-compose`);
    await mkdir(project);
    git("init -q");
  });

  it("lists revisions with their differences, as text and without secrets", async (t) => {
    const first = { image: "shop/web:1.4", environment: { PAYMENT: "correct-horse" } };
    await deploy("shop", first);
    await assert.rejects(deploy("shop", { ...first, command: "false" }), /has returned to revision 1/);
    await deploy("shop", { image: "shop/web:1.5", environment: { PAYMENT: "correct-horse2" }, labels: { a: HOSTILE } });
    const page = await open(t, "shop");
    for (const text of ["Serving", "Succeeded", "shop_app", git("rev-parse --short=12 HEAD")])
      await see(revision(page, 3), text);
    await see(revision(page, 2), "Deploy; shop_app failed; returned to 1");
    assert.equal(await button(page, "Roll back").count(), 1);
    await review(page, "revisions");

    await button(revision(page, 3), "Differences").click();
    const dialog = page.getByRole("dialog");
    assert.match(await row(dialog, "shop_app Image").innerText(), /shop\/web:1\.4\s+shop\/web:1\.5/);
    assert.match(await row(dialog, "Env.PAYMENT").innerText(), /\(hidden\)\s+\(hidden\)/);
    await see(dialog, "<img src=x onerror=alert(1)>‹U+202E›gnp.exe");
    assert.doesNotMatch(await page.content(), /correct-horse/);
    await review(page, "revisions-differences");
    await page.setViewportSize(PHONE);
    await review(page, "revisions-differences-phone");
    await button(dialog, "Close").click();
    await review(page, "revisions-phone");
  });

  it("shows a viewer the differences, and no rollback", async (t) => {
    await cluster("user vera --role viewer --stack shop");
    const page = await open(t, "shop", { node: 2, user: "vera" });
    assert.equal(await button(page, "Roll back").count(), 0);
    await button(revision(page, 2), "Differences").click();
    await see(row(page.getByRole("dialog"), "Args"), "(hidden)");
  });

  it("rolls back as an operator, but not while another command has the stack", async (t) => {
    await cluster("user otto --role operator --stack shop");
    const page = await open(t, "shop", { node: 3, user: "otto", expected: /status of 409.*stack-locks/ });
    const lock = (Action) => api("POST", "/shoal/stack-locks/shop", { Action, Token: "other", Holder: "a deploy" });
    const dialog = page.getByRole("dialog");
    await button(revision(page, 1), "Roll back").click();
    await lock("take");
    await button(dialog, "Roll back").click();
    await see(dialog, "locked by a deploy");
    await lock("release");
    assert.equal((await container("shop_app")).Image, "shop/web:1.5");

    await Promise.all([
      see(dialog.getByRole("log"), "Rolling back shop_app"),
      confirm(page, "Roll back", "shoal stack rollback --to 1 shop"),
    ]);
    await see(page, "Rolled back shop to revision 1.");
    for (const text of ["Serving", "otto", "Rollback to 1"]) await see(revision(page, 4), text);
    const { Image, Env } = await container("shop_app");
    assert.deepEqual([Image, Env], ["shop/web:1.4", ["PAYMENT=correct-horse"]]);
    await lock("take");
    await lock("release");

    await shoal("service update --detach --hostname other shop_app");
    await see(page, "Other commands have changed shop_app since the newest revision.");
    assert.equal(await page.getByText("Serving").count(), 0);
    await review(page, "revisions-drift");
  });

  it("leaves data behind only on confirmation", async (t) => {
    const on = (volume) => ({ image: "tools:1", command: "sh -c 'date >/d/f; sleep 999'", volumes: [`${volume}:/d`] });
    await deploy("store", on("one"));
    await deploy("store", on("two"), "--leave-data store_one:/d ");
    const volume = async () => (await container("store_app")).Mounts[0].Source;
    const page = await open(t, "store", { expected: /status of 400.*rollback$/ });
    const dialog = page.getByRole("dialog");
    await button(revision(page, 1), "Roll back").click();
    await button(dialog, "Roll back").click();
    await see(dialog, "This rollback would leave data behind.");
    await eventually(() => button(dialog, "Roll back").isDisabled());
    assert.equal(await volume(), "store_two");
    await review(page, "revisions-leave-data");
    await dialog.getByRole("checkbox", { name: "Stop using store_two:/d" }).check();
    await confirm(page, "Roll back", "shoal stack rollback --to 1 --leave-data store_two:/d store");
    assert.equal(await volume(), "store_one");
  });

  it("ends the history before it removes a stack's services", async (t) => {
    const page = await open(t, "shop", { expected: /status of 404.*\/explain$/ });
    const [first] = await Promise.all([
      page.waitForResponse((response) => response.request().method() === "DELETE"),
      act(page, "Remove", "Remove", "shoal stack rm shop"),
    ]);
    assert.deepEqual([new URL(first.url()).pathname, first.status()], ["/api/shoal/stacks/shop/revisions", 204]);
  });
});
