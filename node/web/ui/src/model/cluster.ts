// Joins the API's lists into what the screens show. It runs once per change, so that drawing only reads.
import type { ClusterStatus, Container, Info, NodeStatus, Service, SwarmNode, Task } from "../api/types";
import { conditionsOf, downReason, isOutOfService } from "./conditions";
import { buildContainer, type ContainerView, exitCode } from "./containers";
import { count, shortId } from "./format";
import { groupBy, type Health, isTrouble, sum, troubleFirst } from "./health";
import { to } from "./routes";
import { buildService, type Context, containerOf, hasFailed, isUnchanged, type ServiceView } from "./services";

export type Workload = ServiceView | ContainerView;

/** A replica of a service or a plain container: one square on its node's tile. */
export interface Instance {
  key: string;
  name: string;
  node: string;
  containerId?: string;
  health: Health;
  workload: Workload;
  task?: Task;
}

export interface StackView {
  /** Empty for the workloads of no stack. */
  name: string;
  type: "Stack" | "Compose project";
  workloads: Workload[];
  running: number;
  desired: number;
  health: Health;
}

export interface NodeView {
  id: string;
  name: string;
  role: string;
  address: string;
  cpus: number;
  memory: number;
  /** Absent on a single host, and while the cluster's list is unavailable. */
  node?: SwarmNode;
  status?: NodeStatus;
  instances: Instance[];
  health: Health;
}

export interface Cluster {
  services: ServiceView[];
  containers: ContainerView[];
  stacks: StackView[];
  nodes: NodeView[];
  instances: Instance[];
  context: Context;
}

export interface Lists {
  info?: Info;
  services: Iterable<Service>;
  tasks: Iterable<Task>;
  nodes: Iterable<SwarmNode>;
  containers: Iterable<Container>;
  status?: ClusterStatus;
  oomKilled: ReadonlySet<string>;
  now: number;
}

export const linkTo = (workload: Workload) =>
  workload.kind === "service" ? to.service(workload.name) : to.container(workload.id);

function nodeHealth(node: SwarmNode, silent: boolean): Health {
  const since = Date.parse(node.UpdatedAt);
  if (node.Status.State === "down") return { tone: "bad", label: "Down", reason: downReason(node), since };
  if (node.Status.State !== "ready") return { tone: "warn", label: "Not ready", reason: node.Status.Message, since };
  if (node.ManagerStatus?.Reachability === "unreachable") {
    return { tone: "bad", label: "Unreachable", reason: "the leader cannot reach this manager" };
  }
  const [condition] = conditionsOf(node);
  if (condition) return condition;
  if (silent) return { tone: "warn", label: "Not responding", reason: "it did not report its status" };
  if (node.Spec.Availability === "drain") return { tone: "idle", label: "Drained" };
  return node.Spec.Availability === "pause" ? { tone: "idle", label: "Paused" } : { tone: "ok", label: "Ready" };
}

function buildNodes({ nodes, status, info }: Lists): NodeView[] {
  const reports = new Map(status?.Nodes?.map((report) => [report.NodeID, report]));
  const missing = new Set(status?.Missing);
  const views = Array.from(nodes, (node): NodeView => {
    const name = node.Description?.Hostname || node.Spec.Name || shortId(node.ID);
    return {
      id: node.ID,
      name,
      role: node.ManagerStatus?.Leader ? "Leader" : node.Spec.Role === "manager" ? "Manager" : "Worker",
      address: node.Status.Addr ?? "",
      cpus: (node.Description?.Resources?.NanoCPUs ?? 0) / 1e9,
      memory: node.Description?.Resources?.MemoryBytes ?? 0,
      node,
      status: reports.get(node.ID),
      instances: [],
      health: nodeHealth(node, missing.has(name) && !reports.has(node.ID)),
    };
  });
  if (views.length > 0 || !info) return views;
  const id = info.Swarm?.NodeID ?? "";
  const own = reports.get(id) ?? status?.Nodes?.[0];
  return [
    {
      id,
      name: info.Name,
      role: !id ? "Single host" : own?.Manager ? "Manager" : "Worker",
      address: info.Swarm?.NodeAddr ?? "",
      cpus: info.NCPU,
      memory: info.MemTotal,
      status: own,
      instances: [],
      health: { tone: "ok", label: "Ready" },
    },
  ];
}

