// Predicts what draining a node does to each of its replicas. It follows docs/services.md, "Volumes".
import type { MountSpec } from "../api/types";
import type { NodeView } from "./cluster";
import { takesTasks } from "./conditions";
import { compareTones, type Health } from "./health";
import { hasEnded, type ServiceView } from "./services";

export interface Consequence {
  name: string;
  outcome: Health;
  /** Volumes that stay on the node. */
  volumes: string[];
}

function isLocalVolume({ Type, Source, VolumeOptions }: MountSpec): boolean {
  const driver = VolumeOptions?.DriverConfig;
  return Type === "volume" && !!Source && (driver?.Name || "local") === "local" && !driver?.Options?.device;
}

/** Constraints on other properties are assumed to hold. */
function satisfies({ id, name, node }: NodeView, constraint: string): boolean {
  const [, key = "", operator, expected = ""] = /^\s*(\S+?)\s*(==|!=)\s*(.*?)\s*$/.exec(constraint) ?? [];
  const properties: Record<string, string | undefined> = {
    "node.id": id,
    "node.hostname": name,
    "node.role": node?.Spec.Role,
  };
  const actual = key.startsWith("node.labels.") ? (node?.Spec.Labels?.[key.slice(12)] ?? "") : properties[key];
  return actual === undefined || (actual.toLowerCase() === expected.toLowerCase()) === (operator === "==");
}

function outcome({ service, mode }: ServiceView, hasVolumes: boolean, others: NodeView[]): Health {
  if (mode === "global") return { tone: "idle", label: "Stops", reason: "a global service" };
  if (hasVolumes && service.Spec.Labels?.["shoal.volumes.affinity"] === "strict") {
    return { tone: "bad", label: "Waits", reason: "it must stay with its volumes" };
  }
  const constraints = service.Spec.TaskTemplate.Placement?.Constraints ?? [];
  if (!others.some((other) => constraints.every((constraint) => satisfies(other, constraint)))) {
    return { tone: "bad", label: "Waits", reason: "no other node may run it" };
  }
  return hasVolumes ? { tone: "warn", label: "Moves", reason: "without its data" } : { tone: "ok", label: "Moves" };
}

export function planDrain(node: NodeView, nodes: NodeView[]): Consequence[] {
  const others = nodes.filter((other) => other.id !== node.id && other.node && takesTasks(other.node));
  const plan = node.instances.flatMap(({ name, task, workload }): Consequence[] => {
    if (workload.kind !== "service" || !task || hasEnded(task)) return [];
    const volumes = (task.Spec.ContainerSpec?.Mounts ?? [])
      .filter(isLocalVolume)
      .map(({ Source = "" }) => Source.replace(/\{\{\s*\.Task\.Slot\s*\}\}/g, String(task.Slot)));
    return [{ name, volumes, outcome: outcome(workload, volumes.length > 0, others) }];
  });
  return plan.sort((a, b) => compareTones(a.outcome.tone, b.outcome.tone));
}
