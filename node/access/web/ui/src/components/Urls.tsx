// The routes of the HTTPS ingress, each with the state of its certificate.
import type { RouteStatus } from "../api/types";
import { capitalize, dateTime } from "../model/format";
import { type Health, troubleFirst } from "../model/health";
import { cluster, quorumLost } from "../state/cluster";
import { useQuery } from "../state/query";
import { Status, Text, usePaged } from "./basics";
import { Card } from "./layout";

const POLL_MS = 10_000;

const CERTIFICATE_STATES: Record<string, Health> = {
  pending: { tone: "busy", label: "Certificate pending" },
  expiring: { tone: "warn", label: "Expires soon" },
  expired: { tone: "bad", label: "Expired" },
  failed: { tone: "bad", label: "No certificate" },
};

function healthOf(route: RouteStatus): Health {
  if (route.Error) return { tone: "idle", label: "Not served" };
  const tasks: Health = route.Ready > 0 ? { tone: "ok", label: "Ready" } : { tone: "warn", label: "No ready task" };
  return CERTIFICATE_STATES[route.Certificate?.State ?? ""] ?? tasks;
}

function describe(route: RouteStatus): string {
  const { Failure, NotAfter } = route.Certificate ?? {};
  const end = NotAfter && `certificate valid until ${dateTime(Date.parse(NotAfter))}`;
  return capitalize([route.Error, end, Failure?.Message].filter(Boolean).join("; "));
}

export function Urls({ routes = [] }: { routes?: RouteStatus[] }) {
  const all = routes.map((route) => ({ name: route.URL, route, health: healthOf(route) }));
  const [shown, more] = usePaged(all.sort(troubleFirst), 8);
  if (all.length === 0) return null;
  return (
    <Card title="URLs">
      <ul class="rows">
        {shown.map(({ name, route, health }) => (
          <li key={name + route.Service} class="data-copy">
            {route.Error || name.includes("*") ? (
              <Text class="strong">{name}</Text>
            ) : (
              <a class="strong" href={name} target="_blank" rel="noreferrer">
                {name}
              </a>
            )}
            <Status health={health} />
            <Text class="muted">{describe(route)}</Text>
            <Text class="muted">{route.Service}</Text>
          </li>
        ))}
      </ul>
      {more}
    </Card>
  );
}

export function AllUrls() {
  const hasRoutes = cluster.value.services.some(({ service }) => service.Spec.Labels?.["shoal.http.host"]);
  const path = hasRoutes && !quorumLost.value && "/shoal/ingress";
  return <Urls routes={useQuery<{ Routes: RouteStatus[] }>(path, { everyMs: POLL_MS }).data?.Routes} />;
}
