import assert from "node:assert/strict";
import { test } from "node:test";
import type { Container, Explanation, Problem, Service, SwarmNode, Task, TaskSpec } from "../api/types";
import { summarize } from "./attention";
import { buildCluster, type Cluster, type Lists } from "./cluster";
import { TASK_LABEL } from "./containers";
import { total } from "./history";
import { portLinks } from "./ports";
import { findUsage, imageRows, isUnused, volumeRows } from "./resources";
import { imageName, isAtRest } from "./services";
import { startOrder, subjectOf } from "./subjects";

const NOW = Date.parse("2026-01-01T12:00:00Z");
const SPEC: TaskSpec = { ContainerSpec: { Image: "web:1" } };

const at = (secondsAgo: number) => new Date(NOW - secondsAgo * 1000).toISOString();
const stored = (ID: string, age = 3600) => ({ ID, Version: { Index: 1 }, CreatedAt: at(age), UpdatedAt: at(age) });

const counts = (RunningTasks: number, DesiredTasks: number, CompletedTasks = 0) => ({
  ServiceStatus: { RunningTasks, DesiredTasks, CompletedTasks },
});

const service = (replicas: number, more: Partial<Service> = {}, spec = SPEC, labels = {}): Service => ({
  ...stored("s"),
  Spec: { Name: "web", Labels: labels, TaskTemplate: spec, Mode: { Replicated: { Replicas: replicas } } },
  ...counts(replicas, replicas),
  ...more,
});

const task = (Slot: number, State: string, age: number, Err?: string, Spec = SPEC): Task => ({
  ...stored(`t${Slot}-${age}`, age),
  Spec,
  ServiceID: "s",
  Slot,
  NodeID: "a",
  DesiredState: State === "failed" || State === "shutdown" ? "shutdown" : "running",
  Status: { Timestamp: at(age), State, Err, ContainerStatus: { ContainerID: `c${age}`, ExitCode: 137 } },
});

const node = (ID: string, State = "ready"): SwarmNode => ({
  ...stored(ID),
  Spec: { Role: "manager", Availability: "active" },
  Description: { Hostname: ID },
  Status: { State },
  ManagerStatus: { Reachability: State === "ready" ? "reachable" : "unreachable" },
});

const container = (name: string, State: string, Status: string): Container => ({
  Id: name,
  Names: [`/a/${name}`],
  Image: "db",
  ImageID: "sha256:db",
  Created: 0,
  State,
  Status,
  Labels: { "com.docker.compose.project": "blog" },
});

const NO_PROBLEMS: Problem[] = [];
const problem = (Kind: string, ObjectID: string, Title: string): Problem => ({
  ID: `${Kind}/${ObjectID}/tasks`,
  Kind,
  Code: "",
  Severity: "error",
  Title,
  Reason: "why",
  Name: ObjectID,
  ObjectID,
  Since: at(20),
});

const build = (lists: Partial<Lists>, previous?: Cluster) =>
  buildCluster(
    { services: [], tasks: [], nodes: [node("a")], containers: [], problems: NO_PROBLEMS, now: NOW, ...lists },
    previous,
  );

function health(of: Service, tasks: Task[], more: Partial<Lists> = {}): string {
  const found = build({ services: [of], tasks, ...more }).services[0]?.health;
  return [found?.tone, found?.label, found?.reason].filter(Boolean).join(", ");
}

const status = (TaskID: string, Code: string) => ({ TaskID, Code, Reason: "why", Remedy: "how" });
const explained = (explanation: Explanation) => ({ explanations: new Map([["s", explanation]]) });

const crashes = [task(1, "failed", 20, "task: non-zero exit (3)"), task(1, "failed", 30, "task: non-zero exit (3)")];

