// A service's dependencies and a job's runs.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { button, confirm, findFlaws, go, link, region, row, see, setUp, signIn } from "./browser.mjs";
import { shoal } from "./cluster.mjs";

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
});
