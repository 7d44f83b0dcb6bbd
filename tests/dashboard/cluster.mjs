// Drives ./cluster, and calls its nodes' API.
import { execFile, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { request } from "node:http";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const script = fileURLToPath(new URL("cluster", import.meta.url));
export const state = process.env.CLUSTER_STATE ?? `/var/tmp/shoal-${process.env.CLUSTER_NAME ?? "dash"}`;

/** Runs the script with these words, and returns its output. */
export async function cluster(words) {
  const { stdout } = await promisify(execFile)(script, words.split(" "));
  return stdout.trim();
}

/** Runs the CLI on node1. */
export const shoal = (words) => cluster(`shoal 1 ${words}`);

export const daemonPid = (node) => readFileSync(`${state}/node${node}/shoald.pid`, "utf8").trim();

export function api(method, path, body) {
  return new Promise((resolve, reject) => {
    const call = request({ socketPath: `${state}/node1/shoal.sock`, method, path }, async (response) => {
      let text = "";
      for await (const chunk of response.setEncoding("utf8")) text += chunk;
      if (response.statusCode >= 400) reject(new Error(`${method} ${path}: ${text}`));
      else resolve(text && JSON.parse(text));
    });
    call.on("error", reject).end(body && JSON.stringify(body));
  });
}

export const service = (name) => api("GET", `/services/${name}`);
export const container = (name) => api("GET", `/containers/${name}/json`);
export const containerId = async (name) => (await container(name)).Id.slice(0, 12);

/** Starts a shell script in a new container on node1. */
export async function runScript(name, script, config = {}) {
  await api("POST", `/containers/create?name=${name}`, { Image: "tools:1", Cmd: ["sh", "-c", script], ...config });
  await api("POST", `/containers/${name}/start`);
}

export async function runningTasks(name) {
  const tasks = await api("GET", `/tasks?filters=${encodeURIComponent(JSON.stringify({ service: [name] }))}`);
  return tasks.filter(({ Status }) => Status.State === "running").map(({ ID }) => ID);
}

const uis = [];

export function stopUis() {
  for (const child of uis.splice(0)) child.kill();
}

/** Starts `shoal ui`. Returns a function that waits for the next link that it prints. */
export function startUi(node = 1, user = "") {
  const child = spawn(script, ["ui", String(node), user], { stdio: ["ignore", "pipe", "pipe"] });
  uis.push(child);
  let errors = "";
  child.stderr.on("data", (text) => {
    errors += text;
  });
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  return async () => {
    const { value, done } = await lines.next();
    if (done) throw new Error(`shoal ui has ended: ${errors}`);
    return value;
  };
}

/** Repeats `check` until it neither throws nor returns false. */
export async function eventually(check, timeoutMs = 60_000) {
  const end = Date.now() + timeoutMs;
  for (;;) {
    try {
      if ((await check()) !== false) return;
      throw new Error(`timed out waiting for ${check}`);
    } catch (error) {
      if (Date.now() > end) throw error;
    }
    await sleep(100);
  }
}
