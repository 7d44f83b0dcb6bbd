// A service as the screens show it. Its counts, its problems and the statuses of its replicas are the daemon's.
import type { Explanation, Problem, ReplicaStatus, Service, Task, TaskSpec } from "../api/types";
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
  /** Absent while the service is at rest. */
  explanation?: Explanation;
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
}

export const containerOf = (task: Task) => task.Status.ContainerStatus?.ContainerID;
export const hasFailed = ({ Status }: Task) => Status.State === "failed" || Status.State === "rejected";
export const changedAt = (task: Task) => Date.parse(task.Status.Timestamp);
export const isWanted = ({ DesiredState }: Task) => DesiredState !== "shutdown" && DesiredState !== "remove";
export const hasEnded = (task: Task) =>
  hasFailed(task) || ["complete", "shutdown", "orphaned", "remove"].includes(task.Status.State);

const modeOf = ({ Spec: { Mode } }: Service) =>
  Mode.ReplicatedJob || Mode.GlobalJob ? "job" : Mode.Global ? "global" : "replicated";
const runOf = (service: Service) => service.JobStatus?.JobIteration.Index ?? 0;
const scheduleOf = (service: Service) => (modeOf(service) === "job" ? service.Spec.Labels?.["shoal.cron"] : undefined);

/** Docker's state of one task. */
export function taskHealth(task: Task): Health {
  const { State: state, Err: reason } = task.Status;
  const since = changedAt(task);
  if (hasFailed(task)) return { tone: "bad", label: capitalize(state), reason, since };
  if (hasEnded(task)) return { tone: "idle", label: state === "complete" ? "Completed" : "Stopped", since };
  if (!isWanted(task)) return { tone: "idle", label: "Stopping", reason, since };
  return { tone: state === "running" ? "ok" : "busy", label: capitalize(state), reason, since };
}

/** The codes that Docker's state of the task does not show. */
const CODES: Record<string, [Tone, string]> = {
  pending: ["warn", "Pending"],
  queued: ["busy", "Waiting"],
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

function buildSlots(service: Service, all: Task[], context: Context, explanation?: Explanation): Slot[] {
  const statuses = new Map(explanation?.Replicas?.map((status) => [status.TaskID, status]));
  const run = runOf(service);
  const current = all.filter((task) => task.DesiredState !== "remove" && (task.JobIteration?.Index ?? 0) === run);
  const slots: Slot[] = [];
  for (const [key, tasks] of groupBy(current, (task) => task.Slot || task.NodeID || 0)) {
    if (tasks.length > 1) tasks.sort((a, b) => Date.parse(b.CreatedAt) - Date.parse(a.CreatedAt));
    const task = tasks.find(isWanted) ?? tasks[0];
    const status = task && statuses.get(task.ID);
    // A slot that was scaled away, or a global service's on a drained node, has only history.
    if (!task || !(status || isWanted(task) || hasFailed(task) || task.Status.State === "complete")) continue;
    const name = `${service.Spec.Name}.${typeof key === "number" ? key : context.nodeName(key)}`;
    const shown = status && CODES[status.Code];
    const health = shown
      ? { tone: shown[0], label: shown[1], reason: status.Reason, since: changedAt(task) }
      : taskHealth(task);
    slots.push({ name, task, tasks, health, status: shown && status });
  }
  return slots.sort((a, b) => (a.task.Slot ?? 0) - (b.task.Slot ?? 0) || (a.name < b.name ? -1 : 1));
}

/** The figures of `service ls`. */
function countsOf(service: Service): { running: number; desired: number } {
  const { RunningTasks = 0, DesiredTasks = 0, CompletedTasks = 0 } = service.ServiceStatus ?? {};
  if (modeOf(service) !== "job") return { running: RunningTasks, desired: DesiredTasks };
  const total = service.Spec.Mode.ReplicatedJob?.TotalCompletions ?? DesiredTasks + CompletedTasks;
  return { running: CompletedTasks, desired: service.Stopped ? 0 : total };
}

/** Whether the list of services says all about it, so that the daemon need not explain it. */
export function isAtRest(service: Service): boolean {
  const { running, desired } = countsOf(service);
  if (service.Stopped) return true;
  if (modeOf(service) !== "job") return running === desired && !isRollingOut({ service });
  return running >= Math.max(desired, 1) || (scheduleOf(service) !== undefined && runOf(service) === 0);
}

function serviceHealth(view: Omit<ServiceView, "health">, { now, problemsOf }: Context): Health {
  const { service, explanation, mode } = view;
  const [problem] = problemsOf(view.id);
  if (problem) return healthOf(problem);
  if (service.Stopped) return { tone: "idle", label: "Stopped" };
  const { State: update, Message: message, StartedAt, CompletedAt, Held } = service.UpdateStatus ?? {};
  const since = Date.parse(CompletedAt ?? StartedAt ?? "") || undefined;
  const [schedule, isIdle] = [scheduleOf(service), isAtRest(service)];
  if (schedule && isIdle) return { tone: "idle", label: "Scheduled", reason: schedule };
  if (Held || explanation?.Held) return { tone: "busy", label: "Waiting", reason: explanation?.Held || message, since };
  if (update === "updating") return { tone: "busy", label: "Updating", since };
  if (update === "rollback_started") return { tone: "busy", label: "Rolling back", reason: message, since };
  if (view.desired === 0) return { tone: "idle", label: mode === "global" ? "No node fits" : "Scaled to 0" };
  if (mode === "job") return isIdle ? { tone: "idle", label: "Completed" } : { tone: "busy", label: "Running" };
  if (explanation?.Rollout?.State === "exited") return { tone: "idle", label: "Exited" };
  if (view.running < view.desired) return { tone: "busy", label: "Starting" };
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

export function buildService(
  service: Service,
  tasks: Task[],
  context: Context,
  explanation?: Explanation,
): ServiceView {
  const view: Omit<ServiceView, "health"> = {
    kind: "service",
    id: service.ID,
    name: service.Spec.Name,
    stack: service.Spec.Labels?.[STACK_LABEL] ?? "",
    image: imageName(service),
    mode: modeOf(service),
    service,
    tasks,
    slots: buildSlots(service, tasks, context, explanation),
    explanation,
    ...countsOf(service),
  };
  return { ...view, health: serviceHealth(view, context) };
}

/** Whether a view still holds: it has the same tasks and statuses, and no state that changes with time alone. */
export function isUnchanged(view: ServiceView, tasks: Task[], explanation?: Explanation): boolean {
  return (
    view.health.label !== "Rolled back" &&
    view.explanation === explanation &&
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
export const isRollingOut = ({ service }: { service: Service }) =>
  !/completed$|^$/.test(service.UpdateStatus?.State ?? "");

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