test("trouble is what the daemon lists, also while a container runs", () => {
  const lists = {
    services: [service(2)],
    tasks: [task(1, "running", 2), task(2, "running", 3), ...crashes],
    containers: [container("db", "running", "Up 2 seconds")],
  };
  const calm = build(lists);
  assert.equal(summarize(calm, []).tone, "ok");
  const problems = [
    problem("cluster", "", "Quorum at risk"),
    problem("service", "s", "Crash loop"),
    problem("container", "db", "Crash loop"),
    problem("plugin", "p", "Failed"),
  ];
  const troubled = build({ ...lists, problems, ...explained({ Replicas: [status("t1-2", "crash-loop")] }) }, calm);
  assert.deepEqual(
    troubled.instances.map(({ name, health }) => `${name} ${health.label}`),
    ["db Crash loop", "web.1 Crash loop", "web.2 Running"],
  );
  assert.equal(summarize(troubled, problems).label, "1 service, 1 container and 1 plugin need attention.");
  assert.equal(summarize(troubled, problems.slice(0, 1)).label, "The cluster needs attention.");
});

test("a service keeps its view until its tasks or its statuses change", () => {
  const lists = { services: [service(1)], tasks: [task(1, "running", 99)] };
  const first = build(lists);
  const labels = (more: Partial<Lists>) =>
    build({ ...lists, ...more }, first).instances.map(({ health }) => health.label);
  assert.equal(build(lists, first).services[0], first.services[0]);
  assert.deepEqual(labels({ nodes: [node("a", "down")] }), ["Running"]);
  assert.deepEqual(labels(explained({ Replicas: [status("t1-99", "lost")] })), ["Lost"]);
  assert.deepEqual(labels({ tasks: [] }), []);
});

test("the counts and the verdict are the daemon's, whatever the tasks suggest", () => {
  const [short, tasks] = [service(1, counts(0, 1)), [task(1, "running", 9)]];
  assert.equal(build({ services: [short], tasks }).services[0]?.running, 0);
  assert.equal(health(short, tasks), "busy, Starting");
  assert.equal(health(short, tasks, explained({ Rollout: { State: "exited", Running: 0 } })), "idle, Exited");
  assert.equal(health(short, [], explained({ Held: "waits for db" })), "busy, Waiting, waits for db");
});

test("a service at rest needs no explanation", () => {
  const job = (completed: number, Index: number, labels = {}) => {
    const base = service(0, { ...counts(0, 1, completed), JobStatus: { JobIteration: { Index } } }, SPEC, labels);
    return { ...base, Spec: { ...base.Spec, Mode: { ReplicatedJob: { TotalCompletions: 1 } } } };
  };
  const cron = { "shoal.cron": "@daily" };
  const resting = [service(2), service(0), job(1, 0), job(0, 0, cron), job(1, 3, cron)];
  const changing = [
    service(2, counts(1, 2)),
    service(2, { UpdateStatus: { State: "paused" } }),
    job(0, 0),
    job(0, 3, cron),
  ];
  assert.deepEqual([...resting, ...changing].filter(isAtRest), resting);
  assert.deepEqual(
    [job(1, 0), job(0, 0, cron), job(0, 3, cron)].map((one) => health(one, [])),
    ["idle, Completed", "idle, Scheduled, @daily", "busy, Running"],
  );
});

test("a replica shows the status that the daemon has for its present task", () => {
  const Replicas = [status("t1-9", "held"), status("t2-99", "held")];
  const tasks = [task(1, "running", 9), task(2, "running", 9)];
  const slots = build({ services: [service(2)], tasks, ...explained({ Replicas }) }).services[0]?.slots ?? [];
  assert.deepEqual(
    slots.map(({ health, status }) => [health.label, status?.Remedy]),
    [
      ["Held", "how"],
      ["Running", undefined],
    ],
  );
});

