// A stack's revisions in the page's words.
import type { StackRevision } from "../api/types";
import { nameList } from "./format";
import type { Health } from "./health";

const OUTCOMES: Record<string, Health> = {
  applying: { tone: "busy", label: "Applying" },
  succeeded: { tone: "ok", label: "Succeeded" },
  returned: { tone: "warn", label: "Returned", reason: "It failed, and the last good revision served again." },
  failed: { tone: "bad", label: "Failed", reason: "Some or all of it stayed." },
  superseded: { tone: "idle", label: "Superseded", reason: "A later command took over." },
};

export const outcomeOf = ({ Outcome }: StackRevision): Health => OUTCOMES[Outcome] ?? { tone: "warn", label: Outcome };

export function describe({ Kind, Outcome, Restored, Changed, Failed }: StackRevision): string {
  const kinds = {
    deploy: "Deploy",
    rollback: Restored ? `Rollback to ${Restored}` : "Rollback",
    found: Changed.length > 0 ? "Changes by other commands" : "The failed revision has recovered",
  };
  return [
    kinds[Kind],
    Failed.length > 0 && `${nameList(Failed)} failed`,
    Outcome === "returned" && Restored && `returned to ${Restored}`,
  ]
    .filter(Boolean)
    .join("; ");
}

/** The values of `--leave-data` that a refusal asks for. `unless_confirmed` in node/core/host words it. */
export function dataToLeave(refusal: string): string[] {
  return Array.from(refusal.matchAll(/--leave-data (.+?), or set the service label /g), ([, name = ""]) => name);
}
