// All streams share one WebSocket, since a browser opens only six connections to a host. It connects on demand; when
// it is lost every stream ends with an error, and each stream's owner decides when to try again.
import { signal } from "@preact/signals";
import { serverTime } from "../state/clock";
import { endSession, token } from "../state/session";
import { ApiError } from "./http";

const SESSION_ENDED = 4401;
/** The server pings every 3 s. */
const STALE_AFTER_MS = 7000;
/** Until then the streams are kept, so that a terminal survives a short interruption. */
const SILENCE_TIMEOUT_MS = 40_000;
const INPUT_CHUNK_BYTES = 16 * 1024;

/** The time of the server's last message, while the next one is overdue. A server without power closes no connection. */
export const silentSince = signal<number | undefined>(undefined);

export interface StreamRequest {
  Method: string;
  Path: string;
  Body?: unknown;
  Upgrade?: boolean;
}

export interface StreamHandlers {
  opened?(): void;
  data(chunk: Uint8Array): void;
  /** Called once, unless the owner closed the stream. */
  closed(error?: ApiError): void;
}

export interface Stream {
  send(bytes: Uint8Array): void;
  close(): void;
}

interface OpenStream {
  handlers: StreamHandlers;
  /** Set if the request was refused. Its body is the error message. */
  refusal?: { status: number; body: string };
}

class Connection {
  private readonly socket = new WebSocket(new URL("ws", location.href).href.replace(/^http/, "ws"));
  private readonly streams = new Map<number, OpenStream>();
  private readonly queue: (string | Uint8Array<ArrayBuffer>)[] = [JSON.stringify({ Token: token() })];
  private lastId = 0;
  private watchdog = 0;
  lost = false;

  constructor() {
    this.socket.binaryType = "arraybuffer";
    this.socket.onopen = () => {
      for (const message of this.queue.splice(0)) this.socket.send(message);
    };
    this.socket.onmessage = ({ data }) => {
      this.resetWatchdog();
      silentSince.value = undefined;
      if (typeof data === "string") this.receiveControl(JSON.parse(data));
      else this.receiveData(data);
    };
    this.socket.onclose = ({ code }) => {
      if (code === SESSION_ENDED) endSession();
      this.fail();
    };
    this.resetWatchdog();
  }

  open(request: StreamRequest, handlers: StreamHandlers): Stream {
    const id = ++this.lastId;
    this.streams.set(id, { handlers });
    this.send(JSON.stringify({ Open: id, ...request }));
    return {
      send: (bytes) => {
        for (let at = 0; at < bytes.length && this.streams.has(id); at += INPUT_CHUNK_BYTES) {
          const chunk = bytes.subarray(at, at + INPUT_CHUNK_BYTES);
          const message = new Uint8Array(4 + chunk.length);
          new DataView(message.buffer).setUint32(0, id);
          message.set(chunk, 4);
          this.send(message);
        }
      },
      close: () => {
        if (this.streams.delete(id)) this.send(JSON.stringify({ Close: id }));
      },
    };
  }

  private send(message: string | Uint8Array<ArrayBuffer>) {
    if (this.socket.readyState === WebSocket.OPEN) this.socket.send(message);
    else this.queue.push(message);
  }

  private receiveControl(message: { Opened?: number; Status?: number; Closed?: number; Error?: string }) {
    const id = message.Opened ?? message.Closed ?? 0;
    const stream = this.streams.get(id);
    if (!stream) return;
    if (message.Opened === undefined) {
      this.streams.delete(id);
      if (stream.refusal) stream.handlers.closed(ApiError.fromBody(stream.refusal.body, stream.refusal.status));
      else stream.handlers.closed(message.Error ? new ApiError(message.Error) : undefined);
    } else if (message.Status && message.Status >= 300) stream.refusal = { status: message.Status, body: "" };
    else stream.handlers.opened?.();
  }

  private receiveData(message: ArrayBuffer) {
    const stream = this.streams.get(new DataView(message).getUint32(0));
    const chunk = new Uint8Array(message, 4);
    if (stream?.refusal) stream.refusal.body += new TextDecoder().decode(chunk);
    else stream?.handlers.data(chunk);
  }

  private resetWatchdog() {
    clearTimeout(this.watchdog);
    const heardAt = serverTime();
    this.watchdog = window.setTimeout(() => {
      silentSince.value ??= heardAt;
      this.watchdog = window.setTimeout(() => this.fail(), SILENCE_TIMEOUT_MS - STALE_AFTER_MS);
    }, STALE_AFTER_MS);
  }

  private fail() {
    this.lost = true;
    clearTimeout(this.watchdog);
    this.socket.close();
    const streams = [...this.streams.values()];
    this.streams.clear();
    for (const { handlers } of streams) handlers.closed(new ApiError("the connection to the node was lost"));
  }
}

let connection: Connection | undefined;

export function connect(): Connection {
  if (!connection || connection.lost) connection = new Connection();
  return connection;
}

export const openStream = (request: StreamRequest, handlers: StreamHandlers) => connect().open(request, handlers);

/** The pause before another attempt: it doubles up to 15 s, with jitter so that pages do not return all at once. */
export function backoffMs(failures: number): number {
  return Math.min(15_000, 500 * 2 ** failures) * (0.75 + Math.random() / 4);
}