function buildStack(name: string, workloads: Workload[]): StackView {
  const troubled = workloads.sort(troubleFirst).filter(({ health }) => isTrouble(health));
  const busy = workloads.find(({ health }) => health.tone === "busy");
  const lasting = workloads.filter((workload) => workload.kind === "container" || workload.mode !== "job");
  const running = sum(lasting, (workload) => workload.running);
  const calm: Health = running > 0 ? { tone: "ok", label: "Running" } : { tone: "idle", label: "Stopped" };
  return {
    name,
    type: workloads.some(({ kind }) => kind === "service") ? "Stack" : "Compose project",
    workloads,
    running,
    desired: sum(lasting, (workload) => workload.desired),
    health: troubled[0]
      ? { tone: troubled[0].health.tone, label: count(troubled.length, "problem") }
      : (busy?.health ?? calm),
  };
}

function instancesOf(workload: Workload, context: Context): Instance[] {
  if (workload.kind === "container") {
    const { id, name, node, health } = workload;
    return [{ key: id, name, node, containerId: id, health, workload }];
  }
  return workload.slots.map(({ name, task, health }) => ({
    key: `${workload.id}/${name}`,
    name,
    node: context.nodeName(task.NodeID),
    containerId: containerOf(task),
    health,
    workload,
    task,
  }));
}

const instanceCache = new WeakMap<Workload, Instance[]>();

function cachedInstances(workload: Workload, context: Context): Instance[] {
  const instances = instanceCache.get(workload) ?? instancesOf(workload, context);
  instanceCache.set(workload, instances);
  return instances;
}

/** The nodes' names and states are all that a service's view takes from them. */
const nodeStates = (nodes: NodeView[]) =>
  nodes.map(({ id, name, node }) => `${id} ${name} ${isOutOfService(node)}`).join();

/** `previous` is the last result. Most services are as they were then, and keep their views. */
export function buildCluster(lists: Lists, previous?: Cluster): Cluster {
  const nodes = buildNodes(lists).sort(troubleFirst);
  const nodeById = new Map(nodes.map((node) => [node.id, node]));
  const context: Context = {
    now: lists.now,
    oomKilled: lists.oomKilled,
    nodeName: (id) => (id ? (nodeById.get(id)?.name ?? shortId(id)) : ""),
    isDown: (id) => isOutOfService(nodeById.get(id ?? "")?.node),
  };
  const tasks = groupBy(lists.tasks, (task) => task.ServiceID);
  const reusable = previous && nodeStates(previous.nodes) === nodeStates(nodes) ? previous.services : [];
  const views = new Map(reusable.map((view) => [view.service, view]));
  const services = Array.from(lists.services, (service) => {
    const [view, own] = [views.get(service), tasks.get(service.ID) ?? []];
    return view && isUnchanged(view, own) ? view : buildService(service, own, context);
  });
  const containers = Array.from(lists.containers, (one) =>
    buildContainer(one, lists.info?.Name ?? "", lists.oomKilled),
  );
  const stacks = Array.from(
    groupBy<Workload, string>([...services, ...containers], ({ stack }) => stack),
    ([name, workloads]) => buildStack(name, workloads),
  );
  // Workloads of no stack come last among their equals.
  const sortKey = (stack: StackView) => ({ health: stack.health, name: stack.name || "\uffff" });
  stacks.sort((a, b) => troubleFirst(sortKey(a), sortKey(b)));

  const instances = stacks.flatMap(({ workloads }) =>
    workloads.flatMap((workload) => cachedInstances(workload, context)),
  );
  const byNode = groupBy(instances, ({ node }) => node);
  for (const node of nodes) node.instances = byNode.get(node.name) ?? [];
  return { services, containers, stacks, nodes, instances, context };
}

/** The containers that SIGKILL ended: of each troubled slot the last one, and all plain ones. */
export function killedContainers({ services, containers }: Cluster): string[] {
  const slots = services.flatMap((service) => service.slots.filter((slot) => isTrouble(slot.health)));
  const ofTasks = slots.flatMap(({ tasks }) => {
    const failed = tasks.find(hasFailed);
    return (failed?.Status.ContainerStatus?.ExitCode === 137 && containerOf(failed)) || [];
  });
  return [...ofTasks, ...containers.filter(({ container }) => exitCode(container) === 137).map(({ id }) => id)];
}
