// A list of the API's objects that is loaded once and then kept current by reading only what changed.
import { batch, signal } from "@preact/signals";
import { ApiError } from "../api/http";
import { backoffMs } from "../api/socket";
import { serverTime } from "./clock";

/** Events arrive in bursts; this collects one. */
const BATCH_DELAY_MS = 30;
/** Keeps a busy cluster from keeping the page busy. */
const PAUSE_MS = 100;
const IDS_PER_REQUEST = 150;
/** With more changes than this, the whole list is cheaper. */
const CHANGES_MAX = 1500;

/** The ids to read again, each with its node if the event named one. */
export type Changes = [id: string, node: string | undefined][];

export interface Failure {
  error: ApiError;
  since: number;
}

export class LiveList<T> {
  /** Undefined until the first response. After a failure it keeps the last known state. */
  readonly items = signal<ReadonlyMap<string, T> | undefined>(undefined);
  readonly failure = signal<Failure | undefined>(undefined);
  /** Set when events were missed, until the whole list has been read again. */
  readonly isBehind = signal(false);
  private readonly changed = new Map<string, string | undefined>();
  private wantsAll = false;
  private running = false;
  private failures = 0;
  private retry = 0;

  constructor(
    private readonly idOf: (item: T) => string,
    private readonly read: (changes?: Changes) => Promise<T[]>,
  ) {}

  /** Shows `items` until the first response. */
  seed(items: T[] | null) {
    if (items) this.items.value = new Map(items.map((item) => [this.idOf(item), item]));
  }

  reload() {
    this.wantsAll = true;
    void this.run(0);
  }

  /** Reads one object again. If it is gone, it leaves the list. */
  refresh(id: string, node?: string) {
    if (this.changed.size < CHANGES_MAX) this.changed.set(id, node);
    else this.wantsAll = true;
    if (this.failures === 0) void this.run(BATCH_DELAY_MS);
  }

  /** One request at a time, so that an older response never overwrites a newer one. */
  private async run(delayMs: number) {
    if (this.running) return;
    this.running = true;
    clearTimeout(this.retry);
    try {
      if (delayMs > 0) await sleep(delayMs);
      while (this.wantsAll || this.changed.size > 0) {
        await this.readNext();
        this.failures = 0;
        await sleep(PAUSE_MS);
      }
    } catch (thrown) {
      const error = ApiError.from(thrown);
      this.failure.value = { error, since: this.failure.value?.since ?? serverTime() };
      this.wantsAll = true;
      if (error.status !== 401 && error.status !== 403) {
        this.retry = window.setTimeout(() => document.hidden || this.reload(), backoffMs(this.failures));
      }
      this.failures++;
    } finally {
      this.running = false;
    }
  }

  private async readNext() {
    const changes = this.wantsAll ? undefined : [...this.changed].slice(0, IDS_PER_REQUEST);
    this.wantsAll = false;
    if (changes) for (const [id] of changes) this.changed.delete(id);
    else this.changed.clear();

    const found = await this.read(changes);
    const items = new Map(changes && this.items.value);
    for (const [id] of changes ?? []) items.delete(id);
    for (const item of found) items.set(this.idOf(item), item);
    batch(() => {
      this.items.value = items;
      this.failure.value = undefined;
      if (!changes) this.isBehind.value = false;
    });
  }
}

export const sleep = (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms));
