// Runs src/**/*.test.ts with Node's test runner. esbuild translates them first: Node loads neither parameter
// properties nor imports without an extension.
import { spawnSync } from "node:child_process";
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";

const outdir = await mkdtemp(join(tmpdir(), "shoal-ui-"));
try {
  await build({
    absWorkingDir: fileURLToPath(new URL(".", import.meta.url)),
    entryPoints: ["src/**/*.test.ts"],
    entryNames: "[name]",
    outExtension: { ".js": ".cjs" },
    outdir,
    bundle: true,
    platform: "node",
  });
  const files = (await readdir(outdir)).map((name) => join(outdir, name));
  if (files.length === 0) throw new Error("found no tests");
  process.exitCode = spawnSync(process.execPath, ["--test", ...files], { stdio: "inherit" }).status ?? 1;
} finally {
  await rm(outdir, { recursive: true });
}
