// Presents the daemon's list of problems: where each one leads, and all of them in one sentence.
import type { Problem } from "../api/types";
import type { Cluster } from "./cluster";
import { count, nameList } from "./format";
import { groupBy, type Health, healthOf, sum } from "./health";
import { href, to } from "./routes";

export function problemLink({ ID, Kind, Name, ObjectID }: Problem): string | undefined {
  // No screen lists these, so the Overview shows their hint.
  if (/^(backup|standby|ingress)\//.test(ID) && !ObjectID) return undefined;
  if (Kind === "service") return to.service(Name);
  if (Kind === "container") return to.container(ObjectID);
  if (Kind === "node") return to.node(Name);
  return Kind === "cluster" ? href(["nodes"]) : undefined;
}

export function summarize({ services, containers }: Cluster, problems: Problem[]): Health {
  const [worst] = problems;
  if (worst) {
    const ofObjects = problems.filter(({ Kind }) => Kind !== "cluster");
    const parts = Array.from(
      groupBy(ofObjects, ({ Kind }) => Kind),
      ([kind, same]) => ({ kind, n: new Set(same.map(({ ObjectID, Name }) => ObjectID || Name)).size }),
    );
    const subject =
      nameList(
        parts.map(({ n, kind }) => count(n, kind)),
        parts.length,
      ) || "The cluster";
    return {
      tone: healthOf(worst).tone,
      label: `${subject} ${sum(parts, ({ n }) => n) > 1 ? "need" : "needs"} attention.`,
    };
  }
  const busy = services.filter(({ health }) => health.tone === "busy").length;
  if (busy > 0)
    return { tone: "busy", label: `All is well, and ${count(busy, "service")} ${busy > 1 ? "are" : "is"} changing.` };
  if (services.length + containers.length === 0) return { tone: "idle", label: "Nothing is running yet." };
  return { tone: "ok", label: "Everything is running as it should." };
}
