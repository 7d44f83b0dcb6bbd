// The cluster as the page knows it: lists that are loaded once and kept current by the event stream.
import { computed, signal } from "@preact/signals";
import { ApiError, get, missingNodes, request, withQuery } from "../api/http";
import { jsonLines, parseExact } from "../api/json";
import type { Preloaded } from "../api/login";
import { backoffMs, connect, openStream, silentSince } from "../api/socket";
import type { ClusterStatus, Container, EngineEvent, Info, Service, SwarmNode, Task } from "../api/types";
import { buildCluster, type Cluster } from "../model/cluster";
import { TASK_LABEL } from "../model/containers";
import { everyVisible, now, serverTime, setServerTime } from "./clock";
import { followExplanations } from "./explanations";
import { type Changes, LiveList, sleep } from "./list";
import { expectProblemChanges, pollProblems, problemReport, problems } from "./problems";
import { session } from "./session";

const STATUS_INTERVAL_MS = 20_000;
/** The status asks every node. It lets the lists go first, which the first view may still need. */
const FIRST_STATUS_DELAY_MS = 150;
/** How long to follow only this node's events before trying the cluster's again. */
const LOCAL_EVENTS_MS = 10_000;
/** An election or a node's return shows in the status a moment after its event. */
const SETTLE_MS = 3000;
const SUBSCRIBE_WAIT_MS = 500;
const RECONNECT_PAUSE_MAX_MS = 3000;

const EVENT_TYPES = ["container", "service", "task", "node", "image", "volume", "network", "secret", "config"];
/** Leaves out the exec events that every health check causes. */
const EVENT_ACTIONS = [
  ...["create", "update", "remove", "destroy", "delete", "start", "die", "oom", "pause", "unpause", "rename"],
  ...["health_status", "pull", "load", "tag", "untag", "unreachable"],
];

export const info = signal<Info | undefined>(undefined);
export const inSwarm = computed(() => info.value?.Swarm?.LocalNodeState === "active");
export const status = signal<ClusterStatus | undefined>(undefined);
const disconnectedSince = signal<number | undefined>(undefined);
/** Since when the page has had no events. */
export const offlineSince = computed(() => silentSince.value ?? disconnectedSince.value);
/** Nodes whose containers the list lacks. */
export const missingFromList = signal<string[]>([]);

/** The filter for every node's objects. A single host refuses it. */
export const allNodes = () => (inSwarm.value ? ["all"] : undefined);

function swarmList<T extends { ID: string }>(path: string, query = {}) {
  const read = async (changes?: Changes) => {
    if (!inSwarm.value) return [];
    const response = await request(
      "GET",
      withQuery(path, { ...query, filters: changes && { id: changes.map(([id]) => id) } }),
    );
    return parseExact<T[]>(await response.text());
  };
  return new LiveList<T>((item) => item.ID, read);
}

/** Reads the containers that are no tasks. Those of tasks are described by the list of tasks, which needs a quorum. */
async function readContainers(changes?: Changes): Promise<Container[]> {
  const isTask = quorumLost.value ? undefined : ["false"];
  const path = (node?: string[]) =>
    withQuery("/containers/json", { all: 1, filters: { "is-task": isTask, id: changes?.map(([id]) => id), node } });
  if (!inSwarm.value || quorumLost.value) return get(path());
  const response = await request(
    "GET",
    path(changes ? [...new Set(changes.map(([, node]) => node ?? "self"))] : ["all"]),
  );
  if (!changes) missingFromList.value = missingNodes(response);
  return response.json();
}

export const services = swarmList<Service>("/services", { status: 1 });
export const tasks = swarmList<Task>("/tasks");
export const nodes = swarmList<SwarmNode>("/nodes");
export const containers = new LiveList<Container>((container) => container.Id, readContainers);
export const lists = { services, tasks, nodes, containers };

export const quorumLost = computed((): boolean => {
  const managers = status.value?.Nodes?.flatMap(({ Manager }) => Manager ?? []) ?? [];
  const isReported = problems.value.some(({ Code }) => Code === "no-quorum");
  return isReported || (managers.length > 0 && !managers.some(({ HasQuorum }) => HasQuorum));
});

/** Whether what the page shows may no longer be true. Nothing is then shown as healthy. */
export const isStale = computed(
  () =>
    offlineSince.value !== undefined ||
    quorumLost.value ||
    Object.values(lists).some((list) => list.items.value && (list.isBehind.value || list.failure.value)),
);

/** Whether the lists that every screen needs have arrived or failed. */
export const settled = computed(
  () =>
    quorumLost.value ||
    (inSwarm.value ? [services, tasks, nodes] : [containers]).every((list) => list.items.value || list.failure.value),
);

const explanations = followExplanations(services.items);
let previous: Cluster | undefined;

export const cluster = computed(() => {
  previous = buildCluster(
    {
      info: info.value,
      // Services without their tasks would all look down.
      services: (tasks.items.value && services.items.value?.values()) ?? [],
      tasks: tasks.items.value?.values() ?? [],
      nodes: nodes.items.value?.values() ?? [],
      containers: containers.items.value?.values() ?? [],
      status: status.value,
      problems: problems.value,
      explanations: explanations.value,
      now: now.value,
    },
    previous,
  );
  return previous;
});

type Listener = (event?: EngineEvent) => void;
const listeners = new Set<Listener>();

/** Calls `listener` with each event, and without one when events may have been missed. Returns a stop function. */
export function onEvent(listener: Listener): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

export function eventsPath(node: string[] | undefined, since?: number): string {
  return withQuery("/events", {
    since: since && Math.floor(since / 1000),
    filters: { type: EVENT_TYPES, event: EVENT_ACTIONS, node },
  });
}

