// Finds what needs attention, and sums up the cluster's health in one sentence.
import type { ClusterStatus } from "../api/types";
import { type Cluster, linkTo, type NodeView } from "./cluster";
import { conditionsOf } from "./conditions";
import { bytes, count, duration, nameList } from "./format";
import { compareTones, type Health, isTrouble } from "./health";
import { href, to } from "./routes";
import { compareNames } from "./text";

const DAY_MS = 86_400_000;
const LAG_ENTRIES_MAX = 1000;
const KINDS = ["cluster", "node", "service", "container"] as const;

export interface Problem {
  kind: (typeof KINDS)[number];
  name: string;
  link: string;
  health: Health;
}

export function hasLostQuorum(status: ClusterStatus | undefined, listError = ""): boolean {
  const managers = status?.Nodes?.flatMap(({ Manager }) => Manager ?? []) ?? [];
  if (managers.length > 0 && !managers.some((manager) => manager.HasQuorum)) return true;
  return listError.includes("does not have a leader");
}

/** A node's problems apart from its state: further conditions, disk, certificate, Raft log and the daemon's warnings. */
export function nodeWarnings({ status, node, health }: NodeView, now: number): Health[] {
  const found = conditionsOf(node).filter(({ label }) => label !== health.label);
  if (!status) return found;
  const free = status.DiskFreeBytes / status.DiskTotalBytes;
  if (free < 0.1 && !node?.Status.Conditions?.some(({ Kind }) => Kind === "disk-full")) {
    const reason = `${bytes(status.DiskFreeBytes)} of ${bytes(status.DiskTotalBytes)} free; remove unused images and volumes`;
    found.push({ tone: free < 0.03 ? "bad" : "warn", label: "Disk almost full", reason });
  }
  const expiry = Date.parse(status.CertificateExpiry ?? "");
  if (expiry > 0 && expiry - now < 7 * DAY_MS) {
    const reason =
      expiry > now ? `it expires in ${duration(expiry - now)}` : "it has expired; the node must join again";
    found.push({ tone: expiry > now ? "warn" : "bad", label: "Certificate", reason });
  }
  const lag = status.Manager?.LagEntries ?? 0;
  if (lag > LAG_ENTRIES_MAX)
    found.push({ tone: "warn", label: "Raft lag", reason: `${lag} entries behind the leader` });
  for (const warning of status.Warnings ?? []) {
    found.push({ tone: "warn", label: "Warning", reason: warning.replace(/^WARNING: /, "") });
  }
  return found;
}

function quorumAtRisk(nodes: NodeView[]): Problem[] {
  const managers = nodes.filter(({ node }) => node?.ManagerStatus);
  const reachable = managers.filter(({ health }) => health.tone !== "bad").length;
  if (reachable === managers.length || reachable !== Math.floor(managers.length / 2) + 1) return [];
  const reason = `${reachable} of ${managers.length} managers are reachable; if one more fails, no change can be made`;
  return [
    {
      kind: "cluster",
      name: "Managers",
      link: href(["nodes"]),
      health: { tone: "bad", label: "Quorum at risk", reason },
    },
  ];
}

export function findProblems({ nodes, services, containers }: Cluster, now: number): Problem[] {
  const ofNodes = nodes.flatMap((node) =>
    [node.health, ...nodeWarnings(node, now)]
      .filter(isTrouble)
      .map((health): Problem => ({ kind: "node", name: node.name, link: to.node(node.name), health })),
  );
  const ofWorkloads = [...services, ...containers]
    .filter(({ health }) => isTrouble(health))
    .map(
      (workload): Problem => ({
        kind: workload.kind,
        name: workload.name,
        link: linkTo(workload),
        health: workload.health,
      }),
    );
  return [...quorumAtRisk(nodes), ...ofNodes, ...ofWorkloads].sort(
    (a, b) =>
      compareTones(a.health.tone, b.health.tone) ||
      KINDS.indexOf(a.kind) - KINDS.indexOf(b.kind) ||
      compareNames(a.name, b.name),
  );
}

export function summarize({ services, containers }: Cluster, problems: Problem[]): Health {
  const [worst] = problems;
  if (worst) {
    const counts = KINDS.slice(1).map((kind) => {
      const names = new Set(problems.filter((problem) => problem.kind === kind).map(({ link }) => link));
      return { kind, n: names.size };
    });
    const parts = counts.filter(({ n }) => n > 0);
    const verb = parts.length === 1 && parts[0]?.n === 1 ? "needs" : "need";
    return {
      tone: worst.health.tone,
      label: `${nameList(parts.map(({ n, kind }) => count(n, kind)))} ${verb} attention.`,
    };
  }
  const busy = services.filter(({ health }) => health.tone === "busy").length;
  if (busy > 0)
    return { tone: "busy", label: `All is well, and ${count(busy, "service")} ${busy > 1 ? "are" : "is"} changing.` };
  if (services.length + containers.length === 0) return { tone: "idle", label: "Nothing is running yet." };
  return { tone: "ok", label: "Everything is running as it should." };
}
