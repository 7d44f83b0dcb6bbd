// A node's conditions, and what happens to its tasks while it is down.
import type { SwarmNode } from "../api/types";
import { capitalize, clock } from "./format";
import type { Health } from "./health";

/** Those of a node that is down are outdated. */
export function conditionsOf(node: SwarmNode | undefined): Health[] {
  if (node?.Status.State !== "ready") return [];
  return (node.Status.Conditions ?? []).map(({ Kind, Message }) => ({
    tone: "warn",
    label: capitalize(Kind.replaceAll("-", " ")),
    reason: Message,
  }));
}

/** Whether a condition is the worst that is known of the node, which is then up. */
export const isCondition = (node: SwarmNode, health: Health) => conditionsOf(node)[0]?.label === health.label;

export const takesTasks = ({ Spec, Status }: SwarmNode) =>
  Status.State === "ready" &&
  Spec.Availability === "active" &&
  !Status.Conditions?.some(({ Kind }) => Kind.startsWith("disk-"));

export const isOutOfService = (node: SwarmNode | undefined) =>
  node?.Status.State === "down" && !node.Status.Absence?.InService;

export function downReason({ Status: { Message, Absence } }: SwarmNode): string {
  const hold = Absence?.Hold;
  return [
    Message,
    Absence?.InService && "its tasks still get requests",
    hold && `no task is replaced before ${clock(Date.parse(hold.Until))}, because ${hold.Message}`,
  ]
    .filter(Boolean)
    .join("; ");
}
