// A service's slots and its health, derived from its tasks.
import type { Service, Task, TaskSpec } from "../api/types";
import { bytes, capitalize, count, shortImage } from "./format";
import { compareTones, groupBy, type Health, isTrouble } from "./health";

export const STACK_LABEL = "com.docker.stack.namespace";

/** Failures count toward a crash loop for this long. */
const RECENT_MS = 10 * 60_000;
/** A task that has run this long has recovered. */
const STABLE_MS = 60_000;
const REPLACEMENT_MS = 5000;
const SLOW_START_MS = 3 * 60_000;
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
  oomKilled: ReadonlySet<string>;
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
  const { State: state, Err: error, ContainerStatus: container } = task.Status;
  const since = changedAt(task);
  if (context.oomKilled.has(container?.ContainerID ?? "")) {
    const limit = task.Spec.Resources?.Limits?.MemoryBytes;
    const reason = limit
      ? `killed at its memory limit of ${bytes(limit)}`
      : "killed because the node ran out of memory";
    return { tone: "bad", label: "Out of memory", reason, since };
  }
  if (hasFailed(task)) {
    const reason = error?.replace(/^task: non-zero exit \((\d+)\)/, "exited with code $1");
    return { tone: "bad", label: capitalize(state), reason, since };
  }
  if (hasEnded(task)) return { tone: "idle", label: state === "complete" ? "Completed" : "Stopped", since };
  if (context.isDown(task.NodeID)) return { tone: "warn", label: "Lost", reason: "its node is down", since };
  if (!isWanted(task)) return { tone: "idle", label: "Stopping", since };
  if (state === "running") return { tone: "ok", label: "Running", since };
  if (error) return { tone: "warn", label: "Pending", reason: error, since };
  if (task.DesiredState === "ready") return { tone: "busy", label: "Waiting", reason: "starts next", since };
  if (context.now - since > SLOW_START_MS) {
    return { tone: "warn", label: "Slow to start", reason: `still ${state}`, since };
  }
  return { tone: "busy", label: "Starting", reason: state === "starting" ? undefined : state, since };
}

function slotHealth(task: Task, tasks: Task[], context: Context): Health {
  const own = taskHealth(task, context);
  const recovered = own.tone === "ok" && context.now - changedAt(task) > STABLE_MS;
  if (recovered || tasks.length === 1 || task.Status.State === "complete" || own.label === "Pending") return own;
  // Failures of another version say nothing about this one.
  const failures = tasks.filter(
    (other) => hasFailed(other) && context.now - changedAt(other) < RECENT_MS && sameVersion(other.Spec, task.Spec),
  );
  const [last] = failures;
  // A failed task is the newest one for a moment, until its replacement is known.
  if (!last || (!isWanted(task) && context.now - changedAt(task) > REPLACEMENT_MS)) return own;
  const causes = failures.map((failure) => taskHealth(failure, context));
  const cause = causes.find(({ label }) => label === "Out of memory") ?? taskHealth(last, context);
  if (failures.length === 1) return own.tone === "ok" ? own : { ...cause, tone: "warn", label: "Restarting" };
  return { ...cause, since: changedAt(last), label: cause.label === "Failed" ? "Crash loop" : cause.label };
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

function serviceHealth(view: Omit<ServiceView, "health">, now: number): Health {
  const { State: update, Message: message, StartedAt, CompletedAt } = view.service.UpdateStatus ?? {};
  const since = Date.parse(CompletedAt ?? StartedAt ?? "") || undefined;
  const troubled = view.slots.filter((slot) => isTrouble(slot.health));
  const [worstSlot] = troubled.sort((a, b) => compareTones(a.health.tone, b.health.tone));
  const worst = worstSlot?.health;

  if (update === "paused" || update === "rollback_paused") {
    const label = update === "paused" ? "Update paused" : "Rollback paused";
    return {
      tone: "bad",
      label,
      reason: worst?.reason ? `replica ${worstSlot?.name}: ${worst.reason}` : message,
      since,
    };
  }
  if (worst) {
    const share = view.slots.length > 1 ? `${troubled.length} of ${count(view.slots.length, "replica")}: ` : "";
    const tone = view.running === 0 && worst.label !== "Restarting" ? "bad" : worst.tone;
    return { ...worst, tone, reason: share + (worst.reason ?? worst.label.toLowerCase()) };
  }
  const labels = view.service.Spec.Labels;
  if (labels?.["shoal.cron"] && view.mode === "job" && view.slots.every(({ task }) => hasEnded(task))) {
    // A run has no slots after a timeout, or while it waits for a dependency.
    const run = view.service.JobStatus?.JobIteration.Index ?? 0;
    if (run > 0 && !view.slots.length) {
      if (view.tasks.some((task) => task.JobIteration?.Index === run)) {
        return { tone: "warn", label: "Stopped", reason: "its last run did not complete" };
      }
      if (labels["shoal.depends-on"]) return { tone: "busy", label: "Waiting" };
    }
    return { tone: "idle", label: "Scheduled", reason: labels["shoal.cron"] };
  }
  if (labels?.["shoal.depends-on"] && (view.mode === "job" ? !view.slots.length : message?.startsWith("waiting"))) {
    return { tone: "busy", label: "Waiting", reason: message, since };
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

export function buildService(service: Service, tasks: Task[], context: Context): ServiceView {
  const { Name, Labels, Mode, TaskTemplate } = service.Spec;
  const mode = Mode.ReplicatedJob || Mode.GlobalJob ? "job" : Mode.Global ? "global" : "replicated";
  const slots = buildSlots(service, tasks, context);
  const view: Omit<ServiceView, "health"> = {
    kind: "service",
    id: service.ID,
    name: Name,
    stack: Labels?.[STACK_LABEL] ?? "",
    image: shortImage(TaskTemplate.ContainerSpec?.Image ?? ""),
    mode,
    service,
    tasks,
    slots,
    running: slots.filter((slot) => (mode === "job" ? slot.task.Status.State === "complete" : slot.running)).length,
    desired: Mode.Replicated?.Replicas ?? Mode.ReplicatedJob?.TotalCompletions ?? slots.length,
  };
  return { ...view, health: serviceHealth(view, context.now) };
}

/** Whether a view still holds: it has the same tasks, and no state that changes with time alone. */
export function isUnchanged(view: ServiceView, tasks: Task[]): boolean {
  const isSteady = ({ label }: Health) => label === "Running" || label === "Pending";
  return (
    isSteady(view.health) &&
    view.slots.every(({ health }) => isSteady(health)) &&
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
