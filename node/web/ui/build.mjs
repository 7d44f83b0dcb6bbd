// Builds the dashboard into ../dist, or into the directory given as an argument. The output depends only on the
// sources and the pinned packages.
import { copyFile, mkdir, readFile, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";

const here = fileURLToPath(new URL(".", import.meta.url));
const outdir = resolve(process.argv[2] ?? join(here, "../dist"));

await mkdir(outdir, { recursive: true });
await build({
  absWorkingDir: here,
  entryPoints: [
    { in: "src/main.ts", out: "app" },
    { in: "src/styles/index.css", out: "app" },
    { in: "src/lazy/charts.ts", out: "charts" },
    { in: "src/lazy/terminal.ts", out: "terminal" },
    { in: "@xterm/xterm/css/xterm.css", out: "terminal" },
  ],
  outdir,
  bundle: true,
  minify: true,
  format: "esm",
  target: ["chrome123", "firefox120", "safari17.5"],
  legalComments: "none",
  preserveSymlinks: true,
  logLevel: "warning",
});
for (const name of ["index.html", "icon.svg"]) await copyFile(join(here, "static", name), join(outdir, name));

const { packages } = JSON.parse(await readFile(join(here, "package-lock.json"), "utf8"));
const notices = ["The dashboard includes the following packages.\n"];
for (const [path, { version, dev }] of Object.entries(packages)) {
  if (!path || dev) continue;
  const licence = await readFile(join(here, path, "LICENSE"), "utf8");
  notices.push(`== ${path.replace("node_modules/", "")} ${version} ==\n\n${licence.replaceAll("\r", "").trim()}\n`);
}
await writeFile(join(outdir, "licenses.txt"), notices.join("\n"));
