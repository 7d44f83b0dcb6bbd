// A service's slots and its progress, derived from its tasks. The daemon decides whether it has a problem.
import type { Problem, ReplicaStatus, Service, Task, TaskSpec } from "../api/types";
import { capitalize, shortImage } from "./format";
import { groupBy, type Health, healthOf, type Tone } from "./health";

export const STACK_LABEL = "com.docker.stack.namespace";

const IMAGE_LABEL = "com.docker.stack.image";
const ROLLBACK_NOTICE_MS = 60 * 60_000;

export interface Slot {
  /** `web.1`, or `web.NODE` for a global service. */
  name: string;
  /** The newest task. */
  task: Task;
  /** Newest first. */
  tasks: Task[];
  /** The task that serves, which during an update may be an older one. */
  running?: Task;
  health: Health;
  /** Set if the daemon has something to report. */
  status?: ReplicaStatus;
}

export interface ServiceView {
  kind: "service";
  id: string;
  name: string;
  stack: string;
  image: string;
  mode: "replicated" | "global" | "job";
  service: Service;
  tasks: Task[];
  slots: Slot[];
  /** For a job, the completed tasks. */
  running: number;
  desired: number;
  health: Health;
}

export interface Context {
  now: number;
  /** The problems of a node, service or container, the worst first. */
  problemsOf(id: string): Problem[];
  nodeName(id: string | undefined): string;
  isDown(nodeId: string | undefined): boolean;
}

export const containerOf = (task: Task) => task.Status.ContainerStatus?.ContainerID;
export const hasFailed = ({ Status }: Task) => Status.State === "failed" || Status.State === "rejected";
export const changedAt = (task: Task) => Date.parse(task.Status.Timestamp);
export const isWanted = ({ DesiredState }: Task) => DesiredState !== "shutdown" && DesiredState !== "remove";
export const hasEnded = (task: Task) =>
  hasFailed(task) || ["complete", "shutdown", "orphaned", "remove"].includes(task.Status.State);

export function taskHealth(task: Task, context: Context): Health {
  const { State: state, Err: error } = task.Status;
  const since = changedAt(task);
  if (hasFailed(task)) return { tone: "bad", label: capitalize(state), reason: error, since };
  if (hasEnded(task)) return { tone: "idle", label: state === "complete" ? "Completed" : "Stopped", since };
  if (context.isDown(task.NodeID)) return { tone: "warn", label: "Lost", reason: "its node is down", since };
  if (!isWanted(task)) return { tone: "idle", label: "Stopping", since };
  if (state === "running") return { tone: "ok", label: "Running", since };
  if (error) return { tone: "warn", label: "Pending", reason: error, since };
  if (task.DesiredState === "ready") return { tone: "busy", label: "Waiting", reason: "starts next", since };

  return { tone: "busy", label: "Starting", reason: state === "starting" ? undefined : state, since };
}

/** A replica whose last task has failed shows its service's problem, unless it has run since before that. */
function slotHealth(task: Task, tasks: Task[], context: Context): Health {
  const own = taskHealth(task, context);
  const problem = context.problemsOf(task.ServiceID).find(({ ID }) => ID.endsWith("/tasks"));
  if (!problem || own.tone === "warn" || own.tone === "idle" || !tasks.slice(0, 2).some(hasFailed)) return own;
  const shared = healthOf(problem);
  return own.tone === "ok" && changedAt(task) < (shared.since ?? Infinity) ? own : shared;
}

function buildSlots(service: Service, all: Task[], context: Context): Slot[] {
  const run = service.JobStatus?.JobIteration.Index ?? 0;
  const current = all.filter((task) => task.DesiredState !== "remove" && (task.JobIteration?.Index ?? 0) === run);
  const slots: Slot[] = [];
  for (const [key, tasks] of groupBy(current, (task) => task.Slot || task.NodeID || 0)) {
    if (tasks.length > 1) tasks.sort((a, b) => Date.parse(b.CreatedAt) - Date.parse(a.CreatedAt));
    const task = tasks.find(isWanted) ?? tasks[0];
    // A slot that was scaled away, or a global service's on a drained node, has only history.
    if (!task || !(isWanted(task) || hasFailed(task) || task.Status.State === "complete")) continue;
    slots.push({
      name: `${service.Spec.Name}.${typeof key === "number" ? key : context.nodeName(key)}`,
      task,
      tasks,
      running: tasks.find((other) => other.Status.State === "running" && !context.isDown(other.NodeID)),
      health: slotHealth(task, tasks, context),
    });
  }
  return slots.sort((a, b) => (a.task.Slot ?? 0) - (b.task.Slot ?? 0) || (a.name < b.name ? -1 : 1));
}

