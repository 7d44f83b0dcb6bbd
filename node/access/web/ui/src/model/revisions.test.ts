import assert from "node:assert/strict";
import { test } from "node:test";
import { dataToLeave } from "./revisions";

test("a refusal names each piece of data to confirm", () => {
  const line = (name: string) =>
    `\n  db: it would leave data; to confirm that, deploy or roll back with shoal's --leave-data ${name}, or set the service label shoal.volumes.leave=${name}`;
  assert.deepEqual(dataToLeave(`refused:${line("a:/d")}${line("/srv/my files:/e")}`), ["a:/d", "/srv/my files:/e"]);
  assert.deepEqual(dataToLeave("stack shop has nothing to roll back"), []);
});
