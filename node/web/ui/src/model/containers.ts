// Containers that are not tasks: those of Compose projects, and single ones.
import type { Container } from "../api/types";
import { capitalize, shortImage } from "./format";
import type { Health } from "./health";
import { STACK_LABEL } from "./services";

export const TASK_LABEL = "com.docker.swarm.task.id";
export const PROJECT_LABEL = "com.docker.compose.project";

export interface ContainerView {
  kind: "container";
  id: string;
  name: string;
  node: string;
  stack: string;
  image: string;
  container: Container;
  running: number;
  desired: number;
  health: Health;
}

/** Splits `NODE/NAME`, as lists of all nodes name containers and volumes. */
export function splitName(name: string, ownNode: string): { node: string; name: string } {
  const [first = "", second] = name.replace(/^\//, "").split("/");
  return second === undefined ? { node: ownNode, name: first } : { node: first, name: second };
}

export const exitCode = ({ Status }: Container) => Number(/\((\d+)\)/.exec(Status)?.[1] ?? 0);

export function containerHealth(state: string, code: number, unhealthy: boolean, oomKilled: boolean): Health {
  if (state === "running") {
    return unhealthy
      ? { tone: "bad", label: "Unhealthy", reason: "its health check fails" }
      : { tone: "ok", label: "Running" };
  }
  if (oomKilled) return { tone: "bad", label: "Out of memory", reason: "killed for lack of memory" };
  if (state === "restarting") return { tone: "bad", label: "Crash loop", reason: `exited with code ${code}` };
  if (state === "dead") return { tone: "warn", label: "Dead", reason: "it could not be removed" };
  // 130, 137 and 143 are what Ctrl-C and `docker stop` leave.
  if (state === "exited" && ![0, 130, 137, 143].includes(code)) {
    return { tone: "warn", label: "Failed", reason: `exited with code ${code}` };
  }
  return { tone: "idle", label: state === "exited" ? "Stopped" : capitalize(state) };
}

export function buildContainer(container: Container, ownNode: string, oomKilled: ReadonlySet<string>): ContainerView {
  const { Id, Names, State, Status, Labels } = container;
  const health = containerHealth(State, exitCode(container), Status.includes("(unhealthy)"), oomKilled.has(Id));
  return {
    kind: "container",
    id: Id,
    ...splitName(Names[0] ?? Id, ownNode),
    stack: Labels?.[STACK_LABEL] ?? Labels?.[PROJECT_LABEL] ?? "",
    image: shortImage(container.Image),
    container,
    running: State === "running" ? 1 : 0,
    desired: health.tone === "idle" ? 0 : 1,
    health,
  };
}