test("stopped and held services, and slots that were scaled away", () => {
  assert.equal(health(service(2, { Stopped: true }), []), "idle, Stopped");
  assert.equal(health(service(1, { UpdateStatus: { State: "updating", Held: true } }), []), "busy, Waiting");
  assert.equal(health(service(0), [task(1, "shutdown", 5)]), "idle, Scaled to 0");
  assert.equal(health(service(2, counts(1, 2)), [task(1, "running", 5)]), "busy, Starting");
});

test("a task's container is listed only while its service is unknown", () => {
  const containers = [{ ...container("web.1.t", "running", ""), Labels: { [TASK_LABEL]: "t" } }];
  const names = (lists: Partial<Lists>) => build({ containers, ...lists }).instances.map(({ name }) => name);
  assert.deepEqual(names({}), ["web.1"]);
  assert.deepEqual(names({ services: [service(1)], tasks: [task(1, "running", 9)] }), ["web.1"]);
});

test("only what the daemon lists for a node is unused there", () => {
  const usage = { ...findUsage([], [], "a"), unused: new Map([["x", [{ Node: "b", ID: "x" }]]]) };
  const images = ["a", "b"].map((Node) => ({ Id: "x", Node, Created: 0, Size: 1 }));
  assert.deepEqual(
    imageRows(images, usage).map(({ removal }) => removal),
    [undefined, "/shoal/unused/images/x?node=b"],
  );
  const volumes = ["a/x", "b/x", "b/y"].map((Name) => ({ Name, Driver: "local" }));
  assert.deepEqual(volumeRows(volumes, [], usage).map(isUnused), [false, true, false]);
});

test("an image's name tells its version", () => {
  const name = (Image: string) =>
    imageName(service(1, {}, { ContainerSpec: { Image } }, { "com.docker.stack.image": "built" }));
  assert.deepEqual(
    ["", "r:5000/a@", "a:latest@", "a:1@"].map((prefix) => name(`${prefix}sha256:0123456789`)),
    ["built@0123456", "r:5000/a@0123456", "a@0123456", "a:1"],
  );
});

test("uptime is read from a container's status", () => {
  const statuses = ["Up Less than a second", "Up 45 seconds", "Up About an hour (healthy)", "Exited (0) 2 days ago"];
  const { containers } = build({ containers: statuses.map((status) => container("c", "running", status)) });
  assert.deepEqual(
    containers.map(({ startedAt }) => startedAt && (NOW - startedAt) / 1000),
    [1, 45, 3600, undefined],
  );
});

test("a project starts in the order of its dependencies", () => {
  const order = (needs: Record<string, string>) => {
    const containers = Object.entries(needs).map(([name, on]) => ({
      ...container(name, "exited", ""),
      Labels: { "com.docker.compose.service": name, "com.docker.compose.depends_on": on },
    }));
    return startOrder(build({ containers }).containers.map(subjectOf)).map((group) =>
      group.map(({ name }) => name).join(),
    );
  };
  assert.deepEqual(order({ web: "api:service_started:false,gone", api: "db:service_healthy", db: "", cache: "" }), [
    "db,cache",
    "api",
    "web",
  ]);
  assert.deepEqual(order({ a: "b", b: "a" }), ["a,b"]);
});

test("a port becomes a link only with a plain host", () => {
  const [view] = build({
    services: [service(1, { Endpoint: { Ports: [{ TargetPort: 80, PublishedPort: 8080 }] } })],
  }).services;
  const url = (host: string) => view && portLinks(view, () => host)[0]?.url;
  assert.deepEqual(["10.0.0.1", "fd00::1", "a@b/"].map(url), [
    "http://10.0.0.1:8080/",
    "http://[fd00::1]:8080/",
    undefined,
  ]);
});

test("series are summed from their common end", () => {
  const series = (CPU: (number | null)[]) => ({ ID: "", Name: "", Node: "", CPU, Memory: [], Rx: [], Tx: [] });
  assert.deepEqual(total([series([null, 1, null, 2]), series([4, 5])], "CPU"), [null, 1, 4, 7]);
});
