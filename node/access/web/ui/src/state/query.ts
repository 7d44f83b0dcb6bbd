// Data that only one screen needs: read when it opens, and again when an event or a timer says so.
import { useEffect, useRef, useState } from "preact/hooks";
import { ApiError, missingNodes, request, withQuery } from "../api/http";
import type { EngineEvent, History } from "../api/types";
import { everyVisible, serverTime } from "./clock";
import { cluster, info, onEvent, settled } from "./cluster";
import { sleep } from "./list";

const PAUSE_MS = 300;
const RETRY_MS = 10_000;

export interface Query<T> {
  data?: T;
  /** The last request's. If there is data too, it is from `readAt`. */
  error?: ApiError;
  readAt?: number;
  missing?: string[];
  reload(): void;
}

export interface QueryOptions<T> {
  everyMs?: number;
  /** Sent with POST, for a preview that changes nothing. */
  body?: unknown;
  /** Selects the events that change the response. */
  on?(event: EngineEvent): boolean;
  parse?(response: Response): Promise<T>;
}

/** Reads `path`, if there is one. */
export function useQuery<T>(path: string | undefined | false, options: QueryOptions<T> = {}): Query<T> {
  const [result, setResult] = useState<Omit<Query<T>, "reload"> & { path?: string }>({});
  const latest = useRef(options);
  latest.current = options;
  const reload = useRef(() => {});

  useEffect(() => {
    if (!path) return;
    let [active, running, wanted, failed] = [true, false, false, false];
    const read = async () => {
      try {
        const response = await request(latest.current.body ? "POST" : "GET", path, latest.current.body);
        const data: T = await (latest.current.parse?.(response) ?? response.json());
        failed = false;
        if (active) setResult({ path, data, missing: missingNodes(response), readAt: serverTime() });
      } catch (thrown) {
        const error = ApiError.from(thrown);
        failed = error.status === 0 || error.status >= 500;
        if (active)
          setResult((before) => ({ ...(before.path === path && error.status !== 404 && before), path, error }));
      }
    };
    const run = async () => {
      wanted = true;
      if (running) return;
      running = true;
      while (wanted && active) {
        wanted = false;
        await read();
        await sleep(PAUSE_MS);
      }
      running = false;
    };
    reload.current = run;
    void run();
    const stopEvents = onEvent((event) => (event ? latest.current.on?.(event) : latest.current.on) && run());
    const stopTimer = everyVisible(options.everyMs ?? RETRY_MS, () => (options.everyMs || failed) && run());
    return () => {
      active = false;
      stopEvents();
      stopTimer();
    };
  }, [path, options.everyMs]);

  return { ...(path && result.path === path ? result : {}), reload: () => reload.current() };
}

type Selection = { node?: string; service?: string; container?: string; stack?: string; points?: number };

/** The last hour of CPU, memory and network use. */
export function useHistory(selection: Selection | false, everyMs = 30_000): Query<History> {
  return useQuery(info.value && selection && withQuery("/shoal/history", { node: "all", ...selection }), { everyMs });
}

/** The history for small charts. The more containers there are, the fewer points each gets. */
export function useRecentHistory(selection: Selection = {}): Query<History> {
  const containers = cluster.value.instances.length;
  return useHistory(settled.value && { ...selection, points: containers > 1000 ? 6 : containers > 100 ? 30 : 90 });
}
