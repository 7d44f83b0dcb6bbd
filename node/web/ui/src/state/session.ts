// Trades the link's one-time code for a token. The token is in sessionStorage: a cookie would also be sent to every
// container that publishes a port on this host.
import { signal } from "@preact/signals";
import type { Identity } from "../api/types";
import { allows, type Permission } from "../model/access";

const TOKEN_KEY = "shoal.token";

export type Session =
  | { state: "starting" }
  | { state: "active"; identity: Identity }
  | { state: "none" | "refused" | "ended" | "unreachable"; detail?: string };

export const session = signal<Session>({ state: "starting" });

export const token = () => sessionStorage.getItem(TOKEN_KEY) ?? "";

export function can(permission: Permission): boolean {
  return session.value.state === "active" && allows(session.value.identity, permission);
}

const linkCode = () => /^#code=([^&]+)/.exec(location.hash)?.[1];
const authorized = () => ({ headers: { Authorization: `Bearer ${token()}` } });

async function authenticate(): Promise<Session> {
  const code = linkCode();
  if (code) {
    history.replaceState(null, "", "#/");
    const response = await fetch("login", {
      method: "POST",
      headers: { "Content-Type": "application/json" },
      body: JSON.stringify({ Code: code }),
    });
    const body = await response.json().catch(() => ({}));
    if (response.ok) {
      sessionStorage.setItem(TOKEN_KEY, body.Token);
      return { state: "active", identity: body.Identity };
    }
    // A tab that is signed in may open its used link again.
    if (!token()) return { state: response.status < 500 ? "refused" : "unreachable", detail: body.message };
  }
  if (!token()) return { state: "none" };
  const response = await fetch("api/shoal/whoami", authorized());
  if (response.ok) return { state: "active", identity: await response.json() };
  return { state: response.status === 401 ? "ended" : "unreachable" };
}

export async function signIn(): Promise<boolean> {
  // A link that is pasted into an open tab changes only the fragment.
  addEventListener("hashchange", () => linkCode() && location.reload());
  session.value = await authenticate().catch((): Session => ({ state: "unreachable" }));
  return session.value.state === "active";
}

export function endSession() {
  sessionStorage.removeItem(TOKEN_KEY);
  session.value = { state: "ended" };
}

export async function signOut() {
  // The token is forgotten even if the node is unreachable.
  await fetch("logout", { method: "POST", signal: AbortSignal.timeout(3000), ...authorized() }).catch(() => {});
  endSession();
}
