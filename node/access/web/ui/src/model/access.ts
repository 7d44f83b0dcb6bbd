// Which actions the page offers to a role. The daemon enforces the rules (node/core/access), and lists only the objects
// of a user's stacks; this only hides what it would refuse.
import type { Identity, Role } from "../api/types";

const ROLES: Role[] = ["discovery", "viewer", "operator", "deployer", "admin"];

const LEAST_ROLE = {
  /** Reports that cover all stacks: disk use and the network check. */
  survey: "viewer",
  /** Start, stop, restart, scale, roll back, pull again. */
  operate: "operator",
  exec: "operator",
  /** Change and remove a stack's objects. */
  deploy: "deployer",
  /** Nodes, unused resources, files, backups and restores, recreating a container, and the audit log. */
  administer: "admin",
} as const;

export type Permission = keyof typeof LEAST_ROLE;

export function allows(identity: Identity, permission: Permission): boolean {
  if (permission === "exec" && identity.Role !== "admin" && !identity.Exec) return false;
  if (permission === "survey" && identity.Stacks?.length) return false;
  return ROLES.indexOf(identity.Role) >= ROLES.indexOf(LEAST_ROLE[permission]);
}
