// The daemon's statuses for the lists. Each takes a request, so only services that change or have a problem get one.
import { computed, type ReadonlySignal } from "@preact/signals";
import { get } from "../api/http";
import type { Explanation, Service } from "../api/types";
import { isAtRest } from "../model/services";
import { LiveList } from "./list";
import { problems } from "./problems";

/** Further services show their counts, their problem and Docker's states of their tasks. */
const SERVICES_MAX = 30;

type Explained = Explanation & { id: string };

export function followExplanations(services: ReadonlySignal<ReadonlyMap<string, Service> | undefined>) {
  const wanted = computed(() => {
    const all = services.value ?? new Map<string, Service>();
    const troubled = problems.value.flatMap(({ ObjectID }) => all.get(ObjectID) ?? []);
    const changing = [...all.values()].filter((service) => !isAtRest(service));
    return [...new Set([...troubled, ...changing])].slice(0, SERVICES_MAX);
  });
  // A service is read again with each change of its tasks. A status that changes with time alone changes a problem.
  const known = new WeakMap<Service, { causes: string; found: Explained }>();
  const explain = async (service: Service): Promise<Explained[]> => {
    const id = service.ID;
    const causes = problems.value.flatMap(({ ObjectID, Code }) => (ObjectID === id ? Code : [])).join();
    const last = known.get(service);
    if (last?.causes === causes) return [last.found];
    // The service may have been removed. Other failures also affect the lists, which report them.
    const response = await get<Explanation>(`/services/${id}/explain`).catch(() => undefined);
    if (!response) return [];
    const found = { id, Replicas: response.Replicas, Rollout: response.Rollout, Held: response.Held };
    known.set(service, { causes, found });
    return [found];
  };
  const list: LiveList<Explained> = new LiveList(
    ({ id }) => id,
    async () => (await Promise.all(wanted.value.map(explain))).flat(),
  );
  wanted.subscribe(() => list.reload());
  return list.items;
}
