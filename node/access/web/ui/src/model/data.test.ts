import assert from "node:assert/strict";
import { test } from "node:test";
import { readJob } from "./data";

const lines = (...messages: object[]) => messages.map((message) => `${JSON.stringify(message)}\r\n`).join("");
const STEP = { id: "db.1", status: "stopping db" };

test("a job succeeds only with its summary", () => {
  const whole = lines(STEP, { id: "db.1", status: "WARNING: lacks /srv" }, { status: "Restored" });
  assert.deepEqual(readJob(whole), { steps: ["db.1: stopping db"], warnings: ["db.1: lacks /srv"] });
  for (const cut of ["", lines(STEP), whole.slice(0, -5)]) assert.throws(() => readJob(cut), /result is unknown/);
  assert.throws(() => readJob(lines(STEP, { errorDetail: { message: "disk full" } })), /stopping db\ndisk full/);
});
