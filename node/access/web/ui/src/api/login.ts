// The request that trades a link's one-time code for a token. It imports no code, since it is inlined into the page.
import type { Container, Identity, Info, ProblemReport, Service, SwarmNode, Task } from "./types";

const containers = (node?: string[]) =>
  `/containers/json?all=1&filters=${encodeURIComponent(JSON.stringify({ "is-task": ["false"], node }))}`;

/** What the first view needs, in a swarm and on a single host. */
const PRELOAD = [
  "/info",
  "/services?status=1",
  "/tasks",
  "/nodes",
  containers(["all"]),
  containers(),
  "/shoal/problems",
];

/** The responses to PRELOAD. One that was refused, late or too large is null. */
export type Preloaded = [
  info: Info | null,
  services: Service[] | null,
  tasks: Task[] | null,
  nodes: SwarmNode[] | null,
  allContainers: Container[] | null,
  ownContainers: Container[] | null,
  problems: ProblemReport | null,
];

export type Login =
  | { ok: true; body: { Token: string; Identity: Identity; Preloaded?: Preloaded } }
  | { ok: false; status: number; message?: string };

declare global {
  interface Window {
    /** Passes the login from the inline script to the bundle. */
    pendingLogin?: Promise<Login>;
  }
}

export const linkCode = () => /^#code=([^&]+)/.exec(location.hash)?.[1];

/** Never fails. `status` is 0 if there was no complete response. */
export async function logIn(code: string): Promise<Login> {
  try {
    const response = await fetch("login", {
      method: "POST",
      headers: { "Content-Type": "application/json" },
      body: JSON.stringify({ Code: code, Preload: PRELOAD }),
    });
    if (response.ok) return { ok: true, body: await response.json() };
    const { message } = await response.json().catch(() => ({}));
    return { ok: false, status: response.status, message };
  } catch {
    return { ok: false, status: 0 };
  }
}
