import assert from "node:assert/strict";
import { test } from "node:test";
import type { Container, Service, SwarmNode, Task, TaskSpec } from "../api/types";
import { findProblems, hasLostQuorum, summarize } from "./attention";
import { buildCluster, type Cluster, killedContainers, type Lists } from "./cluster";
import { planDrain } from "./drain";
import { total } from "./history";
import { portLinks } from "./ports";
import { findUsage, imageRows, isUnused, volumeRows } from "./resources";

const NOW = Date.parse("2026-01-01T12:00:00Z");
const SPEC: TaskSpec = { ContainerSpec: { Image: "web:1" } };

const at = (secondsAgo: number) => new Date(NOW - secondsAgo * 1000).toISOString();
const stored = (ID: string, age = 3600) => ({ ID, Version: { Index: 1 }, CreatedAt: at(age), UpdatedAt: at(age) });

const service = (replicas: number, more: Partial<Service> = {}, spec = SPEC, labels = {}): Service => ({
  ...stored("s"),
  Spec: { Name: "web", Labels: labels, TaskTemplate: spec, Mode: { Replicated: { Replicas: replicas } } },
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

const build = (lists: Partial<Lists>, previous?: Cluster) =>
  buildCluster(
    { services: [], tasks: [], nodes: [node("a")], containers: [], oomKilled: new Set(), now: NOW, ...lists },
    previous,
  );

function health(of: Service, tasks: Task[], more: Partial<Lists> = {}): string {
  const found = build({ services: [of], tasks, ...more }).services[0]?.health;
  return [found?.tone, found?.label, found?.reason].filter(Boolean).join(", ");
}

const crashes = [task(1, "failed", 20, "task: non-zero exit (3)"), task(1, "failed", 30, "task: non-zero exit (3)")];

test("a crash loop shows also while its task runs, and ends when the task has lasted", () => {
  assert.equal(health(service(1), [task(1, "running", 2), ...crashes]), "bad, Crash loop, exited with code 3");
  assert.equal(health(service(1), [task(1, "running", 2), ...crashes], { now: NOW + 90_000 }), "ok, Running");
});

test("a service keeps its view until its tasks or the nodes change", () => {
  const lists = { services: [service(1)], tasks: [task(1, "running", 99)] };
  const first = build(lists);
  assert.equal(build(lists, first).services[0], first.services[0]);
  assert.equal(build({ ...lists, nodes: [node("a", "down")] }, first).services[0]?.health.label, "Lost");
  assert.equal(build({ ...lists, tasks: [] }, first).services[0]?.running, 0);
});

test("the failures of an earlier version do not count", () => {
  const fixed = { ContainerSpec: { Image: "web:2" } };
  assert.equal(health(service(1, {}, fixed), [task(1, "running", 2, undefined, fixed), ...crashes]), "ok, Running");
});

test("only the container's details make a kill an OOM", () => {
  const tasks = [task(1, "ready", 2), ...crashes];
  assert.deepEqual(killedContainers(build({ services: [service(1)], tasks })), ["c20"]);
  assert.match(health(service(1), tasks, { oomKilled: new Set(["c20"]) }), /^bad, Out of memory/);
});

test("a waiting replica gives its reason, and is worse if none runs", () => {
  const pending = task(2, "pending", 5, "no suitable node");
  assert.equal(
    health(service(2), [task(1, "running", 99), pending]),
    "warn, Pending, 1 of 2 replicas: no suitable node",
  );
  assert.equal(health(service(1), [pending]), "bad, Pending, no suitable node");
});

test("updates, and slots that were scaled away", () => {
  const paused = service(1, { UpdateStatus: { State: "paused", Message: "deadline" } });
  assert.equal(health(paused, [task(1, "running", 99)]), "bad, Update paused, deadline");
  assert.equal(health(service(0), [task(1, "shutdown", 5)]), "idle, Scaled to 0");
  assert.equal(health(service(2), [task(1, "running", 5)]), "busy, Starting");
});

test("a lost manager of three puts the quorum at risk, and that comes first", () => {
  const cluster = build({
    nodes: [node("a"), node("b"), node("c", "down")],
    containers: [container("ok", "exited", "Exited (0) 1 second ago"), container("db", "running", "Up (unhealthy)")],
  });
  const problems = findProblems(cluster, NOW);
  assert.deepEqual(
    problems.map((problem) => problem.health.label),
    ["Quorum at risk", "Down", "Unhealthy"],
  );
  assert.equal(summarize(cluster, problems).label, "1 node and 1 container need attention.");
  assert.deepEqual(
    cluster.stacks.map(({ name, type }) => [name, type]),
    [["blog", "Compose project"]],
  );
  assert.ok(hasLostQuorum(undefined, "The swarm does not have a leader."));
  assert.ok(!hasLostQuorum({ Nodes: [] }));
});

test("a drain moves a replica without its volume, unless something holds it", () => {
  const spec = {
    ContainerSpec: { Image: "db", Mounts: [{ Type: "volume", Source: "data{{.Task.Slot}}", Target: "/d" }] },
  };
  const plan = (of: Service) => {
    const { nodes } = build({
      services: [of],
      tasks: [task(1, "running", 9, undefined, spec)],
      nodes: [node("a"), node("b")],
    });
    return nodes.flatMap((one) => planDrain(one, nodes)).map(({ outcome, volumes }) => `${outcome.label} ${volumes}`);
  };
  assert.deepEqual(plan(service(1, {}, spec)), ["Moves data1"]);
  assert.deepEqual(plan(service(1, {}, spec, { "shoal.volumes.affinity": "strict" })), ["Waits data1"]);
  assert.deepEqual(plan(service(1, {}, { ...spec, Placement: { Constraints: ["node.hostname == a"] } })), [
    "Waits data1",
  ]);
});

test("a service without tasks still uses its image and volume", () => {
  const spec = { ContainerSpec: { Image: "web", Mounts: [{ Type: "volume", Source: "data", Target: "/d" }] } };
  const usage = findUsage([container("db", "exited", "")], build({ services: [service(0, {}, spec)] }).services, "a");
  const images = ["web:latest", "db", "old"].map((tag) => ({
    Id: `sha256:${tag}`,
    RepoTags: [tag],
    Created: 0,
    Size: 1,
  }));
  assert.deepEqual(imageRows(images, usage).map(isUnused), [false, false, true]);
  const volumes = ["b/data", "b/other"].map((Name) => ({ Name, Driver: "local" }));
  assert.deepEqual(volumeRows(volumes, [], usage).map(isUnused), [false, true]);
});

test("a volume is used if a template may name it, or if another node mounts it through a plugin", () => {
  const Mounts = ["{{.Service.Name}}-{{.Task.Slot}}-db", "{{.Task.ID}}"].map((Source) => ({
    Type: "volume",
    Source,
    Target: "/d",
  }));
  const { services } = build({ services: [service(0, {}, { ContainerSpec: { Image: "web", Mounts } })] });
  const mount = { Type: "volume", Name: "nas", Source: "", Destination: "/d", RW: true };
  const mounting = { ...container("db", "running", ""), Mounts: [mount] };
  const usage = findUsage([mounting], services, "a");
  const unused = (Driver: string, ...names: string[]) =>
    volumeRows(
      names.map((Name) => ({ Name, Driver })),
      [],
      usage,
    ).map(isUnused);
  assert.deepEqual(unused("local", "b/web-7-db", "b/api-7-db", "b/web-db", "b/nas"), [false, true, true, true]);
  assert.deepEqual(unused("nfs", "b/nas", "b/other"), [false, true]);
  assert.deepEqual(unused("local", "b/web.1.data-0123abcd", "b/api.1.data-0123abcd"), [false, true]);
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

test("each condition is one problem, and a hold explains a node that is down", () => {
  const Conditions = ["disk-full", "memory-pressure"].map((Kind) => ({ Kind, Message: "why" }));
  const problems = (Status: SwarmNode["Status"]) =>
    findProblems(build({ nodes: [{ ...node("a"), Status }] }), NOW)
      .map(({ health }) => `${health.label}: ${health.reason}`)
      .join();
  assert.equal(problems({ State: "ready", Conditions }), "Disk full: why,Memory pressure: why");
  const Absence = { InService: true, Hold: { Reason: "host-responds", Message: "it responds", Until: at(-60) } };
  assert.match(
    problems({ State: "down", Conditions, Absence }),
    /^Down: its tasks still get requests; no task is replaced before [\d:]+, because it responds$/,
  );
});