function serviceHealth(view: Omit<ServiceView, "health">, { now, problemsOf }: Context): Health {
  const [problem] = problemsOf(view.id);
  if (problem) return healthOf(problem);
  if (view.service.Stopped) return { tone: "idle", label: "Stopped" };
  const { State: update, Message: message, StartedAt, CompletedAt, Held } = view.service.UpdateStatus ?? {};
  const since = Date.parse(CompletedAt ?? StartedAt ?? "") || undefined;
  const labels = view.service.Spec.Labels;
  const run = view.service.JobStatus?.JobIteration.Index ?? 0;
  const isDue = view.mode === "job" && (run > 0 || !labels?.["shoal.cron"]);
  if (Held || (isDue && labels?.["shoal.depends-on"] && view.slots.length === 0)) {
    return { tone: "busy", label: "Waiting", reason: message, since };
  }
  if (labels?.["shoal.cron"] && view.mode === "job" && view.slots.every(({ task }) => hasEnded(task))) {
    return { tone: "idle", label: "Scheduled", reason: labels["shoal.cron"] };
  }
  if (update === "updating") return { tone: "busy", label: "Updating", since };
  if (update === "rollback_started") return { tone: "busy", label: "Rolling back", reason: message, since };
  if (view.desired === 0) return { tone: "idle", label: view.mode === "global" ? "No node fits" : "Scaled to 0" };
  if (view.mode === "job") {
    return view.running < view.desired ? { tone: "busy", label: "Running" } : { tone: "idle", label: "Completed" };
  }
  if (view.running < view.desired) {
    const finished =
      view.slots.length >= view.desired && view.slots.every((slot) => slot.running || hasEnded(slot.task));
    return finished ? { tone: "idle", label: "Exited" } : { tone: "busy", label: "Starting" };
  }
  if (update === "rollback_completed" && since && now - since < ROLLBACK_NOTICE_MS) {
    return { tone: "ok", label: "Rolled back", since };
  }
  return { tone: "ok", label: "Running" };
}

/** The image of a service or of one of its tasks. A stack runs a built image by its id, and has its name in a label. */
export function imageName({ Spec, PreviousSpec }: Service, task = Spec.TaskTemplate): string {
  const image = task.ContainerSpec?.Image ?? "";
  const deployed = [Spec, PreviousSpec].find((spec) => spec?.TaskTemplate.ContainerSpec?.Image === image);
  return shortImage(image, deployed?.Labels?.[IMAGE_LABEL]);
}

export function buildService(service: Service, tasks: Task[], context: Context): ServiceView {
  const { Name, Labels, Mode } = service.Spec;
  const mode = Mode.ReplicatedJob || Mode.GlobalJob ? "job" : Mode.Global ? "global" : "replicated";
  const slots = buildSlots(service, tasks, context);
  const view: Omit<ServiceView, "health"> = {
    kind: "service",
    id: service.ID,
    name: Name,
    stack: Labels?.[STACK_LABEL] ?? "",
    image: imageName(service),
    mode,
    service,
    tasks,
    slots,
    running: slots.filter((slot) => (mode === "job" ? slot.task.Status.State === "complete" : slot.running)).length,
    desired: service.Stopped ? 0 : (Mode.Replicated?.Replicas ?? Mode.ReplicatedJob?.TotalCompletions ?? slots.length),
  };
  return { ...view, health: serviceHealth(view, context) };
}

/** The codes that a task alone does not show, or that have a remedy. */
const CODES: Record<string, [Tone, string]> = {
  pending: ["warn", "Pending"],
  "data-missing": ["bad", "Data missing"],
  "slow-start": ["warn", "Slow to start"],
  "port-unreachable": ["bad", "Port unreachable"],
  restarting: ["warn", "Restarting"],
  "crash-loop": ["bad", "Crash loop"],
  "start-failed": ["bad", "Cannot start"],
  "plugin-failed": ["bad", "Plugin failed"],
  failed: ["bad", "Failed"],
  lost: ["warn", "Lost"],
  held: ["warn", "Held"],
  "update-waiting": ["busy", "Update waits"],
};

/** Shows each replica as the daemon's `explain` judges it. A status of an earlier task is ignored. */
export function withStatuses(view: ServiceView, statuses: ReplicaStatus[] = []): ServiceView {
  const byTask = new Map(statuses.map((status) => [status.TaskID, status]));
  const slots = view.slots.map((slot) => {
    const status = byTask.get(slot.task.ID);
    const shown = status && CODES[status.Code];
    if (!status || !shown) return slot;
    const [tone, label] = shown;
    return { ...slot, status, health: { tone, label, reason: status.Reason, since: slot.health.since } };
  });
  return { ...view, slots };
}

/** Whether a view still holds: it has the same tasks, and no state that changes with time alone. */
export function isUnchanged(view: ServiceView, tasks: Task[]): boolean {
  return (
    view.health.label !== "Rolled back" &&
    view.tasks.length === tasks.length &&
    view.tasks.every((task, index) => task === tasks[index])
  );
}

const fingerprints = new WeakMap<TaskSpec, string>();

function fingerprint(spec: TaskSpec): string {
  let text = fingerprints.get(spec);
  if (text === undefined) {
    // A change of placement alone replaces no task, and only services name their runtime.
    text = JSON.stringify({ ...spec, Placement: undefined, Runtime: undefined });
    fingerprints.set(spec, text);
  }
  return text;
}

export const sameVersion = (a: TaskSpec, b: TaskSpec) => fingerprint(a) === fingerprint(b);

export const isCurrent = (view: ServiceView, task: Task) => sameVersion(task.Spec, view.service.Spec.TaskTemplate);

/** Whether an update or rollback is running or paused. */
export const isRollingOut = ({ service }: ServiceView) => !/completed$|^$/.test(service.UpdateStatus?.State ?? "");

export const isPaused = ({ service }: ServiceView) => service.UpdateStatus?.State?.endsWith("paused") ?? false;

/** When each version was deployed, as far as the remaining tasks show. */
export function deployTimes({ service, tasks }: ServiceView): number[] {
  const versions = [...groupBy(tasks, (task) => fingerprint(task.Spec)).values()];
  const times = versions.map((same) =>
    same.reduce((first, task) => Math.min(first, Date.parse(task.CreatedAt)), Infinity),
  );
  // The oldest remaining task may be a restart and not a deploy.
  const later = times.sort((a, b) => a - b).slice(1);
  const last = Date.parse(service.UpdateStatus?.StartedAt ?? "");
  return last && !later.some((time) => Math.abs(time - last) < 10_000) ? [...later, last] : later;
}
