// A service's dependencies, URLs, backups and standby copies, and a job's runs.
import assert from "node:assert/strict";
import { mkdir } from "node:fs/promises";
import { describe, it } from "node:test";
import { button, confirm, findFlaws, go, link, problem, region, review, row, see, setUp, signIn } from "./browser.mjs";
import { shoal, state } from "./cluster.mjs";

describe("orchestration", () => {
  setUp("none");

  it("runs a scheduled job that another service waits for", async (t) => {
    await shoal("service create -d --name seed --mode replicated-job --label shoal.cron=@yearly tools:1 echo seeded");
    await shoal("service create -d --name app --label shoal.depends-on=seed:completed tools:1 sleep 1000");
    const page = await signIn(t);
    await go(page, "#/services/app");
    await see(region(page, "Depends on"), "it has not run yet");
    assert.deepEqual(await findFlaws(page), []);
    await link(page, "seed").click();
    await see(region(page, "Runs"), "Next run");
    await button(page, "Run now").click();
    await confirm(page, "Run", "shoal service run seed");
    await link(row(region(page, "Runs"), "Completed"), "Logs").click();
    await see(page, "seeded");
    await go(page, "#/services/app");
    await see(page, "1 of 1 replica running");
    await go(page, "#/services/seed");
    await see(page, "Scheduled");
    assert.deepEqual(await findFlaws(page), []);
  });

  it("shows each URL, and why one has no certificate", async (t) => {
    // Nothing listens there, in the leader's own namespace.
    await shoal("ingress enable --acme-directory https://127.0.0.1:14000/dir");
    await shoal("service create --name site --label shoal.http.host=site.internal,site.example tools:1 httpd -f");
    const page = await signIn(t);
    await problem(page, "site.example has no certificate").waitFor();
    const url = (hasText) => region(page, "URLs").getByRole("listitem").filter({ hasText });
    for (const [name, address] of [
      ["overview-urls", "#/"],
      ["service-urls", "#/services/site"],
    ]) {
      await go(page, address);
      await see(url("https://site.internal"), "Certificate valid until");
      await see(url("https://site.example"), "Could not reach the CA");
      await review(page, name);
    }
  });

  it("shows the age of a backup and of a standby copy", async (t) => {
    const labels = "--label shoal.backup=nas --label shoal.volumes.standby=5s --label shoal.volumes.max-freeze=1m";
    await shoal(`service create --name db ${labels} --mount src=data,dst=/data tools:1 sleep 1000`);
    const page = await signIn(t);
    await problem(page, "there is no target nas").waitFor();
    await mkdir(`${state}/nas`);
    await shoal(`backup target add nas ${state}/nas --key-file ${state}/recovery.key`);
    await shoal("backup run db");
    const copies = region(page, "Backups and standbys").getByRole("listitem").filter({ hasText: "db.1" });
    for (const [name, address] of [
      ["overview-copies", "#/"],
      ["service-copies", "#/services/db"],
    ]) {
      await go(page, address);
      for (const hasText of ["Backup to nas", "Standby on node"]) await see(copies.filter({ hasText }), /ago|just now/);
      await review(page, name);
    }
  });
});
