// Backs up, restores and promotes data.
import assert from "node:assert/strict";
import { mkdir } from "node:fs/promises";
import { describe, it } from "node:test";
import { act, button, confirm, go, link, PHONE, review, row, see, setUp, signIn } from "./browser.mjs";
import { api, cluster, eventually, shoal, state } from "./cluster.mjs";

async function version(kind) {
  const { Sets } = await api("GET", "/shoal/data?name=db");
  return Sets[0].Versions.find(({ Kind }) => Kind === kind);
}

const hasFiles = (names) => eventually(async () => assert.equal(await shoal("exec db.1 ls /data"), names));

describe("data", () => {
  setUp("none");

  it("backs up, restores, goes back and deletes a kept version", async (t) => {
    await shoal("service create --name db --stop-signal KILL --mount src=data,dst=/data tools:1 sleep 1000");
    await shoal("exec db.1 touch /data/old");
    const page = await signIn(t);
    await link(page, "Data").click();
    await see(row(page, "db.1"), "Unprotected");
    await review(page, "data");
    await mkdir(`${state}/nas`);
    await shoal(`backup target add nas ${state}/nas --default --schedule off --key-file ${state}/recovery.key`);
    await link(page, "db.1").click();
    await act(page, "Back up now", "Back up", "shoal backup run db.1");
    await shoal("exec db.1 mv /data/old /data/new");

    const snapshot = (await version("snapshot")).ID.slice(0, 8);
    await button(row(page, snapshot), "Restore").click();
    await see(page.getByRole("dialog"), "db.1: ");
    await review(page, "data-restore");
    await confirm(page, "Restore", `shoal data restore db.1 --version ${snapshot}`);
    await hasFiles("old");
    const replaced = (await version("kept")).ID;
    await button(row(page, replaced), "Restore").click();
    await confirm(page, "Restore", `shoal data restore db.1 --version ${replaced}`);
    await hasFiles("new");

    const { ID } = await version("kept");
    await row(page, ID).waitFor();
    await review(page, "data-versions");
    await page.setViewportSize(PHONE);
    await review(page, "data-versions-phone");
    await button(row(page, ID), "Delete").click();
    await confirm(page, "Delete", `shoal data rm db.1 --version ${ID}`);
    await row(page, ID).waitFor({ state: "detached" });
  });

  it("shows a viewer the standby copy, without actions", async (t) => {
    await shoal("service update -d --label-add shoal.volumes.standby=5s --label-add shoal.volumes.max-freeze=1m db");
    await eventually(async () => !!(await version("standby")));
    const { Location } = await version("standby");
    await cluster("user vera --role viewer");
    const viewer = await signIn(t, { user: "vera" });
    await go(viewer, "#/data/db");
    await see(row(viewer, "Standby"), Location);
    assert.equal(await viewer.getByRole("main").getByRole("button").count(), 0);
  });

  it("promotes a standby copy", async (t) => {
    const { Location } = await version("standby");
    const page = await signIn(t);
    await go(page, "#/data/db");
    await button(page, "Promote").click();
    await see(page, "moves with all its writes");
    await confirm(page, "Promote", "shoal service promote db.1");
    await eventually(async () => (await version("live")).Location === Location);
    await hasFiles("new");
  });
});