let restartEvents = () => {};
let statusRequests = 0;
let statusPending = 0;

async function readStatus() {
  const serial = ++statusRequests;
  statusPending++;
  // The status adds detail. Its absence, as for a role that may not read it, is no error of the page.
  const next = await get<ClusterStatus>("/shoal/status?node=all").catch(() => undefined);
  statusPending--;
  if (!next || serial !== statusRequests) return;
  const summary = (of?: ClusterStatus) =>
    JSON.stringify([
      of?.Missing,
      of?.Nodes?.map(({ NodeID, Manager }) => [NodeID, Manager?.HasQuorum, Manager?.Leader]),
    ]);
  const changed = status.value && summary(status.value) !== summary(next);
  status.value = next;
  // No event reports that a quorum was lost or regained, or that this host joined or left a swarm.
  if (changed) restartEvents();
}

let statusTimers: number[] = [];

function readStatusSoon() {
  for (const timer of statusTimers) clearTimeout(timer);
  statusTimers = [50, SETTLE_MS].map((delay) => window.setTimeout(readStatus, delay));
}

function handle(event: EngineEvent) {
  const { ID: id, Attributes: attributes } = event.Actor;
  expectProblemChanges();
  if (event.Type === "service") services.refresh(id);
  else if (event.Type === "task") {
    tasks.refresh(id);
    // A service's counts, ports and addresses change with its tasks, and it has no event for that.
    if (attributes?.["service.id"]) services.refresh(attributes["service.id"]);
  } else if (event.Type === "container" && (quorumLost.value || !attributes?.[TASK_LABEL]))
    containers.refresh(id, attributes?.["node.id"]);
  else if (event.Type === "node") {
    nodes.refresh(id);
    // Tasks count as running only while their node is in service.
    for (const task of tasks.items.value?.values() ?? []) if (task.NodeID === id) services.refresh(task.ServiceID);
    readStatusSoon();
  }
  for (const listener of listeners) listener(event);
}

/** Resolves when the page ends the stream, and fails when anything else does. */
function followEvents(path: string, opened: () => void, limitMs?: number): Promise<void> {
  return new Promise((resolve, reject) => {
    const closed = (error = new ApiError("the event stream ended")) => reject(error);
    const stream = openStream({ Method: "GET", Path: path }, { opened, data: jsonLines(handle), closed });
    restartEvents = () => {
      stream.close();
      resolve();
    };
    if (limitMs) setTimeout(restartEvents, limitMs);
  });
}

function loadLists() {
  expectProblemChanges();
  for (const list of Object.values(lists)) list.reload();
  for (const listener of listeners) listener();
}

/** Shows what came with the login. It predates the subscription to events, so `startSync` reads it again. */
export function seed(preloaded: Preloaded) {
  const [ownInfo, allServices, allTasks, allSwarmNodes, allContainers, ownContainers, report] = preloaded;
  if (!ownInfo) return;
  info.value = ownInfo;
  problemReport.value = report ?? undefined;
  setServerTime(Date.parse(ownInfo.SystemTime));
  containers.seed(inSwarm.value ? allContainers : ownContainers);
  services.seed(inSwarm.value ? allServices : []);
  tasks.seed(inSwarm.value ? allTasks : []);
  nodes.seed(inSwarm.value ? allSwarmNodes : []);
}

/** Subscribes to events and then loads the lists, so that no change falls between the two. */
async function synchronize(connected: () => void) {
  connect();
  const next = await get<Info>("/info");
  // The session outlives its daemon, and another release has other files under the same names.
  if (info.value && info.value.ServerVersion !== next.ServerVersion) location.reload();
  info.value = next;
  setServerTime(Date.parse(info.value.SystemTime));
  // A node that has just died delays the subscription. The lists are then loaded twice rather than late.
  const early = setTimeout(loadLists, SUBSCRIBE_WAIT_MS);
  const opened = () => {
    clearTimeout(early);
    loadLists();
    connected();
  };
  try {
    await followEvents(eventsPath(allNodes()), opened);
  } catch (error) {
    // Without a quorum the cluster's events are refused, but this node's own are still there.
    if (!inSwarm.value || ApiError.from(error).status === 0) throw error;
    await followEvents(eventsPath(undefined), opened, LOCAL_EVENTS_MS);
  }
}

export async function startSync() {
  setTimeout(readStatus, FIRST_STATUS_DELAY_MS);
  const stopProblems = pollProblems();
  // The quorum decides which containers are read.
  let wasLost = quorumLost.value;
  quorumLost.subscribe((isLost) => {
    if (isLost !== wasLost) containers.reload();
    wasLost = isLost;
  });
  const stopPolling = everyVisible(STATUS_INTERVAL_MS, () => {
    void readStatus();
    for (const list of Object.values(lists))
      if (list.failure.value && list.failure.value.error.status !== 403) list.reload();
  });
  // An election looks like a lost quorum, and must not for long.
  const stopQuorumPolling = everyVisible(SETTLE_MS, () => quorumLost.value && statusPending === 0 && readStatus());
  let failures = 0;
  const opened = () => {
    if (disconnectedSince.value !== undefined) void readStatus();
    disconnectedSince.value = undefined;
  };
  while (session.value.state === "active") {
    const began = Date.now();
    try {
      await synchronize(opened);
    } catch {
      if (Date.now() - began > STATUS_INTERVAL_MS) failures = 0;
      disconnectedSince.value ??= serverTime();
      for (const list of Object.values(lists)) list.isBehind.value = true;
      await sleep(Math.min(backoffMs(failures++), RECONNECT_PAUSE_MAX_MS));
    }
  }
  stopPolling();
  stopProblems();
  stopQuorumPolling();
}
