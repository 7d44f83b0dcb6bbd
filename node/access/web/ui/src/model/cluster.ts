// Joins the API's lists into what the screens show. It runs once per change, so that drawing only reads.
import type {
  ClusterStatus,
  Container,
  Explanation,
  Info,
  NodeStatus,
  Problem,
  Service,
  SwarmNode,
  Task,
} from "../api/types";
import { buildContainer, type ContainerView, TASK_LABEL } from "./containers";
import { capitalize, count, shortId } from "./format";
import { groupBy, type Health, healthOf, isTrouble, sum, troubleFirst } from "./health";
import { to } from "./routes";
import {
  buildService,
  type Context,
  changedAt,
  containerOf,
  imageName,
  isUnchanged,
  type ServiceView,
} from "./services";

export type Workload = ServiceView | ContainerView;

/** A replica of a service or a plain container: one square on its node's tile. */
export interface Instance {
  key: string;
  name: string;
  node: string;
  containerId?: string;
  image: string;
  /** Absent unless it runs. */
  startedAt?: number;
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
  problems: Problem[];
  context: Context;
}

export interface Lists {
  info?: Info;
  services: Iterable<Service>;
  tasks: Iterable<Task>;
  nodes: Iterable<SwarmNode>;
  containers: Iterable<Container>;
  status?: ClusterStatus;
  problems: Problem[];
  /** By service, for those that are not at rest. */
  explanations?: ReadonlyMap<string, Explanation>;
  now: number;
}

export const linkTo = (workload: Workload) =>
  workload.kind === "service" ? to.service(workload.name) : to.container(workload.id);

function nodeHealth(node: SwarmNode | undefined, [problem]: Problem[]): Health {
  if (problem) return healthOf(problem);
  if (!node) return { tone: "ok", label: "Ready" };
  if (node.Status.State !== "ready") return { tone: "idle", label: capitalize(node.Status.State) };
  if (node.Spec.Availability === "drain") return { tone: "idle", label: "Drained" };
  return node.Spec.Availability === "pause" ? { tone: "idle", label: "Paused" } : { tone: "ok", label: "Ready" };
}

function buildNodes({ nodes, status, info }: Lists, problemsOf: Context["problemsOf"]): NodeView[] {
  const reports = new Map(status?.Nodes?.map((report) => [report.NodeID, report]));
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
      health: nodeHealth(node, problemsOf(node.ID)),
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
      health: nodeHealth(undefined, problemsOf(id)),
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
    type: workloads.some((one) => one.kind === "service" || one.isTask) ? "Stack" : "Compose project",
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
    const { id, name, node, image, startedAt, health } = workload;
    return [{ key: id, name, node, containerId: id, image, startedAt, health, workload }];
  }
  return workload.slots.map(({ name, task, health }) => ({
    key: `${workload.id}/${name}`,
    name,
    node: context.nodeName(task.NodeID),
    containerId: containerOf(task),
    image: imageName(workload.service, task.Spec),
    startedAt: task.Status.State === "running" ? changedAt(task) : undefined,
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

/** The nodes' names are all that a service's view takes from them. */
const nodeNames = (nodes: NodeView[]) => nodes.map(({ id, name }) => `${id} ${name}`).join();

/** `previous` is the last result. Most services are as they were then, and keep their views. */
export function buildCluster(lists: Lists, previous?: Cluster): Cluster {
  const { problems } = lists;
  // A single host has no id, and neither has the cluster.
  const byObject = groupBy(problems, ({ Kind, ObjectID }) => (Kind === "node" ? ObjectID : ObjectID || Kind));
  const problemsOf = (id: string) => byObject.get(id) ?? [];
  const nodes = buildNodes(lists, problemsOf).sort(troubleFirst);
  const nodeById = new Map(nodes.map((node) => [node.id, node]));
  const context: Context = {
    now: lists.now,
    problemsOf,
    nodeName: (id) => (id ? (nodeById.get(id)?.name ?? shortId(id)) : ""),
  };
  const tasks = groupBy(lists.tasks, (task) => task.ServiceID);
  const reusable =
    previous?.problems === problems && nodeNames(previous.nodes) === nodeNames(nodes) ? previous.services : [];
  const views = new Map(reusable.map((view) => [view.service, view]));
  const services = Array.from(lists.services, (service) => {
    const [view, own] = [views.get(service), tasks.get(service.ID) ?? []];
    const explanation = lists.explanations?.get(service.ID);
    return view && isUnchanged(view, own, explanation) ? view : buildService(service, own, context, explanation);
  });
  // A task's container is listed by itself only while its service is unknown.
  const containers = [...lists.containers]
    .filter(({ Labels, State }) => !Labels?.[TASK_LABEL] || (services.length === 0 && State !== "exited"))
    .map((one) => buildContainer(one, lists.info?.Name ?? "", context));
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
  return { services, containers, stacks, nodes, instances, problems, context };
}
