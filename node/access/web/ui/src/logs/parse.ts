// Turns the bytes of a log stream, requested with timestamps, into lines.
import { jsonFields } from "../model/jsonText";
import { plainText, type Range } from "./ansi";

/** The daemon stores a longer line in pieces. Each has the time of the first, and only the last has a line feed. */
const PIECE_BYTES = 16 * 1024;
/** A longer line continues as another one. */
const LINE_BYTES_MAX = 1 << 20;
const LINE_FEED = 10;
const STAMP = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?Z /;
const DETAILS = /^com\.docker\.swarm\.node\.id=(\w*),\S*?task\.id=(\w+)\S* /;

export interface Line {
  /** Unique in this page. */
  id: number;
  /** RFC 3339 with nine digits, so that it sorts as text. */
  stamp: string;
  /** The id of the task or container. */
  source: string;
  nodeId?: string;
  stderr: boolean;
  raw: string;
  text: string;
  /** Set if a search of the whole log has found it. */
  marks?: Range[];
}

let lastId = 0;

function concat(a: Uint8Array, b: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(a.length + b.length);
  bytes.set(a);
  bytes.set(b, a.length);
  return bytes;
}

/** The time and details before a line's text. */
type Prefix = Pick<Line, "stamp" | "source" | "nodeId" | "stderr">;

export class LogParser {
  private rest: Uint8Array = new Uint8Array();
  /** Lines that lack their last piece, by source and stream. Kept as bytes, since a piece may end within a character. */
  private readonly unfinished = new Map<string, { prefix: Prefix; bytes: Uint8Array }>();
  private readonly decoder = new TextDecoder();

  /** `report` gets the daemon's own messages, such as that a node's logs are unavailable. */
  constructor(
    private readonly source: string,
    private readonly hasDetails: boolean,
    private readonly report: (message: string) => void = () => {},
  ) {}

  push(chunk: Uint8Array): Line[] {
    const bytes = concat(this.rest, chunk);
    const view = new DataView(bytes.buffer);
    const lines: Line[] = [];
    let at = 0;
    while (at < bytes.length) {
      // A frame begins with its stream's number. The log of a terminal has no frames, and a line begins with a digit.
      const stream = view.getUint8(at);
      const framed = stream <= 3;
      if (framed && bytes.length - at < 8) break;
      const start = framed ? at + 8 : at;
      const overlong = bytes.length - at > LINE_BYTES_MAX ? bytes.length : Infinity;
      const end = framed ? start + view.getUint32(at + 4) : bytes.indexOf(LINE_FEED, at) + 1 || overlong;
      if (end > bytes.length) break;
      for (let body = bytes.subarray(start, end); body.length > 0;) {
        const length = body.indexOf(LINE_FEED) + 1 || body.length;
        this.parse(body.subarray(0, length), stream === 2, lines);
        body = body.subarray(length);
      }
      at = end;
    }
    this.rest = bytes.slice(at);
    return lines;
  }

  /** Returns the last lines, if they have no line feed. */
  finish(): Line[] {
    const lines = (this.rest[0] ?? 0) > 3 ? this.push(Uint8Array.of(LINE_FEED)) : [];
    for (const { prefix, bytes } of this.unfinished.values()) lines.push(this.line(prefix, this.decoder.decode(bytes)));
    this.unfinished.clear();
    return lines;
  }

  private parse(piece: Uint8Array, stderr: boolean, into: Line[]) {
    const text = this.decoder.decode(piece);
    const stamp = STAMP.exec(text);
    if (!stamp) {
      if (text.trim()) this.report(text.trim().slice(0, 500));
      return;
    }
    const details = this.hasDetails ? DETAILS.exec(text.slice(stamp[0].length)) : null;
    const prefix = {
      stamp: `${stamp[1]}.${(stamp[2] ?? "").padEnd(9, "0")}Z`,
      source: details?.[2] ?? this.source,
      nodeId: details?.[1],
      stderr,
    };
    // The prefix is ASCII, so this counts bytes too.
    const skipped = stamp[0].length + (details?.[0].length ?? 0);
    const continues = piece.length >= PIECE_BYTES && piece.at(-1) !== LINE_FEED;
    if (!continues && this.unfinished.size === 0) {
      into.push(this.line(prefix, text.slice(skipped)));
      return;
    }

    const key = `${prefix.source}/${stderr}`;
    const begun = this.unfinished.get(key);
    this.unfinished.delete(key);
    let bytes: Uint8Array = piece.slice(skipped);
    if (begun?.prefix.stamp === prefix.stamp) bytes = concat(begun.bytes, bytes);
    else if (begun) into.push(this.line(begun.prefix, this.decoder.decode(begun.bytes)));
    if (continues && bytes.length < LINE_BYTES_MAX) this.unfinished.set(key, { prefix, bytes });
    else into.push(this.line(prefix, this.decoder.decode(bytes)));
  }

  private line({ stamp, source, nodeId, stderr }: Prefix, body: string): Line {
    let raw = body.endsWith("\n") ? body.slice(0, body.endsWith("\r\n") ? -2 : -1) : body;
    // Without frames, the prefixes of later pieces are within the line. A character has up to three bytes.
    if (raw.length > PIECE_BYTES / 3)
      raw = raw.replace(new RegExp(`${stamp} ${this.hasDetails ? "\\S* " : ""}`, "g"), "");
    return { id: ++lastId, stamp, source, nodeId, stderr, raw, text: plainText(raw) };
  }
}

export interface Structured {
  level: string;
  message: string;
  fields: [name: string, value: string][];
}

/** Folds a line that is a JSON object into its level, its message and the other fields. */
export function parseStructured(text: string): Structured | undefined {
  if (!text.startsWith("{")) return undefined;
  try {
    JSON.parse(text);
    const fields = jsonFields(text);
    const take = (...names: string[]) => {
      const index = fields.findIndex(([name]) => names.includes(name));
      return index < 0 ? "" : (fields.splice(index, 1)[0]?.[1] ?? "");
    };
    take("time", "ts", "timestamp", "@timestamp");
    return { level: take("level", "severity", "lvl"), message: take("msg", "message"), fields };
  } catch {
    return undefined;
  }
}
